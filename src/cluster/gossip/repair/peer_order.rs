//! Chooses the peer for a repair request. Most requests go to one of our relays, which keeps the set of active peers
//! small. The others, and all requests if the cluster uses no relays, go round a shuffled list of the live members.

use crate::model::{NodeId, SeededRng};

use crate::cluster::gossip::broadcast::relay_selector::PeerSelector;
use crate::cluster::gossip::context::GossipContext;

/// Maximum unresponsive members skipped per selection.
const SKIPPED_PEERS_MAX: usize = 64;

/// A shuffled member list and a cursor.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerOrder {
    shuffled_peers: Vec<NodeId>,
    cursor: usize,
}

impl PeerOrder {
    /// Removes departed members and inserts new ones at random positions. `live_ids` must be sorted.
    fn update_members(&mut self, live_ids: &[NodeId], local_id: NodeId, rng: &mut SeededRng) {
        self.shuffled_peers.retain(|id| *id != local_id && live_ids.binary_search(id).is_ok());
        // `live_ids` includes this host, so no member is new if the list is only one shorter.
        if self.shuffled_peers.len() + 1 >= live_ids.len() {
            return;
        }

        let mut sorted_ids = self.shuffled_peers.clone();
        sorted_ids.sort_unstable();
        for id in live_ids.iter().filter(|id| **id != local_id && sorted_ids.binary_search(id).is_err()) {
            self.shuffled_peers.push(*id);
            let last = self.shuffled_peers.len() - 1;
            let index = rng.number_below(self.shuffled_peers.len());
            self.shuffled_peers.swap(last, index);
        }
    }

    /// Picks one of our relays, the peers that pass our broadcasts on to their groups. If `preferred_peer` offers none,
    /// picks the next responsive member of the shuffled list.
    pub fn next_peer(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        peer_selector: &PeerSelector,
    ) -> Option<NodeId> {
        peer_selector.preferred_peer(cx, rng).or_else(|| {
            self.update_members(&cx.live_set.live_ids, cx.local_id, rng);
            (0..SKIPPED_PEERS_MAX).find_map(|_| self.next(rng).filter(|id| peer_selector.is_responsive(*id)))
        })
    }

    /// The next member, reshuffling after each pass.
    fn next(&mut self, rng: &mut SeededRng) -> Option<NodeId> {
        if self.cursor >= self.shuffled_peers.len() {
            rng.shuffle(&mut self.shuffled_peers);
            self.cursor = 0;
        }
        let id = self.shuffled_peers.get(self.cursor).copied();
        self.cursor += 1;
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_rotation_visits_all_members_after_joins_and_leaves() {
        let ids: Vec<NodeId> = (0..30u8).map(|i| NodeId::from_bytes([i, 0, 0, 0, 0, 0])).collect();
        let (mut peer_order, mut rng) = (PeerOrder::default(), SeededRng::new(1));
        peer_order.update_members(&ids[..20], ids[0], &mut rng);
        peer_order.next(&mut rng);
        peer_order.update_members(&ids[5..], ids[5], &mut rng);
        let mut seen: Vec<NodeId> = (0..48).filter_map(|_| peer_order.next(&mut rng)).collect();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen, ids[6..]);
    }
}
