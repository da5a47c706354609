//! Reading: where an offset's batches are, and whether bytes from a disk are the right ones.

use bytes::Bytes;

use super::{Log, OffsetRange, Page, SegmentName, TailBatch};
use crate::batch::{header_alone, verify, BatchHeader, HEAD_LEN};
use crate::disk::{DiskRequest, Path};
use crate::error_code::ErrorCode;
use crate::log::format::batch_index::{decode_entries, BatchEntry, Owner, ENTRY_LEN};
use crate::log::format::frame::identity_checksum;
use crate::log::format::planted::decode_unchecked;
use crate::time::Instant;

/// A read that needs the disk.
#[derive(Clone, Debug, PartialEq)]
pub enum ColdRead {
    /// A page of rows first; then ask again.
    Rows {
        /// The page.
        page: Page,
        /// The offsets of it that are needed.
        wanted: OffsetRange,
        /// The side file.
        file: Path,
    },
    /// These batches.
    Data {
        /// The segment file.
        file: Path,
        /// The batches wanted, adjacent.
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
            ColdRead::Data { file, rows } => DiskRequest::Read {
                file: file.clone(),
                offset: rows.first().map_or(0, |entry| entry.position),
                len: rows.iter().map(|entry| u64::from(entry.size)).sum(),
                past_cache: false,
            },
        }
    }

    /// After a failure: the same read of its first batch alone, so that a bad place further on does
    /// not take what stands before it. `None` if it is one batch already, or rows.
    pub fn first_batch_only(&self) -> Option<ColdRead> {
        match self {
            ColdRead::Data { file, rows } if rows.len() > 1 => Some(ColdRead::Data {
                file: file.clone(),
                rows: rows[..1].to_vec(),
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

    /// The offsets of so many of its first batches, or those that are wanted of its page.
    pub fn range(&self, batches: usize) -> OffsetRange {
        let (from, to) = match self {
            ColdRead::Rows { wanted, .. } => return *wanted,
            ColdRead::Data { rows, .. } => {
                let from = rows.first().map_or(0, |entry| entry.base);
                (
                    from,
                    rows.iter()
                        .take(batches)
                        .next_back()
                        .map_or(from, |entry| entry.next),
                )
            }
        };
        OffsetRange { from, to }
    }

    /// Bytes of batches that it leads to at most, if no more than `limit` are wanted.
    pub fn expected_bytes(&self, limit: usize) -> usize {
        match self {
            ColdRead::Data { rows, .. } => rows.iter().map(|entry| entry.size as usize).sum(),
            ColdRead::Rows { page, .. } => {
                (page.to.position - page.from.position).min(limit as u64) as usize
            }
        }
    }

    /// Bytes of rows that are read.
    pub fn index_bytes(&self) -> u64 {
        match self {
            ColdRead::Rows { page, .. } => page.count() * ENTRY_LEN as u64,
            ColdRead::Data { .. } => 0,
        }
    }
}

/// Where a reader's offset leads.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadPlan {
    /// Nothing (yet).
    Empty,
    /// Whole batches.
    Records(Vec<Bytes>),
    /// The disk must be read.
    Cold(ColdRead),
}

impl ReadPlan {
    /// This read, if it is of any batch.
    fn of(read: ColdRead) -> ReadPlan {
        match read {
            ColdRead::Data { rows, .. } if rows.is_empty() => ReadPlan::Empty,
            read => ReadPlan::Cold(read),
        }
    }
}

/// Where a timestamp leads.
#[derive(Clone, Debug, PartialEq)]
pub enum TimeLookup {
    /// No record is that young.
    Nowhere,
    /// A batch that may hold it: its head and its records.
    Inside(BatchHeader, Bytes),
    /// The disk must be read.
    Cold(ColdRead),
}

/// A log as far as a reader may see it.
#[derive(Clone, Copy, Debug)]
pub struct Prefix<'a> {
    pub(super) log: &'a Log,
    pub(super) end: i64,
}

/// The batches of `entries` in `bytes`, up to the first that is incomplete or fails its CRC.
pub(super) fn intact_batches<'a>(
    entries: &'a [BatchEntry],
    bytes: &Bytes,
) -> impl Iterator<Item = (&'a BatchEntry, BatchHeader, Bytes)> {
    let mut rest = bytes.clone();
    entries.iter().map_while(move |entry| {
        let size = entry.size as usize;
        let batch = (size <= rest.len()).then(|| rest.split_to(size))?;
        Some((entry, verify(&batch).ok()?, batch))
    })
}

impl Log {
    /// The batches that end at `end` or before it.
    pub fn below(&self, end: i64) -> Prefix<'_> {
        Prefix { log: self, end }
    }

    /// The page of a segment that holds this offset.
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

    pub(super) fn data_read(&self, page: &Page, rows: Vec<BatchEntry>) -> ColdRead {
        ColdRead::Data {
            file: self.segment_path(page.segment),
            rows,
        }
    }

    /// One read goes no further than these rows: they are the last of their page, or of those that are loaded.
    pub fn ends_index_page(&self, rows: &[BatchEntry]) -> bool {
        let end = rows.last().map_or(0, |entry| entry.next);
        self.page_at(end - 1).is_none_or(|page| {
            page.to.base == end || self.index_cache.of(OffsetRange::at(end)).is_none()
        })
    }

    /// The rows of a page came from the disk now. False if those of the `wanted` offsets are damaged, or their
    /// segment is not listed any more.
    pub fn cache_index_page(
        &mut self,
        page: &Page,
        wanted: OffsetRange,
        bytes: &[u8],
        now: Instant,
    ) -> bool {
        let owner = Owner::of(self.cluster, self.id);
        let read = decode_entries(owner, bytes);
        let read = if planted!(self, IgnoreIndexChecksum) {
            decode_unchecked(bytes)
        } else {
            read
        };
        let Some(rows) = page
            .valid_entries(&read, wanted)
            .filter(|_| self.is_listed(page.segment) || planted!(self, KeepIndexOfReplacedSegment))
        else {
            return false;
        };
        self.index_cache.keep_read(rows, now);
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

    /// Batches that a lookup by time may have to go through here, nearly.
    pub fn cached_batch_count(&self) -> usize {
        self.tail.len()
            + self
                .index_cache
                .pages()
                .map(<[BatchEntry]>::len)
                .sum::<usize>()
    }

    /// A batch that was read whole.
    pub fn lookup_in_batch(batch: &Bytes) -> TimeLookup {
        Self::inside(batch, batch.slice(HEAD_LEN.min(batch.len())..))
    }

    /// A batch of the tail.
    pub(super) fn inside_tail(&self, batch: &TailBatch) -> TimeLookup {
        let [front, records] = &batch.pieces;
        match self.cold_tail(batch.row.base, |entry| *entry == batch.row) {
            Some(read) => TimeLookup::Cold(read),
            None => Log::inside(front, records.clone()),
        }
    }

    fn inside(front: &[u8], records: Bytes) -> TimeLookup {
        // It was verified when it came in, or when it was read.
        header_alone(front).map_or(TimeLookup::Nowhere, |header| {
            TimeLookup::Inside(header, records)
        })
    }

    /// True if this is the name of a file of a segment that is listed.
    pub fn is_live_file(&self, file: &Path) -> bool {
        let name = file
            .strip_prefix(&self.dir)
            .and_then(|it| SegmentName::of_file(it.strip_prefix('/')?));
        name.is_some_and(|name| self.is_listed(name))
    }
}

impl Prefix<'_> {
    /// Batches from the one that holds `offset` on, up to its end and about `max_bytes`:
    /// with `whole`, at least one whole batch if there is one (KIP-74).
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

    /// The same for a consumer, from [`Prefix::skip_empty`] on.
    pub fn fetch(&self, offset: i64, max_bytes: usize, whole: bool) -> Result<ReadPlan, ErrorCode> {
        self.read(self.skip_empty(offset), max_bytes, whole)
    }

    fn read_tail(&self, offset: i64, max_bytes: usize, whole: bool) -> Vec<Bytes> {
        let from = self.log.tail.count_up_to(offset);
        let end = self.end;
        let end = if planted!(self.log, FetchAboveHighWatermark) {
            i64::MAX
        } else {
            end
        };
        let mut takes = self.log.below(end).takes(max_bytes, whole);
        let batches = self.log.tail.range(from..).take_while(|it| takes(&it.row));
        batches.flat_map(|it| it.pieces.clone()).collect()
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
        let rows = all[from..].iter().copied();
        let rows = rows.take_while(self.takes(max_bytes, whole));
        ReadPlan::of(self.log.data_read(&page, rows.collect()))
    }

    /// Says of one row after the other whether a read goes that far.
    pub(super) fn takes(
        &self,
        max_bytes: usize,
        mut whole: bool,
    ) -> impl FnMut(&BatchEntry) -> bool {
        let (end, mut size) = (self.end, 0);
        move |entry| {
            size += entry.size as usize;
            (std::mem::take(&mut whole) || size <= max_bytes) && entry.next <= end
        }
    }

    /// What can be read goes on behind these rows of a segment.
    pub fn continues_after_entries(&self, rows: &[BatchEntry]) -> bool {
        rows.last().map_or(0, |entry| entry.next) < self.end
    }

    /// What can be read goes on in memory behind these batches, which were read there from `offset` on.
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

    /// Where the first record may stand, from offset `from` on, whose timestamp is at least
    /// `timestamp`. `from` moves past the pages that do not hold it, so that each is loaded once.
    pub fn locate_time(&self, timestamp: i64, from: &mut i64) -> TimeLookup {
        *from = self.log.log_start.max(*from);
        let at_least = timestamp;
        let at_least = if planted!(self.log, TimestampLookupSkipsEqualSegment) {
            at_least.saturating_add(1)
        } else {
            at_least
        };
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

    /// Bytes of batches that were appended and cannot be seen yet.
    pub fn hidden_bytes(&self) -> u64 {
        let hidden = self.log.tail.iter().rev();
        let hidden = hidden.take_while(|batch| batch.row.next > self.end);
        hidden.map(|batch| u64::from(batch.row.size)).sum()
    }
}
