//! Detects, on its own host, that a worker of `peermon workers` must leave: the host is drained, or has a console user.

use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::facts::{UserPresence, drain_of};
use crate::jobs::find_daemon::{DaemonLocator, FindDaemonError};
use crate::jobs::frames::WorkerStopReason;
use crate::model::HostView;
use crate::sensors::{LocalMachine, SystemdSlice};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct WorkerStopMonitor {
    daemon: DaemonLocator,
    /// The daemon's latest answer, which stays in force while the daemon is down.
    local_host: HostView,
    machine: LocalMachine,
}

impl WorkerStopMonitor {
    pub fn new(daemon: DaemonLocator) -> Result<Self, FindDaemonError> {
        let (_, local_host) = daemon.find_and_connect()?;
        Ok(Self { daemon, local_host, machine: LocalMachine::new(Path::new("/proc"), SystemdSlice::Host) })
    }

    pub fn worker_stop_reason(&self) -> Option<WorkerStopReason> {
        if drain_of(&self.local_host).is_some() {
            return Some(WorkerStopReason::Drained);
        }
        // Also read the sessions directly, because the daemon limits its reports and may be late with a new console
        // user.
        let presence = UserPresence::from_host(&self.local_host)?;
        (presence.console || self.machine.has_console_user()).then_some(WorkerStopReason::Console)
    }

    /// Blocks until there is a reason to leave.
    pub fn wait_for_stop_reason(mut self) -> WorkerStopReason {
        loop {
            thread::sleep(POLL_INTERVAL);
            if let Ok((_, local_host)) = self.daemon.find_and_connect() {
                self.local_host = local_host;
            }
            if let Some(reason) = self.worker_stop_reason() {
                return reason;
            }
        }
    }
}
