//! Cold reads: a segment's rows if they are not loaded, then the batches, checked before they are
//! served. Bytes that fail are a fault: the reader is told, and nothing shorter is passed off.

use super::fetches::fetched;
use super::reading::{Limit, ReadFor, ReadRow};
use super::Asks;
use crate::api::PartitionFetched;
use crate::contract::{Note, PartitionResult};
use crate::disk::{DiskDone, DiskResult};
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId};
use crate::log::{ColdRead, Log, OffsetRange, Place, ReadPlan};
use crate::partition::Replica;
use crate::turn::Turn;

impl Asks {
    pub(super) fn start_read(&mut self, turn: &mut Turn, row: ReadRow) {
        self.reads.start(turn, row);
    }

    /// The partition that this operation reads.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        self.reads.get(op).map(|row| row.id)
    }

    fn read_failed(&mut self, turn: &mut Turn, row: ReadRow, code: ErrorCode) {
        let index = row.id.index as i32;
        match row.purpose {
            ReadFor::Fetch { ask, slot, .. } => {
                let part = PartitionResult::Fetched(PartitionFetched::failed(index, code));
                self.done(turn, (ask, slot), part);
            }
            ReadFor::Time(lookup) => self.found_none(turn, lookup, code),
        }
    }

    fn faulty(
        &mut self,
        turn: &mut Turn,
        row: ReadRow,
        replica: &Replica,
    ) -> Option<(OffsetRange, bool)> {
        let (file, range) = (row.read.file().clone(), row.read.range(1));
        match row.purpose {
            // Retention may have removed the file since; then the offset is out of range, not faulty.
            ReadFor::Fetch { offset, .. } if offset < replica.log().start() => {
                self.read_failed(turn, row, ErrorCode::OffsetOutOfRange)
            }
            // Or compaction has replaced it.
            ReadFor::Fetch { .. }
                if !replica.log().lists(&file) && !planted!(turn, AnswerReadOfReplacedSegment) =>
            {
                self.read_again(turn, row, replica)
            }
            ReadFor::Time(lookup) if !replica.log().lists(&file) => {
                self.look(turn, lookup, Some(replica))
            }
            ReadFor::Fetch { ask, slot, by, .. } if planted!(turn, UnreadableFetchLooksEmpty) => {
                self.done(turn, (ask, slot), fetched(replica, Vec::new(), (false, by)))
            }
            ReadFor::Fetch { .. } | ReadFor::Time(_) => {
                let file = file.to_string();
                turn.out.notes.push(Note::FaultyRange { file });
                self.read_failed(turn, row, ErrorCode::KafkaStorageError);
                return Some((range, true));
            }
        }
        None
    }

    /// A read of this partition ended, if it is still hosted here. Returns the offsets that it has tried, and whether they
    /// are faulty.
    pub fn read_done(
        &mut self,
        turn: &mut Turn,
        op: OpId,
        result: DiskResult,
        replica: Option<&mut Replica>,
    ) -> Option<(OffsetRange, bool)> {
        let row = self.reads.end(turn, op)?;
        let Some(replica) = replica else {
            let code = turn.not_hosted(row.id);
            self.read_failed(turn, row, code);
            return None;
        };
        let Ok(DiskDone::Data(bytes)) = result else {
            let Some(read) = row
                .read
                .first_alone()
                .filter(|_| !planted!(turn, FailedReadNotNarrowed))
            else {
                return self.faulty(turn, row, replica);
            };
            self.start_read(turn, ReadRow { read, ..row });
            return None;
        };
        let rows = match &row.read {
            ColdRead::Rows { page, wanted, .. }
                if replica
                    .log_mut()
                    .rows_loaded(page, *wanted, &bytes, turn.now.mono) =>
            {
                self.read_again(turn, row, replica);
                return None;
            }
            ColdRead::Rows { .. } => return self.faulty(turn, row, replica),
            ColdRead::Data { rows, .. } => rows,
        };
        let log = replica.log();
        let good = log.verified_batches(rows, &bytes, !planted!(turn, IgnoreIdentityChecksum));
        let range = row.read.range(good.len());
        match row.purpose {
            _ if good.is_empty() => return self.faulty(turn, row, replica),
            ReadFor::Fetch { offset, .. }
                if offset < log.start() && !planted!(turn, AnswerReadBelowLogStart) =>
            {
                self.read_failed(turn, row, ErrorCode::OffsetOutOfRange)
            }
            ReadFor::Fetch { ask, slot, by, .. } => {
                // Damage, or a page's end, is where one read ends.
                let damaged = good.len() < rows.len();
                let by = if damaged || log.end_a_page(rows) {
                    Limit::OfAll
                } else {
                    by
                };
                let more = damaged || replica.committed().follows_rows(rows);
                self.done(turn, (ask, slot), fetched(replica, good, (more, by)));
            }
            ReadFor::Time(lookup) => {
                let place = good.first().map(Log::inside_whole);
                self.look_inside(turn, lookup, place.unwrap_or(Place::Nowhere));
            }
        }
        Some((range, false))
    }

    /// The rows are there: look again, now for the data.
    fn read_again(&mut self, turn: &mut Turn, row: ReadRow, replica: &Replica) {
        let (at, offset, by, found) = match row.purpose {
            ReadFor::Time(lookup) => return self.look(turn, lookup, Some(replica)),
            ReadFor::Fetch {
                ask,
                slot,
                offset,
                limit,
                whole,
                by,
            } => {
                // Starting over could need rows again that have made room for these.
                let reached = match &row.read {
                    ColdRead::Rows { wanted, .. } if offset >= replica.log().start() => wanted.from,
                    ColdRead::Rows { .. } | ColdRead::Data { .. } => offset,
                };
                let from = replica.committed().skip_empty(reached);
                let found = replica.committed().read(from, limit, whole);
                ((ask, slot), from, by, found)
            }
        };
        match found {
            Ok(ReadPlan::Cold(read)) => self.start_read(turn, ReadRow { read, ..row }),
            Ok(ReadPlan::Empty) => {
                let more = offset < replica.high_watermark();
                self.done(turn, at, fetched(replica, Vec::new(), (more, by)));
            }
            Ok(ReadPlan::Records(records)) => {
                let more = replica.committed().follows(offset, &records);
                self.done(turn, at, fetched(replica, records, (more, by)));
            }
            Err(code) => self.read_failed(turn, row, code),
        }
    }
}
