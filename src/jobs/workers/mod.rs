//! Keeps one copy of a command on each of N hosts.
//!
//! The `pool` makes all decisions on one thread. It receives events from the `search` for hosts, from one thread per
//! worker, from signals and from standard input. Each worker's supervisor detects drains and console users itself.

mod events;
mod pool;
mod refusals;
mod search;

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader};
use std::mem;
use std::sync::{Arc, Mutex};

use crossbeam::channel::{self, Sender};
use nix::sys::signal::Signal;

use super::caller::plan::JobPlan;
use super::caller::remote::{JobNotice, JobOutcome};
use super::caller::signals::SignalRelay;
use super::caller::status::JobStatus;
use crate::cli::console::Console;
use crate::launch::launcher::Launcher;
use crate::launch::reserve::ReservationRequester;
use crate::os::blocking::Blocking;
use crate::os::threads;
use pool::Pool;
use search::{SearchResult, WorkerDemand};

/// What to keep running.
pub(crate) struct PoolConfig {
    pub worker_count: usize,
    pub plan: JobPlan,
    pub retire_command: Option<OsString>,
    pub should_print_json: bool,
    /// Whether to read commands from standard input.
    pub should_read_stdin_commands: bool,
}

/// Workers are identified by their serial number.
enum Event {
    SearchDone(SearchResult),
    Notice(u64, JobNotice),
    /// Includes the last lines of the worker's error stream.
    Finished(u64, JobOutcome, Vec<String>),
    Scale(usize),
    /// Stop all workers and exit with this code.
    Shutdown(i32),
}

/// Runs until it is stopped or gives up, and then waits for the workers to end.
pub(crate) fn run(
    config: PoolConfig,
    launcher: Launcher<'static>,
    requester: ReservationRequester,
    signals: &SignalRelay,
    console: &'static Console,
) -> JobStatus {
    let (sender, events) = channel::unbounded();
    let (search_requests, requests) = channel::unbounded();

    let signal_sender = sender.clone();
    let mut was_interrupted = false;
    signals.forward_to(move |signal| match signal {
        // A second Ctrl-C exits at once. The hosts then end the workers by themselves.
        Signal::SIGINT if mem::replace(&mut was_interrupted, true) => false,
        Signal::SIGINT => signal_sender.send(Event::Shutdown(128 + signal as i32)).is_ok(),
        _ => signal_sender.send(Event::Shutdown(0)).is_ok(),
    });
    if config.should_read_stdin_commands {
        let sender = sender.clone();
        threads::spawn(move || read_commands(&sender, console));
    }

    let mut pool = Pool::new(config, launcher.query().clone(), sender.clone(), console);
    let demand = Arc::new(Mutex::new(WorkerDemand::default()));
    let shared_demand = Arc::clone(&demand);
    threads::spawn(move || search::serve_host_searches(launcher, requester, &shared_demand, &requests, &sender));

    let mut is_searching = false;
    loop {
        let current_demand = pool.worker_demand();
        let needs_host = current_demand.active_workers < current_demand.wanted_workers;
        *demand.lock().expect("a panic ends the process") = current_demand;
        if needs_host && !is_searching {
            is_searching = search_requests.send(()).is_ok();
        }

        let event = events.recv().expect("the pool has a sender");
        is_searching &= !matches!(event, Event::SearchDone(_));
        if let Some(status) = pool.handle_event(event) {
            return status;
        }
    }
}

fn read_commands(events: &Sender<Event>, console: &Console) {
    for line in BufReader::new(Blocking(io::stdin())).split(b'\n') {
        let line = match line {
            Ok(line) => line,
            Err(error) => {
                console.warn(format_args!("--control: {error}"));
                break;
            }
        };

        let line = String::from_utf8_lossy(&line);
        let worker_count = match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => continue,
            ["scale", worker_count] => worker_count.parse().ok(),
            _ => None,
        };
        match worker_count {
            Some(worker_count) => {
                let _ = events.send(Event::Scale(worker_count));
            }
            None => console.warn(format_args!("--control: ignored '{line:.80}'; expected 'scale N'")),
        }
    }
    let _ = events.send(Event::Shutdown(0));
}
