//! A compact ordered map keyed by host id.
//!
//! Every incoming report needs a lookup. Ids are uniform hashes, so interpolation search touches two or three cache
//! lines. A B-tree of 10,000 hosts touches ten, and leaves a third of its nodes' space unused.

use super::node::NodeId;

/// Capacity grows by an eighth, because doubling would waste megabytes in the largest tables.
const CAPACITY_GROWTH_DIVISOR: usize = 8;

/// Lookups take logarithmic time even for adversarial ids. An insertion moves only the index, 12 bytes per host.
#[derive(Clone, Debug)]
pub(crate) struct IdMap<V> {
    /// Each id and its slot number, sorted by id.
    index: Vec<(NodeId, u32)>,
    slots: Vec<Option<V>>,
    vacant_slots: Vec<u32>,
}

impl<V> IdMap<V> {
    pub fn len(&self) -> usize {
        self.index.len()
    }

    pub fn get(&self, id: NodeId) -> Option<&V> {
        let (_, slot) = self.index[self.search_index(id).ok()?];
        self.slots[slot as usize].as_ref()
    }

    pub fn get_mut(&mut self, id: NodeId) -> Option<&mut V> {
        let (_, slot) = self.index[self.search_index(id).ok()?];
        self.slots[slot as usize].as_mut()
    }

    pub fn get_or_insert_with(&mut self, id: NodeId, make_value: impl FnOnce() -> V) -> &mut V {
        self.slot(id).get_or_insert_with(make_value)
    }

    pub fn insert(&mut self, id: NodeId, value: V) {
        *self.slot(id) = Some(value);
    }

    pub fn remove(&mut self, id: NodeId) -> Option<V> {
        let (_, slot) = self.index.remove(self.search_index(id).ok()?);
        self.vacant_slots.push(slot);
        self.slots[slot as usize].take()
    }

    /// Iterates in id order.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &V)> {
        self.iter_from(NodeId::from_bytes([0; 6]))
    }

    /// Iterates in id order, starting at `first`.
    pub fn iter_from(&self, first: NodeId) -> impl Iterator<Item = (NodeId, &V)> {
        let (Ok(position) | Err(position)) = self.search_index(first);
        self.index[position..].iter().filter_map(|(id, slot)| Some((*id, self.slots[*slot as usize].as_ref()?)))
    }

    /// Iterates in unspecified order.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.slots.iter_mut().flatten()
    }

    /// Returns the slot of `id`. If the slot is new, the caller must fill it.
    fn slot(&mut self, id: NodeId) -> &mut Option<V> {
        let position = self.search_index(id).unwrap_or_else(|position| {
            let slot = self.vacant_slots.pop().unwrap_or_else(|| self.add_slot());
            self.index.insert(position, (id, slot));
            position
        });
        &mut self.slots[self.index[position].1 as usize]
    }

    fn add_slot(&mut self) -> u32 {
        let slot = self.slots.len();
        if slot == self.slots.capacity() {
            self.slots.reserve_exact(1 + slot / CAPACITY_GROWTH_DIVISOR);
        }
        self.slots.push(None);
        u32::try_from(slot).expect("host tables are limited to far fewer entries")
    }

    /// Like `binary_search`, but starts at the position that `id` would have if the ids were evenly spread. From there,
    /// it searches outwards in doubling steps.
    fn search_index(&self, id: NodeId) -> Result<usize, usize> {
        let len = self.index.len();
        let interpolate_position = |id: NodeId| (((id.as_u64() >> 16) * len as u64) >> 32) as usize;
        let Some((probed_id, _)) = self.index.get(interpolate_position(id)) else { return Err(0) };
        // Correct the guess by the error of the id found there, because nearby ids deviate by about the same amount. If
        // the guess is 50 and the id at 50 interpolates to 47, the search starts at 53.
        let estimated_position =
            (2 * interpolate_position(id)).saturating_sub(interpolate_position(*probed_id)).min(len - 1);

        let (mut low, mut high) = (estimated_position, estimated_position + 1);
        let mut step = 2;
        while low > 0 && self.index[low].0 > id {
            high = low;
            low = low.saturating_sub(step);
            step *= 2;
        }
        while high < len && self.index[high - 1].0 < id {
            low = high;
            high = (high + step).min(len);
            step *= 2;
        }

        let position = self.index[low..high].binary_search_by_key(&id, |(id, _)| *id);
        position.map(|position| low + position).map_err(|position| low + position)
    }
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self { index: Vec::new(), slots: Vec::new(), vacant_slots: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Ids that are uniform, or clustered at the ends and the middle of the ring as an attacker might choose them.
    fn id() -> impl Strategy<Value = NodeId> {
        let uniform = any::<u8>().prop_map(|first| [first, 0, 0, 0, 0, 0]);
        let clustered = (prop::sample::select(&[0, 127, 255][..]), 0..40u8)
            .prop_map(|(byte, last)| [byte, byte, byte, byte, byte, last]);
        prop_oneof![uniform, clustered].prop_map(NodeId::from_bytes)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(feature = "full-tests") { 256 } else { 32 }))]

        #[test]
        fn id_map_behaves_like_btree_map_and_reuses_slots(
            changes in prop::collection::vec((id(), any::<Option<u8>>(), id()), 0..300),
        ) {
            let (mut map, mut model, mut peak_len) = (IdMap::default(), BTreeMap::new(), 0);
            for (id, value, lookup_id) in changes {
                if let Some(value) = value {
                    map.insert(id, value);
                    model.insert(id, value);
                } else {
                    prop_assert_eq!(map.remove(id), model.remove(&id));
                }
                peak_len = peak_len.max(model.len());
                prop_assert_eq!((map.len(), map.slots.len()), (model.len(), peak_len));
                prop_assert_eq!(map.get(lookup_id), model.get(&lookup_id));
                prop_assert!(map.iter_from(lookup_id).eq(model.range(lookup_id..).map(|(id, value)| (*id, value))));
            }
        }
    }
}
