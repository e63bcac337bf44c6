//! The diagnostics that a daemon provides to `peermon doctor`.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::node::{HostName, NodeId};
use super::serde_adapters;

/// A daemon's configuration and the results of its connectivity test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkup {
    /// Whether the daemon runs with `--user`.
    pub private: bool,
    /// The configuration file.
    pub settings: FileInUse,
    /// The list of seed hosts.
    pub machines: FileInUse,
    /// Accepted address prefixes.
    pub valid_ips: FileInUse,
    /// The cluster key file.
    pub key: FileInUse,
    /// The path from which metrics are read, normally `/proc`.
    #[serde(with = "serde_bytes")]
    pub proc_root: Box<[u8]>,
    /// The loopback address to which the daemon is bound, or `None` if it listens on all addresses.
    #[serde(with = "serde_adapters::maybe_text")]
    pub bound: Option<IpAddr>,
    /// The distinct report intervals of live hosts, in ascending order.
    pub intervals: Vec<IntervalInUse>,
    /// Time since the connectivity test started, in hundredths of a second.
    #[serde(rename = "examined_seconds", with = "serde_adapters::seconds")]
    pub examined_hundredths: u64,
    /// Whether the test has finished.
    pub is_over: bool,
    /// The result for each peer tested.
    pub peers: Vec<PeerFinding>,
    /// The result for each seed host.
    pub seeds: Vec<SeedFinding>,
    /// Which host properties are configured rather than detected.
    pub given: ConfiguredProperties,
}

/// Which host properties are configured rather than detected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names match the settings")]
pub struct ConfiguredProperties {
    pub name: bool,
    pub cores: bool,
    pub memory: bool,
}

/// A file that the daemon reads if it exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInUse {
    /// The bytes of its path.
    #[serde(with = "serde_bytes")]
    pub path: Box<[u8]>,
    /// Whether the path was set explicitly, which makes the file required.
    pub named: bool,
}

/// A report interval and the hosts that use it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntervalInUse {
    /// The interval, in hundredths of a second.
    #[serde(rename = "seconds", with = "serde_adapters::seconds")]
    pub hundredths: u32,
    /// The number of hosts that use it.
    pub hosts: u32,
    /// The name of one such host.
    #[serde(with = "serde_adapters::text")]
    pub example: HostName,
}

/// The result of testing whether a peer can reach this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerFinding {
    /// The peer's name.
    #[serde(with = "serde_adapters::text")]
    pub name: HostName,
    /// The address that was contacted.
    #[serde(with = "serde_adapters::text")]
    pub address: IpAddr,
    /// The result.
    pub reach: Reachability,
}

/// Whether a peer reaches this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    /// Unsolicited datagrams from the peer arrive.
    Reaches,
    /// Only replies arrive, which suggests a stateful firewall.
    OnlyAnswers,
    /// Nothing has arrived so far.
    Silent,
}

/// The result of contacting a seed host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedFinding {
    /// The entry in the machines file, including the port.
    #[serde(deserialize_with = "serde_adapters::plain")]
    pub machine: String,
    /// The best result among the seed's addresses.
    pub state: SeedState,
}

/// The outcome of a handshake with a seed host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SeedState {
    /// The seed replied.
    Answers,
    /// The seed is the local host.
    Own,
    /// The seed was skipped because the list is long.
    NotAsked,
    /// The seed's port is closed.
    Refuses,
    /// No reply has arrived so far.
    Silent,
    /// The name has not been resolved so far.
    Unresolved,
}

/// The gossip layer's results of the latest connectivity test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectivityTest {
    /// Time since the test started, in hundredths of a second.
    pub age_hundredths: u64,
    /// Whether the test has finished.
    pub is_over: bool,
    /// The result for each peer tested.
    pub peers: Vec<(NodeId, Reachability)>,
    /// The result for each seed contacted.
    pub seeds: Vec<(SocketAddr, SeedState)>,
}
