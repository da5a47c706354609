//! Writes zeroes ahead of small journal blocks during a ring's first lap, which makes their syncs faster.
//!
//! `fallocate` leaves extents marked as unwritten. The first write to each page changes that mark, so its sync also
//! waits for file system metadata. A small block that reaches such pages is therefore followed by zeroes in the same
//! write and sync, and the next blocks only overwrite.
//!
//! Zeroes go only where this thread has allocated and nothing was written since, so no crash can make them change the
//! file's contents. After a restart that range is unknown, and the rest of the lap gets no zeroes. `SEEK_HOLE` could
//! find it, but one wrong result from a file system would destroy acknowledged records.

use std::ops::Range;

use bytes::Bytes;
use seedlog_core::disk::{DiskRequest, Path};

use crate::huge_pages::ALIGNED;
use crate::planted::planted;

/// No zeroes are written below this position. Startup writes less than this, and should not wait for them.
const FROM: u64 = 128 << 10;
/// With one-page blocks, one in 256 then waits for zeroes, which does not affect the 99th percentile.
const ZEROES_MAX: u64 = 1 << 20;
/// Larger blocks would lose more by their pages being written twice than their syncs gain.
const BLOCK_BYTES_MAX: u64 = 64 << 10;

/// The range at the end of the most recently allocated file that no write has reached.
#[derive(Debug, Default)]
pub struct UnwrittenRange {
    file: Path,
    range: Range<u64>,
}

impl UnwrittenRange {
    /// Records that the file has grown by this range.
    pub fn allocated(&mut self, file: &Path, added: Range<u64>) {
        if (&self.file, self.range.end) != (file, added.start) || self.range.is_empty() {
            self.range.start = added.start;
            if planted!(ZeroOldRing) {
                self.range.start = 0;
            }
        }
        (self.file, self.range.end) = (file.clone(), added.end);
    }

    /// Returns the pages of zeroes to write after this block, which must consist of whole pages.
    pub fn zeroes_after(
        &mut self,
        file: &str,
        block: Range<u64>,
    ) -> impl Iterator<Item = Bytes> + use<> {
        let is_wanted = *self.file == *file
            && block.end > self.range.start.max(FROM)
            && block.end - block.start <= BLOCK_BYTES_MAX;
        let mut bytes = 0;
        if is_wanted {
            bytes = self.range.end.saturating_sub(block.end).min(ZEROES_MAX);
            self.range.start = block.end + bytes;
        }
        std::iter::repeat_n(Bytes::from_static(&[0; ALIGNED]), bytes as usize / ALIGNED)
    }

    /// Updates the range after an operation. A failed write counts too, because it may have reached the file.
    pub fn after(&mut self, request: &DiskRequest, is_done: bool) {
        match request {
            DiskRequest::Write {
                file,
                offset,
                pieces,
                sync,
            } if *file == self.file && (*sync || !planted!(ZeroUnsyncedBlock)) => {
                let size: usize = pieces.iter().map(Bytes::len).sum();
                self.range.start = self.range.start.max(offset + size as u64);
            }
            DiskRequest::Rename { from, to } if *from == self.file && is_done => {
                self.file = to.clone()
            }
            DiskRequest::Rename { to: file, .. }
            | DiskRequest::Truncate { file, .. }
            | DiskRequest::Unlink { file }
                if *file == self.file =>
            {
                *self = UnwrittenRange::default();
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: u64 = ALIGNED as u64;

    #[test]
    fn small_blocks_bring_zeroes_once_a_mebibyte_and_only_in_the_first_lap() {
        let (mut unwritten, from, to) = (
            UnwrittenRange::default(),
            Path::from("draft"),
            Path::from("ring"),
        );
        unwritten.allocated(&from, 0..100 * PAGE);
        unwritten.after(
            &DiskRequest::Rename {
                from,
                to: to.clone(),
            },
            true,
        );
        unwritten.allocated(&to, 100 * PAGE..600 * PAGE);
        let mut zeroes = |name, first, pages| {
            unwritten
                .zeroes_after(name, first * PAGE..(first + pages) * PAGE)
                .count()
        };
        assert_eq!([zeroes("ring", 40, 17), zeroes("other", 40, 1)], [0, 0]);
        let laps = (0..600)
            .chain(0..600)
            .map(|page| (page, zeroes("ring", page, 1)));
        assert_eq!(
            Vec::from_iter(laps.filter(|it| it.1 > 0)),
            [(32, 256), (289, 256), (546, 53)]
        );
    }

    #[test]
    fn no_zeroes_go_where_something_may_have_been_written() {
        fn write(it: &mut UnwrittenRange, page: u64, is_done: bool) {
            let request = DiskRequest::Write {
                file: "ring".into(),
                offset: page * PAGE,
                pieces: vec![vec![1; ALIGNED].into()],
                sync: true,
            };
            it.after(&request, is_done);
        }
        let histories: [fn(&mut UnwrittenRange); 4] = [
            |it| write(it, 50, false),
            // The ring has wrapped around.
            |it| {
                write(it, 99, true);
                write(it, 39, true);
            },
            |it| {
                let (from, to) = ("other".into(), "ring".into());
                it.after(&DiskRequest::Rename { from, to }, true);
            },
            |it| {
                it.allocated(&"other".into(), 0..100 * PAGE);
                it.allocated(&"ring".into(), 100 * PAGE..200 * PAGE);
            },
        ];
        for (nth, history) in histories.into_iter().enumerate() {
            let mut unwritten = UnwrittenRange::default();
            unwritten.allocated(&"ring".into(), 0..100 * PAGE);
            history(&mut unwritten);
            let zeroes = unwritten.zeroes_after("ring", 40 * PAGE..41 * PAGE);
            assert_eq!(zeroes.count(), 0, "{nth}");
        }
    }
}
