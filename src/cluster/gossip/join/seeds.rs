//! The seed list. Previously responsive seeds are contacted first. The rest are swept in small batches in random order,
//! so that hundreds of dead entries cannot starve a live one.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{SeededRng, Timestamp};

use crate::cluster::rate_limit::TokenBucket;

/// Batch size, which covers a typical list.
const SEEDS_PER_BATCH: usize = 16;

/// Time between batches.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);

/// Rate limit for sweeps: 64 a second after the burst, so 300 seeds take 1.5 s. While ARP is unresolved, the kernel
/// holds each hello for three seconds in about 0.75 KiB of the send buffer (usually 416 KiB), which must leave room for
/// other traffic.
const HELLO_BURST_MAX: u32 = 256;
const HELLO_TOKEN_REFILL_INTERVAL: Duration = Duration::from_micros(15_625);

/// The resolved entries of machines.txt.
#[derive(Clone, Debug)]
pub(crate) struct Seeds {
    addresses: Vec<SocketAddr>,
    /// Seeds that have ever responded.
    responsive_seeds: BTreeSet<SocketAddr>,
    /// Seeds remaining in the current sweep.
    uncontacted_seeds: Vec<SocketAddr>,
    deadline: Option<Timestamp>,
    rate_limit: TokenBucket,
}

impl Seeds {
    pub fn new(now: Timestamp) -> Self {
        Self {
            addresses: Vec::new(),
            responsive_seeds: BTreeSet::new(),
            uncontacted_seeds: Vec::new(),
            deadline: None,
            rate_limit: TokenBucket::new(now, HELLO_BURST_MAX, HELLO_TOKEN_REFILL_INTERVAL),
        }
    }

    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Replaces the list.
    pub fn set_addresses(&mut self, seeds: Vec<SocketAddr>) {
        self.responsive_seeds.retain(|seed| seeds.contains(seed));
        self.uncontacted_seeds = Vec::new();
        self.deadline = None;
        self.addresses = seeds;
    }

    /// Records a welcome from `address`.
    pub fn record_hello_reply(&mut self, address: SocketAddr) {
        if self.addresses.contains(&address) {
            self.responsive_seeds.insert(address);
        }
    }

    /// Seeds that have ever responded.
    pub fn responsive_seeds(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.responsive_seeds.iter().copied()
    }

    /// Starts a sweep of the unresponsive seeds unless one is running.
    pub fn start_contacting_seeds(&mut self, now: Timestamp, rng: &mut SeededRng) {
        if self.uncontacted_seeds.is_empty() {
            self.uncontacted_seeds =
                self.addresses.iter().copied().filter(|seed| !self.responsive_seeds.contains(seed)).collect();
            rng.shuffle(&mut self.uncontacted_seeds);
            self.deadline = if self.uncontacted_seeds.is_empty() { None } else { Some(now) };
        }
    }

    /// When the next batch is due.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// Returns the next batch if it is due.
    pub fn next_batch(&mut self, now: Timestamp) -> Vec<SocketAddr> {
        if self.deadline.is_none_or(|deadline| deadline > now) {
            return Vec::new();
        }

        let mut batch = Vec::new();
        while batch.len() < SEEDS_PER_BATCH && !self.uncontacted_seeds.is_empty() && self.rate_limit.try_take(now) {
            batch.extend(self.uncontacted_seeds.pop());
        }

        let next_batch_at = if batch.len() < SEEDS_PER_BATCH { self.rate_limit.next_token_time() } else { now };
        self.deadline = (!self.uncontacted_seeds.is_empty()).then(|| next_batch_at.max(now.after(BATCH_INTERVAL)));
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(count: u16) -> Vec<SocketAddr> {
        (0..count).map(|host| ([10, 77, (host >> 8) as u8, host as u8], 1288).into()).collect()
    }

    fn at_millis(millis: u64) -> Timestamp {
        Timestamp::default().after(Duration::from_millis(millis))
    }

    /// When each seed is contacted, in milliseconds after `start_millis`.
    fn contact_all_seeds(seeds: &mut Seeds, start_millis: u64) -> Vec<(u64, SocketAddr)> {
        let mut contacted = Vec::new();
        seeds.start_contacting_seeds(at_millis(start_millis), &mut SeededRng::new(7));
        for millis in start_millis.. {
            contacted.extend(seeds.next_batch(at_millis(millis)).into_iter().map(|seed| (millis - start_millis, seed)));
            if seeds.deadline().is_none() {
                break;
            }
        }
        contacted
    }

    #[test]
    fn all_300_seeds_are_contacted_within_two_seconds() {
        let mut list = Seeds::new(at_millis(0));
        list.set_addresses(seeds(300));
        let contacted = contact_all_seeds(&mut list, 0);
        let distinct: BTreeSet<SocketAddr> = contacted.iter().map(|(_, seed)| *seed).collect();
        assert_eq!((contacted.len(), distinct.len()), (300, 300));
        assert!(contacted.last().unwrap().0 <= 1_600, "{:?}", contacted.last());
        for (millis, _) in &contacted {
            assert!(contacted.iter().filter(|(other, _)| other == millis).count() <= SEEDS_PER_BATCH);
        }
        // Across repeated sweeps, three seconds of hellos must fit the send buffer.
        let mut all_times: Vec<u64> = contacted.iter().map(|(millis, _)| *millis).collect();
        for _ in 0..5 {
            let start_millis = all_times.last().unwrap() + 1_000;
            all_times.extend(
                contact_all_seeds(&mut list, start_millis).into_iter().map(|(millis, _)| start_millis + millis),
            );
        }
        let buffered_count =
            |end: &u64| all_times.iter().filter(|millis| **millis <= *end && **millis + 3_000 > *end).count();
        let max_buffered = all_times.iter().map(buffered_count).max().unwrap();
        assert!(max_buffered <= 460, "{max_buffered}");
    }

    #[test]
    fn up_to_16_seeds_are_contacted_without_delay() {
        let mut list = Seeds::new(at_millis(0));
        list.set_addresses(seeds(16));
        assert!(contact_all_seeds(&mut list, 0).iter().all(|(millis, _)| *millis == 0));
        list.record_hello_reply(seeds(16)[3]);
        list.record_hello_reply(seeds(17)[16]);
        assert_eq!(list.responsive_seeds().collect::<Vec<_>>(), [seeds(16)[3]]);
        assert_eq!(contact_all_seeds(&mut list, 5_000).len(), 15);
        list.set_addresses(seeds(2));
        assert_eq!((list.responsive_seeds().count(), list.addresses().len(), list.deadline()), (0, 2, None));
    }
}
