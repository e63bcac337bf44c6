//! Detects, on a worker's own host, that the worker must leave.

use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::facts::{Presence, drain_of};
use crate::launch::job::find_daemon::{FindError, HostDaemon};
use crate::launch::job::frames::Withdrawal;
use crate::model::HostView;
use crate::sensors::{Slice, ThisMachine};

const POLL: Duration = Duration::from_secs(1);

pub(super) struct HostWatch {
    daemon: HostDaemon,
    /// The daemon's latest answer, which stays in force while the daemon is down.
    own: HostView,
    machine: ThisMachine,
}

impl HostWatch {
    pub fn new(daemon: HostDaemon) -> Result<Self, FindError> {
        let (_, own) = daemon.find()?;
        Ok(Self { daemon, own, machine: ThisMachine::at(Path::new("/proc"), Slice::Host) })
    }

    pub fn reason(&self) -> Option<Withdrawal> {
        if drain_of(&self.own).is_some() {
            return Some(Withdrawal::Drained);
        }
        // The sessions are also read directly: a changing load uses up the daemon's budget for early reports.
        let shared = Presence::of(&self.own)?;
        (shared.console || self.machine.has_console_user()).then_some(Withdrawal::Console)
    }

    /// Blocks until there is a reason to leave.
    pub fn wait(mut self) -> Withdrawal {
        loop {
            thread::sleep(POLL);
            if let Ok((_, own)) = self.daemon.find() {
                self.own = own;
            }
            if let Some(reason) = self.reason() {
                return reason;
            }
        }
    }
}
