//! The seed list. Previously responsive seeds are contacted first. The rest are swept in small batches in random order,
//! so that hundreds of dead entries cannot starve a live one.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{Dice, Timestamp};

use crate::cluster::gossip::rate_limit::TokenBucket;

/// Batch size, which covers a typical list.
const FEW: usize = 16;

/// Time between batches.
const FEW_PAUSE: Duration = Duration::from_millis(50);

/// Rate limit for sweeps: 64 a second after the burst, so 300 seeds take 1.5 s. While ARP is unresolved, the kernel
/// holds each hello for three seconds in about 0.75 KiB of the send buffer (usually 416 KiB), which must leave room for
/// other traffic.
const HELLOS_BURST: u32 = 256;
const HELLOS_PAUSE: Duration = Duration::from_micros(15_625);

/// The resolved entries of machines.txt.
#[derive(Clone, Debug)]
pub(crate) struct Seeds {
    all: Vec<SocketAddr>,
    /// Seeds that have ever responded.
    answered: BTreeSet<SocketAddr>,
    /// Seeds remaining in the current sweep.
    left: Vec<SocketAddr>,
    due: Option<Timestamp>,
    budget: TokenBucket,
}

impl Seeds {
    pub fn new(now: Timestamp) -> Self {
        Self {
            all: Vec::new(),
            answered: BTreeSet::new(),
            left: Vec::new(),
            due: None,
            budget: TokenBucket::new(now, HELLOS_BURST, HELLOS_PAUSE),
        }
    }

    pub fn all(&self) -> &[SocketAddr] {
        &self.all
    }

    /// Replaces the list.
    pub fn set(&mut self, seeds: Vec<SocketAddr>) {
        self.answered.retain(|seed| seeds.contains(seed));
        (self.left, self.due) = (Vec::new(), None);
        self.all = seeds;
    }

    /// Records a welcome from `address`.
    pub fn answers(&mut self, address: SocketAddr) {
        if self.all.contains(&address) {
            self.answered.insert(address);
        }
    }

    /// Seeds that have ever responded.
    pub fn answered(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.answered.iter().copied()
    }

    /// Starts a sweep of the unresponsive seeds unless one is running.
    pub fn sweep(&mut self, now: Timestamp, dice: &mut Dice) {
        if self.left.is_empty() {
            self.left = self.all.iter().copied().filter(|seed| !self.answered.contains(seed)).collect();
            dice.shuffle(&mut self.left);
            self.due = Some(now).filter(|_| !self.left.is_empty());
        }
    }

    /// When the next batch is due.
    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Returns the next batch if it is due.
    pub fn next_few(&mut self, now: Timestamp) -> Vec<SocketAddr> {
        if self.due.is_none_or(|due| due > now) {
            return Vec::new();
        }
        let mut few = Vec::new();
        while few.len() < FEW && !self.left.is_empty() && self.budget.take(now) {
            few.extend(self.left.pop());
        }
        let next = if few.len() < FEW { self.budget.ready() } else { now };
        self.due = (!self.left.is_empty()).then(|| next.max(now.after(FEW_PAUSE)));
        few
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(count: u16) -> Vec<SocketAddr> {
        (0..count).map(|host| ([10, 77, (host >> 8) as u8, host as u8], 1288).into()).collect()
    }

    fn at(millis: u64) -> Timestamp {
        Timestamp::default().after(Duration::from_millis(millis))
    }

    /// When each seed is contacted, in milliseconds after `begin`.
    fn swept(seeds: &mut Seeds, begin: u64) -> Vec<(u64, SocketAddr)> {
        let mut greeted = Vec::new();
        seeds.sweep(at(begin), &mut Dice::new(7));
        for millis in begin.. {
            greeted.extend(seeds.next_few(at(millis)).into_iter().map(|seed| (millis - begin, seed)));
            if seeds.due().is_none() {
                break;
            }
        }
        greeted
    }

    #[test]
    fn each_of_three_hundred_seeds_is_greeted_within_two_seconds_and_a_few_at_a_time() {
        let mut list = Seeds::new(at(0));
        list.set(seeds(300));
        let greeted = swept(&mut list, 0);
        let distinct: BTreeSet<SocketAddr> = greeted.iter().map(|(_, seed)| *seed).collect();
        assert_eq!((greeted.len(), distinct.len()), (300, 300));
        assert!(greeted.last().unwrap().0 <= 1_600, "{:?}", greeted.last());
        for (millis, _) in &greeted {
            assert!(greeted.iter().filter(|(other, _)| other == millis).count() <= FEW);
        }
        // Across repeated sweeps, three seconds of hellos must fit the send buffer.
        let mut all: Vec<u64> = greeted.iter().map(|(millis, _)| *millis).collect();
        for _ in 0..5 {
            let begin = all.last().unwrap() + 1_000;
            all.extend(swept(&mut list, begin).into_iter().map(|(millis, _)| begin + millis));
        }
        let kept = |end: &u64| all.iter().filter(|millis| **millis <= *end && **millis + 3_000 > *end).count();
        let most = all.iter().map(kept).max().unwrap();
        assert!(most <= 460, "{most}");
    }

    #[test]
    fn a_usual_list_is_greeted_at_once_and_who_answered_before_is_not_swept() {
        let mut list = Seeds::new(at(0));
        list.set(seeds(16));
        assert!(swept(&mut list, 0).iter().all(|(millis, _)| *millis == 0));
        list.answers(seeds(16)[3]);
        list.answers(seeds(17)[16]);
        assert_eq!(list.answered().collect::<Vec<_>>(), [seeds(16)[3]]);
        assert_eq!(swept(&mut list, 5_000).len(), 15);
        list.set(seeds(2));
        assert_eq!((list.answered().count(), list.all().len(), list.due()), (0, 2, None));
    }
}
