//! Samples this host's metrics in a background thread. If a read hangs, that metric becomes unknown and another thread
//! takes over the rest. A sample that needs only reads that cannot hang is taken by the caller and wakes no thread.

pub(super) mod external;
pub(super) mod health;
pub(super) mod helper;

use std::borrow::Cow;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit};
use tracing::warn;

use super::stalls::{HANGS_AFTER, StallTracker};
use super::waker::Waker;
use crate::facts::HostFacts;
use crate::model::Timestamp;
use crate::os::clock;
use crate::sensors::{Figure, FileBudget, Probe, ReadContext, Reading, ThisMachine};

/// Poll interval while waiting for the first sample.
const FIRST_PAUSE: Duration = Duration::from_millis(1);

/// Time allowed for a replacement thread to read the remaining metrics.
const REST_TAKES: Duration = Duration::from_millis(250);

/// The most files that stay open between samples.
const KEPT_FILES_MAX: usize = 32;

/// Under a lower limit on open files, none stay open.
const FILE_LIMIT_MIN: u64 = 256;

/// The core's handle to the sampling threads.
#[derive(Debug)]
pub(super) struct Sensors {
    shared: Arc<SharedReadings>,
    /// The deadline of the requested sample, and whether a replacement thread was started for it.
    asked: Option<(Timestamp, bool)>,
    /// The sample taken at startup.
    first: Option<HostFacts>,
    /// All periods count from this time, so that metrics fall due together.
    started: Timestamp,
    /// When the previous sample was requested.
    previous: Timestamp,
}

/// What the threads share.
#[derive(Debug)]
struct SharedReadings {
    machine: ThisMachine,
    figures: Vec<Figure>,
    budget: FileBudget,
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
#[derive(Debug)]
struct Slot {
    state: State,
    /// `None` while a thread is reading the metric.
    probe: Option<Probe>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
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
    /// Requests the metrics that are due or were last read under other mounts, unless they are being read.
    fn request(&mut self, is_due: impl Fn(&Probe) -> bool) {
        for slot in &mut self.slots {
            if slot.probe.as_ref().is_some_and(|probe| is_due(probe) || !probe.is_valid_for(self.reading.mounts())) {
                slot.state = State::Wanted;
            }
        }
    }

    /// Requests the mount table. It must be current before any path is opened, which could now lead to a FUSE server.
    fn request_mounts(&mut self) {
        self.request(|probe| *probe.figure() == Figure::Mounts);
    }

    /// Reads the requested metrics if none of them can hang. Returns whether it did.
    fn read_instantly(&mut self, shared: &SharedReadings, now: Timestamp) -> bool {
        let mounts = self.reading.mounts().clone();
        let is_instant =
            |slot: &Slot| slot.probe.as_ref().is_some_and(|probe| probe.is_instant() && probe.is_valid_for(&mounts));
        if !self.slots.iter().filter(|slot| slot.state == State::Wanted).all(is_instant) {
            return false;
        }
        let cx = ReadContext { now, mounts: &mounts, budget: &shared.budget, may_block: false };
        for slot in &mut self.slots {
            if let (State::Wanted, Some(probe)) = (slot.state, &mut slot.probe) {
                self.reading.take(now, probe.read(&shared.machine, &cx));
                slot.state = State::Idle;
            }
        }
        true
    }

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
        let slot = |figure: &Figure| Slot { state: State::Wanted, probe: Some(Probe::new(figure.clone(), &machine)) };
        let work = Work { slots: figures.iter().map(slot).collect(), threads: 1, ..Work::default() };
        let (work, wanted) = (Mutex::new(work), Condvar::new());
        let has_files = getrlimit(Resource::RLIMIT_NOFILE).is_ok_and(|(soft, _)| soft >= FILE_LIMIT_MIN);
        let budget = FileBudget::new(if has_files { KEPT_FILES_MAX } else { 0 });
        let shared = Arc::new(SharedReadings { machine, figures, budget, board, done, work, wanted });
        let now = clock::now();
        let mut sensors = Self { shared, asked: None, first: None, started: now, previous: now };
        sensors.measure();
        spawn(&sensors.shared)?;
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

    /// Requests every metric that is due. Call [`Self::take`] next, because the sample may be complete at once.
    pub fn measure(&mut self) {
        let (mut work, now) = (self.shared.work(), clock::now());
        let previous = std::mem::replace(&mut self.previous, now);
        let [before, elapsed] = [previous, now].map(|time| time.since(self.started).as_secs());
        work.request(|probe| match probe.period().as_secs() {
            0 => true,
            period => before / period != elapsed / period,
        });
        if work.read_instantly(&self.shared, now) && work.is_over(now) {
            self.asked = Some((now, false));
            return;
        }
        work.request_mounts();
        work.is_awaited = true;
        drop(work);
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
            work.request_mounts();
            // At most one thread per stalled metric, plus one for the rest.
            if work.threads <= self.shared.figures.len() && spawn(&self.shared).is_ok() {
                work.threads += 1;
            }
            return None;
        }
        self.asked = None;
        let mut reading = Cow::Borrowed(&work.reading);
        for (slot, figure) in work.slots.iter().zip(&self.shared.figures) {
            if matches!(slot.state, State::Begun(since) if now.since(since) >= HANGS_AFTER) {
                reading.to_mut().forget(figure);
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
        let mut probe = work.slots[place].probe.take().expect("a requested metric is not being read");
        let mounts = work.reading.mounts().clone();
        drop(work);
        let running = shared.board.begin(&names[place]);
        let cx = ReadContext { now: begun, mounts: &mounts, budget: &shared.budget, may_block: true };
        let value = probe.read(&shared.machine, &cx);
        drop(running);
        let now = clock::now();
        let hung = now.since(begun) >= HANGS_AFTER;
        if hung {
            warn!("{} took {:.1} s", names[place], now.since(begun).as_secs_f64());
        }
        work = shared.work();
        work.reading.take(now, value);
        work.slots[place] = Slot { state: State::Idle, probe: Some(probe) };
        if !hung && *work.reading.mounts() != mounts {
            work.request(|_| false);
        }
        if work.is_over(now) && std::mem::take(&mut work.is_awaited) {
            // The core takes the lock as soon as it wakes.
            drop(work);
            shared.done.wake();
            work = shared.work();
        }
        if hung && work.threads > 1 {
            work.threads -= 1;
            return;
        }
    }
}
