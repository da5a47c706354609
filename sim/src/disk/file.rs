//! One simulated file: its content in the page cache and on the device, and its unsynced changes.

use std::collections::BTreeSet;

use bytes::Bytes;
use seedlog_core::disk::DiskError;

use super::pages::Pages;

/// The number of bytes that the device writes atomically.
pub const SECTOR: usize = 512;

/// A change in the cache that no sync has covered.
#[derive(Clone, Debug, Hash)]
pub enum Change {
    /// A write of these bytes at this offset.
    Write(usize, Bytes),
    /// A truncation to this length.
    Truncate(usize),
}

/// A simulated file. A clone shares its pages.
#[derive(Clone, Debug, Default, Hash)]
pub struct File {
    /// The content that processes see.
    pub cache: Pages,
    /// The content that is certain to survive a power loss, unless an unsynced change replaces it.
    pub device: Pages,
    /// The unsynced changes. Each has a number that gives its order among the changes of all files.
    pub unsynced: Vec<(u64, Change)>,
    /// Whether the file's directory entry is durable.
    pub named: bool,
    /// The sectors that cannot be read until they are written again.
    pub bad: BTreeSet<usize>,
}

fn apply(pages: &mut Pages, change: &Change) {
    match change {
        Change::Write(at, data) => pages.write(*at, data),
        Change::Truncate(len) => pages.resize(*len),
    }
}

impl File {
    /// Applies a change to the cache, and records it as unsynced.
    pub fn change(&mut self, number: u64, change: Change) {
        apply(&mut self.cache, &change);
        if let Change::Write(at, data) = &change {
            let sectors = at / SECTOR..=(at + data.len()) / SECTOR;
            self.bad.retain(|sector| !sectors.contains(sector));
        }
        self.unsynced.push((number, change));
    }

    /// Applies all unsynced changes to the device.
    pub fn write_back(&mut self) {
        for (_, change) in std::mem::take(&mut self.unsynced) {
            apply(&mut self.device, &change);
        }
    }

    /// Extends the file with zeroes, durably.
    pub fn grow(&mut self, len: usize) {
        for pages in [&mut self.cache, &mut self.device] {
            pages.resize(pages.len().max(len));
        }
    }

    /// Reads from the cache, or from the device if `past_cache` is set.
    pub fn read(&self, offset: u64, len: u64, past_cache: bool) -> Result<Bytes, DiskError> {
        let from = offset as usize;
        let to = from.saturating_add(len as usize);
        if self.bad.range(from / SECTOR..=to / SECTOR).next().is_some() {
            return Err(DiskError::Io);
        }
        if !past_cache {
            return Ok(self.cache.read(from, to));
        }
        // A direct read writes dirty pages back first. Pages that a failed sync has lost are no longer dirty.
        let mut device = self.device.clone();
        for (_, change) in &self.unsynced {
            apply(&mut device, change);
        }
        device.resize(self.cache.len());
        Ok(device.read(from, to))
    }
}
