//! The default sshd check: warns if sshd was once seen on this host but does not listen at the advertised address.

use std::net::IpAddr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use tracing::{info, warn};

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
    /// `None` once sshd has started.
    grace_period_end: Option<Timestamp>,
    missing_since: Option<Timestamp>,
    has_logged_error: bool,
}

impl SshdCheck {
    pub fn new(now: Timestamp, marker_path: PathBuf) -> Self {
        let has_seen_sshd = marker_path.exists();
        let grace_period_end = Some(now.after(STARTUP_GRACE_PERIOD));
        Self { marker_path, has_seen_sshd, grace_period_end, missing_since: None, has_logged_error: false }
    }

    /// Takes the latest reading, and returns whether sshd is missing at the advertised `address`.
    pub fn is_failing(&mut self, reading: &SshdReading, address: IpAddr) -> bool {
        let is_reachable = |listener: &IpAddr| {
            *listener == address || (listener.is_unspecified() && listener.is_ipv4() == address.is_ipv4())
        };
        // An sshd that serves only the other address family still shows that this host is meant to accept logins.
        if reading.addresses.iter().flatten().any(IpAddr::is_unspecified) {
            self.record_sshd_seen();
        }

        // A missing listener counts only if sshd has been seen and has had time to start. Any other result, including
        // an error, restarts the confirmation time.
        match &reading.addresses {
            Ok(listeners) if listeners.iter().any(is_reachable) => self.record_sshd_seen(),
            Ok(_) if self.has_seen_sshd && self.grace_period_end.is_none_or(|end| reading.read_at >= end) => {
                return reading.read_at.since(*self.missing_since.get_or_insert(reading.read_at)) >= CONFIRMATION_TIME;
            }
            Ok(_) => {}
            Err(error) => {
                if !std::mem::replace(&mut self.has_logged_error, true) {
                    info!("cannot check whether sshd listens: {error}");
                }
            }
        }
        self.missing_since = None;
        false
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
