//! The public names that 9c0b05fd added to `peermon::model` and `peermon::client`. Most are new names of older items, whose
//! fields and variants the modules of earlier releases pin.
#![allow(deprecated, reason = "a deprecated alias keeps a released name working")]

use peermon::client::{
    Client, DRAIN_NOT_SAVED_MESSAGE, DaemonEndpoint, DaemonLocation, DaemonSelector, EXCHANGE_TIMEOUT, Port, SkipReason,
};
use peermon::model::{
    Age, Aged, BackfillMessage, BackfilledPeriod, BlockedOperation, Claim, ConfiguredProperties, ConnectivityTest,
    DaemonStatus, Family, HistoryQuery, HistoryReply, HistorySpan, HostHistory, HostMetadata, HostName, HostState,
    HostView, KnownVersion, LocalSample, Message, MetricSeries, NetworkList, OptionalFacts, OriginProof,
    PLACEMENT_CANDIDATES_MAX, PlacementCandidate, Reachability, Record, SessionId, Version, is_advertisable,
};

use super::release_3373d26::members;

const _: usize = PLACEMENT_CANDIDATES_MAX;
const _: &str = DRAIN_NOT_SAVED_MESSAGE;
const _: std::time::Duration = EXCHANGE_TIMEOUT;
const _: fn(std::net::IpAddr) -> bool = is_advertisable;

members! {
    DaemonEndpoint {} DaemonLocation {} SkipReason {} BackfillMessage {} BackfilledPeriod {} BlockedOperation {}
    ConfiguredProperties {} ConnectivityTest {} HistoryQuery {} HistoryReply {} HistorySpan {} HostHistory {}
    HostMetadata {} KnownVersion {} LocalSample {} MetricSeries {} OptionalFacts {} OriginProof {} PlacementCandidate {}
    Reachability {}
    Client { history daemon_pid skipped_listeners }
    DaemonSelector { resolve }
    Port { next_port }
    Age { between }
    Aged<Record> { new }
    Claim { JOB_SLOT cancellation }
    DaemonStatus { is_gossip_stalled }
    Family { from_address }
    HostName { parse_user_input }
    HostState { is_available }
    HostView { is_available }
    Message { REQUESTED_HOSTS_MAX memory_usage with_added_age is_reply }
    NetworkList { is_loopback_only }
    SessionId { from_public_key }
    Version { next_incarnation }
}
