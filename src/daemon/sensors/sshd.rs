//! The default sshd check: warns if sshd is expected on this host but does not listen at the advertised address.
//!
//! sshd is expected once it has been seen. If it never was, it is missing once the daemon has had a peer on another
//! machine, unless something listens on an ssh port.

use std::net::IpAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use tracing::{info, warn};

use crate::facts::OTHER_SSH_SERVER_HINT;
use crate::model::Timestamp;
use crate::os::fs::atomic_file;
use crate::sensors::SshdReading;

/// How long sshd must be missing. With readings at 0, 5 and 10 s, the third fails the check. A restart is much quicker.
const CONFIRMATION_TIME: Duration = Duration::from_secs(8);

/// At boot, sshd may start later than the daemon. Readings count only after this long.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(crate) struct SshdCheck {
    /// An empty file that exists once sshd has been seen, so that a failure of sshd at boot is detected too.
    marker_path: PathBuf,
    has_seen_sshd: bool,
    has_had_remote_peer: bool,
    /// `None` once sshd has started.
    grace_period_end: Option<Timestamp>,
    missing_since: Option<Timestamp>,
    has_logged_error: bool,
    has_logged_failure: bool,
}

impl SshdCheck {
    pub fn new(now: Timestamp, marker_path: PathBuf) -> Self {
        let has_seen_sshd = marker_path.exists();
        let grace_period_end = Some(now.after(STARTUP_GRACE_PERIOD));
        Self {
            marker_path,
            has_seen_sshd,
            has_had_remote_peer: false,
            grace_period_end,
            missing_since: None,
            has_logged_error: false,
            has_logged_failure: false,
        }
    }

    /// Takes the latest reading, and returns whether sshd is missing at the advertised `address`.
    pub fn is_failing(&mut self, reading: &SshdReading, address: IpAddr, has_remote_peer: impl Fn() -> bool) -> bool {
        let is_missing = match &reading.listeners {
            Ok(listeners) => self.is_missing(listeners, address, has_remote_peer),
            Err(error) => {
                if !std::mem::replace(&mut self.has_logged_error, true) {
                    info!("cannot check whether sshd listens: {error}");
                }
                false
            }
        };

        // A missing listener counts only if sshd has had time to start. Any other result, including an error, restarts
        // the confirmation time.
        if is_missing && self.grace_period_end.is_none_or(|end| reading.read_at >= end) {
            let is_confirmed =
                reading.read_at.since(*self.missing_since.get_or_insert(reading.read_at)) >= CONFIRMATION_TIME;
            if is_confirmed && !std::mem::replace(&mut self.has_logged_failure, true) {
                warn!("sshd is down, so this host ranks last; {OTHER_SSH_SERVER_HINT}");
            }
            return is_confirmed;
        }
        self.missing_since = None;
        false
    }

    /// Whether sshd is expected, but does not listen at `address`.
    fn is_missing(&mut self, listeners: &[IpAddr], address: IpAddr, has_remote_peer: impl Fn() -> bool) -> bool {
        let is_reachable = listeners.iter().any(|listener| {
            *listener == address || (listener.is_unspecified() && listener.is_ipv4() == address.is_ipv4())
        });
        // An sshd that serves only the other address family still shows that this host is meant to accept logins.
        if is_reachable || listeners.iter().any(IpAddr::is_unspecified) {
            self.record_sshd_seen();
        }

        if self.has_seen_sshd {
            return !is_reachable;
        }
        if !listeners.is_empty() {
            return false;
        }
        self.has_had_remote_peer = self.has_had_remote_peer || has_remote_peer();
        self.has_had_remote_peer
    }

    /// Writes the marker in a separate thread, because the disk may hang.
    fn record_sshd_seen(&mut self) {
        self.grace_period_end = None;
        if std::mem::replace(&mut self.has_seen_sshd, true) {
            return;
        }

        let path = self.marker_path.clone();
        let write_marker = move || {
            if let Err(error) = atomic_file::create_parent_dirs(&path).and_then(|()| std::fs::write(&path, "")) {
                warn!("cannot create {}: {error}; an sshd that fails at boot will go unnoticed", path.display());
            }
        };
        if let Err(error) = thread::Builder::new().name("sshd".to_owned()).spawn(write_marker) {
            warn!("cannot record that this host runs sshd: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn sshd_gets_time_to_start() {
        let start = Timestamp::from_micros(0);
        let directory = tempfile::tempdir().unwrap();
        let first_failing_second = |has_remote_peer| {
            let mut check = SshdCheck::new(start, directory.path().join("marker"));
            (0..60).find(|second| {
                let reading =
                    SshdReading { read_at: start.after(Duration::from_secs(*second)), listeners: Ok(Vec::new()) };
                check.is_failing(&reading, Ipv4Addr::new(192, 0, 2, 1).into(), || has_remote_peer)
            })
        };

        assert_eq!(first_failing_second(true), Some(16));
        assert_eq!(first_failing_second(false), None);
    }
}
