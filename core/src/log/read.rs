//! Plans reads by offset and by timestamp, and verifies what comes back from the disk.
//!
//! Tail batches are served from memory. A read from a segment takes up to two disk reads: a page of the batch index,
//! and then the batches. No batch is served before its CRC and its identity checksum have passed.

use bytes::Bytes;

use super::segment::CachedPage;
use super::{Log, OffsetRange, Page, SegmentName, TailBatch};
use crate::batch::{BatchHeader, HEADER_LEN, parse_bare_header, verify};
use crate::disk::{DiskRequest, Path};
use crate::error_code::ErrorCode;
use crate::format::batch_index::{BatchEntry, ENTRY_LEN, Owner, decode_aborted, decode_entries};
use crate::format::frame::identity_checksum;
use crate::format::planted::decode_unchecked;
use crate::time::Instant;

/// A read that needs the disk.
#[derive(Clone, Debug, PartialEq)]
pub enum ColdRead {
    /// Reads a page of the batch index. The caller then plans the read again.
    Rows {
        /// The page.
        page: Page,
        /// The offsets whose entries are needed.
        wanted: OffsetRange,
        /// The index file.
        file: Path,
    },
    /// Reads batches.
    Data {
        /// The segment file.
        file: Path,
        /// The index rows: entries of the batches, which are adjacent.
        rows: Vec<BatchEntry>,
    },
}

impl ColdRead {
    /// The disk operation.
    pub fn request(&self) -> DiskRequest {
        match self {
            ColdRead::Rows { page, file, .. } => DiskRequest::Read {
                file: file.clone(),
                offset: page.from.row * ENTRY_LEN as u64,
                len: self.index_bytes(),
                past_cache: false,
            },
            ColdRead::Data {
                file,
                rows: entries,
            } => DiskRequest::Read {
                file: file.clone(),
                offset: entries.first().map_or(0, |entry| entry.position),
                len: entries.iter().map(|entry| u64::from(entry.size)).sum(),
                past_cache: false,
            },
        }
    }

    /// The same read for its first batch alone, so that a bad sector further on does not fail that batch too. `None`
    /// for a read of one batch or of an index page.
    pub fn first_batch_only(&self) -> Option<ColdRead> {
        match self {
            ColdRead::Data {
                file,
                rows: entries,
            } if entries.len() > 1 => Some(ColdRead::Data {
                file: file.clone(),
                rows: entries[..1].to_vec(),
            }),
            ColdRead::Data { .. } | ColdRead::Rows { .. } => None,
        }
    }

    /// The file.
    pub fn file(&self) -> &Path {
        match self {
            ColdRead::Rows { file, .. } | ColdRead::Data { file, .. } => file,
        }
    }

    /// The offsets of the first `batches` batches, or the wanted offsets of an index page.
    pub fn range(&self, batches: usize) -> OffsetRange {
        let (from, to) = match self {
            ColdRead::Rows { wanted, .. } => return *wanted,
            ColdRead::Data { rows: entries, .. } => {
                let from = entries.first().map_or(0, |entry| entry.base);
                (
                    from,
                    entries
                        .iter()
                        .take(batches)
                        .next_back()
                        .map_or(from, |entry| entry.next),
                )
            }
        };
        OffsetRange { from, to }
    }

    /// The bytes of batches that this read leads to. For an index page the result is capped at `limit`.
    pub fn expected_bytes(&self, limit: usize) -> usize {
        match self {
            ColdRead::Data { rows: entries, .. } => {
                entries.iter().map(|entry| entry.size as usize).sum()
            }
            ColdRead::Rows { page, .. } => {
                (page.to.position - page.from.position).min(limit as u64) as usize
            }
        }
    }

    /// The bytes of index entries that this read fetches.
    pub fn index_bytes(&self) -> u64 {
        match self {
            ColdRead::Rows { page, .. } => page.count() * ENTRY_LEN as u64,
            ColdRead::Data { .. } => 0,
        }
    }
}

/// How to serve a read at an offset.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadPlan {
    /// There is nothing to read yet.
    Empty,
    /// Whole batches from memory.
    Records(Vec<Bytes>),
    /// The disk must be read.
    Cold(ColdRead),
}

impl ReadPlan {
    /// `Empty` for a read of no batches, and otherwise `Cold`.
    fn of(read: ColdRead) -> ReadPlan {
        match read {
            ColdRead::Data { rows: entries, .. } if entries.is_empty() => ReadPlan::Empty,
            read => ReadPlan::Cold(read),
        }
    }
}

/// The next step of a lookup by timestamp.
#[derive(Clone, Debug, PartialEq)]
pub enum TimeLookup {
    /// No record has such a timestamp.
    Nowhere,
    /// The header and the records of a batch that may hold the record.
    Inside(BatchHeader, Bytes),
    /// The disk must be read.
    Cold(ColdRead),
}

/// The part of a log that a reader may see, such as that below the high watermark.
#[derive(Clone, Copy, Debug)]
pub struct Prefix<'a> {
    pub(super) log: &'a Log,
    pub(super) end: i64,
    /// A read takes no batch that begins at or after this offset, unless it is the first.
    until: i64,
}

/// The batches of `entries` in `bytes`, up to the first that is incomplete or fails its CRC.
pub(super) fn intact_batches<'a>(
    entries: &'a [BatchEntry],
    bytes: &Bytes,
) -> impl Iterator<Item = (&'a BatchEntry, BatchHeader, Bytes)> + use<'a> {
    let mut rest = bytes.clone();
    entries.iter().map_while(move |entry| {
        let size = entry.size as usize;
        let batch = (size <= rest.len()).then(|| rest.split_to(size))?;
        Some((entry, verify(&batch).ok()?, batch))
    })
}

impl Log {
    /// The prefix of the batches that end at or before `end`.
    pub fn below(&self, end: i64) -> Prefix<'_> {
        Prefix {
            log: self,
            end,
            until: i64::MAX,
        }
    }

    /// The index page that covers this offset.
    pub(super) fn page_at(&self, offset: i64) -> Option<Page> {
        let page = self
            .synced_segments_from(offset)
            .next()?
            .pages_from(offset)
            .next();
        page.filter(|page| page.from.base <= offset)
    }

    pub(super) fn index_read(&self, page: Page, wanted: OffsetRange) -> ColdRead {
        ColdRead::Rows {
            page,
            wanted,
            file: self.index_path(page.segment),
        }
    }

    pub(super) fn data_read(&self, page: &Page, entries: Vec<BatchEntry>) -> ColdRead {
        ColdRead::Data {
            file: self.segment_path(page.segment),
            rows: entries,
        }
    }

    /// Whether one read can go no further than these entries, because their page or its cached part ends with them.
    pub fn ends_index_page(&self, entries: &[BatchEntry]) -> bool {
        let end = entries.last().map_or(0, |entry| entry.next);
        self.page_at(end - 1).is_none_or(|page| {
            page.to.base == end || self.index_cache.of(OffsetRange::at(end)).is_none()
        })
    }

    /// Caches an index page that was just read. Returns false if the entries of the `wanted` offsets are damaged, or if
    /// the segment is no longer listed.
    pub fn cache_index_page(
        &mut self,
        page: &Page,
        wanted: OffsetRange,
        bytes: &[u8],
        now: Instant,
    ) -> bool {
        let owner = Owner::of(self.cluster, self.id);
        let read = decode_entries(owner, bytes);
        let read = planted!(self, IgnoreIndexChecksum => decode_unchecked(bytes), else read);
        let Some(entries) = page
            .valid_entries(&read, wanted)
            .filter(|_| self.is_listed(page.segment) || planted!(self, KeepIndexOfReplacedSegment))
        else {
            return false;
        };
        let mut aborted = Vec::new();
        if self.has_transactions() {
            let is_kept = |entry: &BatchEntry| {
                let at = entries.binary_search_by_key(&entry.base, |it| it.base);
                at.is_ok_and(|at| entries[at] == *entry)
            };
            let stored = read.iter().zip(bytes.as_chunks::<ENTRY_LEN>().0);
            aborted.extend(stored.filter_map(|(entry, bytes)| {
                decode_aborted(bytes).filter(|_| entry.as_ref().is_some_and(is_kept))
            }));
        }
        self.index_cache
            .keep_read(CachedPage { entries, aborted }, now);
        true
    }

    /// Splits the `bytes` that were read for `entries` into batches, up to the first that fails its CRC or its identity
    /// checksum. Fewer batches than entries means that the next one is damaged or was written for another place.
    pub fn verify_batches(&self, entries: &[BatchEntry], bytes: &Bytes) -> Vec<Bytes> {
        let is_in_place = |(entry, header, batch): &(&BatchEntry, BatchHeader, Bytes)| {
            header.size == batch.len()
                && header.next_offset() == entry.next
                && identity_checksum(self.cluster, self.id, entry.generation, header) == entry.seal
        };
        let good = intact_batches(entries, bytes).take_while(is_in_place);
        good.map(|(.., batch)| batch).collect()
    }

    /// The approximate number of batches in memory that a lookup by timestamp may have to examine.
    pub fn cached_batch_count(&self) -> usize {
        self.tail.len()
            + self
                .index_cache
                .pages()
                .map(<[BatchEntry]>::len)
                .sum::<usize>()
    }

    /// Continues a lookup in a batch that was read from the disk.
    pub fn lookup_in_batch(batch: &Bytes) -> TimeLookup {
        Self::inside(batch, batch.slice(HEADER_LEN.min(batch.len())..))
    }

    /// Continues a lookup in a batch of the tail.
    pub(super) fn inside_tail(&self, batch: &TailBatch) -> TimeLookup {
        let [front, records] = &batch.pieces;
        match self.cold_tail(batch.row.base, |entry| *entry == batch.row) {
            Some(read) => TimeLookup::Cold(read),
            None => Log::inside(front, records.clone()),
        }
    }

    fn inside(front: &[u8], records: Bytes) -> TimeLookup {
        // The batch was verified when it was appended or read.
        parse_bare_header(front).map_or(TimeLookup::Nowhere, |header| {
            TimeLookup::Inside(header, records)
        })
    }

    /// Whether this file belongs to a segment that the log lists.
    pub fn is_live_file(&self, file: &Path) -> bool {
        let name = file
            .strip_prefix(&self.dir)
            .and_then(|it| SegmentName::of_file(it.strip_prefix('/')?));
        name.is_some_and(|name| self.is_listed(name))
    }
}

impl Prefix<'_> {
    /// The offset at which the prefix ends.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Makes reads end with the batch that holds the offset before `until`.
    pub(crate) fn until(self, until: i64) -> Self {
        Prefix { until, ..self }
    }

    /// Plans a read of up to `max_bytes`, from the batch that holds `offset`. With `whole`, the first batch is returned
    /// even if it is larger (KIP-74).
    pub fn read(&self, offset: i64, max_bytes: usize, whole: bool) -> Result<ReadPlan, ErrorCode> {
        if offset < self.log.log_start || offset > self.log.log_end {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if offset >= self.end {
            return Ok(ReadPlan::Empty);
        }
        if let Some(read) = self.log.cold_tail(offset, self.takes(max_bytes, whole)) {
            return Ok(ReadPlan::of(read));
        }
        if self
            .log
            .tail
            .front()
            .is_some_and(|batch| batch.row.base <= offset)
        {
            let records = self.read_tail(offset, max_bytes, whole);
            return Ok(ReadPlan::Records(records));
        }
        let page = self
            .log
            .page_at(offset)
            .ok_or(ErrorCode::KafkaStorageError)?;
        Ok(self.plan(page, offset, max_bytes, whole))
    }

    /// Like [`Prefix::read`] for a consumer, which skips empty batches.
    pub fn fetch(&self, offset: i64, max_bytes: usize, whole: bool) -> Result<ReadPlan, ErrorCode> {
        self.read(self.skip_empty(offset), max_bytes, whole)
    }

    fn read_tail(&self, offset: i64, max_bytes: usize, whole: bool) -> Vec<Bytes> {
        let from = self.log.tail.count_up_to(offset);
        let end = self.end;
        let end = planted!(self.log, FetchAboveHighWatermark => i64::MAX, else end);
        let mut takes = Prefix { end, ..*self }.takes(max_bytes, whole);
        let batches = self.log.tail.range(from..).take_while(|it| takes(&it.row));
        let mut pieces = Vec::new();
        batches.for_each(|it| pieces.extend_from_slice(&it.pieces));
        pieces
    }

    fn plan(&self, page: Page, offset: i64, max_bytes: usize, whole: bool) -> ReadPlan {
        if max_bytes == 0 && !whole {
            return ReadPlan::Empty;
        }
        let wanted = OffsetRange::at(offset);
        let Some(all) = self.log.index_cache.of(wanted) else {
            return ReadPlan::Cold(self.log.index_read(page, wanted));
        };
        let from = all.partition_point(|entry| entry.next <= offset);
        let entries = all[from..].iter().copied();
        let entries = entries.take_while(self.takes(max_bytes, whole));
        ReadPlan::of(self.log.data_read(&page, entries.collect()))
    }

    /// Returns a predicate that accepts consecutive index entries while the read has space for their batches.
    pub(super) fn takes(
        &self,
        max_bytes: usize,
        mut whole: bool,
    ) -> impl FnMut(&BatchEntry) -> bool + use<> {
        let (end, until) = (self.end, self.until);
        let mut size = 0;
        move |entry| {
            size += entry.size as usize;
            (std::mem::take(&mut whole) || (size <= max_bytes && entry.base < until))
                && entry.next <= end
        }
    }

    /// Whether the prefix has more batches after these index entries.
    pub fn continues_after_entries(&self, entries: &[BatchEntry]) -> bool {
        entries.last().map_or(0, |entry| entry.next) < self.end
    }

    /// Whether the prefix has more batches after these, which were read from the tail at `offset`.
    pub fn continues_after_batches(&self, offset: i64, batches: &[Bytes]) -> bool {
        let from = self.log.tail.count_up_to(offset);
        let mut read = batches.len();
        for batch in self.log.tail.range(from..) {
            if read == 0 {
                return batch.row.next <= self.end;
            }
            read = read.saturating_sub(batch.pieces.len());
        }
        false
    }

    /// Finds where the first record with at least this `timestamp` may be, from offset `from` on. `from` advances past
    /// the pages that cannot hold it, so that each page is loaded only once.
    pub fn locate_time(&self, timestamp: i64, from: &mut i64) -> TimeLookup {
        *from = self.log.log_start.max(*from);
        let at_least = timestamp;
        let at_least = planted!(self.log, TimestampLookupSkipsEqualSegment => at_least.saturating_add(1), else at_least);
        if planted!(self.log, TimestampLookupBelowLogStart)
            && self.log.job().is_some()
            && *from == self.log.log_start
        {
            *from = self.log.tail_start().min(*from);
        }
        let start = *from;
        let segments = self
            .log
            .synced_segments_from(start)
            .filter(|it| it.max_timestamp >= at_least);
        let pages = segments.flat_map(|segment| segment.pages_from(start));
        for page in pages.filter(|page| page.from.max_timestamp >= at_least) {
            let Some(all) = self.log.index_cache.of(page.range()) else {
                return TimeLookup::Cold(self.log.index_read(page, page.range()));
            };
            let is_late_enough =
                |entry: &&BatchEntry| entry.max_timestamp >= timestamp && entry.next > *from;
            if let Some(entry) = all
                .iter()
                .find(is_late_enough)
                .filter(|entry| entry.next <= self.end)
            {
                return TimeLookup::Cold(self.log.data_read(&page, vec![*entry]));
            }
            *from = page.to.base;
        }
        let batch = self.log.tail.iter().find(|batch| {
            let entry = &batch.row;
            entry.max_timestamp >= timestamp && entry.next > *from && entry.next <= self.end
        });
        batch.map_or(TimeLookup::Nowhere, |batch| self.log.inside_tail(batch))
    }

    /// The bytes of the batches after the prefix.
    pub fn hidden_bytes(&self) -> u64 {
        let hidden = self.log.tail.iter().rev();
        let hidden = hidden.take_while(|batch| batch.row.next > self.end);
        hidden.map(|batch| u64::from(batch.row.size)).sum()
    }
}
