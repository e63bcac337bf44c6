//! The names that earlier releases gave to public items. They stay available; new code uses the current names.

use std::net::IpAddr;

use super::{
    Age, Aged, Claim, DaemonStatus, Family, HostName, HostNameError, HostState, HostView, Message, NetworkList,
    PublicKey, SessionId, Timestamp, Version,
};
pub use super::{
    BackfillMessage as PastTalk, BackfilledPeriod as PastHearsay, BlockedOperation as Hanging,
    ConfiguredProperties as Given, ConnectivityTest as Examination, HistoryQuery as PastQuestion,
    HistoryReply as LabPast, HistorySpan as PastSpan, HostHistory as HostPast, HostMetadata as Card,
    KnownVersion as Known, LocalSample as Statement, MetricSeries as PastSeries, OptionalFacts as Further,
    OriginProof as Signed, Reachability as Reach, is_advertisable as can_be_told,
};

#[doc(hidden)]
impl Age {
    pub fn at(now: Timestamp, created: Timestamp) -> Self {
        Self::between(now, created)
    }
}

#[doc(hidden)]
impl<T> Aged<T> {
    pub fn at(now: Timestamp, created: Timestamp, value: T) -> Self {
        Self::new(now, created, value)
    }
}

#[doc(hidden)]
impl Claim {
    pub const PLACE: u32 = Self::JOB_SLOT;

    pub fn given_up(self) -> Self {
        self.cancellation()
    }
}

#[doc(hidden)]
impl DaemonStatus {
    pub fn core_has_stopped(&self) -> bool {
        self.is_gossip_stalled()
    }
}

#[doc(hidden)]
impl Family {
    pub fn of(address: IpAddr) -> Self {
        Self::from_address(address)
    }
}

#[doc(hidden)]
impl HostName {
    pub fn typed(text: &str) -> Result<Self, HostNameError> {
        Self::parse_user_input(text)
    }
}

#[doc(hidden)]
impl HostState {
    pub fn is_offered(self) -> bool {
        self.is_available()
    }
}

#[doc(hidden)]
impl HostView {
    pub fn is_offered(&self) -> bool {
        self.is_available()
    }
}

#[doc(hidden)]
impl Message {
    pub const ASKED_MAX: usize = Self::REQUESTED_HOSTS_MAX;

    pub fn memory(&self) -> usize {
        self.memory_usage()
    }

    pub fn grown_older(self, now: Timestamp, since: Timestamp) -> Self {
        self.with_added_age(now, since)
    }

    pub fn is_answer(&self) -> bool {
        self.is_reply()
    }
}

#[doc(hidden)]
impl NetworkList {
    pub fn is_one_machine(&self) -> bool {
        self.is_loopback_only()
    }
}

#[doc(hidden)]
impl SessionId {
    pub fn of_key(key: &PublicKey) -> Self {
        Self::from_public_key(key)
    }
}

#[doc(hidden)]
impl Version {
    pub fn next_life(self) -> Option<Self> {
        self.next_incarnation()
    }
}
