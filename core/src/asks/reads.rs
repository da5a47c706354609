//! Cold reads: a segment's rows if they are not loaded, then the batches, checked before they are
//! served. Bytes that fail are a fault: the reader is told, and nothing shorter is passed off.

use super::fetches::fetched;
use super::reading::{Limit, ReadFor, ReadRow};
use super::Asks;
use crate::api::PartitionFetched;
use crate::contract::{Note, PartitionResult};
use crate::disk::{DiskDone, DiskResult, Path};
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId};
use crate::log::rows::Row;
use crate::log::{ColdRead, Log, Place, ReadPlan};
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

    fn faulty(&mut self, turn: &mut Turn, row: ReadRow, file: &Path, replica: &Replica) {
        match row.purpose {
            // Retention may have removed the file since; then the offset is out of range, not faulty.
            ReadFor::Fetch { offset, .. } if offset < replica.log().start() => {
                return self.read_failed(turn, row, ErrorCode::OffsetOutOfRange);
            }
            ReadFor::Time(lookup) if !replica.log().lists(file) => {
                return self.look(turn, lookup, Some(replica));
            }
            ReadFor::Fetch { .. } | ReadFor::Time(_) => {}
        }
        turn.out.notes.push(Note::FaultyRange {
            file: file.to_string(),
        });
        match &row.purpose {
            ReadFor::Fetch { ask, slot, by, .. } if turn.has_bug(208) => {
                let part = fetched(replica, Vec::new(), (false, *by));
                self.done(turn, (*ask, *slot), part)
            }
            _ => self.read_failed(turn, row, ErrorCode::KafkaStorageError),
        }
    }

    /// A read of this partition ended, if it is still hosted here.
    pub fn read_done(
        &mut self,
        turn: &mut Turn,
        op: OpId,
        result: DiskResult,
        replica: Option<&mut Replica>,
    ) {
        let Some(row) = self.reads.end(turn, op) else {
            return;
        };
        let Some(replica) = replica else {
            return self.read_failed(turn, row, ErrorCode::UnknownTopicOrPartition);
        };
        let file = match &row.read {
            ColdRead::Rows { file, .. } | ColdRead::Data { file, .. } => file.clone(),
        };
        let Ok(DiskDone::Data(bytes)) = result else {
            let alone = row.read.first_alone();
            if let Some(read) = alone.filter(|_| !turn.has_bug(86)) {
                return self.start_read(turn, ReadRow { read, ..row });
            }
            return self.faulty(turn, row, &file, replica);
        };
        match &row.read {
            ColdRead::Rows { base, count, .. } => {
                let Some(older) = replica.log_mut().rows_loaded(*base, *count, &bytes) else {
                    return self.faulty(turn, row, &file, replica);
                };
                replica.log_mut().rows_read(turn.now.mono);
                self.read_again(turn, row, replica, &older);
            }
            ColdRead::Data { rows, .. } => {
                let good =
                    replica
                        .log()
                        .verified_batches(rows, &bytes, !turn.config.knobs.ignore_seal);
                if good.is_empty() && !rows.is_empty() {
                    return self.faulty(turn, row, &file, replica);
                }
                match row.purpose {
                    ReadFor::Fetch { offset, .. }
                        if offset < replica.log().start() && !turn.has_bug(99) =>
                    {
                        self.read_failed(turn, row, ErrorCode::OffsetOutOfRange)
                    }
                    ReadFor::Fetch { ask, slot, by, .. } => {
                        // Damage, or a segment's end, is where one read ends.
                        let by = match good.len() < rows.len() || replica.log().end_a_segment(rows)
                        {
                            true => Limit::OfAll,
                            false => by,
                        };
                        let more =
                            good.len() < rows.len() || replica.committed().follows_rows(rows);
                        let part = fetched(replica, good, (more, by));
                        self.done(turn, (ask, slot), part);
                    }
                    ReadFor::Time(lookup) => {
                        let place = good.first().map(Log::inside_whole);
                        self.look_inside(turn, lookup, place.unwrap_or(Place::Nowhere));
                    }
                }
            }
        }
    }

    /// The rows are there, or these `older` ones: look again, now for the data.
    fn read_again(&mut self, turn: &mut Turn, row: ReadRow, replica: &Replica, older: &[Row]) {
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
                let found = replica.committed().read_with(older, offset, limit, whole);
                ((ask, slot), offset, by, found)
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
