//! Forwards the caller's signals to its jobs.

use std::sync::{Arc, Mutex};
use std::{io, thread};

use nix::sys::signal::Signal;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

/// Forwards INT and TERM to a receiver. Without one they have their default effect.
#[derive(Clone, Default)]
pub(crate) struct SignalRelay(Arc<Mutex<RelayState>>);

#[derive(Default)]
struct RelayState {
    receiver: Option<Box<dyn FnMut(Signal) -> bool + Send>>,
    was_interrupted: bool,
}

impl SignalRelay {
    pub fn install() -> io::Result<Self> {
        let (mut signals, relay) = (Signals::new([SIGINT, SIGTERM])?, Self::default());
        let shared = relay.clone();
        thread::spawn(move || {
            for signal in signals.forever().flat_map(Signal::try_from) {
                let mut state = shared.state();
                state.was_interrupted |= signal == Signal::SIGINT;
                if !state.receiver.as_mut().is_some_and(|receiver| receiver(signal)) {
                    let _ = emulate_default_handler(signal as i32);
                }
            }
        });
        Ok(relay)
    }

    /// Replaces the receiver. If it returns false, the signal has its default effect.
    pub fn forward_to(&self, receiver: impl FnMut(Signal) -> bool + Send + 'static) {
        self.state().receiver = Some(Box::new(receiver));
    }

    fn state(&self) -> std::sync::MutexGuard<'_, RelayState> {
        self.0.lock().expect("a panic ends the process")
    }

    /// A shell leaves a loop on Ctrl-C only if its child died of the signal.
    pub fn raise_if_interrupted(&self, code: i32) {
        if code == 128 + SIGINT && self.state().was_interrupted {
            let _ = emulate_default_handler(SIGINT);
        }
    }
}
