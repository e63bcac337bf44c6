//! A bounded map that evicts the least recently used entry.

use std::collections::BTreeMap;

/// Holds at most `capacity` values and evicts the least recently used.
#[derive(Clone, Debug)]
pub(super) struct LruMap<K, V> {
    capacity: usize,
    use_counter: u64,
    values: BTreeMap<K, (u64, V)>,
    /// Keys in the order of their last use.
    order: BTreeMap<u64, K>,
}

impl<K: Ord + Copy, V> LruMap<K, V> {
    /// Creates an empty map for at most `capacity` values.
    pub fn new(capacity: usize) -> Self {
        Self { capacity, use_counter: 0, values: BTreeMap::new(), order: BTreeMap::new() }
    }

    pub fn get(&self, key: K) -> Option<&V> {
        self.values.get(&key).map(|(_, value)| value)
    }

    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.values.get_mut(&key).map(|(_, value)| value)
    }

    /// The value at `key`, which is now the most recently used.
    pub fn touch(&mut self, key: K) -> Option<&mut V> {
        let (last_use, value) = self.values.get_mut(&key)?;
        self.order.remove(last_use);
        self.use_counter += 1;
        *last_use = self.use_counter;
        self.order.insert(self.use_counter, key);
        Some(value)
    }

    /// Inserts `value` at the new `key` and returns the evicted entry, if any.
    pub fn insert(&mut self, key: K, value: V) -> Option<(K, V)> {
        self.remove(key);
        let oldest = if self.values.len() >= self.capacity { self.order.pop_first() } else { None };
        let evicted = oldest.and_then(|(_, key)| self.values.remove(&key).map(|(_, value)| (key, value)));
        self.use_counter += 1;
        self.order.insert(self.use_counter, key);
        self.values.insert(key, (self.use_counter, value));
        evicted
    }

    pub fn remove(&mut self, key: K) -> Option<V> {
        let (last_use, value) = self.values.remove(&key)?;
        self.order.remove(&last_use);
        Some(value)
    }

    pub fn clear(&mut self) {
        self.values.clear();
        self.order.clear();
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        assert_eq!(self.values.len(), self.order.len());
        self.values.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_map_evicts_least_recently_used_entry() {
        let mut map = LruMap::new(2);
        assert_eq!(map.insert('a', 1), None);
        assert_eq!(map.insert('b', 2), None);
        assert_eq!(map.touch('a'), Some(&mut 1));
        assert_eq!(map.insert('c', 3), Some(('b', 2)));
        assert_eq!((map.get('a'), map.get('b'), map.get('c')), (Some(&1), None, Some(&3)));
        assert_eq!(map.remove('a'), Some(1));
        assert_eq!(map.insert('d', 4), None);
        assert_eq!(map.len(), 2);
    }
}
