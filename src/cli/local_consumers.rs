//! Measures this machine's heaviest *consumers*: groups of processes with the same user and program.
//!
//! The list that a daemon publishes may hide names. For the local host, views therefore scan `/proc` with the user's
//! own rights, and show whatever `ps` would.

use std::time::{Duration, Instant};
use std::{io, thread};

use crossbeam::channel::{self, Receiver};
use procfs::{Current, Uptime};

use crate::client::Client;
use crate::facts::Consumers;
use crate::model::HostView;
use crate::os::process::privileges;
use crate::sensors::consumers::ConsumerFinder;
use crate::sensors::{LocalMachine, SystemdSlice};

/// The kernel counts CPU time in hundredths of a second, so this resolves 0.02 CPUs.
const WINDOW: Duration = Duration::from_millis(500);

/// A process that is stuck in exec blocks the scan, and a name server can block the lookup of users.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A live view measures no more often than this.
const REFRESH_PERIOD: Duration = Duration::from_secs(3);

/// Reported uptimes are rounded, and a little old when they arrive.
const UPTIME_TOLERANCE_SECONDS: u64 = 10;

/// The latest measurement, and the means to take the next.
#[derive(Default)]
pub(crate) struct LocalConsumers {
    finder: Option<ConsumerFinder>,
    /// A measurement that has timed out. No other starts until it ends.
    blocked: Option<Receiver<(ConsumerFinder, io::Result<Consumers>)>>,
    latest: Option<(Instant, Consumers)>,
}

impl LocalConsumers {
    /// Replaces the published consumers of the daemon's own `host`, if that is this machine.
    ///
    /// `/proc` may hide other users' processes from this user but not from the daemon. `host` then keeps the daemon's
    /// fuller list, and the user's own consumers are returned separately, if there are any.
    ///
    /// An error is a warning for the user, and leaves `host` unchanged.
    pub fn replace_published(&mut self, host: &mut HostView, client: &mut Client) -> Result<Option<Consumers>, String> {
        if !has_this_uptime(host) || matches!(client.is_on_this_machine(), Ok(false)) {
            return Ok(None);
        }
        let consumers = self
            .measure()
            .map_err(|error| format!("cannot read this host's processes: {error}; showing what it has published"))?;

        let daemon_sees_all = Consumers::from_host(host).is_some_and(|published| !published.are_processes_hidden);
        if consumers.are_processes_hidden && daemon_sees_all {
            // Pass the list through a copy of the host, because encoding it there makes the names printable.
            let mut own_view = host.clone();
            consumers.add_to_host(&mut own_view);
            return Ok(Consumers::from_host(&own_view).filter(|own| !own.list.is_empty()));
        }
        consumers.add_to_host(host);
        Ok(None)
    }

    fn measure(&mut self) -> io::Result<Consumers> {
        if let Some((measured_at, consumers)) = &self.latest
            && measured_at.elapsed() < REFRESH_PERIOD
        {
            return Ok(consumers.clone());
        }
        if self.blocked.as_ref().is_some_and(Receiver::is_empty) {
            return Err(io::ErrorKind::TimedOut.into());
        }

        let machine = LocalMachine::new("/proc".as_ref(), SystemdSlice::Host);
        let mut finder = self.finder.take().unwrap_or_else(|| ConsumerFinder::new(machine));
        let (sender, outcome) = channel::bounded(1);
        thread::Builder::new().spawn(move || {
            let result = finder.measure(WINDOW).map(|measurement| measurement.into_consumers(privileges::name_of_user));
            // The caller may have stopped waiting.
            let _ = sender.send((finder, result));
        })?;

        let Ok((finder, result)) = outcome.recv_timeout(TIMEOUT) else {
            self.blocked = Some(outcome);
            return Err(io::ErrorKind::TimedOut.into());
        };
        let consumers = result?;
        *self = Self { finder: Some(finder), blocked: None, latest: Some((Instant::now(), consumers.clone())) };
        Ok(consumers)
    }
}

/// Whether `host` reports this machine's uptime. A local daemon that reads a simulated `/proc` does not.
fn has_this_uptime(host: &HostView) -> bool {
    let (Some(reported), Ok(local)) = (host.uptime_seconds, Uptime::current()) else { return false };
    reported.abs_diff(local.uptime as u64) <= UPTIME_TOLERANCE_SECONDS
}
