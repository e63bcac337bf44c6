//! A caller of the API of 11a464b, and the exact shape of the types that `Client` takes and returns.

use std::net::IpAddr;

use peermon::client::{
    Candidate, Client, ClientError, Daemon, DrainOrder, HostTable, NOT_REMEMBERED, Place, Placement,
};
use peermon::model::{
    Checkup, DaemonStatus, FileInUse, Further, Given, Hanging, HostName, HostPast, HostState, HostView, IntervalInUse,
    LabEvent, LabPast, Label, NodeId, PastHearsay, PastQuestion, PastSeries, PastSpan, PeerFinding, Reach, RejectCount,
    SeedFinding, SeedState, StateCounts,
};
use peermon::wire::client::FrameError;

pub fn drain(client: &mut Client, reason: &str) -> Result<(), ClientError> {
    // Compiled clients look for this text in the daemon's reply.
    assert_eq!(NOT_REMEMBERED, "it is so until the daemon ends, and not remembered");
    assert!(client.is_trusted() && !client.status()?.core_has_stopped());
    assert_eq!(client.process(), i32::try_from(client.status()?.pid).ok());
    let history: LabPast = client.past(&PastQuestion::Events)?;
    assert!(history.events.iter().all(|event| event.what != "drained"));
    client.drain(Some(DrainOrder { by: "admin".into(), reason: reason.into(), until: None }))
}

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
        hanging: Vec<Hanging>
    }
    Placement { id: NodeId, count: u32 }
    DrainOrder { by: String, reason: String, until: Option<u64> }
    HostView {
        id: NodeId, name: HostName, address: IpAddr, addresses: Vec<IpAddr>, port: u16, state: HostState,
        age_hundredths: u64, load1_hundredths: Option<u32>, pending_hundredths: u32, cores: Option<u32>,
        memory_available_mib: Option<u32>, memory_total_mib: Option<u32>, uptime_seconds: Option<u64>,
        collector: bool, labels: Vec<Label>, software: Box<str>, not_offered: bool, further: Further
    }
    StateCounts { fresh: u32, late: u32, suspect: u32, left: u32, dead: u32 }
    RejectCount { reason: String, count: u64, last_sender: Option<IpAddr> }
    Hanging { what: String, since_hundredths: u64 }
    DaemonStatus {
        name: HostName, software: Box<str>, pid: u32, up_seconds: u64, network: String, keyed: bool,
        interval_hundredths: u32, address: IpAddr, port: u16, hosts: StateCounts, last_heard_hundredths: Option<u64>,
        isolated: bool, twin: bool, lacking_first_key: u32, datagrams_in: u64, datagrams_out: u64, bytes_in: u64,
        bytes_out: u64, kernel_drops: u64, send_errors: u64, rejects: Vec<RejectCount>, core_moved_hundredths: u64,
        hanging: Vec<Hanging>, log_lines_dropped: u64, waits_for: Option<String>, silent_family: Option<String>
    }
    Checkup {
        private: bool, settings: FileInUse, machines: FileInUse, valid_ips: FileInUse, key: FileInUse,
        proc_root: Box<[u8]>, bound: Option<IpAddr>, intervals: Vec<IntervalInUse>, examined_hundredths: u64,
        is_over: bool, peers: Vec<PeerFinding>, seeds: Vec<SeedFinding>, given: Given
    }
    Given { name: bool, cores: bool, memory: bool }
    FileInUse { path: Box<[u8]>, named: bool }
    IntervalInUse { hundredths: u32, hosts: u32, example: HostName }
    PeerFinding { name: HostName, address: IpAddr, reach: Reach }
    SeedFinding { machine: String, state: SeedState }
    LabPast {
        since_seconds: u64, without: u32, hosts: Vec<HostPast>, events: Vec<LabEvent>, heard_from: Vec<PastHearsay>
    }
    PastHearsay { name: HostName, from_seconds: u64, until_seconds: u64 }
    HostPast { name: HostName, state: String, recent: PastSpan, day: PastSpan }
    PastSpan { step_seconds: u32, ended_seconds: u64, figures: Vec<PastSeries> }
    PastSeries { figure: String, mean: Vec<Option<u16>>, max: Vec<Option<u16>> }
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
    Candidate { Unix(_) | Tcp(_) }
    Daemon { OfPort(_) | At(_) }
    Place { Socket(_) | Tcp(_) }
    FrameError { Length | Version(_) | UnknownKind(_) | Malformed | OutOfRange }
    HostState { Fresh | Late | Suspect | Left | Dead }
    PastQuestion { Host(_) | Then(_) | Events }
    Reach { Reaches | OnlyAnswers | Silent }
    SeedState { Answers | Own | NotAsked | Refuses | Silent | Unresolved }
}
