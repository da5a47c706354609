//! The history of a value, by time or by offset.

#[derive(Clone, Debug)]
pub struct Versions<K, V>(Vec<(K, V)>);

impl<K, V> Default for Versions<K, V> {
    fn default() -> Self {
        Versions(Vec::new())
    }
}

impl<K: Ord, V> Versions<K, V> {
    /// Appends a version. Keys must not decrease.
    pub fn push(&mut self, key: K, value: V) {
        self.0.push((key, value));
    }

    pub fn last(&self) -> Option<&V> {
        self.0.last().map(|(_, value)| value)
    }

    /// Returns the last value whose key is below `key`.
    pub fn before(&self, key: K) -> Option<&V> {
        let below = self.0.partition_point(|(at, _)| *at < key);
        Some(&self.0[below.checked_sub(1)?].1)
    }

    /// Returns the versions from this key on.
    pub fn since(&self, key: K) -> &[(K, V)] {
        &self.0[self.0.partition_point(|(at, _)| *at < key)..]
    }
}
