//! A model of Linux's ARP cache (arp(7)) with default settings.
//!
//! A cache miss causes a broadcast that wakes every host, so the cost of a protocol depends on the number of
//! destinations as well as on its traffic. Entry lifetimes follow `net/core/neighbour.c`; lookup latency is not
//! modelled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::Timestamp;

/// `gc_thresh1`: with fewer entries none is ever dropped.
const KEPT: usize = 128;

/// `gc_thresh2`: above it, a new entry triggers garbage collection, at most once per [`YOUNG`].
const CROWDED: usize = 512;

/// `gc_thresh3`: the hard limit.
const ENTRIES_MAX: usize = 1_024;

/// Younger entries are not evicted for new ones.
const YOUNG: Duration = Duration::from_secs(5);

/// Half of `base_reachable_time`: how often the kernel scans for stale entries.
const SWEEP_PAUSE: Duration = Duration::from_secs(15);

/// `gc_stale_time`: an entry is stale after this long without use.
const STALE: Duration = Duration::from_secs(60);

/// `base_reachable_time`: after this, an entry is revalidated by unicast.
const REACHABLE: Duration = Duration::from_secs(30);

/// Counts of neighbour lookups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Lookups {
    /// Broadcast requests.
    pub broadcasts: u64,
    /// Unicast requests.
    pub probes: u64,
    /// Datagrams that the kernel did not send since its table was full of young entries ("neighbour table overflow").
    pub overflows: u64,
}

#[derive(Clone, Copy, Debug)]
struct Neighbour {
    made: Timestamp,
    used: Timestamp,
    confirmed: Timestamp,
}

/// The table of one host.
#[derive(Clone, Debug, Default)]
pub(super) struct Neighbours {
    entries: BTreeMap<usize, Neighbour>,
    swept: Timestamp,
    flushed: Timestamp,
    pub lookups: Lookups,
    /// The destinations since the last reset.
    pub told: BTreeSet<usize>,
}

impl Neighbours {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Records a send to `to` and returns whether the table has room for it. `there` is that host's table, which learns
    /// of this host from a request.
    pub fn send(&mut self, now: Timestamp, own: usize, to: usize, there: &mut Self) -> bool {
        self.told.insert(to);
        self.sweep(now);
        match self.entries.get_mut(&to) {
            Some(entry) if now.since(entry.confirmed) < REACHABLE => entry.used = now,
            Some(entry) => {
                (entry.used, entry.confirmed) = (now, now);
                self.lookups.probes += 1;
                there.learn(now, own);
            }
            None => {
                if !self.learn(now, to) {
                    self.lookups.overflows += 1;
                    return false;
                }
                self.lookups.broadcasts += 1;
                there.learn(now, own);
            }
        }
        true
    }

    /// Whether there is room for a new entry.
    fn learn(&mut self, now: Timestamp, neighbour: usize) -> bool {
        if let Some(entry) = self.entries.get_mut(&neighbour) {
            entry.confirmed = now;
            return true;
        }
        self.sweep(now);
        let is_crowded = self.entries.len() >= CROWDED && now.since(self.flushed) > YOUNG;
        if is_crowded || self.entries.len() >= ENTRIES_MAX {
            self.flushed = now;
            let mut old: Vec<(Timestamp, usize)> = self
                .entries
                .iter()
                .filter(|(_, held)| now.since(held.made) > YOUNG)
                .map(|(id, held)| (held.used, *id))
                .collect();
            old.sort_unstable();
            let surplus = self.entries.len() + 1 - CROWDED;
            old.iter().take(surplus).for_each(|(_, id)| {
                self.entries.remove(id);
            });
        }
        let has_room = self.entries.len() < ENTRIES_MAX;
        if has_room {
            self.entries.insert(neighbour, Neighbour { made: now, used: now, confirmed: now });
        }
        has_room
    }

    fn sweep(&mut self, now: Timestamp) {
        if now.since(self.swept) >= SWEEP_PAUSE {
            self.swept = now;
            if self.entries.len() >= KEPT {
                self.entries.retain(|_, entry| now.since(entry.used) <= STALE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Host 0 sends to this many hosts, starting at second `start`, and resolves them.
    fn broadcasts(own: &mut Neighbours, others: std::ops::Range<usize>, start: u64) -> u64 {
        let before = own.lookups.broadcasts;
        let now = Timestamp::ZERO.after(Duration::from_secs(start));
        others.for_each(|to| {
            own.send(now, 0, to, &mut Neighbours::default());
        });
        own.lookups.broadcasts - before
    }

    #[test]
    fn few_neighbours_are_looked_up_once_and_of_many_those_that_were_silent_for_a_minute_again() {
        let mut few = Neighbours::default();
        assert_eq!([0, 100, 1_000].map(|start| broadcasts(&mut few, 1..101, start)), [100, 0, 0]);
        assert_eq!(few.lookups.probes, 200);
        let mut many = Neighbours::default();
        assert_eq!([0, 50, 130].map(|start| broadcasts(&mut many, 1..201, start)), [200, 0, 200]);
    }

    #[test]
    fn a_table_that_is_full_of_new_entries_takes_no_other_for_five_seconds() {
        let mut table = Neighbours::default();
        assert_eq!(broadcasts(&mut table, 1..1_101, 0), 1_024);
        assert_eq!(table.lookups.overflows, 76);
        assert_eq!(broadcasts(&mut table, 1_025..1_101, 6), 76);
        assert!(table.len() <= 600, "{}", table.len());
    }

    #[test]
    fn who_is_asked_knows_who_asks() {
        let (mut own, mut there) = (Neighbours::default(), Neighbours::default());
        own.send(Timestamp::ZERO, 0, 1, &mut there);
        there.send(Timestamp::ZERO, 1, 0, &mut own);
        assert_eq!((own.lookups.broadcasts, there.lookups.broadcasts, there.len()), (1, 0, 1));
    }
}
