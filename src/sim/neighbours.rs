//! A model of Linux's ARP cache (arp(7)) with default settings.
//!
//! A cache miss causes a broadcast that wakes every host, so the cost of a protocol depends on the number of
//! destinations as well as on its traffic. Entry lifetimes follow `net/core/neighbour.c`; lookup latency is not
//! modelled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::Timestamp;

/// `gc_thresh1`: with fewer entries none is ever dropped.
const GC_THRESHOLD_ENTRIES: usize = 128;

/// `gc_thresh2`: above it, a new entry triggers garbage collection, at most once per [`EVICTION_AGE_MIN`].
const GC_SOFT_LIMIT_ENTRIES: usize = 512;

/// `gc_thresh3`: the hard limit.
const ENTRIES_MAX: usize = 1_024;

/// Younger entries are not evicted for new ones.
const EVICTION_AGE_MIN: Duration = Duration::from_secs(5);

/// Half of `base_reachable_time`: how often the kernel scans for stale entries.
const STALE_SCAN_INTERVAL: Duration = Duration::from_secs(15);

/// `gc_stale_time`: an entry is stale after this long without use.
const STALE_ENTRY_TIMEOUT: Duration = Duration::from_secs(60);

/// `base_reachable_time`: after this, an entry is revalidated by unicast.
const REVALIDATION_INTERVAL: Duration = Duration::from_secs(30);

/// Counts of neighbour lookups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ArpLookupCounts {
    /// Broadcast requests.
    pub broadcast_requests: u64,
    /// Unicast requests.
    pub unicast_requests: u64,
    /// Datagrams that the kernel did not send since its table was full of young entries ("neighbour table overflow").
    pub table_overflows: u64,
}

#[derive(Clone, Copy, Debug)]
struct Neighbour {
    created_at: Timestamp,
    used_at: Timestamp,
    confirmed_at: Timestamp,
}

/// The table of one host.
#[derive(Clone, Debug, Default)]
pub(super) struct NeighbourTable {
    entries: BTreeMap<usize, Neighbour>,
    last_stale_scan_time: Timestamp,
    last_forced_gc_time: Timestamp,
    pub arp_lookup_counts: ArpLookupCounts,
    /// The destinations since the last reset.
    pub destinations: BTreeSet<usize>,
}

impl NeighbourTable {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Records a send to `to` and returns whether the table has room for it. `remote_table` is that host's table, which
    /// learns of this host from a request.
    pub fn resolve_for_send(&mut self, now: Timestamp, sender: usize, to: usize, remote_table: &mut Self) -> bool {
        self.destinations.insert(to);
        self.remove_stale_entries(now);

        match self.entries.get_mut(&to) {
            Some(entry) if now.since(entry.confirmed_at) < REVALIDATION_INTERVAL => entry.used_at = now,
            Some(entry) => {
                entry.used_at = now;
                entry.confirmed_at = now;
                self.arp_lookup_counts.unicast_requests += 1;
                remote_table.try_add_neighbour(now, sender);
            }
            None => {
                if !self.try_add_neighbour(now, to) {
                    self.arp_lookup_counts.table_overflows += 1;
                    return false;
                }
                self.arp_lookup_counts.broadcast_requests += 1;
                remote_table.try_add_neighbour(now, sender);
            }
        }
        true
    }

    /// Whether there is room for a new entry.
    fn try_add_neighbour(&mut self, now: Timestamp, neighbour: usize) -> bool {
        if let Some(entry) = self.entries.get_mut(&neighbour) {
            entry.confirmed_at = now;
            return true;
        }

        self.remove_stale_entries(now);
        let needs_gc =
            self.entries.len() >= GC_SOFT_LIMIT_ENTRIES && now.since(self.last_forced_gc_time) > EVICTION_AGE_MIN;
        if needs_gc || self.entries.len() >= ENTRIES_MAX {
            self.last_forced_gc_time = now;
            let mut evictable_entries: Vec<(Timestamp, usize)> = self
                .entries
                .iter()
                .filter(|(_, entry)| now.since(entry.created_at) > EVICTION_AGE_MIN)
                .map(|(id, entry)| (entry.used_at, *id))
                .collect();
            evictable_entries.sort_unstable();
            let excess_entry_count = self.entries.len() + 1 - GC_SOFT_LIMIT_ENTRIES;
            for (_, id) in evictable_entries.iter().take(excess_entry_count) {
                self.entries.remove(id);
            }
        }

        let has_room = self.entries.len() < ENTRIES_MAX;
        if has_room {
            self.entries.insert(neighbour, Neighbour { created_at: now, used_at: now, confirmed_at: now });
        }
        has_room
    }

    fn remove_stale_entries(&mut self, now: Timestamp) {
        if now.since(self.last_stale_scan_time) >= STALE_SCAN_INTERVAL {
            self.last_stale_scan_time = now;
            if self.entries.len() >= GC_THRESHOLD_ENTRIES {
                self.entries.retain(|_, entry| now.since(entry.used_at) <= STALE_ENTRY_TIMEOUT);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Host 0 sends to this many hosts, starting at second `start`, and resolves them.
    fn count_broadcasts(local_table: &mut NeighbourTable, targets: std::ops::Range<usize>, start: u64) -> u64 {
        let before = local_table.arp_lookup_counts.broadcast_requests;
        let now = Timestamp::ZERO.after(Duration::from_secs(start));
        targets.for_each(|to| {
            local_table.resolve_for_send(now, 0, to, &mut NeighbourTable::default());
        });
        local_table.arp_lookup_counts.broadcast_requests - before
    }

    #[test]
    fn stale_arp_entries_expire_only_in_large_tables() {
        let mut small_table = NeighbourTable::default();
        assert_eq!([0, 100, 1_000].map(|start| count_broadcasts(&mut small_table, 1..101, start)), [100, 0, 0]);
        assert_eq!(small_table.arp_lookup_counts.unicast_requests, 200);
        let mut large_table = NeighbourTable::default();
        assert_eq!([0, 50, 130].map(|start| count_broadcasts(&mut large_table, 1..201, start)), [200, 0, 200]);
    }

    #[test]
    fn full_arp_table_rejects_entries_until_old_ones_expire() {
        let mut table = NeighbourTable::default();
        assert_eq!(count_broadcasts(&mut table, 1..1_101, 0), 1_024);
        assert_eq!(table.arp_lookup_counts.table_overflows, 76);
        assert_eq!(count_broadcasts(&mut table, 1_025..1_101, 6), 76);
        assert!(table.len() <= 600, "{}", table.len());
    }

    #[test]
    fn arp_request_adds_requester_to_target_table() {
        let (mut local_table, mut remote_table) = (NeighbourTable::default(), NeighbourTable::default());
        local_table.resolve_for_send(Timestamp::ZERO, 0, 1, &mut remote_table);
        remote_table.resolve_for_send(Timestamp::ZERO, 1, 0, &mut local_table);
        assert_eq!(
            (
                local_table.arp_lookup_counts.broadcast_requests,
                remote_table.arp_lookup_counts.broadcast_requests,
                remote_table.len()
            ),
            (1, 0, 1)
        );
    }
}
