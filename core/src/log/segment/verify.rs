//! Reads a log's segments in order and verifies every batch, for the scrubber, repair and the offline check. It trusts
//! no cache, and reads the index entries from their file too.

use bytes::Bytes;

use crate::disk::{DiskDone, DiskResult};
use crate::format::batch_index::{BatchEntry, Owner, decode_entries};
use crate::log::planted::batches_ignoring_identity;
use crate::log::{ColdRead, Log, OffsetRange, SegmentName};

/// How often the smallest read is tried. A disk may fail once and then succeed.
const TRIES: u8 = 3;

/// The result of one read.
#[derive(Clone, Debug, PartialEq)]
pub enum Verified {
    /// No result yet. The verifier needs another read.
    Nothing,
    /// Intact batches, and the offsets that they cover. The verifier has moved past them.
    Whole(OffsetRange, Vec<Bytes>),
    /// These offsets cannot be read. The verifier stays where it is.
    Faulty(OffsetRange),
}

/// A position in a log's segments, with at most one read in flight.
#[derive(Clone, Debug, Default)]
pub struct SegmentVerifier {
    offset: i64,
    piece_bytes: u64,
    /// Adjacent entries of one index page of `segment`.
    entries: Vec<BatchEntry>,
    segment: SegmentName,
    /// How often the read size is halved in this page. A bad sector fails a whole read, and may take seconds each time.
    halvings: u32,
    failures: u8,
}

impl SegmentVerifier {
    /// Starts at this offset, with reads of about `piece_bytes`.
    pub fn new(offset: i64, piece_bytes: u64) -> SegmentVerifier {
        SegmentVerifier {
            offset,
            piece_bytes,
            ..SegmentVerifier::default()
        }
    }

    /// The next offset to verify.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Continues at this offset.
    pub fn skip_to(&mut self, offset: i64) {
        (self.offset, self.halvings, self.failures) = (offset, 0, 0);
    }

    /// The next read, or `None` if the rest of the log is in memory. Offsets below the log start are skipped.
    pub fn next_read(&mut self, log: &Log) -> Option<ColdRead> {
        self.offset = self.offset.max(log.start());
        let Some(page) = log.page_at(self.offset) else {
            let bytes = (self.piece_bytes >> self.halvings) as usize;
            return log.cold_tail(self.offset, log.below(log.end()).takes(bytes, true));
        };
        let entries = &self.entries[self.entries.partition_point(|it| it.next <= self.offset)..];
        let is_here = |it: &&BatchEntry| it.base <= self.offset && self.segment == page.segment;
        let Some(first) = entries.first().filter(is_here) else {
            return Some(log.index_read(page, OffsetRange::at(self.offset)));
        };
        let end = first.position + (self.piece_bytes >> self.halvings);
        let count = entries.partition_point(|it| it.position + u64::from(it.size) <= end);
        Some(log.data_read(&page, entries[..count.max(1)].to_vec()))
    }

    /// Takes the result of that read.
    pub fn read_done(&mut self, log: &Log, read: &ColdRead, result: DiskResult) -> Verified {
        // A truncation closes the segment, so a later batch at these offsets is never in the same file.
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
                let entries = decode_entries(Owner::of(log.cluster, log.id), &bytes);
                if let Some(entries) = page.valid_entries(&entries, *wanted) {
                    (self.entries, self.segment) = (entries, page.segment);
                    self.skip_to(from);
                    return Verified::Nothing;
                }
                page.to.base
            }
            ColdRead::Data { rows: entries, .. } => {
                let good = log.verify_batches(entries, &bytes);
                let good = planted!(log, ScrubberIgnoresIdentityChecksum => batches_ignoring_identity(entries, &bytes), else good);
                let to = read.range(good.len().max(1)).to;
                if !good.is_empty() {
                    (self.offset, self.failures) = (to, 0);
                    return Verified::Whole(OffsetRange { from, to }, good);
                }
                if entries.len() > 1 {
                    let tried = read.expected_bytes(0).max(1) as u64;
                    self.halvings = (self.piece_bytes / tried).max(1).ilog2() + 1;
                    return Verified::Nothing;
                }
                to
            }
        };
        self.failures = self.failures.saturating_add(1);
        if self.failures < TRIES {
            Verified::Nothing
        } else {
            Verified::Faulty(OffsetRange { from, to })
        }
    }
}

impl Log {
    /// Records that a read of these offsets has failed. The scrubber verifies them next.
    pub(crate) fn suspect(&mut self, range: OffsetRange) {
        self.damage.suspect(range);
    }

    /// Records that the scrubber has verified the suspected range.
    pub(crate) fn end_suspicion(&mut self) {
        self.damage.end_suspicion();
    }
}
