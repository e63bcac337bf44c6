//! The host table rows and daemon status that clients receive.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::history::HistoryPeriod;
use super::metadata::Label;
use super::node::{HostName, NodeId};
use super::record::OptionalFacts;
use super::serde_adapters;

/// A host's liveness. T is the host's report interval or the median interval of all live hosts, whichever is longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HostState {
    /// The last report is at most max(2 T, 1 s) old.
    Fresh,
    /// The last report is at most max(6 T, 3 s) old. The host is available, but ranks below equivalent fresh hosts.
    Late,
    /// A peer suspects a crash, and the host has not refuted it.
    Suspect,
    /// The daemon announced its shutdown.
    Left,
    /// The last report has expired.
    Dead,
}

impl HostState {
    /// All states.
    pub(crate) const ALL: [Self; 5] = [Self::Fresh, Self::Late, Self::Suspect, Self::Left, Self::Dead];

    /// Returns the name used in JSON and CSV.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fresh => "fresh",
            Self::Late => "late",
            Self::Suspect => "suspect",
            Self::Left => "left",
            Self::Dead => "dead",
        }
    }

    /// Returns whether a host in this state can receive work.
    #[must_use]
    pub fn is_available(self) -> bool {
        match self {
            Self::Fresh | Self::Late => true,
            Self::Suspect | Self::Left | Self::Dead => false,
        }
    }
}

/// A host and its metrics. Unknown values are `None`.
#[derive(Clone, Debug, PartialEq)]
pub struct HostView {
    /// The host's id in the network.
    pub id: NodeId,
    /// The host name.
    pub name: HostName,
    /// The advertised address.
    pub address: IpAddr,
    /// All addresses, starting with the advertised one.
    pub addresses: Vec<IpAddr>,
    /// The UDP gossip port.
    pub port: u16,
    /// The host's liveness.
    pub state: HostState,
    /// The age of the metrics, in hundredths of a second.
    pub age_hundredths: u64,
    /// The 1-minute load average, multiplied by 100.
    pub load1_hundredths: Option<u32>,
    /// Recently placed jobs that do not show in the load yet, multiplied by 100.
    pub pending_hundredths: u32,
    /// The number of usable logical CPUs.
    pub cores: Option<u32>,
    /// Available memory in MiB.
    pub memory_available_mib: Option<u32>,
    /// Total memory in MiB.
    pub memory_total_mib: Option<u32>,
    /// The host's current uptime in seconds.
    pub uptime_seconds: Option<u64>,
    /// Whether the host only collects metrics. A collector is never chosen for work.
    pub collector: bool,
    /// The labels set by the administrator.
    pub labels: Vec<Label>,
    /// The host's peermon version.
    pub software: Box<str>,
    /// Whether the host refuses new work, for example because it is drained.
    pub not_offered: bool,
    /// The optional metrics, such as GPUs, users and disk space, in encoded form.
    pub further: OptionalFacts,
}

impl HostView {
    /// A fresh host that has reported nothing but its name and address.
    pub(crate) fn without_metrics(name: HostName, address: IpAddr, port: u16) -> Self {
        Self {
            id: NodeId::derive(address, port, 0),
            name,
            address,
            addresses: vec![address],
            port,
            state: HostState::Fresh,
            age_hundredths: 0,
            load1_hundredths: None,
            pending_hundredths: 0,
            cores: None,
            memory_available_mib: None,
            memory_total_mib: None,
            uptime_seconds: None,
            collector: false,
            labels: Vec::new(),
            software: Box::default(),
            not_offered: false,
            further: OptionalFacts::default(),
        }
    }

    /// Returns whether the host is available: it is alive, accepts work, is not a collector, and reports its load and
    /// cores.
    #[must_use]
    pub fn is_available(&self) -> bool {
        let accepts_work = !self.collector && !self.not_offered;
        self.state.is_available() && accepts_work && self.load1_hundredths.is_some() && self.cores.is_some()
    }

    /// Whether this is a down host that only the history knows. Its address, size, labels and version are unknown.
    pub(crate) fn lacks_readings(&self) -> bool {
        self.address.is_unspecified()
    }

    /// Whether this host lacks readings, and has been down for more than a day.
    pub(crate) fn is_long_gone(&self) -> bool {
        self.lacks_readings() && self.age_hundredths > HistoryPeriod::DAY_SECONDS * 100
    }
}

/// The number of hosts in each state, including the local host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names match HostState")]
pub struct StateCounts {
    pub fresh: u32,
    pub late: u32,
    pub suspect: u32,
    pub left: u32,
    pub dead: u32,
}

/// A counter of the datagrams rejected for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectCount {
    /// The reason's name, as in `--status`.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub reason: String,
    /// The number rejected since the daemon started.
    pub count: u64,
    /// The source of the most recent one.
    #[serde(with = "serde_adapters::maybe_text")]
    pub last_sender: Option<IpAddr>,
}

/// A read or write in the daemon that is blocked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedOperation {
    /// The operation, such as `reading /proc/loadavg`.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub what: String,
    /// How long it has been blocked, in hundredths of a second.
    #[serde(rename = "seconds", with = "serde_adapters::seconds")]
    pub since_hundredths: u64,
}

/// A daemon's health and counters, as shown by `peermon query --status`.
///
/// The serialised names are shared by the JSON output and the client protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonStatus {
    /// This host's name.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// The daemon's peermon version.
    #[serde(rename = "version", deserialize_with = "serde_adapters::plain")]
    pub software: Box<str>,
    /// The daemon's process id.
    pub pid: u32,
    /// Seconds since the daemon started.
    #[serde(rename = "uptime_seconds")]
    pub up_seconds: u64,
    /// The network's name.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub network: String,
    /// Whether the network uses a cluster key.
    pub keyed: bool,
    /// The report interval, in hundredths of a second.
    #[serde(rename = "interval_seconds", with = "serde_adapters::seconds")]
    pub interval_hundredths: u32,
    /// The advertised address, or 0.0.0.0 if there is none yet.
    #[serde(with = "serde_adapters::text")]
    pub address: IpAddr,
    /// The gossip port.
    pub port: u16,
    /// Host counts by state, including collectors and the local host.
    pub hosts: StateCounts,
    /// Time since the last message from a peer, in hundredths of a second, or `None` if there has been none.
    #[serde(rename = "last_heard_seconds", with = "serde_adapters::maybe_seconds")]
    pub last_heard_hundredths: Option<u64>,
    /// Whether the daemon has lost contact with all peers.
    pub isolated: bool,
    /// Whether another daemon appears to use this host's id, as a cloned machine would.
    pub twin: bool,
    /// The number of peers that do not have this host's primary key.
    #[serde(rename = "members_lacking_first_key")]
    pub lacking_first_key: u32,
    /// Datagrams received since the daemon started.
    pub datagrams_in: u64,
    /// Datagrams sent since the daemon started.
    pub datagrams_out: u64,
    /// UDP payload bytes received since the daemon started.
    pub bytes_in: u64,
    /// UDP payload bytes sent since the daemon started.
    pub bytes_out: u64,
    /// Datagrams that the kernel dropped because the socket was full.
    pub kernel_drops: u64,
    /// Datagrams that could not be sent.
    pub send_errors: u64,
    /// Rejected datagrams by reason, most frequent first.
    pub rejects: Vec<RejectCount>,
    /// Time since the gossip loop last ran, in hundredths of a second. It normally runs at least once a second.
    #[serde(rename = "core_moved_seconds", with = "serde_adapters::seconds")]
    pub core_moved_hundredths: u64,
    /// Blocked operations, oldest first.
    pub hanging: Vec<BlockedOperation>,
    /// Log lines dropped because the log output was blocked.
    pub log_lines_dropped: u64,
    /// The reason why the host has no address to advertise, if it has none.
    #[serde(deserialize_with = "serde_adapters::maybe_plain")]
    pub waits_for: Option<String>,
    /// `IPv4` or `IPv6`, if no peer answers over that family and the host therefore advertises another address.
    #[serde(deserialize_with = "serde_adapters::maybe_plain")]
    pub silent_family: Option<String>,
}

/// The gossip loop counts as stalled after this many intervals, but no sooner than [`STALL_THRESHOLD_MIN_HUNDREDTHS`].
const STALL_THRESHOLD_INTERVALS: u64 = 3;
const STALL_THRESHOLD_MIN_HUNDREDTHS: u64 = 500;

impl DaemonStatus {
    /// Returns whether the gossip loop has stalled. Such a daemon still answers clients, but must be restarted.
    #[must_use]
    pub fn is_gossip_stalled(&self) -> bool {
        let limit =
            (STALL_THRESHOLD_INTERVALS * u64::from(self.interval_hundredths)).max(STALL_THRESHOLD_MIN_HUNDREDTHS);
        self.core_moved_hundredths > limit
    }
}
