//! A way through a log's segments that takes nothing on trust: rows come from the side file, never from memory.

use bytes::Bytes;

use crate::disk::{DiskDone, DiskResult};
use crate::log::format::batch_index::{decode_entries, BatchEntry, Owner};
use crate::log::planted::batches_ignoring_identity;
use crate::log::{ColdRead, Log, OffsetRange, SegmentName};

/// The smallest read is tried so often: a disk may fail once and then answer.
const TRIES: u8 = 3;

/// What a read has come to.
#[derive(Clone, Debug, PartialEq)]
pub enum Verified {
    /// Nothing yet.
    Nothing,
    /// Verified batches, which stand for these offsets. The walk is behind them.
    Whole(OffsetRange, Vec<Bytes>),
    /// These offsets cannot be read. The walk stays where it is.
    Faulty(OffsetRange),
}

/// Where a reader stands. It has one read under way.
#[derive(Clone, Debug, Default)]
pub struct SegmentVerifier {
    offset: i64,
    piece_bytes: u64,
    /// Adjacent rows of one page of this segment.
    rows: Vec<BatchEntry>,
    segment: SegmentName,
    /// Reads in this page are halved so often: a bad sector fails all of a read, and may take seconds each time.
    halvings: u32,
    failures: u8,
}

impl SegmentVerifier {
    /// From this offset on, about so many bytes at a time.
    pub fn new(offset: i64, piece_bytes: u64) -> SegmentVerifier {
        SegmentVerifier {
            offset,
            piece_bytes,
            ..SegmentVerifier::default()
        }
    }

    /// What it reads next.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Go on there instead.
    pub fn skip_to(&mut self, offset: i64) {
        (self.offset, self.halvings, self.failures) = (offset, 0, 0);
    }

    /// The next read, or `None` where the rest of the log is in memory. What the log start has passed is left out.
    pub fn next_read(&mut self, log: &Log) -> Option<ColdRead> {
        self.offset = self.offset.max(log.start());
        let Some(page) = log.page_at(self.offset) else {
            let bytes = (self.piece_bytes >> self.halvings) as usize;
            return log.cold_tail(self.offset, log.below(log.end()).takes(bytes, true));
        };
        let rows = &self.rows[self.rows.partition_point(|it| it.next <= self.offset)..];
        let is_here = |it: &&BatchEntry| it.base <= self.offset && self.segment == page.segment;
        let Some(first) = rows.first().filter(is_here) else {
            return Some(log.index_read(page, OffsetRange::at(self.offset)));
        };
        let end = first.position + (self.piece_bytes >> self.halvings);
        let count = rows.partition_point(|it| it.position + u64::from(it.size) <= end);
        Some(log.data_read(&page, rows[..count.max(1)].to_vec()))
    }

    /// That read has ended.
    pub fn read_done(&mut self, log: &Log, read: &ColdRead, result: DiskResult) -> Verified {
        // No later batch of those offsets goes into the same file.
        let last = read.range(usize::MAX).to - 1;
        let is_cut_off = matches!(read, ColdRead::Data { file, .. }
            if log.file_of(last).is_none_or(|it| log.segment_path(it) != *file));
        let bytes = match result {
            _ if !log.is_live_file(read.file()) || is_cut_off => return Verified::Nothing,
            Ok(DiskDone::Data(bytes)) => bytes,
            _ => Bytes::new(),
        };
        let from = self.offset;
        let to = match read {
            ColdRead::Rows { page, wanted, .. } => {
                let rows = decode_entries(Owner::of(log.cluster, log.id), &bytes);
                if let Some(rows) = page.valid_entries(&rows, *wanted) {
                    (self.rows, self.segment) = (rows, page.segment);
                    self.skip_to(from);
                    return Verified::Nothing;
                }
                page.to.base
            }
            ColdRead::Data { rows, .. } => {
                let good = log.verify_batches(rows, &bytes);
                let good = if planted!(log, ScrubberIgnoresIdentityChecksum) {
                    batches_ignoring_identity(rows, &bytes)
                } else {
                    good
                };
                let to = read.range(good.len().max(1)).to;
                if !good.is_empty() {
                    (self.offset, self.failures) = (to, 0);
                    return Verified::Whole(OffsetRange { from, to }, good);
                }
                if rows.len() > 1 {
                    let tried = read.expected_bytes(0).max(1) as u64;
                    self.halvings = (self.piece_bytes / tried).max(1).ilog2() + 1;
                    return Verified::Nothing;
                }
                to
            }
        };
        self.failures = self.failures.saturating_add(1);
        match self.failures < TRIES {
            true => Verified::Nothing,
            false => Verified::Faulty(OffsetRange { from, to }),
        }
    }
}

impl Log {
    /// Records that a read of these offsets has failed. In a cluster, the scrubber verifies them next.
    pub(crate) fn suspect(&mut self, range: OffsetRange) {
        self.damage.suspect(range);
    }

    /// Records that the scrubber has verified the suspected range.
    pub(crate) fn end_suspicion(&mut self) {
        self.damage.end_suspicion();
    }
}
