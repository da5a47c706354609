//! A map with the interface and the order of a `BTreeMap`.

use std::collections::BTreeMap;
use std::ops::{Bound, Index, RangeBounds};

use super::key::Key;

/// The slot of an absent key. It lies beyond the entries of every page.
const ABSENT: u16 = u16::MAX;
/// A page does not shrink below the capacity for so many entries.
const ENTRIES_KEPT: usize = 4;

#[derive(Clone, Debug)]
struct Page<K, V> {
    /// For each index, the position of its key in `entries`.
    slots: Vec<u16>,
    entries: Vec<(K, V)>,
}

impl<K: Key, V> Page<K, V> {
    fn new() -> Self {
        Page {
            slots: Vec::new(),
            // A shard often hosts only one partition of a topic.
            entries: Vec::with_capacity(1),
        }
    }

    #[inline]
    fn slot(&self, index: usize) -> usize {
        self.slots.get(index).copied().unwrap_or(ABSENT).into()
    }

    fn push(&mut self, index: usize, key: K, value: V) {
        if self.slots.len() <= index {
            self.slots.resize(index + 1, ABSENT);
        }
        self.slots[index] = self.entries.len() as u16;
        self.entries.push((key, value));
    }

    fn remove(&mut self, index: usize) -> Option<V> {
        let slot = Some(self.slot(index)).filter(|it| *it < self.entries.len())?;
        let (last, _) = self.entries.last()?;
        let (_, moved) = last.page_and_index();
        self.slots[moved] = slot as u16;
        self.slots[index] = ABSENT;
        if self.entries.len() * 4 <= self.entries.capacity() {
            self.entries
                .shrink_to(ENTRIES_KEPT.max(self.entries.len() * 2));
        }
        let (_, value) = self.entries.swap_remove(slot);
        Some(value)
    }

    fn iter_from(&self, index: usize) -> impl Iterator<Item = (&K, &V)> {
        let slots = self.slots.get(index..).unwrap_or_default().iter();
        let entries = slots.filter_map(|slot| self.entries.get(usize::from(*slot)));
        let entries = entries.take(self.entries.len());
        entries.map(|(key, value)| (key, value))
    }
}

/// An ordered map whose lookups cost as much as finding the key's page.
#[derive(Clone, Debug)]
pub struct DenseMap<K: Key, V> {
    pages: BTreeMap<K::Page, Page<K, V>>,
    len: usize,
    /// The only page that may be empty. It stays, so that a key that comes and goes allocates nothing.
    last_emptied: Option<K::Page>,
}

impl<K: Key, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        DenseMap {
            pages: BTreeMap::new(),
            len: 0,
            last_emptied: None,
        }
    }
}

impl<K: Key, V> DenseMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        let (page, index) = key.page_and_index();
        let page = self.pages.get(&page)?;
        page.entries.get(page.slot(index)).map(|(_, value)| value)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (page, index) = key.page_and_index();
        let page = self.pages.get_mut(&page)?;
        let slot = page.slot(index);
        page.entries.get_mut(slot).map(|(_, value)| value)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub fn get_or_insert_with(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        let (page, index) = key.page_and_index();
        let page = self.pages.entry(page).or_insert_with(Page::new);
        let slot = page.slot(index).min(page.entries.len());
        if slot == page.entries.len() {
            page.push(index, key, new());
            self.len += 1;
        }
        let (_, value) = &mut page.entries[slot];
        value
    }

    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(key, V::default)
    }

    /// Returns the value that the key had.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (page, index) = key.page_and_index();
        let page = self.pages.entry(page).or_insert_with(Page::new);
        let slot = page.slot(index);
        if let Some((_, old)) = page.entries.get_mut(slot) {
            return Some(std::mem::replace(old, value));
        }
        page.push(index, key, value);
        self.len += 1;
        None
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (at, index) = key.page_and_index();
        let page = self.pages.get_mut(&at)?;
        let value = page.remove(index)?;
        self.len -= 1;
        if page.entries.is_empty() {
            let earlier = self.last_emptied.replace(at).filter(|it| *it != at);
            if let Some(empty) = earlier.filter(|it| self.pages[it].entries.is_empty()) {
                self.pages.remove(&empty);
            }
        }
        Some(value)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.pages.values().flat_map(|page| page.iter_from(0))
    }

    pub fn iter_from(&self, from: Bound<K>) -> impl Iterator<Item = (&K, &V)> {
        let start = match from {
            Bound::Included(key) | Bound::Excluded(key) => Some(key.page_and_index()),
            Bound::Unbounded => None,
        };
        let first = start.map_or(Bound::Unbounded, |(page, _)| Bound::Included(page));
        let pages = self.pages.range((first, Bound::Unbounded));
        let entries = pages.flat_map(move |(at, page)| {
            let start = start.filter(|(first, _)| first == at);
            page.iter_from(start.map_or(0, |(_, index)| index))
        });
        entries.skip_while(move |(key, _)| !(from, Bound::Unbounded).contains(*key))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The number of entries that the pages have memory for.
    #[cfg(test)]
    pub fn capacity(&self) -> usize {
        self.pages.values().map(|it| it.entries.capacity()).sum()
    }
}

impl<K: Key, V> Index<&K> for DenseMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is in the map")
    }
}
