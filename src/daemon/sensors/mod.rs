//! This host's figures, read where a read that hangs holds up nothing else: one thread reads them all, and where a file does
//! not answer, another one reads the rest. Its figure is unknown until it does.

pub(super) mod external;
pub(super) mod health;
pub(super) mod helper;

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use tracing::warn;

use super::stalls::{Board, HANGS_AFTER};
use super::waker::Waker;
use crate::facts::HostFacts;
use crate::model::Timestamp;
use crate::os::clock;
use crate::sense::{Figure, Reading, ThisMachine};

/// How often it is looked whether the first reading is over.
const FIRST_PAUSE: Duration = Duration::from_millis(1);

/// A thread that has read the rest is there at once.
const REST_TAKES: Duration = Duration::from_millis(250);

/// Reads this host's figures, each by itself.
#[derive(Debug)]
pub(super) struct Sensors {
    shared: Arc<SharedReadings>,
    /// Until when a reading that was asked for is waited for, and whether another thread was started for it.
    asked: Option<(Timestamp, bool)>,
    /// What was read before anybody was served.
    first: Option<HostFacts>,
}

/// What the threads share.
#[derive(Debug)]
struct SharedReadings {
    machine: ThisMachine,
    figures: Vec<Figure>,
    board: Board,
    /// Woken when all is read that can be.
    done: Arc<Waker>,
    work: Mutex<Work>,
    wanted: Condvar,
}

#[derive(Debug, Default)]
struct Work {
    /// In the order of the figures.
    slots: Vec<Slot>,
    reading: Reading,
    threads: usize,
    /// Somebody waits for what was asked for.
    is_awaited: bool,
}

/// How far a figure is.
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
    /// A thread reads it, since then.
    Begun(Timestamp),
}

impl SharedReadings {
    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock().expect("a panic ends the process")
    }
}

impl Work {
    /// Whether nothing more comes for now: what is still being read hangs.
    fn is_over(&self, now: Timestamp) -> bool {
        self.slots.iter().all(|slot| match slot.state {
            State::Idle => true,
            State::Wanted => false,
            State::Begun(since) => now.since(since) >= HANGS_AFTER,
        })
    }
}

impl Sensors {
    /// Reads these figures of `machine`, and wakes when it has.
    pub fn start(machine: ThisMachine, figures: Vec<Figure>, board: Board, done: Arc<Waker>) -> std::io::Result<Self> {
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

    /// What was read at the start, once: a daemon that says that it is ready knows its own figures.
    pub fn first(&mut self) -> Option<HostFacts> {
        self.first.take()
    }

    /// Begins to read all figures but those whose last reading is not over, or is new enough.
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

    /// How long the reading that was asked for is waited for.
    pub fn patience(&self, now: Timestamp) -> Option<Duration> {
        self.asked.map(|(until, _)| until.since(now))
    }

    /// The figures, when all are read that can be; each once. What hangs is unknown.
    pub fn take(&mut self, now: Timestamp) -> Option<HostFacts> {
        let (until, helped) = self.asked?;
        let mut work = self.shared.work();
        if !work.is_over(now) && until > now {
            return None;
        }
        if !work.is_over(now) && !helped {
            self.asked = Some((now.after(REST_TAKES), true));
            // One for each figure that hangs, and one that reads the others; never more.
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

/// Reads what is wanted; ends where another thread has taken over while a read hung.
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
