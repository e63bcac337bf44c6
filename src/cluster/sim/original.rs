//! A round-based model of the original PeerMon (Newhall, Libeks, Greenwood, Knerr: PeerMon: A Peer-to-Peer Network
//! Monitoring System, LISA 2010). Every T, a host sends its table to three peers, which keep the newer entries. Entries
//! expire after ten rounds. PeerMon 1.1 performs worse than this model, because it never clears its peer list.
//!
//! Tables are arrays of timestamps and are delivered instantly. Traffic is counted with peermon's report size and
//! encryption overhead, so that only the algorithms differ.

use std::time::Duration;

use crate::model::SeededRng;

use super::network::FRAMING_BYTES;
use super::rivals::{DATAGRAM_BYTES, REPORT_BYTES, SEAL_BYTES};

/// The number of peers that receive each table, and an entry's lifetime in rounds.
const FANOUT: usize = 3;
const ENTRY_LIFETIME_ROUNDS: u32 = 10;

/// Ages are counted in hundredths of T, up to the expiry age.
const AGES_MAX: usize = 100 * ENTRY_LIFETIME_ROUNDS as usize;

/// How the three hosts are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerSelection {
    /// Any three known hosts.
    Random,
    /// The most recently discovered host that was never sent to, the host heard of longest ago, and a random one.
    Heuristic,
}

/// The results of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outcome {
    /// Bytes sent per host and second, including framing and encryption.
    pub bytes_per_second: f64,
    /// Ages in T.
    pub mean_age: f64,
    #[allow(missing_docs, reason = "as above")]
    pub p99_age: f64,
    /// Pairs without an entry, per thousand.
    pub missing_permille: f64,
    /// Tables that the one newcomer receives in its first T, as a multiple of the three of a settled host.
    pub herd_factor: f64,
    /// Rounds until all hosts know the newcomer.
    pub rounds_until_known: f64,
}

/// A host's table: when the newest report of each host was made, in T; negative infinity for none.
#[derive(Clone, Debug)]
pub(super) struct Table {
    created_at: Vec<f32>,
    sent_to: Vec<bool>,
    /// In the order in which they became known.
    known: Vec<u32>,
}

/// Runs `hosts` hosts for `rounds` of T and measures the last third; then one more joins.
#[must_use]
pub fn run(seed: u64, hosts: usize, interval: Duration, rounds: u32, selection: PeerSelection) -> Outcome {
    let mut rng = SeededRng::new(seed);
    let count = hosts + 1;
    let new_host = hosts;
    let mut tables: Vec<Table> = (0..count).map(|_| Table::new(count)).collect();
    for (host, table) in tables.iter_mut().enumerate().take(hosts) {
        // All hosts start with the same three seeds.
        (0..FANOUT.min(hosts)).chain([host]).for_each(|id| table.learn(id, 0.0));
    }
    let phases: Vec<f32> = (0..count).map(|_| rng.below(1_000) as f32 / 1_000.0).collect();
    let mut order: Vec<usize> = (0..hosts).collect();
    order.sort_by(|left, right| phases[*left].total_cmp(&phases[*right]));
    let measured_from = rounds - rounds / 3;
    let (mut ages, mut missing) = (vec![0u64; AGES_MAX + 1], 0u64);
    let mut sent = 0u64;
    for round in 0..rounds {
        for host in order.iter().copied() {
            let now = round as f32 + phases[host];
            let bytes = send_table(&mut tables, host, now, selection, &mut rng, &mut |_| {});
            sent += if round >= measured_from { bytes } else { 0 };
        }
        if round >= measured_from {
            tables.iter().take(hosts).enumerate().for_each(|(observer, table)| {
                missing += table.count_ages(observer, hosts, (round + 1) as f32, &mut ages);
            });
        }
    }
    let total: u64 = ages.iter().sum();
    let sum: u64 = ages.iter().enumerate().map(|(age, count)| age as u64 * count).sum();
    let mut cumulative = 0;
    let p99 = ages.iter().position(|count| {
        cumulative += count;
        cumulative * 100 >= total * 99
    });
    let seconds = f64::from(rounds - measured_from) * interval.as_secs_f64();

    // One more host joins and contacts one peer.
    let contact = rng.below(hosts);
    tables[new_host].learn(contact, rounds as f32);
    order.push(new_host);
    order.sort_by(|left, right| phases[*left].total_cmp(&phases[*right]));
    let mut herd_factor = 0u64;
    let mut rounds_until_known = f64::INFINITY;
    for round in rounds..rounds + 3 * ENTRY_LIFETIME_ROUNDS {
        for host in order.iter().copied() {
            let now = round as f32 + phases[host];
            let mut on_receive = |to| herd_factor += u64::from(to == new_host && round < rounds + 2);
            send_table(&mut tables, host, now, selection, &mut rng, &mut on_receive);
        }
        let is_known_to_all = tables.iter().all(|table| table.created_at[new_host].is_finite());
        if is_known_to_all {
            rounds_until_known = f64::from(round + 1 - rounds);
            break;
        }
    }
    Outcome {
        bytes_per_second: sent as f64 / hosts as f64 / seconds,
        mean_age: sum as f64 / total.max(1) as f64 / 100.0,
        p99_age: p99.unwrap_or(AGES_MAX) as f64 / 100.0,
        missing_permille: missing as f64 * 1_000.0 / (missing + total).max(1) as f64,
        herd_factor: herd_factor as f64 / (2 * FANOUT) as f64,
        rounds_until_known,
    }
}

/// One host's round: it updates its own report, expires old entries and sends three tables. Returns the bytes sent.
fn send_table(
    tables: &mut [Table],
    host: usize,
    now: f32,
    selection: PeerSelection,
    rng: &mut SeededRng,
    on_receive: &mut impl FnMut(usize),
) -> u64 {
    tables[host].learn(host, now);
    tables[host].remove_expired(now);
    let peers = tables[host].pick_peers(host, selection, rng);
    let mut bytes = 0;
    for peer in peers {
        on_receive(peer);
        let table = std::mem::replace(&mut tables[host], Table::new(0));
        bytes += wire_bytes(table.known.len() as u64);
        table.known.iter().for_each(|id| tables[peer].learn(*id as usize, table.created_at[*id as usize]));
        tables[host] = table;
        tables[host].sent_to[peer] = true;
    }
    bytes
}

fn wire_bytes(entries: u64) -> u64 {
    let payload = entries * REPORT_BYTES;
    payload + payload.div_ceil(DATAGRAM_BYTES - SEAL_BYTES).max(1) * (SEAL_BYTES + FRAMING_BYTES)
}

impl Table {
    pub fn new(count: usize) -> Self {
        Self { created_at: vec![f32::NEG_INFINITY; count], sent_to: vec![false; count], known: Vec::new() }
    }

    pub fn learn(&mut self, id: usize, created_at: f32) {
        if !self.created_at[id].is_finite() {
            self.known.push(id as u32);
        }
        self.created_at[id] = self.created_at[id].max(created_at);
    }

    /// All entries, as host and creation time.
    pub fn entries(&self) -> impl Iterator<Item = (usize, f32)> + '_ {
        self.known.iter().map(|id| (*id as usize, self.created_at[*id as usize]))
    }

    pub fn created_at(&self, id: usize) -> Option<f32> {
        self.created_at.get(id).copied().filter(|created_at| created_at.is_finite())
    }

    pub fn mark_sent(&mut self, to: usize) {
        self.sent_to[to] = true;
    }

    /// Whether an entry created at that time has expired.
    pub fn is_expired(created_at: f32, now: f32) -> bool {
        now - created_at > ENTRY_LIFETIME_ROUNDS as f32
    }

    pub fn remove_expired(&mut self, now: f32) {
        let created_at = &mut self.created_at;
        let sent_to = &mut self.sent_to;
        self.known.retain(|id| {
            let is_expired = Self::is_expired(created_at[*id as usize], now);
            if is_expired {
                created_at[*id as usize] = f32::NEG_INFINITY;
                sent_to[*id as usize] = false;
            }
            !is_expired
        });
    }

    pub fn pick_peers(&self, local_index: usize, selection: PeerSelection, rng: &mut SeededRng) -> Vec<usize> {
        let mut peers = Vec::with_capacity(FANOUT);
        let add = |peers: &mut Vec<usize>, id: Option<u32>| {
            if let Some(id) = id.map(|id| id as usize).filter(|id| *id != local_index && !peers.contains(id)) {
                peers.push(id);
            }
        };
        if selection == PeerSelection::Heuristic {
            let others = || self.known.iter().copied().filter(|id| *id as usize != local_index);
            add(&mut peers, others().rev().find(|id| !self.sent_to[*id as usize]));
            let stalest = others()
                .min_by(|left, right| self.created_at[*left as usize].total_cmp(&self.created_at[*right as usize]));
            add(&mut peers, stalest);
        }
        for _ in 0..8 * FANOUT {
            if peers.len() < FANOUT {
                add(&mut peers, rng.choose(&self.known).copied());
            }
        }
        peers
    }

    /// Counts this table's ages; returns how many hosts are missing.
    fn count_ages(&self, observer: usize, hosts: usize, now: f32, ages: &mut [u64]) -> u64 {
        let mut missing = 0;
        for (_, created_at) in
            self.created_at.iter().enumerate().take(hosts).filter(|(subject, _)| *subject != observer)
        {
            let age = ((now - created_at) * 100.0).ceil();
            if created_at.is_finite() && age <= AGES_MAX as f32 {
                ages[age.max(0.0) as usize] += 1;
            } else {
                missing += 1;
            }
        }
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn model_matches_independent_simulation() {
        // 2,217 B/s, mean 2.95 T, p99 5.4 T, from a simulation of its own with reports of 29 B.
        let outcome = run(1, 500, Duration::from_secs(20), 30, PeerSelection::Random);
        assert!((1_700.0..2_400.0).contains(&outcome.bytes_per_second), "{outcome:?}");
        assert!((2.0..3.6).contains(&outcome.mean_age), "{outcome:?}");
    }

    #[test]
    fn preferring_new_hosts_causes_thundering_herd() {
        let random = run(1, 300, Duration::from_secs(20), 30, PeerSelection::Random);
        let heuristic = run(1, 300, Duration::from_secs(20), 30, PeerSelection::Heuristic);
        assert!(heuristic.herd_factor > 4.0 * random.herd_factor.max(1.0), "{random:?} {heuristic:?}");
    }
}
