//! What `peermon net` asks its agent on a host, and what that answers: one JSON value each way.
//!
//! The agent may be the newer program of the two, since a newer one stays where it lies: nothing here is taken away or gets another
//! meaning, and what comes later has a default.

use serde::{Deserialize, Serialize};

use super::ports::Ports;
use crate::config::values::Port;
use crate::model::DaemonStatus;

/// What is to be done. It may hold the key, and so it cannot be printed.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AgentRequest {
    /// Say which daemon runs. By the client port one is found whose record was tidied away, here and below.
    Look { client_port: Option<Port> },
    /// Have a daemon run like this one.
    Start(WantedDaemon),
    /// Wait until the daemon sees all of these, so many seconds at most.
    Meet { client_port: Port, members: Vec<NamedHost>, patience_seconds: u64 },
    /// Show the last lines of the daemon's log.
    Logs { client_port: Option<Port>, lines: u32 },
    /// End the daemon, and take away what it leaves in `/tmp`.
    Down { client_port: Option<Port> },
    /// Take away the program, the key and the machines file.
    Purge,
}

/// A daemon as it should be. Its version is the agent's own.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct WantedDaemon {
    pub ports: Ports,
    /// The text of the machines file.
    pub machines: String,
    /// The text of the key file.
    pub key: String,
    /// The mark of both.
    pub files: String,
}

/// What came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AgentAnswer {
    /// To `Look`.
    Daemon(Option<NetDaemon>),
    /// To `Start`.
    Up(Saying),
    /// To `Meet`: whom the daemon does not see, and its table for people.
    Met { missing: Vec<NamedHost>, table: String },
    /// To `Logs`.
    Log(String),
    /// To `Down`: whether there was a daemon.
    Ended(bool),
    /// To `Purge`.
    Purged,
    /// Why it was not done: a word for the kind of trouble, and lines for people.
    Failed { kind: String, words: Vec<String> },
}

/// A daemon of the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NetDaemon {
    pub version: String,
    pub ports: Ports,
    /// The mark of the key and the machines that it has read; empty where that is not known.
    pub files: String,
    /// `None`: it does not answer.
    pub saying: Option<Saying>,
}

/// A host as the daemons name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct NamedHost {
    pub name: String,
    pub address: String,
}

/// What a daemon says of itself, as far as it is shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Saying {
    pub member: NamedHost,
    pub version: String,
    pub up_seconds: u64,
    /// Hosts that live, without itself.
    pub others: u32,
    pub isolated: bool,
    pub keyed: bool,
}

impl From<DaemonStatus> for Saying {
    fn from(status: DaemonStatus) -> Self {
        Self {
            member: NamedHost { name: status.name.to_string(), address: status.address.to_string() },
            version: status.software.into(),
            up_seconds: status.up_seconds,
            others: status.hosts.fresh.saturating_add(status.hosts.late).saturating_sub(1),
            isolated: status.isolated,
            keyed: status.keyed,
        }
    }
}
