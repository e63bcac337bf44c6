//! Randomised round-robin peer selection, which covers every member without favouring any.

use crate::model::{Dice, NodeId};

use crate::cluster::gossip::broadcast::relay_selector::Peers;
use crate::cluster::gossip::context::Context;

/// Maximum unresponsive members skipped per selection.
const SKIPS_MAX: usize = 64;

/// A shuffled member list and a cursor.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerOrder {
    order: Vec<NodeId>,
    place: usize,
}

impl PeerOrder {
    /// Removes departed members and inserts new ones at random positions. `living` must be sorted.
    fn follow(&mut self, living: &[NodeId], me: NodeId, dice: &mut Dice) {
        self.order.retain(|id| *id != me && living.binary_search(id).is_ok());
        if self.order.len() + 1 >= living.len() {
            return;
        }
        let mut known = self.order.clone();
        known.sort_unstable();
        for id in living.iter().filter(|id| **id != me && known.binary_search(id).is_err()) {
            self.order.push(*id);
            let (last, place) = (self.order.len() - 1, dice.below(self.order.len()));
            self.order.swap(last, place);
        }
    }

    /// Picks one of our relays or the next responsive member.
    pub fn next_peer(&mut self, cx: &Context, dice: &mut Dice, peers: &Peers) -> Option<NodeId> {
        peers.usual(cx, dice).or_else(|| {
            self.follow(&cx.live_set.living, cx.me, dice);
            (0..SKIPS_MAX).find_map(|_| self.next(dice).filter(|id| peers.answers(*id)))
        })
    }

    /// The next member, reshuffling after each pass.
    fn next(&mut self, dice: &mut Dice) -> Option<NodeId> {
        if self.place >= self.order.len() {
            dice.shuffle(&mut self.order);
            self.place = 0;
        }
        let id = self.order.get(self.place).copied();
        self.place += 1;
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_forgets_nobody_and_takes_in_newcomers() {
        let ids: Vec<NodeId> = (0..30u8).map(|i| NodeId::from_bytes([i, 0, 0, 0, 0, 0])).collect();
        let (mut walk, mut dice) = (PeerOrder::default(), Dice::new(1));
        walk.follow(&ids[..20], ids[0], &mut dice);
        walk.next(&mut dice);
        walk.follow(&ids[5..], ids[5], &mut dice);
        let mut seen: Vec<NodeId> = (0..48).filter_map(|_| walk.next(&mut dice)).collect();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen, ids[6..]);
    }
}
