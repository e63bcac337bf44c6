//! Limits the handshakes of a host that joins a large cluster. A handshake with every host would cost a key agreement
//! and an ARP lookup each, and overflow the kernel's 1,024-entry neighbour table.
//!
//! A *group* is the hosts that share an id prefix (Kelips; Gupta et al., IPTPS 2003). A joining host handshakes with
//! its whole group, but with only two *contacts* (direct peers) in each other group.
//!
//! Two are enough, because a host is *verified* once it answers a handshake or two verified peers pass on its records.
//! One contact passes on its group's metadata, and the other its group's reports. Both have verified their own group,
//! even in a cold start.

use crate::model::{NodeId, SeededRng};

use crate::cluster::gossip::context::GossipContext;
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::roster::Host;

/// Contacts in each other group.
const DIRECT_PEERS_PER_GROUP: usize = 2;

/// Up to this many hosts are treated as one group, since contacts and relays would cover most of them anyway.
const SINGLE_GROUP_HOSTS_MAX: usize = 32;

/// Whether to handshake with `id` immediately: it is in our group, or its group has fewer than two contacts, counting
/// the handshakes in progress.
pub(crate) fn should_handshake_immediately(
    cx: &GossipContext,
    id: NodeId,
    is_handshake_pending: impl Fn(NodeId) -> bool,
) -> bool {
    let mut direct_peers = group_members(cx, id)
        .filter(|(other, host)| is_verified_direct_peer(host) || !host.is_verified() && is_handshake_pending(*other));
    in_same_group(cx, id, cx.local_id) || direct_peers.nth(DIRECT_PEERS_PER_GROUP - 1).is_none()
}

pub(crate) fn in_same_group(cx: &GossipContext, first: NodeId, second: NodeId) -> bool {
    groups::common_prefix_bits(first, second) >= group_prefix_bits(cx)
}

/// A random contact in the group of `id` that is available, is not known to be unreachable, and matches `predicate`.
pub(crate) fn random_direct_peer_in_group(
    cx: &GossipContext,
    rng: &mut SeededRng,
    id: NodeId,
    predicate: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let direct_peers = group_members(cx, id)
        .filter(|(id, host)| is_verified_direct_peer(host) && cx.state_of(*id, host).is_available());
    // A host that is listed as live but not as responsive is suspect or unreachable. A new contact may be in neither
    // list yet, and can be chosen.
    let is_unreachable = |id| cx.live_set.is_live(id) && cx.live_set.responsive_ids.binary_search(&id).is_err();
    let direct_peers: Vec<NodeId> =
        direct_peers.map(|(id, _)| id).filter(|id| !is_unreachable(*id) && predicate(*id)).collect();
    rng.choose(&direct_peers).copied()
}

/// A contact for a random point in an id range, or for our own id if the range contains it.
pub(crate) fn random_direct_peer_in_id_range(
    cx: &GossipContext,
    rng: &mut SeededRng,
    range_start: NodeId,
    range_end: NodeId,
) -> Option<NodeId> {
    let range_size = range_end.as_u64().saturating_sub(range_start.as_u64()) + 1;
    let random_id = NodeId::from_u64(range_start.as_u64() + rng.next_u64() % range_size);
    let target_id = if (range_start..=range_end).contains(&cx.local_id) { cx.local_id } else { random_id };
    random_direct_peer_in_group(cx, rng, target_id, |_| true)
}

/// Whether `host` is a contact: it is verified, and a datagram has arrived from the host itself.
fn is_verified_direct_peer(host: &Host) -> bool {
    host.is_verified() && host.last_heard.is_some()
}

/// Group prefix length, counting unverified hosts because few are verified during a join.
fn group_prefix_bits(cx: &GossipContext) -> u8 {
    if cx.roster.len() > SINGLE_GROUP_HOSTS_MAX { groups::prefix_bits_for_host_count(cx.roster.len()) } else { 0 }
}

fn group_members<'a>(cx: &GossipContext<'a>, id: NodeId) -> impl Iterator<Item = (NodeId, &'a Host)> {
    let (first, last) = groups::group_id_bounds(id, group_prefix_bits(cx));
    cx.roster.range(first, last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    /// A cluster in which no host has been heard directly.
    fn cluster_without_direct_peers(hosts: u8) -> Fixture {
        let mut fixture = Fixture::new(hosts);
        for id in fixture.live_set.live_ids.clone() {
            fixture.roster.get_mut(id).unwrap().last_heard = None;
        }
        fixture
    }

    /// Completes the handshakes that a joining host would start.
    fn complete_handshakes(fixture: &mut Fixture) -> Vec<NodeId> {
        let mut contacted = Vec::new();
        for host in 1..fixture.roster.len() {
            if should_handshake_immediately(&fixture.context(), fixture.id(host), |_| false) {
                fixture.simulate_datagram_from_host(host);
                contacted.push(fixture.id(host));
            }
        }
        contacted
    }

    #[test]
    fn new_host_contacts_two_peers_per_remote_group() {
        assert_eq!(complete_handshakes(&mut cluster_without_direct_peers(32)).len(), 31);
        let mut fixture = cluster_without_direct_peers(160);
        let local_group_peers = groups::group_members(&fixture.live_set.live_ids, fixture.id(0), 4).len() - 1;
        assert_eq!(complete_handshakes(&mut fixture).len(), local_group_peers + 2 * 15);
    }

    #[test]
    fn random_peer_in_id_range_excludes_suspects() {
        let (mut fixture, mut rng) = (cluster_without_direct_peers(160), SeededRng::new(1));
        let (range_start, range_end) = groups::group_id_bounds(fixture.id(100), 4);
        assert_eq!(random_direct_peer_in_id_range(&fixture.context(), &mut rng, range_start, range_end), None);
        let direct_peers_in_group: Vec<NodeId> =
            complete_handshakes(&mut fixture).into_iter().filter(|id| (range_start..=range_end).contains(id)).collect();
        fixture.add_suspicion(direct_peers_in_group[0], fixture.id(1));
        fixture.advance_millis(1_000);
        assert!((0..20).all(|_| random_direct_peer_in_id_range(&fixture.context(), &mut rng, range_start, range_end)
            == Some(direct_peers_in_group[1])));
    }
}
