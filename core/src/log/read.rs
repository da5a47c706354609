//! Reading: where an offset's batches are, and whether bytes from a disk are the right ones.

use bytes::Bytes;

use super::{Log, Segment};
use crate::batch::{header_alone, verify, BatchHeader, HEAD_LEN};
use crate::disk::{DiskRequest, Path};
use crate::error_code::ErrorCode;
use crate::log::frame::seal;
use crate::log::rows::{decode_rows, Owner, Row, ROW_LEN};
use crate::time::Instant;

/// A read that needs the disk.
#[derive(Clone, Debug, PartialEq)]
pub enum ColdRead {
    /// The segment's rows first; then ask again.
    Rows {
        /// The segment.
        base: i64,
        /// Rows it must have.
        count: u64,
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
            ColdRead::Rows { count, file, .. } => DiskRequest::Read {
                file: file.clone(),
                offset: 0,
                len: count * ROW_LEN as u64,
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

    /// Bytes of rows that are read.
    pub fn row_bytes(&self) -> u64 {
        match self {
            ColdRead::Rows { count, .. } => count * ROW_LEN as u64,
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

    /// Rows were read now: those that nobody has read for longest leave the memory first.
    pub(crate) fn rows_read(&mut self, now: Instant) {
        self.rows_read_at = now;
    }

    /// Bytes of batches that this read gives at most, if no more than `limit` are wanted.
    pub fn expected_bytes(&self, read: &ColdRead, limit: usize) -> usize {
        match read {
            ColdRead::Data { rows, .. } => rows.iter().map(|row| row.size as usize).sum(),
            ColdRead::Rows { base, .. } => {
                let segment = self.segment_at(*base).map(|at| &self.segments[at]);
                let size = segment.map_or(u64::MAX, |segment| segment.size);
                limit.min(usize::try_from(size).unwrap_or(usize::MAX))
            }
        }
    }

    pub(super) fn rows_first(&self, segment: &Segment) -> ColdRead {
        let file = self.rows_path(segment.base);
        ColdRead::Rows {
            base: segment.base,
            count: self.on_disk(segment).row_count,
            file,
        }
    }

    /// These rows are the last of their segment, or of what is in no tail.
    pub fn end_a_segment(&self, rows: &[Row]) -> bool {
        let end = rows.last().map_or(0, |row| row.next);
        let in_tail = self.tail.front().is_some_and(|batch| batch.row.base == end);
        let at = self.segments.partition_point(|segment| segment.end < end);
        in_tail || self.segments.get(at).is_some_and(|it| it.end == end)
    }

    /// Rows came from the disk. `None` if they are damaged. Only one old segment's rows are kept. Where there are
    /// more by now, they are given back instead.
    pub fn rows_loaded(&mut self, base: i64, count: u64, bytes: &Bytes) -> Option<Vec<Row>> {
        let owner = Owner::of(self.cluster, self.id);
        let rows = decode_rows(owner, bytes, count, self.knobs.has(85))?;
        if let Some(at) = self
            .read_segment
            .take()
            .and_then(|base| self.segment_at(base))
        {
            if at + 1 < self.segments.len() {
                self.loaded_rows -= self.segments[at].rows.take().map_or(0, |rows| rows.len());
            }
        }
        let Some(at) = self.segment_at(base) else {
            return Some(Vec::new());
        };
        let there = self.on_disk(&self.segments[at]);
        if !lead_through(there, &rows) {
            return None;
        }
        if there.row_count != count {
            return Some(rows);
        }
        self.loaded_rows += rows.len();
        let before = self.segments[at].rows.replace(rows);
        self.loaded_rows -= before.map_or(0, |rows| rows.len());
        self.read_segment = Some(base);
        Some(Vec::new())
    }

    fn segment_at(&self, base: i64) -> Option<usize> {
        let segments = &self.segments;
        segments.binary_search_by_key(&base, |it| it.base).ok()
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
            let found = seal(
                self.cluster,
                self.id,
                head.base_offset,
                head.leader_epoch,
                head.crc,
            );
            let right =
                head.size == batch.len() && head.base_offset == row.base && found == row.seal;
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
        let rows = self.segments.last().and_then(|last| last.rows.as_ref());
        self.tail.len() + rows.map_or(0, Vec::len)
    }

    /// A batch that was read whole.
    pub fn inside_whole(batch: &Bytes) -> Place {
        Self::inside(batch, batch.slice(HEAD_LEN.min(batch.len())..))
    }

    pub(super) fn inside(front: &[u8], records: Bytes) -> Place {
        // It was verified when it came in, or when it was read.
        header_alone(front).map_or(Place::Nowhere, |head| Place::Inside(head, records))
    }

    /// True if this is the name of a file of a segment that is listed.
    pub fn lists(&self, file: &Path) -> bool {
        let names = |segment: &Segment| {
            *file == self.segment_path(segment.base) || *file == self.rows_path(segment.base)
        };
        self.segments.iter().any(names)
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
        if self
            .log
            .tail
            .front()
            .is_some_and(|batch| batch.row.base <= offset)
        {
            let records = self.read_tail(offset, max_bytes, whole);
            return Ok(ReadPlan::Records(records));
        }
        let index = self
            .log
            .segments
            .partition_point(|segment| segment.end <= offset);
        match self.log.segments.get(index) {
            Some(segment) if segment.base <= offset => {
                Ok(self.plan(segment, offset, max_bytes, whole))
            }
            _ => Err(ErrorCode::KafkaStorageError),
        }
    }

    fn read_tail(&self, offset: i64, max_bytes: usize, whole: bool) -> Vec<Bytes> {
        let from = self
            .log
            .tail
            .partition_point(|batch| batch.row.next <= offset);
        let mut records = Vec::new();
        let mut size = 0;
        for batch in self.log.tail.range(from..) {
            size += batch.row.size as usize;
            let over = size > max_bytes && !(whole && records.is_empty());
            let hidden = batch.row.next > self.end && !self.log.knobs.has(94);
            if over || hidden {
                break;
            }
            records.extend(batch.pieces.iter().cloned());
        }
        records
    }

    fn plan(&self, segment: &Segment, offset: i64, max_bytes: usize, whole: bool) -> ReadPlan {
        if max_bytes == 0 && !whole {
            return ReadPlan::Empty;
        }
        match &segment.rows {
            None => ReadPlan::Cold(self.log.rows_first(segment)),
            Some(all) => self.plan_rows(segment.base, all, offset, max_bytes, whole),
        }
    }

    fn plan_rows(
        &self,
        base: i64,
        all: &[Row],
        offset: i64,
        max_bytes: usize,
        whole: bool,
    ) -> ReadPlan {
        let from = all.partition_point(|row| row.next <= offset);
        let mut size = 0;
        let mut rows = Vec::new();
        for row in &all[from..] {
            size += row.size as usize;
            let over = size > max_bytes && !(whole && rows.is_empty());
            if over || row.next > self.end {
                break;
            }
            rows.push(*row);
        }
        if rows.is_empty() {
            return ReadPlan::Empty;
        }
        ReadPlan::Cold(ColdRead::Data {
            file: self.log.segment_path(base),
            rows,
        })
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

    /// As [`Prefix::read`], with these rows of a segment whose own are not loaded.
    pub fn read_with(
        &self,
        rows: &[Row],
        offset: i64,
        max_bytes: usize,
        whole: bool,
    ) -> Result<ReadPlan, ErrorCode> {
        let holds = rows.first().is_some_and(|first| first.base <= offset)
            && rows.last().is_some_and(|last| last.next > offset);
        match self.read(offset, max_bytes, whole)? {
            ReadPlan::Cold(ColdRead::Rows { base, .. }) if holds => {
                Ok(self.plan_rows(base, rows, offset, max_bytes, whole))
            }
            found => Ok(found),
        }
    }

    /// Where the first record may stand, from offset `from` on, whose timestamp is at least
    /// `timestamp`. `from` moves past the segments that do not hold it: only one old segment's rows
    /// are kept, so each must be looked at once.
    pub fn locate_time(&self, timestamp: i64, from: &mut i64) -> Place {
        *from = self.log.log_start.max(*from);
        let front = self
            .log
            .tail
            .front()
            .map_or(i64::MAX, |batch| batch.row.base);
        let youngest = timestamp.saturating_add(i64::from(self.log.knobs.has(203)));
        for segment in &self.log.segments {
            // What is being written behind is listed already, and in the tail as well: the log may start there.
            let searched = segment.end.min(front);
            let is_over = match self.log.knobs.has(162) {
                true => segment.end <= *from,
                false => searched <= *from || segment.base >= front,
            };
            if segment.max_timestamp < youngest || is_over {
                continue;
            }
            let Some(all) = &segment.rows else {
                return Place::Cold(self.log.rows_first(segment));
            };
            let young = |row: &&Row| row.max_timestamp >= timestamp && row.next > *from;
            let row = all.iter().find(young);
            if let Some(row) = row.filter(|row| row.next <= self.end) {
                let file = self.log.segment_path(segment.base);
                return Place::Cold(ColdRead::Data {
                    file,
                    rows: vec![*row],
                });
            }
            *from = searched;
        }
        let batch = self.log.tail.iter().find(|batch| {
            let row = &batch.row;
            row.max_timestamp >= timestamp && row.next > *from && row.next <= self.end
        });
        batch.map_or(Place::Nowhere, |batch| {
            let [front, records] = &batch.pieces;
            Log::inside(front, records.clone())
        })
    }

    /// Bytes of batches that were appended and cannot be seen yet.
    pub fn hidden_bytes(&self) -> u64 {
        let hidden = self.log.tail.iter().rev();
        let hidden = hidden.take_while(|batch| batch.row.next > self.end);
        hidden.map(|batch| u64::from(batch.row.size)).sum()
    }
}

/// Rows lead through this segment from its beginning on. Those of another segment of the partition do
/// not: a reader would find nothing where something stands.
fn lead_through(segment: &Segment, rows: &[Row]) -> bool {
    let (mut next, mut position) = (segment.base, 0);
    for row in rows {
        let begins = row.position == position && row.base >= next && row.next > row.base;
        if !begins || (position == 0 && row.base != next) {
            return false;
        }
        (next, position) = (row.next, position + u64::from(row.size));
    }
    let whole = rows.len() as u64 == segment.row_count;
    let reaches = next <= segment.end && position <= segment.size;
    reaches && (!whole || (next, position) == (segment.end, segment.size))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{build_batch, BatchSpec};
    use crate::ids::{PartitionId, Uuid};
    use bytes::BytesMut;

    const CLUSTER: Uuid = Uuid([1; 16]);
    const ID: PartitionId = PartitionId {
        topic: Uuid([7; 16]),
        index: 0,
    };

    fn row(base: i64, next: i64, max_timestamp: i64) -> Row {
        Row {
            base,
            next,
            position: 0,
            size: 100,
            max_timestamp,
            seal: 0,
        }
    }

    fn segment(rows: &[Row]) -> (Segment, Bytes) {
        let mut side = BytesMut::new();
        for (row, nth) in rows.iter().zip(0..) {
            let row = Row {
                position: 100 * nth,
                ..*row
            };
            row.encode(Owner::of(CLUSTER, ID), &mut side);
        }
        let segment = Segment {
            base: rows[0].base,
            end: rows[rows.len() - 1].next,
            size: 100 * rows.len() as u64,
            row_count: rows.len() as u64,
            max_timestamp: rows.iter().map(|row| row.max_timestamp).max().unwrap_or(0),
            begun_ms: 0,
            last_ms: 0,
            rows: None,
        };
        (segment, side.freeze())
    }

    /// A misdirected write, or read, brings another segment's rows.
    #[test]
    fn rows_of_another_segment_are_damage() {
        let mut log = Log::empty(ID, CLUSTER, "topics/a-0".into());
        let (first, first_side) = segment(&[row(0, 5, 100), row(5, 10, 50)]);
        let (second, second_side) = segment(&[row(10, 20, 100), row(20, 30, 100)]);
        log.segments = vec![first, second];
        for (base, own, other) in [
            (0, &first_side, &second_side),
            (10, &second_side, &first_side),
        ] {
            assert!(log.rows_loaded(base, 2, other).is_none(), "{base}");
            assert!(log.segments.iter().all(|segment| segment.rows.is_none()));
            assert!(log.rows_loaded(base, 2, own).is_some(), "{base}");
            log.segments.iter_mut().for_each(|it| it.rows = None);
        }
        let broken: [fn(&mut Row); 4] = [
            |row| row.base += 1,
            |row| row.next = row.base,
            |row| row.position += 1,
            |row| row.size += 1,
        ];
        for change in broken {
            let mut rows = [row(10, 20, 100), row(20, 30, 100)];
            change(&mut rows[0]);
            let mut side = BytesMut::new();
            rows[1].position = 100;
            let owner = Owner::of(CLUSTER, ID);
            rows.iter().for_each(|row| row.encode(owner, &mut side));
            assert!(log.rows_loaded(10, 2, &side.freeze()).is_none(), "{rows:?}");
        }
    }

    #[test]
    fn a_lookup_goes_through_each_segment_once() {
        let mut log = Log::empty(ID, CLUSTER, "topics/a-0".into());
        // The record that makes the first segment look young enough is before the log start.
        let (first, first_side) = segment(&[row(0, 5, 100), row(5, 10, 50)]);
        let (second, second_side) = segment(&[row(10, 20, 100)]);
        let (last, _) = segment(&[row(20, 30, 20)]);
        log.segments = vec![first, second, last];
        (log.log_start, log.log_end) = (5, 30);
        let mut from = 0;
        for side in [(0, 2, first_side), (10, 1, second_side)] {
            let found = log.below(30).locate_time(80, &mut from);
            assert!(
                matches!(found, Place::Cold(ColdRead::Rows { base, .. }) if base == side.0),
                "{found:?}"
            );
            assert!(log.rows_loaded(side.0, side.1, &side.2).is_some());
        }
        let found = log.below(30).locate_time(80, &mut from);
        assert!(
            matches!(&found, Place::Cold(ColdRead::Data { rows, .. }) if rows[0].base == 10),
            "{found:?}"
        );
        assert_eq!(log.below(30).locate_time(101, &mut from), Place::Nowhere);
    }

    #[test]
    fn a_lookup_does_not_go_back_to_before_the_log_start() {
        let mut log = Log::empty(ID, CLUSTER, "topics/a-0".into());
        // The last two batches are being written behind, and the log starts between them.
        let (written, side) = segment(&[row(0, 1, 100), row(1, 2, 100), row(2, 3, 100)]);
        log.segments = vec![written];
        assert!(log.rows_loaded(0, 3, &side).is_some());
        for base in [1, 2] {
            let mut batch = build_batch(BatchSpec::plain(100), &[(None, b"v")]).to_vec();
            batch[..8].copy_from_slice(&i64::to_be_bytes(base));
            let head = verify(&batch).expect("whole");
            let batch = Bytes::from(batch);
            let pieces = [batch.slice(..HEAD_LEN), batch.slice(HEAD_LEN..)];
            log.push_tail(&head, 0, pieces, 1);
        }
        log.log_start = 2;
        let found = log.below(3).locate_time(100, &mut 0);
        let base = match found {
            Place::Inside(head, _) => head.base_offset,
            found => panic!("{found:?}"),
        };
        assert_eq!(base, 2);
    }
}
