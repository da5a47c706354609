//! The segments that a log no longer lists, until their files are durably gone. Every manifest names them, so that the
//! next start continues to unlink them.

use std::collections::BTreeSet;

use super::SegmentName;

/// A segment passes through these sets in order. Only a compacted or repaired one begins in `replaced`.
#[derive(Clone, Debug, Default)]
pub struct DroppedSegments {
    /// Replaced by a swap that is not proved yet, so recovery might still list them.
    replaced: BTreeSet<SegmentName>,
    /// No recovery will list them, and storage has not taken them over yet.
    to_drop: BTreeSet<SegmentName>,
    /// Storage is unlinking their files.
    to_unlink: BTreeSet<SegmentName>,
}

impl DroppedSegments {
    pub fn to_drop(&self) -> &BTreeSet<SegmentName> {
        &self.to_drop
    }

    pub fn to_unlink(&self) -> &BTreeSet<SegmentName> {
        &self.to_unlink
    }

    pub fn has_replaced(&self) -> bool {
        !self.replaced.is_empty()
    }

    pub fn contains(&self, name: SegmentName) -> bool {
        [&self.replaced, &self.to_drop, &self.to_unlink]
            .iter()
            .any(|it| it.contains(&name))
    }

    /// The names for a manifest.
    pub fn all(&self) -> BTreeSet<SegmentName> {
        &(&self.to_unlink | &self.to_drop) | &self.replaced
    }

    /// Takes over the names of a recovered manifest.
    pub fn adopt(&mut self, names: BTreeSet<SegmentName>) {
        self.to_unlink = names;
    }

    pub fn add_replaced(&mut self, names: &[SegmentName]) {
        self.replaced.extend(names);
    }

    /// Adds segments that no recovery will list.
    pub fn add(&mut self, names: impl IntoIterator<Item = SegmentName>) {
        self.to_drop.extend(names);
    }

    /// Like [`DroppedSegments::add`], for segments that may be among the replaced ones.
    pub fn release_replaced(&mut self, names: &[SegmentName]) {
        for name in names {
            self.replaced.remove(name);
            self.to_drop.insert(*name);
        }
    }

    /// Hands the newly dropped segments to storage.
    pub(super) fn release(&mut self) -> BTreeSet<SegmentName> {
        self.to_unlink.extend(&self.to_drop);
        std::mem::take(&mut self.to_drop)
    }

    pub(super) fn unlinked(&mut self, names: &[SegmentName]) {
        for name in names {
            self.to_unlink.remove(name);
        }
    }

    /// A new segment takes this name, so its files must not be unlinked later.
    pub(super) fn reuse(&mut self, name: SegmentName) {
        self.to_drop.remove(&name);
        self.to_unlink.remove(&name);
    }

    /// Gives up unlinking the segments from this base offset on.
    pub(super) fn spare_from(&mut self, base: i64) {
        self.to_unlink.retain(|it| it.base < base);
    }
}
