//! Every public item of `peermon::model` and `peermon::client` in 3373d26, with its methods, associated constants, fields
//! and variants. The module fails to compile if one is removed, or renamed without an alias.
//!
//! The fields and variants of the types that `Client` takes and returns are pinned by the modules of earlier releases.
#![allow(deprecated, reason = "a deprecated alias keeps a released name working")]

use std::net::IpAddr;

use peermon::client::{
    Attempt, Candidate, Client, ClientError, Daemon, DrainOrder, EXCHANGE_PATIENCE, HostTable, NOT_REMEMBERED,
    PassedOver, Place, Placement, Port,
};
use peermon::model::{
    Age, Aged, Body, Card, ChainLink, Checkup, Claim, ClaimAnswer, DaemonStatus, Departure, Destination, Endpoint,
    Examination, Family, FileInUse, Further, Given, HOST_NAME_MAX, Hanging, HashLink, HostName, HostNameError,
    HostPast, HostState, HostView, INTERFACES, Inquiry, IntervalInUse, Known, LABELS_MAX, LabEvent, LabPast, Label,
    LabelError, Member, Message, NETWORK_ADDRESSES_MAX, NetworkList, NetworkListError, NodeId, PastHearsay,
    PastQuestion, PastSeries, PastSpan, PastTalk, PeerFinding, PublicKey, Reach, Record, RecordKind, RejectCount,
    Report, Row, SeedFinding, SeedState, Sender, SessionId, Signature, Signed, StateCounts, Statement, Suspicion,
    Timestamp, UnknownRecord, Urgency, Verdict, Version, can_be_told,
};

const _: [usize; 3] = [HOST_NAME_MAX, LABELS_MAX, NETWORK_ADDRESSES_MAX];
const _: [&str; 2] = [INTERFACES, NOT_REMEMBERED];
const _: std::time::Duration = EXCHANGE_PATIENCE;
const _: fn(IpAddr) -> bool = can_be_told;

// A path alone cannot name a method with an `impl Trait` parameter.
const _: fn(NetworkList, Vec<(IpAddr, u8)>) -> NetworkList = NetworkList::with_interfaces;

/// Compiles only if each type exists, with these methods and associated constants.
macro_rules! members {
    ($($type:ty { $($member:ident)* })*) => {$(
        const _: fn(&$type) = |_| { $(let _ = <$type>::$member;)* };
    )*};
}
pub(super) use members;

members! {
    Attempt {} Candidate {} ClientError {} DrainOrder {} HostTable {} Place {} Placement {}
    Client { find connect hosts status place checkup past drain daemon process is_trusted passed_over }
    Daemon { settle }
    PassedOver { is_untrusted }
    Port { GOSSIP CLIENT DNS get above }

    Checkup {} FileInUse {} Given {} Hanging {} HashLink {} HostPast {} IntervalInUse {} LabEvent {} LabPast {}
    PastHearsay {} PastQuestion {} PastSeries {} PastSpan {} PeerFinding {} PublicKey {} Reach {} RejectCount {}
    SeedFinding {} SeedState {} Signature {} StateCounts {}
    Age { from_hundredths as_hundredths from_duration as_duration at }
    Aged<Record> { at }
    Card { interval }
    Claim { PLACE ALL given_up }
    DaemonStatus { core_has_stopped }
    Endpoint { id socket }
    Family { as_str of }
    Further { get put remove iter }
    HostName { typed as_str short }
    HostState { as_str is_offered }
    HostView { is_offered }
    Label { key value }
    Message { BUCKETS ASKED_MAX memory records records_mut grown_older is_answer }
    NetworkList { new follows_interfaces parse_line accepts is_one_machine is_empty }
    NodeId { derive from_bytes from_u64 as_bytes as_u64 }
    PastTalk { as_bytes }
    Record { id version wire_bytes kind }
    SessionId { new from_entropy of_key has_key get }
    Timestamp { ZERO from_micros as_micros after before since }
    Version { MAX next next_life }
}

/// Compiles only if each struct has these public fields.
macro_rules! fields {
    ($($type:ty { $($field:tt)* })*) => {$(
        const _: fn(&$type) = |value| { $(let _ = &value.$field;)* };
    )*};
}

fields! {
    Aged<Record> { age value }
    Body { 0 }
    Card { id version name endpoint more_addresses session key_ids interval collector signed slow }
    ChainLink { link mac }
    Claim { request fitting count waits }
    Departure { id version end tail }
    Endpoint { address port salt }
    Examination { age_hundredths is_over peers seeds }
    Inquiry { token suspect silence }
    Known { id version }
    Member { id address session key_ids key }
    NetworkListError { 0 }
    Report { id version card not_offered link quick }
    Row { card state quick not_offered measured introduced }
    Sender { address session member }
    Signed { key base anchor signature }
    Statement { quick slow not_offered is_urgent outdates_card }
    Suspicion { id version by signature tail }
    UnknownRecord { kind id version body }
    Version { incarnation sequence }
}

/// Compiles only if each enum has these variants.
macro_rules! variants {
    ($($type:ident { $($variant:ident)* })*) => {$($(
        const _: fn(&$type) -> bool = |value| matches!(value, $type::$variant { .. });
    )*)*};
}

variants! {
    ClaimAnswer { Given NotNow Open }
    Destination { Member Stranger }
    Family { V4 V6 }
    HostNameError { Empty TooLong Character Dots Start }
    LabelError { Form TooLong Character }
    Message {
        Handover Bundle Found Look CardHash Agree Busy Buckets AskCards WantCards Heartbeat Ping Pong Inquire Answer
        YourVersion Claim Claimed Past
    }
    PastTalk { Asked Told }
    Record { Report Card Departure Suspicion Unknown }
    RecordKind { Report Card Departure Suspicion }
    Urgency { Routine Urgent }
    Verdict { Alive Silent }
}
