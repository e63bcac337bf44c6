//! Identifies the daemon by process ID and start time, so that a reused ID is never mistaken for it.

use std::fmt;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::AgentError;
use crate::admin::deploy::ports::Ports;
use crate::admin::deploy::protocol::NetDaemon;
use crate::os::process::parent::identity;

/// Shutdown timeout and polling interval.
const END_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(20);

/// A deployed daemon, stored as one line in the file `net` next to its socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DaemonRecord {
    pub pid: u32,
    pub identity: String,
    pub daemon: NetDaemon,
}

impl DaemonRecord {
    /// Returns `None` if the process does not exist.
    pub fn of(pid: u32, daemon: NetDaemon) -> Option<Self> {
        Some(Self { pid, identity: identity(pid)?, daemon })
    }

    /// Parses the stored line.
    pub fn parse(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [pid, begun, realm, version, gossip, client, ref files @ ..] = words[..] else { return None };
        let ports = Ports { gossip: gossip.parse().ok()?, client: client.parse().ok()? };
        let daemon = NetDaemon { version: version.to_owned(), ports, files: files.concat(), saying: None };
        Some(Self { pid: pid.parse().ok()?, identity: [pid, begun, realm].join(" "), daemon })
    }

    pub fn lives(&self) -> bool {
        identity(self.pid).as_ref() == Some(&self.identity)
    }

    pub fn signal(&self, signal: Signal) {
        let _ = i32::try_from(self.pid).map(|pid| kill(Pid::from_raw(pid), signal));
    }

    /// Stops the daemon gracefully. SIGCONT lets a suspended process handle the SIGTERM.
    pub fn end(&self) -> Result<(), AgentError> {
        self.signal(Signal::SIGTERM);
        self.signal(Signal::SIGCONT);
        let begin = Instant::now();
        while self.lives() {
            if begin.elapsed() > END_MAX {
                let what = format!("process {} did not exit within {} s of SIGTERM", self.pid, END_MAX.as_secs());
                return Err(AgentError::new("end", what));
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }
}

impl fmt::Display for DaemonRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NetDaemon { version, ports: Ports { gossip, client }, files, .. } = &self.daemon;
        write!(f, "{} {version} {gossip} {client} {files}", self.identity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_known_again_by_its_line_and_another_of_its_number_is_not() {
        let pid = std::process::id();
        let line = format!("{} 2.0.0 13000 13002 ab", identity(pid).unwrap());
        let own = DaemonRecord::parse(&format!("{line}\n")).unwrap();
        assert_eq!((own.to_string(), DaemonRecord::of(pid, own.daemon.clone()).as_ref()), (line.clone(), Some(&own)));
        assert!(own.lives());
        assert!(!DaemonRecord::parse(&line.replacen(' ', " 1", 1)).unwrap().lives());
    }

    #[test]
    fn a_daemon_at_ports_that_no_daemon_can_have_is_none() {
        let parse = |rest: &str| DaemonRecord::parse(&format!("77 1 boot {rest}"));
        assert_eq!(parse("2.0.0 13000 13002 ab").map(|record| record.daemon.ports.gossip.above()), Some(13_001));
        for said in ["2.0.0 65535 13002 ab", "2.0.0 13000 0", "2.0.0 13000", "2.0.0 99999 1", ""] {
            assert_eq!(parse(said), None, "{said}");
        }
    }
}
