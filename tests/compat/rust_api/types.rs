//! The exact shape of the types that `Client` takes and returns.

use std::net::IpAddr;

use peermon::client::{
    DaemonEndpoint, DaemonLocation, DaemonSelector, DrainOrder, FreeGpu, HostTable, Placement, Port,
};
use peermon::model::{
    BackfilledPeriod, BlockedOperation, Checkup, ConfiguredProperties, DaemonStatus, FileInUse, HistoryQuery,
    HistoryReply, HistorySpan, HostHistory, HostName, HostState, HostView, IntervalInUse, LabEvent, Label,
    MetricSeries, NodeId, OptionalFacts, PeerFinding, Reachability, RejectCount, SeedFinding, SeedState, StateCounts,
};
use peermon::wire::client::FrameError;

/// Compiles only if a caller can build each struct from exactly these fields, and clone, compare and print it.
macro_rules! structs {
    ($($name:ident { $($field:ident: $type:ty),* })*) => {$(
        const _: () = {
            let _ = |$($field: $type),*| common_traits($name { $($field),* });
        };
    )*};
}

fn common_traits(_: impl Clone + PartialEq + std::fmt::Debug + Send + Sync) {}

structs! {
    HostTable {
        own: NodeId, interval_hundredths: u32, isolated: bool, up_seconds: u64, hosts: Vec<HostView>,
        hanging: Vec<BlockedOperation>
    }
    Placement { id: NodeId, count: u32 }
    DrainOrder { by: String, reason: String, until: Option<u64> }
    HostView {
        id: NodeId, name: HostName, address: IpAddr, addresses: Vec<IpAddr>, port: u16, state: HostState,
        age_hundredths: u64, load1_hundredths: Option<u32>, pending_hundredths: u32, cores: Option<u32>,
        memory_available_mib: Option<u32>, memory_total_mib: Option<u32>, uptime_seconds: Option<u64>,
        collector: bool, labels: Vec<Label>, software: Box<str>, not_offered: bool, further: OptionalFacts
    }
    StateCounts { fresh: u32, late: u32, suspect: u32, left: u32, dead: u32 }
    RejectCount { reason: String, count: u64, last_sender: Option<IpAddr> }
    BlockedOperation { what: String, since_hundredths: u64 }
    DaemonStatus {
        name: HostName, software: Box<str>, pid: u32, up_seconds: u64, network: String, keyed: bool,
        interval_hundredths: u32, address: IpAddr, port: u16, hosts: StateCounts, last_heard_hundredths: Option<u64>,
        isolated: bool, twin: bool, lacking_first_key: u32, datagrams_in: u64, datagrams_out: u64, bytes_in: u64,
        bytes_out: u64, kernel_drops: u64, send_errors: u64, rejects: Vec<RejectCount>, core_moved_hundredths: u64,
        hanging: Vec<BlockedOperation>, log_lines_dropped: u64, waits_for: Option<String>, silent_family: Option<String>
    }
    Checkup {
        private: bool, settings: FileInUse, machines: FileInUse, valid_ips: FileInUse, key: FileInUse,
        proc_root: Box<[u8]>, bound: Option<IpAddr>, intervals: Vec<IntervalInUse>, examined_hundredths: u64,
        is_over: bool, peers: Vec<PeerFinding>, seeds: Vec<SeedFinding>, given: ConfiguredProperties
    }
    ConfiguredProperties { name: bool, cores: bool, memory: bool }
    FileInUse { path: Box<[u8]>, named: bool }
    IntervalInUse { hundredths: u32, hosts: u32, example: HostName }
    PeerFinding { name: HostName, address: IpAddr, reach: Reachability }
    SeedFinding { machine: String, state: SeedState }
    HistoryReply {
        since_seconds: u64, without: u32, hosts: Vec<HostHistory>, events: Vec<LabEvent>, heard_from: Vec<BackfilledPeriod>
    }
    BackfilledPeriod { name: HostName, from_seconds: u64, until_seconds: u64 }
    HostHistory { name: HostName, state: String, recent: HistorySpan, day: HistorySpan }
    HistorySpan { step_seconds: u32, ended_seconds: u64, figures: Vec<MetricSeries> }
    MetricSeries { figure: String, mean: Vec<Option<u16>>, max: Vec<Option<u16>> }
    LabEvent { ago_seconds: u64, name: HostName, what: String, reason: String }
}

/// Compiles only if each pattern is exhaustive.
macro_rules! enums {
    ($($name:ident { $variants:pat })*) => {$(
        const _: fn($name) = |value| {
            use $name::*;
            match value {
                $variants => {}
            }
        };
    )*};
}

enums! {
    DaemonEndpoint { Unix(_) | Tcp(_) }
    DaemonSelector { OfPort(_) | At(_) }
    DaemonLocation { Socket(_) | Tcp(_) }
    FrameError { Length | Version(_) | UnknownKind(_) | Malformed | OutOfRange }
    HostState { Fresh | Late | Suspect | Left | Dead }
    HistoryQuery { Host(_) | Then(_) | Events }
    Reachability { Reaches | OnlyAnswers | Silent }
    SeedState { Answers | Own | NotAsked | Refuses | Silent | Unresolved }
}

const _: fn(&HostView) -> Option<Vec<FreeGpu>> = HostView::free_gpus;
const _: fn(FreeGpu) -> (usize, String) = |gpu| (gpu.index, gpu.model);

/// Compiles only if each type has these methods and associated constants.
macro_rules! members {
    ($($type:ty { $($member:ident)* })*) => {$(
        const _: fn(&$type) = |_| { $(let _ = <$type>::$member;)* };
    )*};
}

members! {
    DaemonSelector { resolve }
    Port { GOSSIP CLIENT DNS get next_port }
    HostName { parse_user_input as_str short }
    HostState { as_str is_available }
    Label { key value }
    NodeId { derive from_bytes from_u64 as_bytes as_u64 }
    OptionalFacts { get put remove iter }
}
