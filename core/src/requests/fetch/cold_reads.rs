//! Continues a read from a segment: loads the index page if needed, then verifies the batches before it serves them.
//!
//! A batch that fails verification is reported as a storage error. It is never skipped.

use super::records::fetched;
use crate::api::PartitionFetched;
use crate::contract::{PartitionResult, ShardEvent};
use crate::disk::{DiskDone, DiskResult};
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId};
use crate::log::planted::batches_ignoring_identity;
use crate::log::{ColdRead, Log, OffsetRange, ReadPlan, TimeLookup};
use crate::partition::Replica;
use crate::requests::disk_reads::{DiskRead, Limit, ReadFor};
use crate::requests::Requests;
use crate::turn::Turn;

impl Requests {
    pub(in crate::requests) fn start_read(&mut self, turn: &mut Turn, pending: DiskRead) {
        self.reads.start(turn, pending);
    }

    /// The partition that this operation reads.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        self.reads.get(op).map(|pending| pending.id)
    }

    fn read_failed(&mut self, turn: &mut Turn, pending: DiskRead, code: ErrorCode) {
        let index = pending.id.index as i32;
        match pending.purpose {
            ReadFor::Fetch { at, .. } => {
                let part = PartitionResult::Fetched(PartitionFetched::failed(index, code));
                self.done(turn, at, part);
            }
            ReadFor::Time(lookup) => self.fail_lookup(turn, lookup, code),
        }
    }

    fn faulty(
        &mut self,
        turn: &mut Turn,
        pending: DiskRead,
        replica: &Replica,
    ) -> Option<(OffsetRange, bool)> {
        let (file, range) = (pending.read.file().clone(), pending.read.range(1));
        match pending.purpose {
            // Retention may have removed the file meanwhile. Then the offset is out of range, and nothing is damaged.
            ReadFor::Fetch { offset, .. } if offset < replica.log().start() => {
                self.read_failed(turn, pending, ErrorCode::OffsetOutOfRange)
            }
            // Compaction may have replaced the file.
            ReadFor::Fetch { .. }
                if !replica.log().is_live_file(&file)
                    && !planted!(turn, AnswerReadOfReplacedSegment) =>
            {
                self.read_again(turn, pending, replica)
            }
            ReadFor::Time(lookup) if !replica.log().is_live_file(&file) => {
                self.continue_lookup(turn, lookup, Some(replica))
            }
            ReadFor::Fetch { at, by, .. } if planted!(turn, UnreadableFetchLooksEmpty) => {
                self.done(turn, at, fetched(replica, Vec::new(), false, by))
            }
            ReadFor::Fetch { .. } | ReadFor::Time(_) => {
                let file = file.to_string();
                turn.out.notes.push(ShardEvent::FaultyRange { file });
                self.read_failed(turn, pending, ErrorCode::KafkaStorageError);
                return Some((range, true));
            }
        }
        None
    }

    /// Handles a finished read. Returns the offsets that it covered, and whether they are damaged.
    pub fn read_done(
        &mut self,
        turn: &mut Turn,
        op: OpId,
        result: DiskResult,
        replica: Option<&mut Replica>,
    ) -> Option<(OffsetRange, bool)> {
        let pending = self.reads.end(turn, op)?;
        let Some(replica) = replica else {
            let code = turn.not_hosted(pending.id);
            self.read_failed(turn, pending, code);
            return None;
        };
        let Ok(DiskDone::Data(bytes)) = result else {
            let Some(read) = pending
                .read
                .first_batch_only()
                .filter(|_| !planted!(turn, FailedReadNotNarrowed))
            else {
                return self.faulty(turn, pending, replica);
            };
            self.start_read(turn, DiskRead { read, ..pending });
            return None;
        };
        let rows = match &pending.read {
            ColdRead::Rows { page, wanted, .. }
                if replica
                    .log_mut()
                    .cache_index_page(page, *wanted, &bytes, turn.now.mono) =>
            {
                self.read_again(turn, pending, replica);
                return None;
            }
            ColdRead::Rows { .. } => return self.faulty(turn, pending, replica),
            ColdRead::Data { rows, .. } => rows,
        };
        let log = replica.log();
        let good = log.verify_batches(rows, &bytes);
        let good = if planted!(turn, IgnoreIdentityChecksum) {
            batches_ignoring_identity(rows, &bytes)
        } else {
            good
        };
        let range = pending.read.range(good.len());
        match pending.purpose {
            _ if good.is_empty() => return self.faulty(turn, pending, replica),
            ReadFor::Fetch { offset, .. }
                if offset < log.start() && !planted!(turn, AnswerReadBelowLogStart) =>
            {
                self.read_failed(turn, pending, ErrorCode::OffsetOutOfRange)
            }
            ReadFor::Fetch { at, by, .. } => {
                // A read ends early at damage, or at the end of an index page.
                let damaged = good.len() < rows.len();
                let by = if damaged || log.ends_index_page(rows) {
                    Limit::Request
                } else {
                    by
                };
                let more = damaged || replica.committed().continues_after_entries(rows);
                self.done(turn, at, fetched(replica, good, more, by));
            }
            ReadFor::Time(lookup) => {
                let place = good.first().map(Log::lookup_in_batch);
                self.search_batch(turn, lookup, place.unwrap_or(TimeLookup::Nowhere));
            }
        }
        Some((range, false))
    }

    /// Plans the read again, now that its index page is loaded.
    fn read_again(&mut self, turn: &mut Turn, pending: DiskRead, replica: &Replica) {
        let (at, offset, by, found) = match pending.purpose {
            ReadFor::Time(lookup) => return self.continue_lookup(turn, lookup, Some(replica)),
            ReadFor::Fetch {
                at,
                offset,
                limit,
                whole,
                by,
            } => {
                // Starting over could need an index page that this one has evicted.
                let reached = match &pending.read {
                    ColdRead::Rows { wanted, .. } if offset >= replica.log().start() => wanted.from,
                    ColdRead::Rows { .. } | ColdRead::Data { .. } => offset,
                };
                let from = replica.committed().skip_empty(reached);
                let found = replica.committed().read(from, limit, whole);
                (at, from, by, found)
            }
        };
        match found {
            Ok(ReadPlan::Cold(read)) => self.start_read(turn, DiskRead { read, ..pending }),
            Ok(ReadPlan::Empty) => {
                let more = offset < replica.high_watermark();
                self.done(turn, at, fetched(replica, Vec::new(), more, by));
            }
            Ok(ReadPlan::Records(records)) => {
                let more = replica
                    .committed()
                    .continues_after_batches(offset, &records);
                self.done(turn, at, fetched(replica, records, more, by));
            }
            Err(code) => self.read_failed(turn, pending, code),
        }
    }
}
