//! Forwards the caller's signals to its jobs, and makes sure that the caller ends after one.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{io, process, thread};

use crossbeam::channel::{self, Receiver};
use nix::sys::signal::Signal;
use procfs::process::Process;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::status::JobStatus;
use super::terminal;
use crate::cli::console::Console;
use crate::jobs::control::administrator;
use crate::jobs::report::Intervention;
use crate::model::job::JobId;
use crate::os::process::status::read_status;

/// How long a signalled caller waits for its last messages to be accepted. The reader may have stopped.
const EXIT_MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Forwards INT and TERM to a receiver. Without one they have their default effect, as HUP and QUIT always do. A signal that
/// was ignored at startup stays ignored.
#[derive(Clone, Default)]
pub(crate) struct SignalRelay(Arc<Mutex<RelayState>>);

#[derive(Default)]
struct RelayState {
    signal_handler: Option<Box<dyn FnMut(Signal) -> bool + Send>>,
    cleanup: Option<Box<dyn FnOnce() + Send>>,
    /// What a signal would stop, such as "the job on node3".
    job_description: Option<String>,
    job_id: Option<JobId>,
    first_signal: Option<Signal>,
    /// Disconnects when the signal has been announced.
    message_printed_receiver: Option<Receiver<()>>,
}

impl SignalRelay {
    /// `exit_timeout` is the time from the first signal until the process ends, even if it is blocked on its output.
    pub fn install(exit_timeout: Duration, console: &Console) -> io::Result<Self> {
        let relayed_signals = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];
        let mut signals = Signals::new(
            relayed_signals.into_iter().filter(|signal| !is_ignored(*signal)).map(|signal| signal as i32),
        )?;

        let relay = Self::default();
        let console = console.clone();
        let shared = relay.clone();
        thread::spawn(move || {
            for signal in signals.forever().flat_map(Signal::try_from) {
                shared.handle_signal(signal, exit_timeout, &console);
            }
        });
        Ok(relay)
    }

    /// Replaces the receiver. If it returns false, the signal has its default effect.
    pub fn forward_to(&self, signal_handler: impl FnMut(Signal) -> bool + Send + 'static) {
        self.state().signal_handler = Some(Box::new(signal_handler));
    }

    /// Sets what to do before a signal has its default effect.
    pub fn set_cleanup(&self, cleanup: impl FnOnce() + Send + 'static) {
        self.state().cleanup = Some(Box::new(cleanup));
    }

    /// Sets the JOB in the message "received SIGINT; stopping JOB". With `None`, that message is not printed.
    pub fn set_job_description(&self, job_description: Option<String>) {
        self.state().job_description = job_description;
    }

    /// Sets the job that root may cancel by signalling this process.
    pub fn set_job_id(&self, id: JobId) {
        self.state().job_id = Some(id);
    }

    /// The first signal that has arrived.
    pub fn first_received_signal(&self) -> Option<Signal> {
        self.state().first_signal
    }

    /// Prints the error of `status`, if any, and returns its code.
    pub fn print_error_and_get_exit_code(&self, status: JobStatus, console: &Console) -> i32 {
        let code = status.code;
        let console = console.clone();
        let Some(signal) = self.first_received_signal() else { return status.print_error_and_get_exit_code(&console) };

        self.wait_for_signal_message();
        let _ = run_in_background(move || _ = status.print_error_and_get_exit_code(&console))
            .recv_timeout(EXIT_MESSAGE_TIMEOUT);

        // A shell leaves a loop on Ctrl-C only if its child died of the signal.
        if signal == Signal::SIGINT && code == 128 + signal as i32 {
            let _ = emulate_default_handler(signal as i32);
        }
        code
    }

    fn handle_signal(&self, signal: Signal, exit_timeout: Duration, console: &Console) {
        let mut state = self.state();
        if state.first_signal.is_none() {
            state.first_signal = Some(signal);
            let message = if state.job_id.is_some_and(administrator::has_cancelled) {
                Some(Intervention::Administrator.message().to_owned())
            } else {
                state.job_description.as_ref().map(|job| format!("received {signal}; stopping {job}"))
            };
            if let Some(message) = message {
                let console = console.clone();
                state.message_printed_receiver = Some(run_in_background(move || {
                    terminal::leave_raw_mode();
                    console.info(message);
                }));
            }

            thread::spawn(move || {
                thread::sleep(exit_timeout);
                terminal::leave_raw_mode();
                process::exit(128 + signal as i32);
            });
        }

        let is_forwarded = matches!(signal, Signal::SIGINT | Signal::SIGTERM)
            && state.signal_handler.as_mut().is_some_and(|signal_handler| signal_handler(signal));
        drop(state);
        if !is_forwarded {
            self.clean_up();
            self.wait_for_signal_message();
            terminal::leave_raw_mode();
            let _ = emulate_default_handler(signal as i32);
        }
    }

    fn clean_up(&self) {
        let Some(cleanup) = self.state().cleanup.take() else { return };
        // The process must end even if the daemon hangs.
        let _ = run_in_background(cleanup).recv_timeout(EXIT_MESSAGE_TIMEOUT);
    }

    fn wait_for_signal_message(&self) {
        let message_printed_receiver = self.state().message_printed_receiver.take();
        if let Some(receiver) = message_printed_receiver {
            let _ = receiver.recv_timeout(EXIT_MESSAGE_TIMEOUT);
        }
    }

    fn state(&self) -> MutexGuard<'_, RelayState> {
        self.0.lock().expect("a panic ends the process")
    }
}

/// Whether this process ignores `signal`, as it does HUP under nohup and INT in the background of a script.
pub(crate) fn is_ignored(signal: Signal) -> bool {
    let status = Process::myself().and_then(|process| read_status(&process));
    status.is_ok_and(|status| status.sigign >> (signal as u32 - 1) & 1 == 1)
}

/// Runs a task that can block. The channel disconnects when it is done.
fn run_in_background(task: impl FnOnce() + Send + 'static) -> Receiver<()> {
    let (completion_guard, done) = channel::bounded(0);
    thread::spawn(move || {
        task();
        drop(completion_guard);
    });
    done
}
