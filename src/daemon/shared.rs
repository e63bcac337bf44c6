//! State shared between the daemon's threads.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use super::log::Log;
use super::net::seeds::ResolvedSeedEntry;
use super::stalls::StallTracker;
use crate::model::Timestamp;
use crate::os::clock;

/// The core uses only the atomics, so it never blocks here. The resolver and the client thread share the lock.
#[derive(Debug)]
pub(super) struct SharedState {
    seeds: Mutex<Vec<ResolvedSeedEntry>>,
    /// Calls in progress that may block.
    pub stalls: StallTracker,
    pub log: Log,
    /// Time of the core's last iteration, in microseconds.
    last_core_loop_time: AtomicI64,
    has_no_peer_contact: AtomicBool,
}

impl SharedState {
    pub fn new(stalls: StallTracker, log: Log) -> Self {
        let last_core_loop_time = AtomicI64::new(clock::now().as_micros());
        Self { seeds: Mutex::default(), stalls, log, last_core_loop_time, has_no_peer_contact: AtomicBool::new(true) }
    }

    /// The lines of machines.txt with their addresses.
    pub fn seeds(&self) -> MutexGuard<'_, Vec<ResolvedSeedEntry>> {
        self.seeds.lock().expect("a panic ends the process")
    }

    /// Records an iteration of the core.
    pub fn record_core_loop_iteration(&self, has_no_peer_contact: bool) {
        self.last_core_loop_time.store(clock::now().as_micros(), Ordering::Relaxed);
        self.has_no_peer_contact.store(has_no_peer_contact, Ordering::Relaxed);
    }

    /// Whether this host has no contact with any peer.
    pub fn has_no_peer_contact(&self) -> bool {
        self.has_no_peer_contact.load(Ordering::Relaxed)
    }

    /// Time since the core's last iteration, normally at most a second.
    pub fn time_since_core_loop(&self, now: Timestamp) -> Duration {
        now.since(Timestamp::from_micros(self.last_core_loop_time.load(Ordering::Relaxed)))
    }
}
