//! Sorting and collecting that compile to little code.
//!
//! The standard library compiles its whole sort, about 8 KiB, for each call of `sort_by` or `sort_by_key`, and again
//! for each iterator that is collected into a B-tree. These methods give the same results and shorten the build. They
//! run somewhat slower, so gossip, sampling and host ranking use the standard ones.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Stable sorts that share one copy of the algorithm.
pub(crate) trait OrderBy<T> {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> OrderBy<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let order = sorted_indices(self.len(), &|a, b| compare(&self[a], &self[b]));
        permute(order, &mut |a, b| self.swap(a, b));
    }
}

fn sorted_indices(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..len).collect();
    indices.sort_by(|a, b| compare(*a, *b));
    indices
}

/// Moves the element at `sources[index]` to `index`, one cycle of the permutation at a time.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut index = start;
        while sources[index] != start {
            let source = sources[index];
            swap(index, source);
            sources[index] = index;
            index = source;
        }
        sources[index] = index;
    }
}

/// Builds B-trees by insertion, which needs no sort.
pub(crate) trait CollectTree: Iterator + Sized {
    /// The last value of a repeated key wins.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        map.extend(self);
        map
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        set.extend(self);
        set
    }
}

impl<I: Iterator> CollectTree for I {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn order_matches_stable_sort(mut pairs in prop::collection::vec((0..8_u8, any::<u16>()), 0..100)) {
            let mut expected = pairs.clone();
            expected.sort_by_key(|(key, _)| *key);

            pairs.order_by_key(|(key, _)| *key);
            prop_assert_eq!(pairs, expected);
        }
    }

    #[test]
    fn trees_match_collect() {
        let pairs = [(2, 'b'), (1, 'c'), (2, 'a'), (1, 'c')];
        assert_eq!(pairs.into_iter().collect_map(), BTreeMap::from_iter(pairs));
        assert_eq!(pairs.into_iter().collect_set(), BTreeSet::from_iter(pairs));
    }
}
