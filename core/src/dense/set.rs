//! A set of partitions that need work, as bitmaps. It yields them in order without sorting.

use std::collections::BTreeMap;

use super::key::{Key, PARTITIONS_IN_PAGE};
use crate::ids::PartitionId;

const WORD_BITS: usize = u32::BITS as usize;
const _: () = assert!(PARTITIONS_IN_PAGE == WORD_BITS * WORD_BITS);

/// The positions of the set bits, in ascending order.
fn bits(mut word: u32) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let lowest = word.trailing_zeros();
        word &= word.checked_sub(1)?;
        Some(lowest)
    })
}

#[derive(Clone, Debug, Default)]
struct Page {
    /// One bit for each word that is not zero.
    used: u32,
    words: [u32; WORD_BITS],
}

impl Page {
    fn iter(&self, first: PartitionId) -> impl Iterator<Item = PartitionId> + '_ {
        bits(self.used).flat_map(move |word| {
            bits(self.words[word as usize]).map(move |bit| PartitionId {
                index: first.index + word * u32::BITS + bit,
                ..first
            })
        })
    }
}

/// An ordered set that grows until it is taken.
#[derive(Clone, Debug, Default)]
pub struct PartitionSet {
    pages: BTreeMap<PartitionId, Page>,
    len: usize,
}

impl PartitionSet {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns whether the partition is new.
    pub fn insert(&mut self, id: PartitionId) -> bool {
        let (page, index) = id.page_and_index();
        let page = self.pages.entry(page).or_default();
        let word = &mut page.words[index / WORD_BITS];
        let bit = 1 << (index % WORD_BITS);
        let is_new = *word & bit == 0;
        *word |= bit;
        page.used |= 1 << (index / WORD_BITS);
        self.len += usize::from(is_new);
        is_new
    }

    pub fn extend(&mut self, ids: impl IntoIterator<Item = PartitionId>) {
        ids.into_iter().for_each(|id| _ = self.insert(id));
    }

    /// Moves the partitions of `other` into this set.
    #[inline]
    pub fn append(&mut self, other: &mut PartitionSet) {
        if !other.is_empty() {
            self.extend(other.take());
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.pages
            .iter()
            .flat_map(|(first, page)| page.iter(*first))
    }

    /// Removes all partitions, and returns them in order.
    #[inline]
    pub fn take(&mut self) -> Vec<PartitionId> {
        if self.is_empty() {
            return Vec::new();
        }
        let mut ids = Vec::with_capacity(self.len);
        self.iter().for_each(|id| ids.push(id));
        self.clear();
        ids
    }

    fn clear(&mut self) {
        // A sole page stays, so that a turn with one change allocates nothing.
        let is_sole = self.pages.len() == 1;
        match self.pages.first_entry() {
            Some(mut page) if is_sole => *page.get_mut() = Page::default(),
            _ => self.pages.clear(),
        }
        self.len = 0;
    }
}
