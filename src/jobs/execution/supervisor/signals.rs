//! The signals that the supervisor itself receives: from the holder, from `peermon cancel`, or at a shutdown.

use std::io;
use std::sync::OnceLock;

use crossbeam::channel::Sender;
use nix::sys::signal::Signal;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::jobs::execution::channel::Event;
use crate::jobs::execution::detach::Termination;
use crate::jobs::execution::ending::{IDLE_TIMEOUT_SIGNAL, TIME_LIMIT_SIGNAL};
use crate::jobs::frames::{CANCEL_SIGNAL, JobSpec};

/// The first signal that this process has received.
pub(super) static RECEIVED_SIGNAL: OnceLock<Signal> = OnceLock::new();

pub(super) fn catch_signals(spec: &JobSpec) -> io::Result<Signals> {
    let signals =
        Signals::new([SIGINT, SIGTERM, CANCEL_SIGNAL as i32, TIME_LIMIT_SIGNAL as i32, IDLE_TIMEOUT_SIGNAL as i32])?;
    // A detached job inherits HUP as ignored, which a handler here would undo.
    if spec.log().is_none() {
        signals.add_signal(SIGHUP)?;
    }
    Ok(signals)
}

/// Passes idle timeouts on to the main loop, and returns at the first other signal.
pub(super) fn wait_for_ending_signal(mut signals: Signals, events: &Sender<Event>) -> Event {
    let mut signals = signals.forever().flat_map(Signal::try_from);
    let signal = loop {
        match signals.next() {
            Some(IDLE_TIMEOUT_SIGNAL) => {
                let _ = events.send(Event::IdleTimeout);
            }
            signal => break signal.unwrap_or(Signal::SIGTERM),
        }
    };
    Event::Signal(*RECEIVED_SIGNAL.get_or_init(|| signal))
}

pub(super) fn termination() -> Termination {
    match RECEIVED_SIGNAL.get().copied() {
        None | Some(TIME_LIMIT_SIGNAL) => Termination::Unsignalled,
        Some(CANCEL_SIGNAL) => Termination::Cancelled,
        Some(signal) => Termination::Signalled(signal),
    }
}
