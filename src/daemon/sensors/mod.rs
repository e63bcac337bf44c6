//! Samples this host's metrics in a background thread. If a read hangs, that metric becomes unknown and another thread
//! takes over the rest.

pub(super) mod external;
pub(super) mod health;
pub(super) mod helper;

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use tracing::warn;

use super::stalls::{HANGS_AFTER, StallTracker};
use super::waker::Waker;
use crate::facts::HostFacts;
use crate::model::Timestamp;
use crate::os::clock;
use crate::sense::{Figure, Reading, ThisMachine};

/// Poll interval while waiting for the first sample.
const FIRST_PAUSE: Duration = Duration::from_millis(1);

/// Time allowed for a replacement thread to read the remaining metrics.
const REST_TAKES: Duration = Duration::from_millis(250);

/// The core's handle to the sampling threads.
#[derive(Debug)]
pub(super) struct Sensors {
    shared: Arc<SharedReadings>,
    /// The deadline of the requested sample, and whether a replacement thread was started for it.
    asked: Option<(Timestamp, bool)>,
    /// The sample taken at startup.
    first: Option<HostFacts>,
}

/// What the threads share.
#[derive(Debug)]
struct SharedReadings {
    machine: ThisMachine,
    figures: Vec<Figure>,
    board: StallTracker,
    /// Woken when a sample is complete.
    done: Arc<Waker>,
    work: Mutex<Work>,
    wanted: Condvar,
}

#[derive(Debug, Default)]
struct Work {
    /// One per metric.
    slots: Vec<Slot>,
    reading: Reading,
    threads: usize,
    /// Whether the core is waiting for a sample.
    is_awaited: bool,
}

/// The progress of one metric.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    state: State,
    /// When it was read last.
    read: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Idle,
    Wanted,
    /// Being read since this time.
    Begun(Timestamp),
}

impl SharedReadings {
    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock().expect("a panic ends the process")
    }
}

impl Work {
    /// Whether every read has either finished or stalled.
    fn is_over(&self, now: Timestamp) -> bool {
        self.slots.iter().all(|slot| match slot.state {
            State::Idle => true,
            State::Wanted => false,
            State::Begun(since) => now.since(since) >= HANGS_AFTER,
        })
    }
}

impl Sensors {
    /// Starts sampling and waits for the first result.
    pub fn start(
        machine: ThisMachine,
        figures: Vec<Figure>,
        board: StallTracker,
        done: Arc<Waker>,
    ) -> std::io::Result<Self> {
        let work = Work { slots: figures.iter().map(|_| Slot::default()).collect(), threads: 1, ..Work::default() };
        let (work, wanted) = (Mutex::new(work), Condvar::new());
        let shared = Arc::new(SharedReadings { machine, figures, board, done, work, wanted });
        spawn(&shared)?;
        let mut sensors = Self { shared, asked: None, first: None };
        sensors.measure();
        while sensors.first.is_none() {
            thread::sleep(FIRST_PAUSE);
            sensors.first = sensors.take(clock::now());
        }
        Ok(sensors)
    }

    /// Returns the startup sample once, so that the daemon has metrics as soon as it is ready.
    pub fn first(&mut self) -> Option<HostFacts> {
        self.first.take()
    }

    /// Requests every metric that is due and not already being read.
    pub fn measure(&mut self) {
        let (mut work, now) = (self.shared.work(), clock::now());
        for (slot, figure) in work.slots.iter_mut().zip(&self.shared.figures) {
            let is_old = slot.read.is_none_or(|read| now.since(read) >= figure.pause());
            if is_old && slot.state == State::Idle {
                slot.state = State::Wanted;
            }
        }
        work.is_awaited = true;
        self.asked = Some((now.after(HANGS_AFTER), false));
        self.shared.wanted.notify_one();
    }

    /// Time until the deadline of the requested sample.
    pub fn patience(&self, now: Timestamp) -> Option<Duration> {
        self.asked.map(|(until, _)| until.since(now))
    }

    /// Returns the requested sample once it is complete. Stalled metrics are unknown.
    pub fn take(&mut self, now: Timestamp) -> Option<HostFacts> {
        let (until, helped) = self.asked?;
        let mut work = self.shared.work();
        if !work.is_over(now) && until > now {
            return None;
        }
        if !work.is_over(now) && !helped {
            self.asked = Some((now.after(REST_TAKES), true));
            // At most one thread per stalled metric, plus one for the rest.
            if work.threads <= self.shared.figures.len() && spawn(&self.shared).is_ok() {
                work.threads += 1;
            }
            return None;
        }
        self.asked = None;
        let mut reading = work.reading.clone();
        for (slot, figure) in work.slots.iter().zip(&self.shared.figures) {
            if matches!(slot.state, State::Begun(since) if now.since(since) >= HANGS_AFTER) {
                reading.forget(figure);
            }
        }
        Some(reading.sample(now))
    }
}

fn spawn(shared: &Arc<SharedReadings>) -> std::io::Result<()> {
    let shared = Arc::clone(shared);
    thread::Builder::new().name("sensors".to_owned()).spawn(move || read_for_ever(&shared)).map(drop)
}

/// Reads requested metrics. Exits if another thread took over during a stall.
fn read_for_ever(shared: &SharedReadings) {
    let name = |figure: &Figure| -> Arc<str> { format!("reading {}", figure.place(&shared.machine)).into() };
    let names: Vec<Arc<str>> = shared.figures.iter().map(name).collect();
    let mut work = shared.work();
    loop {
        let Some(place) = work.slots.iter().position(|slot| slot.state == State::Wanted) else {
            work = shared.wanted.wait(work).expect("a panic ends the process");
            continue;
        };
        let begun = clock::now();
        work.slots[place].state = State::Begun(begun);
        drop(work);
        let running = shared.board.begin(&names[place]);
        let value = shared.figures[place].read(&shared.machine);
        drop(running);
        let now = clock::now();
        let hung = now.since(begun) >= HANGS_AFTER;
        if hung {
            warn!("{} took {:.1} s", names[place], now.since(begun).as_secs_f64());
        }
        work = shared.work();
        work.reading.take(now, value);
        (work.slots[place].state, work.slots[place].read) = (State::Idle, Some(now));
        if work.is_over(now) && std::mem::take(&mut work.is_awaited) {
            shared.done.wake();
        }
        if hung && work.threads > 1 {
            work.threads -= 1;
            return;
        }
    }
}
