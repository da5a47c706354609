//! Continues a read from a segment: loads the index page if needed, then verifies the batches before it serves them.
//!
//! A batch that fails verification is reported as a storage error. It is never skipped.

use bytes::Bytes;

use super::aborted::transactional_range;
use super::records::fetched;
use crate::api::PartitionFetched;
use crate::contract::{PartitionResult, ShardEvent};
use crate::disk::{DiskDone, DiskResult};
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId};
use crate::log::planted::batches_ignoring_identity;
use crate::log::{ColdRead, Log, OffsetRange, ReadPlan, TimeLookup};
use crate::partition::Replica;
use crate::requests::Requests;
use crate::requests::disk_reads::{DiskRead, FetchRead, Limit, ReadFor};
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
        match pending.purpose {
            ReadFor::Fetch(fetch) | ReadFor::Aborted(fetch, _) => {
                self.fail_fetch(turn, fetch, pending.id, code)
            }
            ReadFor::Time(lookup) => self.end_lookup(turn, lookup, code),
        }
    }

    pub(super) fn fail_fetch(
        &mut self,
        turn: &mut Turn,
        fetch: FetchRead,
        id: PartitionId,
        code: ErrorCode,
    ) {
        let part = PartitionFetched::failed(id.index as i32, code);
        self.done(turn, fetch.at, PartitionResult::Fetched(part));
    }

    fn faulty(
        &mut self,
        turn: &mut Turn,
        pending: DiskRead,
        replica: &Replica,
    ) -> Option<(OffsetRange, bool)> {
        let file = pending.read.file().clone();
        let range = pending.read.range(1);
        match pending.purpose {
            // Retention may have removed the file meanwhile. Then nothing is damaged.
            ReadFor::Fetch(fetch) | ReadFor::Aborted(fetch, _)
                if fetch.offset < replica.log().start() =>
            {
                self.plan_fetch(turn, fetch, fetch.offset, replica)
            }
            // Compaction may have replaced the file.
            ReadFor::Fetch(_) | ReadFor::Aborted(..)
                if !replica.log().is_live_file(&file)
                    && !planted!(turn, AnswerReadOfReplacedSegment) =>
            {
                self.read_again(turn, pending, replica)
            }
            ReadFor::Time(lookup) if !replica.log().is_live_file(&file) => {
                self.continue_lookup(turn, lookup, Some(replica))
            }
            ReadFor::Fetch(fetch) if planted!(turn, UnreadableFetchLooksEmpty) => {
                let part = fetched(replica, Vec::new(), false, fetch.by);
                self.done(turn, fetch.at, PartitionResult::Fetched(part))
            }
            ReadFor::Fetch(_) | ReadFor::Aborted(..) | ReadFor::Time(_) => {
                let file = file.to_string();
                turn.note(ShardEvent::FaultyRange { file });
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
        match &pending.read {
            ColdRead::Rows { page, wanted, .. }
                if replica
                    .log_mut()
                    .cache_index_page(page, *wanted, &bytes, turn.now.mono) =>
            {
                self.read_again(turn, pending, replica);
                None
            }
            ColdRead::Rows { .. } | ColdRead::Data { .. } => {
                self.serve_batches(turn, pending, &bytes, replica)
            }
        }
    }

    /// Verifies the bytes of a read as batches, and serves them. Returns the same as [`Requests::read_done`].
    fn serve_batches(
        &mut self,
        turn: &mut Turn,
        pending: DiskRead,
        bytes: &Bytes,
        replica: &Replica,
    ) -> Option<(OffsetRange, bool)> {
        // An index page comes here only if it is damaged.
        let ColdRead::Data { rows, .. } = &pending.read else {
            return self.faulty(turn, pending, replica);
        };
        let log = replica.log();
        let good = log.verify_batches(rows, bytes);
        let good = if planted!(turn, IgnoreIdentityChecksum) {
            batches_ignoring_identity(rows, bytes)
        } else {
            good
        };
        let range = pending.read.range(good.len());
        match pending.purpose {
            _ if good.is_empty() => return self.faulty(turn, pending, replica),
            ReadFor::Fetch(fetch)
                if (fetch.offset < replica.start()
                    || replica.is_remote(fetch.offset.max(range.from)))
                    && !planted!(turn, AnswerReadBelowLogStart) =>
            {
                self.plan_fetch(turn, fetch, fetch.offset.max(range.from), replica)
            }
            // The markers of a replaced segment's batches may be gone by now.
            ReadFor::Fetch(fetch)
                if transactional_range(log, fetch.isolation, &good).is_some()
                    && !log.is_live_file(pending.read.file()) =>
            {
                self.read_again(turn, pending, replica)
            }
            ReadFor::Fetch(fetch) | ReadFor::Aborted(fetch, _) => {
                // A read ends early at damage, or at the end of an index page.
                let damaged = good.len() < rows.len();
                let by = if damaged || log.ends_index_page(rows) {
                    Limit::Request
                } else {
                    fetch.by
                };
                let more = damaged
                    || fetch
                        .isolation
                        .visible(replica)
                        .continues_after_entries(rows);
                self.finish_fetch(turn, fetch, log, fetched(replica, good, more, by));
            }
            ReadFor::Time(lookup) => {
                let place = good.first().map(Log::lookup_in_batch);
                self.search_batch(turn, lookup, place.unwrap_or(TimeLookup::Nowhere));
            }
        }
        Some((range, false))
    }

    /// Plans the read again, now that its index page is loaded or its file is replaced.
    fn read_again(&mut self, turn: &mut Turn, pending: DiskRead, replica: &Replica) {
        let log = replica.log();
        match (pending.purpose, pending.read) {
            (ReadFor::Time(lookup), _) => self.continue_lookup(turn, lookup, Some(replica)),
            // Starting over could need an index page that this one has evicted.
            (ReadFor::Fetch(fetch), ColdRead::Rows { wanted, .. })
                if fetch.offset >= log.start() =>
            {
                self.plan_fetch(turn, fetch, wanted.from, replica)
            }
            // Compaction and retention remove markers, so the search starts over after either.
            (ReadFor::Aborted(fetch, awaiting), _)
                if awaiting.swaps == log.swaps() && fetch.offset >= log.start() =>
            {
                self.search_aborted(turn, fetch, log, *awaiting)
            }
            (ReadFor::Fetch(fetch) | ReadFor::Aborted(fetch, _), _) => {
                self.plan_fetch(turn, fetch, fetch.offset, replica)
            }
        }
    }

    /// Serves a fetch from memory or starts its next read. It has only empty batches before `reached`.
    pub(super) fn plan_fetch(
        &mut self,
        turn: &mut Turn,
        fetch: FetchRead,
        reached: i64,
        replica: &Replica,
    ) {
        let log = replica.log();
        if fetch.offset < replica.start() {
            return self.fail_fetch(turn, fetch, log.id(), ErrorCode::OffsetOutOfRange);
        }
        if replica.is_remote(reached) && fetch.limit == 0 && !fetch.whole {
            return self.finish_fetch(
                turn,
                fetch,
                log,
                fetched(replica, Vec::new(), true, fetch.by),
            );
        } else if replica.is_remote(reached) {
            return self.fetch_remote(turn, log.id(), fetch, reached);
        }
        let visible = fetch.isolation.visible(replica).until(fetch.until);
        let visible = planted!(turn, ColdReadEndsAtWatermark => replica.committed(), else visible);
        let from = visible.skip_empty(reached);
        let (records, more) = match visible.read(from, fetch.limit, fetch.whole) {
            Ok(ReadPlan::Cold(read)) => {
                let id = log.id();
                let purpose = ReadFor::Fetch(fetch);
                return self.start_read(turn, DiskRead { id, purpose, read });
            }
            Ok(ReadPlan::Empty) => (Vec::new(), from < visible.end()),
            Ok(ReadPlan::Records(records)) => {
                let more = visible.continues_after_batches(from, &records);
                (records, more)
            }
            Err(code) => return self.fail_fetch(turn, fetch, log.id(), code),
        };
        self.finish_fetch(turn, fetch, log, fetched(replica, records, more, fetch.by));
    }
}
