//! The record of the daemon that `peermon net up` started on this host, by which later commands find and stop it.
//!
//! It identifies the daemon by process ID and start time, so that a reused ID is never mistaken for it.

use std::fmt;
use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::AgentError;
use crate::admin::deploy::executables::build_id;
use crate::admin::deploy::ports::Ports;
use crate::admin::deploy::protocol::DeployedDaemon;
use crate::os::process::identity::{ProcessIdentity, pid_namespace_id};
use crate::os::process::processes;

/// The hash of the executable that process `pid` runs, even if its file has been replaced.
pub(super) fn build_id_of_process(pid: u32) -> Option<String> {
    fs::read(format!("/proc/{pid}/exe")).ok().map(|executable| build_id(&executable))
}

/// The option that lists the accounts that a daemon also serves.
pub(super) const SHARE_FLAG_PREFIX: &str = "--share=";

/// The accounts that daemon `pid` serves besides its owner. They are read from its command line, which unlike the
/// record cannot be lost or outdated.
pub(super) fn shared_accounts_of_process(pid: u32) -> Vec<String> {
    let command_line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    command_line
        .split('\0')
        .filter_map(|argument| argument.strip_prefix(SHARE_FLAG_PREFIX))
        .map(str::to_owned)
        .collect()
}

/// A deployed daemon, stored as one line in the file `net` next to its socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DaemonRecord {
    pub process: ProcessIdentity,
    pub pid_namespace: String,
    pub daemon: DeployedDaemon,
}

impl DaemonRecord {
    /// Returns `None` if the process does not exist.
    pub fn from_pid(pid: u32, daemon: DeployedDaemon) -> Option<Self> {
        Some(Self { process: ProcessIdentity::from_pid(pid)?, pid_namespace: pid_namespace_id().ok()?, daemon })
    }

    /// Parses the stored line: `PID START_TIME PID_NAMESPACE VERSION GOSSIP_PORT CLIENT_PORT FILES`. `FILES` is the
    /// fingerprint of the key and the seed list, and may be missing.
    pub fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [pid, start_time, pid_namespace, version, gossip, client, ref files @ ..] = fields[..] else { return None };
        let ports = Ports { gossip: gossip.parse().ok()?, client: client.parse().ok()? };
        let daemon =
            DeployedDaemon { version: version.to_owned(), ports, files: files.concat(), saying: None, build: None };
        let process = ProcessIdentity { pid: pid.parse().ok()?, start_time: start_time.parse().ok()? };
        Some(Self { process, pid_namespace: pid_namespace.to_owned(), daemon })
    }

    pub fn is_alive(&self) -> bool {
        self.process.is_running() && pid_namespace_id().is_ok_and(|id| id == self.pid_namespace)
    }

    pub fn signal(&self, signal: Signal) {
        let _ = i32::try_from(self.process.pid).map(|pid| kill(Pid::from_raw(pid), signal));
    }

    /// Stops the daemon gracefully.
    pub fn stop(&self) -> Result<(), AgentError> {
        processes::terminate(self.process.pid).map_err(|error| AgentError::new("end", error))
    }
}

impl fmt::Display for DaemonRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DeployedDaemon { version, ports: Ports { gossip, client }, files, .. } = &self.daemon;
        let ProcessIdentity { pid, start_time } = self.process;
        write!(f, "{pid} {start_time} {} {version} {gossip} {client} {files}", self.pid_namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemon_record_round_trips_and_detects_pid_reuse() {
        let pid = std::process::id();
        let start_time = ProcessIdentity::from_pid(pid).unwrap().start_time;
        let line = format!("{pid} {start_time} {} 2.0.0 13000 13002 ab", pid_namespace_id().unwrap());
        let record = DaemonRecord::parse(&format!("{line}\n")).unwrap();
        assert_eq!(
            (record.to_string(), DaemonRecord::from_pid(pid, record.daemon.clone()).as_ref()),
            (line.clone(), Some(&record))
        );
        assert!(record.is_alive());
        assert!(!DaemonRecord::parse(&line.replacen(' ', " 1", 1)).unwrap().is_alive());
    }

    #[test]
    fn daemon_record_with_invalid_ports_is_rejected() {
        let parse = |rest: &str| DaemonRecord::parse(&format!("77 1 boot {rest}"));
        assert_eq!(parse("2.0.0 13000 13002 ab").map(|record| record.daemon.ports.gossip.next_port()), Some(13_001));
        for fields in ["2.0.0 65535 13002 ab", "2.0.0 13000 0", "2.0.0 13000", "2.0.0 99999 1", ""] {
            assert_eq!(parse(fields), None, "{fields}");
        }
    }
}
