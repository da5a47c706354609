//! Splits each kind of key into a page and an index.

use crate::ids::{Caller, ConnId, PartitionId, ShardId};

pub const PARTITIONS_IN_PAGE: usize = 1_024;
/// Ids are never reused, so an old connection or a parked request may have a page to itself.
const IDS_IN_PAGE: u64 = 64;

/// A key that orders as its page and its index in that page do.
pub trait Key: Copy + Ord {
    type Page: Copy + Ord + std::fmt::Debug;

    /// The index is below 65,535.
    fn page_and_index(self) -> (Self::Page, usize);
}

impl Key for PartitionId {
    /// The first partition of the page.
    type Page = PartitionId;

    #[inline]
    fn page_and_index(self) -> (PartitionId, usize) {
        let in_page = self.index % PARTITIONS_IN_PAGE as u32;
        let index = self.index - in_page;
        (PartitionId { index, ..self }, in_page as usize)
    }
}

impl Key for u64 {
    type Page = u64;

    #[inline]
    fn page_and_index(self) -> (u64, usize) {
        (self / IDS_IN_PAGE, (self % IDS_IN_PAGE) as usize)
    }
}

impl Key for ConnId {
    type Page = u64;

    #[inline]
    fn page_and_index(self) -> (u64, usize) {
        self.0.page_and_index()
    }
}

impl Key for Caller {
    type Page = (ShardId, u64);

    #[inline]
    fn page_and_index(self) -> (Self::Page, usize) {
        let (page, index) = self.token.page_and_index();
        ((self.shard, page), index)
    }
}
