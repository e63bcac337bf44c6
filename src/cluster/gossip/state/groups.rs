//! Affinity groups. A group is the set of ids that share a prefix of `bits` bits, and is contiguous in a sorted list.

use std::ops::Range;

use crate::model::NodeId;

/// The prefix length of direct mode, in which each host is its own group and nothing is relayed.
pub(crate) const DIRECT: u8 = 48;

/// Up to this many hosts, direct mode uses fewer bytes than two hops.
const DIRECT_HOSTS_MAX: usize = 20;

/// Minimum group size, so that a failing relay can be replaced.
const GROUP_MIN: usize = 3;

/// The prefix length for the sorted `living`: round(log2 sqrt(3 N)), reduced until every group has [`GROUP_MIN`]
/// members.
pub(crate) fn bits(living: &[NodeId]) -> u8 {
    let mut bits = group_bits(living.len());
    while bits > 0 && bits < DIRECT && !all_groups_have(living, bits, GROUP_MIN) {
        bits -= 1;
    }
    bits
}

/// The prefix length for a cluster of this size, ignoring the minimum group size.
#[must_use]
pub fn group_bits(hosts: usize) -> u8 {
    if hosts <= DIRECT_HOSTS_MAX {
        return DIRECT;
    }
    let mut bits = 1;
    // round(log2 sqrt(3 N)) = b  <=>  2^(2b - 1) <= 3 N < 2^(2b + 1)
    while 1u64 << (2 * u32::from(bits) + 1) <= 3 * hosts as u64 {
        bits += 1;
    }
    bits
}

fn all_groups_have(living: &[NodeId], bits: u8, least: usize) -> bool {
    let mut groups = 0;
    let full = ranges(living, bits).all(|range| {
        groups += 1;
        range.len() >= least
    });
    full && groups == 1u64 << bits
}

/// The number of the group that contains `id`.
fn group(id: NodeId, bits: u8) -> u64 {
    id.as_u64().checked_shr(u32::from(DIRECT - bits.min(DIRECT))).unwrap_or(0)
}

/// The lowest and highest possible ids in the group of `id`.
pub(crate) fn bounds(id: NodeId, bits: u8) -> (NodeId, NodeId) {
    let rest = (1 << (DIRECT - bits.min(DIRECT))) - 1;
    (NodeId::from_u64(id.as_u64() & !rest), NodeId::from_u64(id.as_u64() | rest))
}

/// How many leading bits two ids share.
pub(crate) fn shared_bits(a: NodeId, b: NodeId) -> u8 {
    let differing = (a.as_u64() ^ b.as_u64()) << 16;
    u8::try_from(differing.leading_zeros()).unwrap_or(DIRECT).min(DIRECT)
}

/// The index range of each group in the sorted `living`.
pub(crate) fn ranges(living: &[NodeId], bits: u8) -> impl Iterator<Item = Range<usize>> + '_ {
    let mut start = 0;
    std::iter::from_fn(move || {
        let first = *living.get(start)?;
        let length = if bits >= DIRECT {
            1
        } else {
            living[start..].partition_point(|id| group(*id, bits) == group(first, bits))
        };
        let range = start..start + length;
        start = range.end;
        Some(range)
    })
}

/// The members of `living` (sorted) in the group of `id`.
pub(crate) fn members(living: &[NodeId], id: NodeId, bits: u8) -> &[NodeId] {
    let start = living.partition_point(|other| group(*other, bits) < group(id, bits));
    let end = living.partition_point(|other| group(*other, bits) <= group(id, bits));
    &living[start..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn even_ids(count: u64) -> Vec<NodeId> {
        (0..count)
            .map(|i| {
                let bytes = (((i << 40) / count) << 8).to_be_bytes();
                NodeId::from_bytes(bytes[2..8].try_into().unwrap())
            })
            .collect()
    }

    #[test]
    fn bits_follow_the_square_root_of_three_n() {
        for (count, expected) in [(2, 48), (20, 48), (32, 3), (100, 4), (500, 5), (2000, 6), (10_000, 7)] {
            assert_eq!(bits(&even_ids(count)), expected, "{count} hosts");
        }
    }

    #[test]
    fn bits_leave_no_group_with_fewer_than_three_members() {
        let mut ids = even_ids(100);
        ids.retain(|id| group(*id, 4) != 7);
        assert_eq!(bits(&ids), 3);
    }

    #[test]
    fn groups_are_stretches_that_cover_everybody_once() {
        let ids = even_ids(100);
        for bits in [0, 1, 4, 48] {
            let all: Vec<usize> = ranges(&ids, bits).flatten().collect();
            assert_eq!(all, (0..100).collect::<Vec<_>>());
        }
        assert_eq!(members(&ids, ids[50], 4).len(), 7);
        assert_eq!(members(&ids, ids[50], 48), &[ids[50]]);
        assert_eq!(members(&ids, ids[50], 0).len(), 100);
        assert!(members(&ids, ids[50], 4).iter().all(|id| shared_bits(*id, ids[50]) >= 4));
    }
}
