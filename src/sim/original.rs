//! A model of one host's table in the original PeerMon, for comparisons with this program (Newhall, Libeks, Greenwood,
//! Knerr: PeerMon: A Peer-to-Peer Network Monitoring System, LISA 2010).
//!
//! Once per *round*, whose length is the report interval T, a host sends its table to three peers, which keep the newer
//! entries. Entries expire after ten rounds. PeerMon 1.1 performs worse than this model, because it never clears its
//! peer list.

use crate::model::SeededRng;

/// The number of peers that receive each table, and an entry's lifetime in rounds.
const FANOUT: usize = 3;
const ENTRY_LIFETIME_ROUNDS: u32 = 10;

/// A host's table: when the newest report of each host was made, in T; negative infinity for none.
#[derive(Clone, Debug)]
pub struct ReportTimeTable {
    created_at: Vec<f32>,
    has_sent_to_host: Vec<bool>,
    /// In the order in which they became known.
    known_host_ids: Vec<u32>,
}

impl ReportTimeTable {
    pub fn new(count: usize) -> Self {
        Self {
            created_at: vec![f32::NEG_INFINITY; count],
            has_sent_to_host: vec![false; count],
            known_host_ids: Vec::new(),
        }
    }

    pub fn record_report(&mut self, id: usize, created_at: f32) {
        if !self.created_at[id].is_finite() {
            self.known_host_ids.push(id as u32);
        }
        self.created_at[id] = self.created_at[id].max(created_at);
    }

    /// All entries, as host and creation time.
    pub fn entries(&self) -> impl Iterator<Item = (usize, f32)> + '_ {
        self.known_host_ids.iter().map(|id| (*id as usize, self.created_at[*id as usize]))
    }

    pub fn created_at(&self, id: usize) -> Option<f32> {
        self.created_at.get(id).copied().filter(|created_at| created_at.is_finite())
    }

    pub fn mark_sent(&mut self, to: usize) {
        self.has_sent_to_host[to] = true;
    }

    /// Whether an entry created at that time has expired.
    pub fn is_expired(created_at: f32, now: f32) -> bool {
        now - created_at > ENTRY_LIFETIME_ROUNDS as f32
    }

    pub fn remove_expired(&mut self, now: f32) {
        let created_at = &mut self.created_at;
        let has_sent_to_host = &mut self.has_sent_to_host;
        self.known_host_ids.retain(|id| {
            let is_expired = Self::is_expired(created_at[*id as usize], now);
            if is_expired {
                created_at[*id as usize] = f32::NEG_INFINITY;
                has_sent_to_host[*id as usize] = false;
            }
            !is_expired
        });
    }

    /// Chooses the most recently discovered host that was never sent to, the host heard of longest ago, and a random one.
    pub fn choose_gossip_targets(&self, local_index: usize, rng: &mut SeededRng) -> Vec<usize> {
        let mut peers = Vec::with_capacity(FANOUT);
        let add_peer = |peers: &mut Vec<usize>, id: Option<u32>| {
            if let Some(id) = id.map(|id| id as usize).filter(|id| *id != local_index && !peers.contains(id)) {
                peers.push(id);
            }
        };

        let others = || self.known_host_ids.iter().copied().filter(|id| *id as usize != local_index);
        add_peer(&mut peers, others().rev().find(|id| !self.has_sent_to_host[*id as usize]));
        let host_with_oldest_report =
            others().min_by(|left, right| self.created_at[*left as usize].total_cmp(&self.created_at[*right as usize]));
        add_peer(&mut peers, host_with_oldest_report);

        // The attempts to add random peers are bounded, because the table may have fewer than three.
        for _ in 0..8 * FANOUT {
            if peers.len() < FANOUT {
                add_peer(&mut peers, rng.choose(&self.known_host_ids).copied());
            }
        }
        peers
    }
}
