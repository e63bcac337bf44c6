//! Affinity groups, into which hosts are divided so that a broadcast needs only one relay in each. A group is the set
//! of 48-bit ids that share their first `prefix_bits` bits, and is contiguous in a sorted list. For example, N = 100
//! hosts use up to 4 bits, which gives 16 groups of about six.

use std::ops::Range;

use crate::model::NodeId;

/// The prefix length of direct mode, in which each host is its own group and nothing is relayed.
pub(crate) const DIRECT_MODE_PREFIX_BITS: u8 = 48;

/// Up to this many hosts, direct mode uses fewer bytes than two hops.
pub const DIRECT_MODE_HOSTS_MAX: usize = 20;

/// Minimum group size, so that a failing relay can be replaced.
const GROUP_SIZE_MIN: usize = 3;

/// The prefix length for the sorted `live_ids`: round(log2 sqrt(3 N)), reduced until every group has [`GROUP_SIZE_MIN`]
/// members.
pub(crate) fn choose_prefix_bits(live_ids: &[NodeId]) -> u8 {
    let mut prefix_bits = prefix_bits_for_host_count(live_ids.len());
    while prefix_bits > 0
        && prefix_bits < DIRECT_MODE_PREFIX_BITS
        && !all_groups_reach_size(live_ids, prefix_bits, GROUP_SIZE_MIN)
    {
        prefix_bits -= 1;
    }
    prefix_bits
}

/// The prefix length for a cluster of this size, ignoring the minimum group size.
#[must_use]
pub fn prefix_bits_for_host_count(hosts: usize) -> u8 {
    if hosts <= DIRECT_MODE_HOSTS_MAX {
        return DIRECT_MODE_PREFIX_BITS;
    }
    let mut prefix_bits = 1;
    // round(log2 sqrt(3 N)) = b  <=>  2^(2b - 1) <= 3 N < 2^(2b + 1)
    while 1u64 << (2 * u32::from(prefix_bits) + 1) <= 3 * hosts as u64 {
        prefix_bits += 1;
    }
    prefix_bits
}

fn all_groups_reach_size(live_ids: &[NodeId], prefix_bits: u8, min_size: usize) -> bool {
    let mut group_count = 0;
    let all_large_enough = group_index_ranges(live_ids, prefix_bits).all(|range| {
        group_count += 1;
        range.len() >= min_size
    });
    // An empty group has no range, so only the count reveals it.
    all_large_enough && group_count == 1u64 << prefix_bits
}

/// The number of the group that contains `id`.
fn group_number(id: NodeId, prefix_bits: u8) -> u64 {
    id.as_u64().checked_shr(u32::from(DIRECT_MODE_PREFIX_BITS - prefix_bits.min(DIRECT_MODE_PREFIX_BITS))).unwrap_or(0)
}

/// The lowest and highest possible ids in the group of `id`.
pub(crate) fn group_id_bounds(id: NodeId, prefix_bits: u8) -> (NodeId, NodeId) {
    let suffix_mask = (1 << (DIRECT_MODE_PREFIX_BITS - prefix_bits.min(DIRECT_MODE_PREFIX_BITS))) - 1;
    (NodeId::from_u64(id.as_u64() & !suffix_mask), NodeId::from_u64(id.as_u64() | suffix_mask))
}

/// How many leading bits two ids share.
pub(crate) fn common_prefix_bits(a: NodeId, b: NodeId) -> u8 {
    // Ids have 48 bits, so shift out the 16 unused ones.
    let differing_bits = (a.as_u64() ^ b.as_u64()) << 16;
    u8::try_from(differing_bits.leading_zeros()).unwrap_or(DIRECT_MODE_PREFIX_BITS).min(DIRECT_MODE_PREFIX_BITS)
}

/// The index range of each group in the sorted `live_ids`.
pub(crate) fn group_index_ranges(live_ids: &[NodeId], prefix_bits: u8) -> impl Iterator<Item = Range<usize>> + '_ {
    let mut start = 0;
    std::iter::from_fn(move || {
        let first = *live_ids.get(start)?;
        let length = if prefix_bits >= DIRECT_MODE_PREFIX_BITS {
            1
        } else {
            live_ids[start..].partition_point(|id| group_number(*id, prefix_bits) == group_number(first, prefix_bits))
        };
        let range = start..start + length;
        start = range.end;
        Some(range)
    })
}

/// The members of `live_ids` (sorted) in the group of `id`.
pub(crate) fn group_members(live_ids: &[NodeId], id: NodeId, prefix_bits: u8) -> &[NodeId] {
    let start = live_ids.partition_point(|other| group_number(*other, prefix_bits) < group_number(id, prefix_bits));
    let end = live_ids.partition_point(|other| group_number(*other, prefix_bits) <= group_number(id, prefix_bits));
    &live_ids[start..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evenly_spaced_ids(count: u64) -> Vec<NodeId> {
        (0..count)
            .map(|i| {
                let bytes = (((i << 40) / count) << 8).to_be_bytes();
                NodeId::from_bytes(bytes[2..8].try_into().unwrap())
            })
            .collect()
    }

    #[test]
    fn group_count_grows_with_sqrt_of_host_count() {
        for (count, expected) in [(2, 48), (20, 48), (32, 3), (100, 4), (500, 5), (2000, 6), (10_000, 7)] {
            assert_eq!(choose_prefix_bits(&evenly_spaced_ids(count)), expected, "{count} hosts");
        }
    }

    #[test]
    fn every_group_has_at_least_three_members() {
        let mut ids = evenly_spaced_ids(100);
        ids.retain(|id| group_number(*id, 4) != 7);
        assert_eq!(choose_prefix_bits(&ids), 3);
    }

    #[test]
    fn group_ranges_partition_all_hosts() {
        let ids = evenly_spaced_ids(100);
        for prefix_bits in [0, 1, 4, 48] {
            let indices: Vec<usize> = group_index_ranges(&ids, prefix_bits).flatten().collect();
            assert_eq!(indices, (0..100).collect::<Vec<_>>());
        }
        assert_eq!(group_members(&ids, ids[50], 4).len(), 7);
        assert_eq!(group_members(&ids, ids[50], 48), &[ids[50]]);
        assert_eq!(group_members(&ids, ids[50], 0).len(), 100);
        assert!(group_members(&ids, ids[50], 4).iter().all(|id| common_prefix_bits(*id, ids[50]) >= 4));
    }
}
