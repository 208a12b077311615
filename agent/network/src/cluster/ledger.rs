//! Wanted entries, and which of them have changed. Pure.

use std::collections::BTreeMap;

/// Several owners may want one key, such as a host port that a new container gets before the old one has
/// gone. The latest value applies.
#[derive(Debug)]
pub(super) struct Ledger<K, V> {
    wanted: BTreeMap<K, Vec<V>>,
    /// The keys that were touched, with their values before that.
    journal: BTreeMap<K, Option<V>>,
}

#[derive(Debug)]
pub(super) struct Difference<K, V> {
    pub(super) key: K,
    pub(super) before: Option<V>,
    pub(super) after: Option<V>,
}

impl<K: Ord + Clone, V: PartialEq + Clone> Ledger<K, V> {
    pub(super) fn new() -> Self {
        Self { wanted: BTreeMap::new(), journal: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        for (key, value) in entries {
            self.touch(&key);
            self.wanted.entry(key).or_default().push(value);
        }
    }

    pub(super) fn remove(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        for (key, value) in entries {
            self.touch(&key);
            let Some(values) = self.wanted.get_mut(&key) else { continue };
            if let Some(index) = values.iter().position(|it| *it == value) {
                values.remove(index);
            }
            if values.is_empty() {
                self.wanted.remove(&key);
            }
        }
    }

    /// The latest comes last.
    pub(super) fn values(&self, key: &K) -> &[V] {
        self.wanted.get(key).map_or(&[], Vec::as_slice)
    }

    /// The keys that were touched since the last call, in order. Some may have the same value as before.
    pub(super) fn take_differences(&mut self) -> Vec<Difference<K, V>> {
        let touched = std::mem::take(&mut self.journal).into_iter();
        let difference =
            |(key, before)| Difference { after: self.values(&key).last().cloned(), key, before };
        touched.map(difference).collect()
    }

    fn touch(&mut self, key: &K) {
        if !self.journal.contains_key(key) {
            self.journal.insert(key.clone(), self.values(key).last().cloned());
        }
    }
}
