//! Rule 4, the seeds: to whom a host says hello that knows nobody. Those that have answered before are greeted first; the
//! others in sweeps, a few at a time in an order that is drawn, so that a living one is never behind hundreds of dead ones.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{Dice, Timestamp};

use crate::gossip::rate_limit::Budget;

/// Seeds that are greeted at once, of those that never answered: all of a usual list.
const FEW: usize = 16;

/// The next few follow after this.
const FEW_PAUSE: Duration = Duration::from_millis(50);

/// Hellos to seeds that never answered: so many, and then 64 a second. The kernel keeps each for three seconds where nobody
/// answers its question for the hardware address (ARP, neighbour discovery), about 0.75 KiB of the socket's send buffer, which
/// usually holds 416 KiB: what the daemon has to say to the living must fit beside them. 300 take 1.5 s.
const HELLOS_BURST: u32 = 256;
const HELLOS_PAUSE: Duration = Duration::from_micros(15_625);

/// The resolved lines of machines.txt.
#[derive(Clone, Debug)]
pub(crate) struct Seeds {
    all: Vec<SocketAddr>,
    /// Of these, those that answered a hello at any time.
    answered: BTreeSet<SocketAddr>,
    /// Of the others, those that the sweep has not come to yet.
    left: Vec<SocketAddr>,
    due: Option<Timestamp>,
    budget: Budget,
}

impl Seeds {
    pub fn new(now: Timestamp) -> Self {
        Self {
            all: Vec::new(),
            answered: BTreeSet::new(),
            left: Vec::new(),
            due: None,
            budget: Budget::new(now, HELLOS_BURST, HELLOS_PAUSE),
        }
    }

    pub fn all(&self) -> &[SocketAddr] {
        &self.all
    }

    /// Other ones from now on.
    pub fn set(&mut self, seeds: Vec<SocketAddr>) {
        self.answered.retain(|seed| seeds.contains(seed));
        (self.left, self.due) = (Vec::new(), None);
        self.all = seeds;
    }

    /// Who is there has answered a hello.
    pub fn answers(&mut self, address: SocketAddr) {
        if self.all.contains(&address) {
            self.answered.insert(address);
        }
    }

    /// Those that have answered before.
    pub fn answered(&self) -> impl Iterator<Item = SocketAddr> + '_ {
        self.answered.iter().copied()
    }

    /// Begins a sweep of those that never did, where the last one is over.
    pub fn sweep(&mut self, now: Timestamp, dice: &mut Dice) {
        if self.left.is_empty() {
            self.left = self.all.iter().copied().filter(|seed| !self.answered.contains(seed)).collect();
            dice.shuffle(&mut self.left);
            self.due = Some(now).filter(|_| !self.left.is_empty());
        }
    }

    /// When the next few are to be greeted.
    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// The next few of the sweep.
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

    /// When each seed is greeted in a sweep from `begin` on, in milliseconds.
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
        // Sweep after sweep, what the kernel keeps for three seconds stays within its buffer.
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
