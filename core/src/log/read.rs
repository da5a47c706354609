//! Reading: where an offset's batches are, and whether bytes from a disk are the right ones.

use bytes::Bytes;

use super::{Log, OffsetRange, Page, SegmentName, TailBatch};
use crate::batch::{header_alone, verify, BatchHeader, HEAD_LEN};
use crate::disk::{DiskRequest, Path};
use crate::error_code::ErrorCode;
use crate::log::format::batch_index::{decode_rows, Owner, Row, ROW_LEN};
use crate::log::format::frame::seal;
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
        rows: Vec<Row>,
    },
}

impl ColdRead {
    /// The disk operation.
    pub fn request(&self) -> DiskRequest {
        match self {
            ColdRead::Rows { page, file, .. } => DiskRequest::Read {
                file: file.clone(),
                offset: page.from.row * ROW_LEN as u64,
                len: self.row_bytes(),
                past_cache: false,
            },
            ColdRead::Data { file, rows } => DiskRequest::Read {
                file: file.clone(),
                offset: rows.first().map_or(0, |row| row.position),
                len: rows.iter().map(|row| u64::from(row.size)).sum(),
                past_cache: false,
            },
        }
    }

    /// After a failure: the same read of its first batch alone, so that a bad place further on does
    /// not take what stands before it. `None` if it is one batch already, or rows.
    pub fn first_alone(&self) -> Option<ColdRead> {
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
                let from = rows.first().map_or(0, |row| row.base);
                (
                    from,
                    rows.iter()
                        .take(batches)
                        .next_back()
                        .map_or(from, |row| row.next),
                )
            }
        };
        OffsetRange { from, to }
    }

    /// Bytes of batches that it leads to at most, if no more than `limit` are wanted.
    pub fn expected_bytes(&self, limit: usize) -> usize {
        match self {
            ColdRead::Data { rows, .. } => rows.iter().map(|row| row.size as usize).sum(),
            ColdRead::Rows { page, .. } => {
                (page.to.position - page.from.position).min(limit as u64) as usize
            }
        }
    }

    /// Bytes of rows that are read.
    pub fn row_bytes(&self) -> u64 {
        match self {
            ColdRead::Rows { page, .. } => page.count() * ROW_LEN as u64,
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
pub enum Place {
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

impl Log {
    /// The batches that end at `end` or before it.
    pub fn below(&self, end: i64) -> Prefix<'_> {
        Prefix { log: self, end }
    }

    /// The page of a segment that holds this offset.
    pub(super) fn page_at(&self, offset: i64) -> Option<Page> {
        let page = self.stored_from(offset).next()?.pages_from(offset).next();
        page.filter(|page| page.from.base <= offset)
    }

    pub(super) fn rows_first(&self, page: Page, wanted: OffsetRange) -> ColdRead {
        ColdRead::Rows {
            page,
            wanted,
            file: self.rows_path(page.segment),
        }
    }

    pub(super) fn batches_of(&self, page: &Page, rows: Vec<Row>) -> ColdRead {
        ColdRead::Data {
            file: self.segment_path(page.segment),
            rows,
        }
    }

    /// One read goes no further than these rows: they are the last of their page, or of those that are loaded.
    pub fn end_a_page(&self, rows: &[Row]) -> bool {
        let end = rows.last().map_or(0, |row| row.next);
        self.page_at(end - 1)
            .is_none_or(|page| page.to.base == end || self.rows.of(OffsetRange::at(end)).is_none())
    }

    /// The rows of a page came from the disk now. False if those of the `wanted` offsets are damaged, or their
    /// segment is not listed any more.
    pub fn rows_loaded(
        &mut self,
        page: &Page,
        wanted: OffsetRange,
        bytes: &[u8],
        now: Instant,
    ) -> bool {
        let owner = Owner::of(self.cluster, self.id);
        let read = decode_rows(owner, bytes, planted!(self, IgnoreIndexChecksum));
        let Some(rows) = page
            .sound_rows(&read, wanted)
            .filter(|_| self.is_listed(page.segment) || planted!(self, KeepIndexOfReplacedSegment))
        else {
            return false;
        };
        self.rows.keep(rows);
        self.rows_read_at = now;
        true
    }

    /// The whole, right batches at the front of what the disk gave for `rows`. Fewer than asked
    /// means that the next one is damaged or of another place. `check_seal` is off only for M47.
    pub fn verified_batches(&self, rows: &[Row], bytes: &Bytes, check_seal: bool) -> Vec<Bytes> {
        let mut good = Vec::new();
        let mut at = 0;
        for row in rows {
            let end = at + row.size as usize;
            if end > bytes.len() {
                break;
            }
            let batch = bytes.slice(at..end);
            let Ok(head) = verify(&batch) else { break };
            let found = seal(self.cluster, self.id, row.generation, &head);
            let right =
                head.size == batch.len() && head.next_offset() == row.next && found == row.seal;
            if check_seal && !right {
                break;
            }
            good.push(batch);
            at = end;
        }
        good
    }

    /// Batches that a lookup by time may have to go through here, nearly.
    pub fn listed_batches(&self) -> usize {
        self.tail.len() + self.rows.pages().map(<[Row]>::len).sum::<usize>()
    }

    /// A batch that was read whole.
    pub fn inside_whole(batch: &Bytes) -> Place {
        Self::inside(batch, batch.slice(HEAD_LEN.min(batch.len())..))
    }

    /// A batch of the tail.
    pub(super) fn inside_tail(&self, batch: &TailBatch) -> Place {
        let [front, records] = &batch.pieces;
        match self.cold_tail(batch.row.base, |row| *row == batch.row) {
            Some(read) => Place::Cold(read),
            None => Log::inside(front, records.clone()),
        }
    }

    fn inside(front: &[u8], records: Bytes) -> Place {
        // It was verified when it came in, or when it was read.
        header_alone(front).map_or(Place::Nowhere, |head| Place::Inside(head, records))
    }

    /// True if this is the name of a file of a segment that is listed.
    pub fn lists(&self, file: &Path) -> bool {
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
        let from = self
            .log
            .tail
            .partition_point(|batch| batch.row.next <= offset);
        let end = if planted!(self.log, FetchAboveHighWatermark) {
            i64::MAX
        } else {
            self.end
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
        let Some(all) = self.log.rows.of(wanted) else {
            return ReadPlan::Cold(self.log.rows_first(page, wanted));
        };
        let from = all.partition_point(|row| row.next <= offset);
        let rows = all[from..].iter().copied();
        let rows = rows.take_while(self.takes(max_bytes, whole));
        ReadPlan::of(self.log.batches_of(&page, rows.collect()))
    }

    /// Says of one row after the other whether a read goes that far.
    pub(super) fn takes(&self, max_bytes: usize, mut whole: bool) -> impl FnMut(&Row) -> bool {
        let (end, mut size) = (self.end, 0);
        move |row| {
            size += row.size as usize;
            (std::mem::take(&mut whole) || size <= max_bytes) && row.next <= end
        }
    }

    /// What can be read goes on behind these rows of a segment.
    pub fn follows_rows(&self, rows: &[Row]) -> bool {
        rows.last().map_or(0, |row| row.next) < self.end
    }

    /// What can be read goes on in memory behind these batches, which were read there from `offset` on.
    pub fn follows(&self, offset: i64, batches: &[Bytes]) -> bool {
        let from = self
            .log
            .tail
            .partition_point(|batch| batch.row.next <= offset);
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
    pub fn locate_time(&self, timestamp: i64, from: &mut i64) -> Place {
        *from = self.log.log_start.max(*from);
        let youngest = timestamp.saturating_add(i64::from(planted!(
            self.log,
            TimestampLookupSkipsEqualSegment
        )));
        if planted!(self.log, TimestampLookupBelowLogStart)
            && self.log.job.is_some()
            && *from == self.log.log_start
        {
            *from = self.log.tail_start().min(*from);
        }
        let start = *from;
        let segments = self
            .log
            .stored_from(start)
            .filter(|it| it.max_timestamp >= youngest);
        let pages = segments.flat_map(|segment| segment.pages_from(start));
        for page in pages.filter(|page| page.from.max_timestamp >= youngest) {
            let Some(all) = self.log.rows.of(page.range()) else {
                return Place::Cold(self.log.rows_first(page, page.range()));
            };
            let young = |row: &&Row| row.max_timestamp >= timestamp && row.next > *from;
            if let Some(row) = all.iter().find(young).filter(|row| row.next <= self.end) {
                return Place::Cold(self.log.batches_of(&page, vec![*row]));
            }
            *from = page.to.base;
        }
        let batch = self.log.tail.iter().find(|batch| {
            let row = &batch.row;
            row.max_timestamp >= timestamp && row.next > *from && row.next <= self.end
        });
        batch.map_or(Place::Nowhere, |batch| self.log.inside_tail(batch))
    }

    /// Bytes of batches that were appended and cannot be seen yet.
    pub fn hidden_bytes(&self) -> u64 {
        let hidden = self.log.tail.iter().rev();
        let hidden = hidden.take_while(|batch| batch.row.next > self.end);
        hidden.map(|batch| u64::from(batch.row.size)).sum()
    }
}
