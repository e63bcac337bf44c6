//! Scuttlebutt (van Renesse, Dumitriu, Gough, Thomas: Efficient Reconciliation and Flow Control for Anti-Entropy
//! Protocols, LADIS 2008). Every second, a host sends a version digest to one peer. Each side then sends one datagram
//! of deltas, most outdated hosts first. Failures are detected as in Cassandra (Hayashibara and others: The φ Accrual
//! Failure Detector, SRDS 2004), with φ = 8 and exponentially distributed arrival intervals.

use std::time::Duration;

use super::{DATAGRAM_BYTES_MAX, ENCRYPTION_OVERHEAD_BYTES, HostEventContext, Protocol, REPORT_BYTES};
use crate::model::Timestamp;

/// The round length, as in Cassandra.
const ROUND_LENGTH: Duration = Duration::from_secs(1);

/// An id and a version.
const DIGEST_ENTRY_BYTES: u64 = 12;

/// φ = 8 with exponential intervals corresponds to 8 ln 10 times the mean.
const DEAD_TIMEOUT_MULTIPLIER: f64 = 18.42;

/// The weight of a new interval in the mean.
const SMOOTHING_WEIGHT: f64 = 0.02;

#[derive(Clone, Copy, Debug)]
struct ScuttlebuttEntry {
    /// Each round is a heartbeat, so versions grow by one a round.
    version: u64,
    /// When the host sampled the load in this version. It samples once per interval, not in every round.
    created_at: Timestamp,
    /// When a newer version last arrived, and the mean interval between arrivals.
    updated_at: Timestamp,
    mean_update_interval_seconds: f64,
}

pub(in crate::sim) enum ScuttlebuttMessage {
    /// A digest of the versions held, by host number. It requests a reply.
    Digest(Vec<u64>),
    /// Newer entries, each as host, version and sample time. A reply to a digest adds the responder's own versions, so
    /// that it can be sent what it lacks.
    Deltas(Vec<(usize, u64, Timestamp)>, Option<Vec<u64>>),
}

/// One host.
pub(in crate::sim) struct ScuttlebuttHost {
    local_index: usize,
    interval: Duration,
    entries: Vec<ScuttlebuttEntry>,
    next_sample_at: Timestamp,
}

impl ScuttlebuttHost {
    pub fn new(local_index: usize, hosts: usize, interval: Duration) -> Self {
        let mean_update_interval_seconds = 5.0;
        let start = Timestamp::ZERO;
        let entry = ScuttlebuttEntry { version: 0, created_at: start, updated_at: start, mean_update_interval_seconds };
        Self { local_index, interval, entries: vec![entry; hosts], next_sample_at: start }
    }

    fn versions(&self) -> Vec<u64> {
        self.entries.iter().map(|entry| entry.version).collect()
    }

    /// The entries that are newer than `peer_versions`, most outdated first (scuttle-depth), as many as fit.
    fn deltas(&self, peer_versions: &[u64]) -> Vec<(usize, u64, Timestamp)> {
        let newer_entries = self
            .entries
            .iter()
            .zip(peer_versions)
            .enumerate()
            .filter(|(_, (entry, peer_version))| entry.version > **peer_version);
        let mut version_gaps: Vec<(u64, usize)> =
            newer_entries.map(|(id, (entry, peer_version))| (entry.version - peer_version, id)).collect();

        version_gaps.sort_unstable_by_key(|(version_gaps, id)| (std::cmp::Reverse(*version_gaps), *id));
        version_gaps.truncate(((DATAGRAM_BYTES_MAX - ENCRYPTION_OVERHEAD_BYTES) / REPORT_BYTES) as usize);
        version_gaps.into_iter().map(|(_, id)| (id, self.entries[id].version, self.entries[id].created_at)).collect()
    }

    fn apply_deltas(&mut self, now: Timestamp, deltas: Vec<(usize, u64, Timestamp)>) {
        for (id, version, created_at) in deltas {
            let entry = &mut self.entries[id];
            if version > entry.version {
                let mean_update_interval_seconds = entry.mean_update_interval_seconds * (1.0 - SMOOTHING_WEIGHT)
                    + now.since(entry.updated_at).as_secs_f64() * SMOOTHING_WEIGHT;
                *entry = ScuttlebuttEntry { version, created_at, updated_at: now, mean_update_interval_seconds };
            }
        }
    }

    fn is_dead(&self, now: Timestamp, id: usize) -> bool {
        let entry = &self.entries[id];
        id != self.local_index
            && now.since(entry.updated_at).as_secs_f64() > DEAD_TIMEOUT_MULTIPLIER * entry.mean_update_interval_seconds
    }
}

impl Protocol for ScuttlebuttHost {
    type Message = ScuttlebuttMessage;

    fn tick(&mut self, context: &mut HostEventContext<'_, Self::Message>) -> Timestamp {
        let local_entry = &mut self.entries[self.local_index];
        local_entry.version += 1;
        if self.next_sample_at <= context.now {
            self.next_sample_at = context.now.after(self.interval);
            local_entry.created_at = context.now;
        }

        let live_peers: Vec<usize> =
            (0..self.entries.len()).filter(|id| *id != self.local_index && !self.is_dead(context.now, *id)).collect();
        if let Some(peer) = context.rng.choose(&live_peers).copied() {
            context.outbox.push((peer, ScuttlebuttMessage::Digest(self.versions())));
        }
        context.now.after(ROUND_LENGTH)
    }

    fn receive(&mut self, from: usize, message: Self::Message, context: &mut HostEventContext<'_, Self::Message>) {
        match message {
            ScuttlebuttMessage::Digest(peer_versions) => {
                let reply = ScuttlebuttMessage::Deltas(self.deltas(&peer_versions), Some(self.versions()));
                context.outbox.push((from, reply));
            }
            ScuttlebuttMessage::Deltas(deltas, peer_versions) => {
                self.apply_deltas(context.now, deltas);
                let reply_deltas =
                    peer_versions.map(|peer_versions| self.deltas(&peer_versions)).filter(|deltas| !deltas.is_empty());
                context.outbox.extend(reply_deltas.map(|deltas| (from, ScuttlebuttMessage::Deltas(deltas, None))));
            }
        }
    }

    fn last_sample_time(&self, now: Timestamp, subject: usize) -> Option<Timestamp> {
        (!self.is_dead(now, subject)).then_some(self.entries[subject].created_at)
    }

    fn payload_bytes(message: &Self::Message) -> u64 {
        match message {
            ScuttlebuttMessage::Digest(versions) => versions.len() as u64 * DIGEST_ENTRY_BYTES,
            ScuttlebuttMessage::Deltas(deltas, versions) => {
                deltas.len() as u64 * REPORT_BYTES
                    + versions.as_ref().map_or(0, |versions| versions.len() as u64 * DIGEST_ENTRY_BYTES)
            }
        }
    }
}
