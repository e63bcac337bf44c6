//! What the threads know of each other, beside what they tell each other.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use super::log::Log;
use super::net::seeds::SeedLine;
use super::stalls::Board;
use crate::model::Timestamp;
use crate::os::clock;

/// Nothing of it makes the core wait: it has two numbers of its own here, and the lock is the resolver's and the clients'.
#[derive(Debug)]
pub(super) struct Shared {
    seeds: Mutex<Vec<SeedLine>>,
    /// What has begun and may hang.
    pub board: Board,
    pub log: Log,
    /// When the core last looked at its work, in microseconds of the clock.
    moved: AtomicI64,
    is_alone: AtomicBool,
}

impl Shared {
    pub fn new(board: Board, log: Log) -> Self {
        let moved = AtomicI64::new(clock::now().as_micros());
        Self { seeds: Mutex::default(), board, log, moved, is_alone: AtomicBool::new(true) }
    }

    /// The lines of machines.txt, and where they lead.
    pub fn seeds(&self) -> MutexGuard<'_, Vec<SeedLine>> {
        self.seeds.lock().expect("a panic ends the process")
    }

    /// The core looks at its work.
    pub fn note_move(&self, is_alone: bool) {
        self.moved.store(clock::now().as_micros(), Ordering::Relaxed);
        self.is_alone.store(is_alone, Ordering::Relaxed);
    }

    /// Whether this host hears nobody.
    pub fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Relaxed)
    }

    /// How long ago the core last looked: a second at most, where all is well.
    pub fn still_for(&self, now: Timestamp) -> Duration {
        now.since(Timestamp::from_micros(self.moved.load(Ordering::Relaxed)))
    }
}
