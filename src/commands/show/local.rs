//! Finds the consumers of this machine with the caller's own rights, so that `show` names whatever `ps` would.
#![allow(clippy::disallowed_methods, reason = "I/O layer: starts a thread")]

use std::time::Duration;
use std::{io, thread};

use crossbeam::channel;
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

/// Reported uptimes are rounded, and a little old when they arrive.
const UPTIME_TOLERANCE_SECONDS: u64 = 10;

/// Replaces the published consumers of the daemon's own `host`, if that is this machine.
///
/// If only the daemon sees all processes, its list stays, and the caller's own consumers are returned.
pub(super) fn replace_consumers(host: &mut HostView, client: &mut Client) -> io::Result<Option<Consumers>> {
    if !has_this_uptime(host) || matches!(client.is_on_this_machine(), Ok(false)) {
        return Ok(None);
    }

    let (sender, result) = channel::bounded(1);
    thread::Builder::new().spawn(move || {
        let measurement = ConsumerFinder::new(LocalMachine::new("/proc".as_ref(), SystemdSlice::Host)).measure(WINDOW);
        // The caller may have stopped waiting.
        let _ = sender.send(measurement.map(|measurement| measurement.into_consumers(privileges::name_of_user)));
    })?;
    let consumers = result.recv_timeout(TIMEOUT).map_err(|_| io::ErrorKind::TimedOut)??;

    let daemon_sees_all = Consumers::from_host(host).is_some_and(|published| !published.are_processes_hidden);
    if consumers.are_processes_hidden && daemon_sees_all {
        // Encoding makes the names printable.
        let mut own_view = host.clone();
        consumers.add_to_host(&mut own_view);
        return Ok(Consumers::from_host(&own_view).filter(|own| !own.list.is_empty()));
    }
    consumers.add_to_host(host);
    Ok(None)
}

/// Even a daemon on this machine describes another if its `/proc` is simulated.
fn has_this_uptime(host: &HostView) -> bool {
    let (Some(reported), Ok(local)) = (host.uptime_seconds, Uptime::current()) else { return false };
    reported.abs_diff(local.uptime as u64) <= UPTIME_TOLERANCE_SECONDS
}
