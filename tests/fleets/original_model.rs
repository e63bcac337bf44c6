//! Runs the original PeerMon algorithm in rounds, for comparison with peermon.
//!
//! Tables are arrays of timestamps and are delivered instantly. Traffic is counted with peermon's report size and
//! encryption overhead, so that only the algorithms differ.

use std::time::Duration;

use peermon::sim::original::{ENTRY_LIFETIME_ROUNDS, FANOUT, PeerSelection, ReportTimeTable};
use peermon::sim::{DATAGRAM_BYTES_MAX, ENCRYPTION_OVERHEAD_BYTES, FRAMING_BYTES, REPORT_BYTES, SeededRng};

/// Ages are counted in hundredths of T, up to the expiry age.
const AGES_MAX: usize = 100 * ENTRY_LIFETIME_ROUNDS as usize;

/// The results of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Outcome {
    /// Bytes sent per host and second, including framing and encryption.
    pub bytes_per_second: f64,
    /// The mean age, in T.
    pub mean_age: f64,
    /// The 99th percentile of ages, in T.
    pub p99_age: f64,
    /// Pairs without an entry, per thousand.
    pub missing_permille: f64,
    /// Tables that the one newcomer receives in its first T, as a multiple of the three of a settled host.
    pub herd_factor: f64,
    /// Rounds until all hosts know the newcomer.
    pub rounds_until_known: f64,
}

/// Runs `hosts` hosts for `rounds` of T and measures the last third; then one more joins.
#[must_use]
pub fn run(seed: u64, hosts: usize, interval: Duration, rounds: u32, selection: PeerSelection) -> Outcome {
    let mut rng = SeededRng::new(seed);
    let count = hosts + 1;
    let new_host = hosts;
    let mut tables: Vec<ReportTimeTable> = (0..count).map(|_| ReportTimeTable::new(count)).collect();
    for (host, table) in tables.iter_mut().enumerate().take(hosts) {
        // All hosts start with the same three seeds.
        (0..FANOUT.min(hosts)).chain([host]).for_each(|id| table.record_report(id, 0.0));
    }
    let phases: Vec<f32> = (0..count).map(|_| rng.number_below(1_000) as f32 / 1_000.0).collect();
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
                missing += count_ages(table, observer, hosts, (round + 1) as f32, &mut ages);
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
    let contact = rng.number_below(hosts);
    tables[new_host].record_report(contact, rounds as f32);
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
        let is_known_to_all = tables.iter().all(|table| table.created_at(new_host).is_some());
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
    tables: &mut [ReportTimeTable],
    host: usize,
    now: f32,
    selection: PeerSelection,
    rng: &mut SeededRng,
    on_receive: &mut impl FnMut(usize),
) -> u64 {
    tables[host].record_report(host, now);
    tables[host].remove_expired(now);
    let peers = tables[host].choose_gossip_targets(host, selection, rng);
    let mut bytes = 0;
    for peer in peers {
        on_receive(peer);
        let table = std::mem::replace(&mut tables[host], ReportTimeTable::new(0));
        bytes += wire_bytes(table.entries().count() as u64);
        table.entries().for_each(|(id, created_at)| tables[peer].record_report(id, created_at));
        tables[host] = table;
        tables[host].mark_sent(peer);
    }
    bytes
}

fn wire_bytes(entries: u64) -> u64 {
    let payload = entries * REPORT_BYTES;
    payload
        + payload.div_ceil(DATAGRAM_BYTES_MAX - ENCRYPTION_OVERHEAD_BYTES).max(1)
            * (ENCRYPTION_OVERHEAD_BYTES + FRAMING_BYTES)
}

/// Counts a table's ages; returns how many hosts are missing.
fn count_ages(table: &ReportTimeTable, observer: usize, hosts: usize, now: f32, ages: &mut [u64]) -> u64 {
    let mut missing = 0;
    for subject in (0..hosts).filter(|subject| *subject != observer) {
        match table.created_at(subject).map(|created_at| ((now - created_at) * 100.0).ceil()) {
            Some(age) if age <= AGES_MAX as f32 => ages[age.max(0.0) as usize] += 1,
            _ => missing += 1,
        }
    }
    missing
}
