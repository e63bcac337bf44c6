//! Scuttlebutt (van Renesse, Dumitriu, Gough, Thomas: Efficient Reconciliation and Flow Control for Anti-Entropy
//! Protocols, LADIS 2008). Every second, a host sends a version digest to one peer. Each side then sends one datagram
//! of deltas, most outdated hosts first. Failures are detected as in Cassandra (Hayashibara and others: The φ Accrual
//! Failure Detector, SRDS 2004), with φ = 8 and exponentially distributed arrival intervals.

use std::time::Duration;

use super::{DATAGRAM, HostTurn, Protocol, REPORT, SEAL};
use crate::model::Timestamp;

/// The round length, as in Cassandra.
const ROUND: Duration = Duration::from_secs(1);

/// An id and a version.
const DIGEST: u64 = 12;

/// φ = 8 with exponential intervals corresponds to 8 ln 10 times the mean.
const SILENCE: f64 = 18.42;

/// The weight of a new interval in the mean.
const NEW_PART: f64 = 0.02;

#[derive(Clone, Copy, Debug)]
struct ScuttlebuttEntry {
    /// Each round is a heartbeat, so versions grow by one a round.
    version: u64,
    made: Timestamp,
    /// When a newer version last arrived, and the mean interval between arrivals.
    renewed: Timestamp,
    pause: f64,
}

pub(in crate::cluster::sim) enum ScuttlebuttMessage {
    /// A digest of the versions held, by host number. It requests a reply.
    Digest(Vec<u64>),
    /// Newer entries and, in a reply to a digest, what the responder lacks.
    Deltas(Vec<(usize, u64, Timestamp)>, Option<Vec<u64>>),
}

/// One host.
pub(in crate::cluster::sim) struct ScuttlebuttHost {
    me: usize,
    interval: Duration,
    entries: Vec<ScuttlebuttEntry>,
    load_due: Timestamp,
}

impl ScuttlebuttHost {
    pub fn new(me: usize, hosts: usize, interval: Duration) -> Self {
        let (pause, start) = (5.0, Timestamp::ZERO);
        let entry = ScuttlebuttEntry { version: 0, made: start, renewed: start, pause };
        Self { me, interval, entries: vec![entry; hosts], load_due: start }
    }

    fn versions(&self) -> Vec<u64> {
        self.entries.iter().map(|entry| entry.version).collect()
    }

    /// The entries that are newer than `theirs`, most outdated first (scuttle-depth), as many as fit.
    fn deltas(&self, theirs: &[u64]) -> Vec<(usize, u64, Timestamp)> {
        let newer = self.entries.iter().zip(theirs).enumerate().filter(|(_, (entry, theirs))| entry.version > **theirs);
        let mut missing: Vec<(u64, usize)> = newer.map(|(id, (entry, theirs))| (entry.version - theirs, id)).collect();
        missing.sort_unstable_by_key(|(missing, id)| (std::cmp::Reverse(*missing), *id));
        missing.truncate(((DATAGRAM - SEAL) / REPORT) as usize);
        missing.into_iter().map(|(_, id)| (id, self.entries[id].version, self.entries[id].made)).collect()
    }

    fn take(&mut self, now: Timestamp, deltas: Vec<(usize, u64, Timestamp)>) {
        for (id, version, made) in deltas {
            let entry = &mut self.entries[id];
            if version > entry.version {
                let pause = entry.pause * (1.0 - NEW_PART) + now.since(entry.renewed).as_secs_f64() * NEW_PART;
                *entry = ScuttlebuttEntry { version, made, renewed: now, pause };
            }
        }
    }

    fn is_gone(&self, now: Timestamp, id: usize) -> bool {
        let entry = &self.entries[id];
        id != self.me && now.since(entry.renewed).as_secs_f64() > SILENCE * entry.pause
    }
}

impl Protocol for ScuttlebuttHost {
    type Message = ScuttlebuttMessage;

    fn tick(&mut self, talk: &mut HostTurn<'_, Self::Message>) -> Timestamp {
        let own = &mut self.entries[self.me];
        own.version += 1;
        if self.load_due <= talk.now {
            self.load_due = talk.now.after(self.interval);
            own.made = talk.now;
        }
        let others: Vec<usize> =
            (0..self.entries.len()).filter(|id| *id != self.me && !self.is_gone(talk.now, *id)).collect();
        if let Some(peer) = talk.dice.pick(&others).copied() {
            talk.sent.push((peer, ScuttlebuttMessage::Digest(self.versions())));
        }
        talk.now.after(ROUND)
    }

    fn receive(&mut self, from: usize, message: Self::Message, talk: &mut HostTurn<'_, Self::Message>) {
        match message {
            ScuttlebuttMessage::Digest(theirs) => {
                let answer = ScuttlebuttMessage::Deltas(self.deltas(&theirs), Some(self.versions()));
                talk.sent.push((from, answer));
            }
            ScuttlebuttMessage::Deltas(deltas, theirs) => {
                self.take(talk.now, deltas);
                let back = theirs.map(|theirs| self.deltas(&theirs)).filter(|deltas| !deltas.is_empty());
                talk.sent.extend(back.map(|deltas| (from, ScuttlebuttMessage::Deltas(deltas, None))));
            }
        }
    }

    fn shown(&self, now: Timestamp, about: usize) -> Option<Timestamp> {
        (!self.is_gone(now, about)).then_some(self.entries[about].made)
    }

    fn bytes(message: &Self::Message) -> u64 {
        match message {
            ScuttlebuttMessage::Digest(versions) => versions.len() as u64 * DIGEST,
            ScuttlebuttMessage::Deltas(deltas, versions) => {
                deltas.len() as u64 * REPORT + versions.as_ref().map_or(0, |versions| versions.len() as u64 * DIGEST)
            }
        }
    }
}
