//! The protocol between `peermon net` and its *agent*, the copy of peermon that it runs on each host over ssh: one JSON
//! request and one JSON reply.
//!
//! The agent may be newer than the caller, because deployment never downgrades. Never remove, rename or redefine a
//! field or variant, and give new fields defaults.

use serde::{Deserialize, Serialize};

use super::ports::Ports;
use crate::config::sharing::UserOrGroup;
use crate::config::values::Port;
use crate::model::DaemonStatus;

/// A request. It may contain the key, so it does not implement `Debug`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AgentRequest {
    /// Report the running daemon. In all requests, `client_port` locates a daemon whose record was deleted.
    Look { client_port: Option<Port> },
    /// Ensure that a daemon runs with this configuration.
    Start(DaemonSpec),
    /// Set `host.share_users` and reload the daemon.
    ShowUsers { client_port: Port, is_enabled: bool },
    /// Wait until the daemon sees all `members`, or until the timeout.
    Meet { client_port: Port, members: Vec<NamedHost>, patience_seconds: u64 },
    /// Show the last lines of the daemon's log.
    Logs { client_port: Option<Port>, lines: u32 },
    /// Stop the daemon and remove its runtime files. Its history and drain stay, unless `should_delete_state` is set.
    Down {
        client_port: Option<Port>,
        #[serde(default)]
        should_delete_state: bool,
    },
    /// Remove the executable, the key and the machines file.
    Purge,
}

/// The desired configuration of a daemon. Its version is the agent's.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DaemonSpec {
    pub ports: Ports,
    /// The text of the machines file, which lists the seed hosts.
    pub machines: String,
    /// The text of the key file.
    pub key: String,
    /// A fingerprint of both files.
    pub files: String,
    /// The users and `@groups` that the daemon also serves.
    #[serde(default)]
    pub share: Vec<String>,
}

/// The agent's reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AgentReply {
    /// The reply to `Look`.
    Daemon(Option<DeployedDaemon>),
    /// The reply to `Start` and `ShowUsers`.
    Up(StatusSummary),
    /// The reply to `Meet`: the missing members and the formatted host table.
    Met { missing: Vec<NamedHost>, table: String },
    /// The reply to `Logs`.
    Log(String),
    /// The reply to `Down`: whether a daemon was running.
    Ended(bool),
    /// The reply to `Purge`.
    Purged,
    /// The error kind and the lines of the message.
    Failed { kind: String, words: Vec<String> },
}

/// A deployed daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeployedDaemon {
    pub version: String,
    pub ports: Ports,
    /// The fingerprint of the files that it has loaded; empty if unknown.
    pub files: String,
    /// Its status, or `None` if it does not respond.
    pub saying: Option<StatusSummary>,
    /// The [`build_id`](super::executables::build_id) of the executable that it runs, if known.
    pub build: Option<String>,
}

/// A host's advertised name and address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct NamedHost {
    pub name: String,
    pub address: String,
}

/// The part of a daemon's status that `peermon net` displays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StatusSummary {
    pub member: NamedHost,
    pub version: String,
    pub up_seconds: u64,
    /// The number of live peers.
    pub others: u32,
    pub isolated: bool,
    pub keyed: bool,
    /// The users and `@groups` that the daemon also serves.
    #[serde(default)]
    pub share: Vec<String>,
    /// Those of them that do not exist on the host.
    #[serde(default)]
    pub unknown_share: Vec<String>,
}

impl StatusSummary {
    /// Summarises a daemon on this host.
    pub fn new(status: DaemonStatus, share: Vec<String>) -> Self {
        let is_unknown_account =
            |entry: &&String| !entry.parse().is_ok_and(|colleagues: UserOrGroup| colleagues.exists());
        Self {
            unknown_share: share.iter().filter(is_unknown_account).cloned().collect(),
            share,
            member: NamedHost { name: status.name.to_string(), address: status.address.to_string() },
            version: status.software.into(),
            up_seconds: status.up_seconds,
            others: status.hosts.fresh.saturating_add(status.hosts.late).saturating_sub(1),
            isolated: status.isolated,
            keyed: status.keyed,
        }
    }
}
