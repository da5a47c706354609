//! Rebuilds a ledger's state from its log, one piece per turn, from segments and from the tail.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::rules::{Ledger, Reads};
use crate::batch::{HEADER_LEN, Marker, parse_header, take_record};
use crate::disk::{DiskDone, DiskResult};
use crate::ids::ProducerIdAndEpoch;
use crate::log::{ColdRead, Log, ReadPlan};
use crate::partition::Replica;
use crate::time::Instant;

/// The bytes of the log that one turn applies.
const PIECE_BYTES: usize = 1 << 20;
/// The most attempts at one read: a disk may fail once and then succeed.
const READ_ATTEMPTS_MAX: u8 = 8;

/// The hard state, and the applied records that are not committed yet.
#[derive(Clone, Debug)]
pub struct AppliedState<L: Ledger> {
    hard: L::Hard,
    /// The offset after the last applied batch.
    end: i64,
    /// The uncommitted batches, each with its end offset.
    pending: VecDeque<(i64, Vec<L::Record>)>,
    /// For each key, the end offset of the last uncommitted batch that changes it.
    uncommitted: BTreeMap<L::Key, i64>,
}

impl<L: Ledger> AppliedState<L> {
    fn from(start: i64) -> Self {
        AppliedState {
            hard: L::Hard::default(),
            end: start,
            pending: VecDeque::new(),
            uncommitted: BTreeMap::new(),
        }
    }

    pub fn hard(&self) -> &L::Hard {
        &self.hard
    }

    pub fn end(&self) -> i64 {
        self.end
    }

    /// Applies a batch that ends at `end`. Without `is_change`, as for a snapshot, no key waits and no record is reported.
    pub fn apply(&mut self, records: Vec<(i64, L::Record)>, end: i64, is_change: bool) {
        for (offset, record) in &records {
            L::apply(&mut self.hard, *offset, record);
        }
        let changes = records.into_iter().filter(|_| is_change);
        let records = Vec::from_iter(changes.map(|(_, record)| record));
        self.uncommitted
            .extend(records.iter().map(|record| (L::key(record), end)));
        self.pending.push_back((end, records));
        self.end = end;
    }

    /// Commits the batches below this high watermark. Returns their end offset and their records, if there are any.
    pub fn commit(&mut self, high_watermark: i64) -> Option<(i64, Vec<L::Record>)> {
        let count = self
            .pending
            .partition_point(|(end, _)| *end <= high_watermark);
        let end = self.pending.get(count.checked_sub(1)?)?.0;
        let records: Vec<L::Record> = self.pending.drain(..count).flat_map(|(_, it)| it).collect();
        for key in records.iter().map(L::key) {
            if self.uncommitted.get(&key).is_some_and(|last| *last <= end) {
                self.uncommitted.remove(&key);
            }
        }
        let is_settled = !self.pending.is_empty() || self.uncommitted.is_empty();
        assert!(is_settled, "a key waits for no batch");
        Some((end, records))
    }

    /// Returns the offset that the high watermark must reach before these reads are committed, or `None` if they are.
    pub fn awaited(&self, reads: &Reads<L::Key>) -> Option<i64> {
        match reads {
            Reads::All => self.pending.back().map(|(end, _)| *end),
            Reads::Keys(keys) => {
                let ends = keys.iter().filter_map(|key| self.uncommitted.get(key));
                ends.max().copied()
            }
        }
    }
}

/// The next thing that a load needs.
#[derive(Debug)]
pub enum Progress {
    /// Another turn, to apply more records.
    More,
    /// This disk read, whose result goes to [`Loading::read_done`].
    Read(ColdRead),
    /// Nothing: the load is complete.
    Done,
}

/// The size of a log since its start or its last snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogSize {
    pub bytes: u64,
    pub batches: u64,
}

/// A ledger that is being loaded. Errors name the file or directory and the reason.
#[derive(Clone, Debug)]
pub struct Loading<L: Ledger> {
    applied: AppliedState<L>,
    size: LogSize,
    failures: u8,
    /// The value of [`Log::swaps`] when the load began.
    swaps: Option<u64>,
    /// Whether the load reads only committed records. It then keeps them for [`Loading::take_applied`].
    is_committed_only: bool,
}

impl<L: Ledger> Loading<L> {
    pub fn new(log: &Log) -> Self {
        Loading {
            applied: AppliedState::from(log.start()),
            swaps: Some(log.swaps()),
            ..Loading::unstarted()
        }
    }

    /// Creates a load that begins at the log start offset as of its first step.
    pub fn unstarted() -> Self {
        Loading {
            applied: AppliedState::from(0),
            size: LogSize::default(),
            failures: 0,
            swaps: None,
            is_committed_only: false,
        }
    }

    /// Creates a load that begins at `start`, and that [`Loading::read_to`] feeds only committed records.
    pub fn committed_from(start: i64) -> Self {
        Loading {
            applied: AppliedState::from(start),
            is_committed_only: true,
            ..Loading::unstarted()
        }
    }

    pub fn applied(&self) -> &AppliedState<L> {
        &self.applied
    }

    /// Takes the records that a load from [`Loading::committed_from`] has applied since the last call.
    pub fn take_applied(&mut self) -> Vec<L::Record> {
        let committed = self.applied.commit(i64::MAX);
        committed.map(|(_, records)| records).unwrap_or_default()
    }

    /// Returns the loaded state, and the size of the log that was read.
    pub fn finish(self) -> (AppliedState<L>, LogSize) {
        (self.applied, self.size)
    }

    /// Continues the load up to the log end offset: this leader commits what an earlier leader has left uncommitted.
    pub fn step(&mut self, replica: &Replica) -> Result<Progress, String> {
        let log = replica.log();
        // Start over if the log start has moved to a snapshot, or if compaction may have removed the tombstone of a
        // record that is already applied.
        if self.applied.end < log.start() || self.swaps != Some(log.swaps()) {
            *self = Loading::new(log);
        }
        let end =
            planted!(log, LedgerLoadsToHighWatermark => replica.high_watermark(), else log.end());
        let progress = self.read_to(replica, end)?;
        if let Progress::Done = progress {
            self.applied.end = log.end();
        }
        Ok(progress)
    }

    /// Applies the next piece of the log below `end`, or returns the disk read that it needs.
    pub fn read_to(&mut self, replica: &Replica, end: i64) -> Result<Progress, String> {
        let log = replica.log();
        match log.below(end).read(self.applied.end, PIECE_BYTES, true) {
            Ok(ReadPlan::Empty) => Ok(Progress::Done),
            Ok(ReadPlan::Records(_)) if planted!(log, ServeWhileLoading) && self.size.bytes > 0 => {
                Ok(Progress::Done)
            }
            Ok(ReadPlan::Records(pieces)) => self.take(replica, &pieces).map(|()| Progress::More),
            Ok(ReadPlan::Cold(read)) => Ok(Progress::Read(read)),
            Err(code) => Err(format!(
                "{}: offset {}: {}",
                log.dir(),
                self.applied.end,
                code.name()
            )),
        }
    }

    pub fn read_done(
        &mut self,
        replica: &mut Replica,
        read: &ColdRead,
        result: DiskResult,
        now: Instant,
    ) -> Result<(), String> {
        match (read, &result) {
            _ if !replica.log().is_live_file(read.file()) => return Ok(()),
            (ColdRead::Rows { page, wanted, .. }, Ok(DiskDone::Data(bytes)))
                if replica
                    .log_mut()
                    .cache_index_page(page, *wanted, bytes, now) =>
            {
                return Ok(());
            }
            (ColdRead::Data { rows, .. }, Ok(DiskDone::Data(bytes))) => {
                let verified = replica.log().verify_batches(rows, bytes);
                if !verified.is_empty() {
                    self.failures = 0;
                    return self.take(replica, &verified);
                }
            }
            _ => {}
        }
        replica.log_mut().suspect(read.range(usize::MAX));
        // A load of committed records never gives up: it waits for the repair, however long that takes.
        self.failures += u8::from(!self.is_committed_only);
        match result {
            _ if self.failures < READ_ATTEMPTS_MAX => Ok(()),
            Ok(_) => Err(format!(
                "{}: it is damaged at offset {}",
                read.file(),
                self.applied.end
            )),
            Err(error) => Err(format!("{}: cannot be read: {error:?}", read.file())),
        }
    }

    fn take(&mut self, replica: &Replica, pieces: &[Bytes]) -> Result<(), String> {
        let bytes = pieces.concat();
        let committed = if self.is_committed_only {
            -1
        } else {
            replica.high_watermark()
        };
        let mut rest = &bytes[..];
        self.size.bytes += bytes.len() as u64;
        while !rest.is_empty() {
            self.size.batches += 1;
            let Some((records, end)) = Self::take_batch(&mut rest) else {
                let dir = replica.log().dir();
                let offset = self.applied.end;
                return Err(format!(
                    "{dir}: the records at offset {offset} are unknown to this build"
                ));
            };
            let records = records.into_iter();
            let mut kept =
                Vec::from_iter(records.filter(|(offset, _)| *offset >= self.applied.end));
            planted!(replica.log(), FollowerSkipsMetadataRecord => kept.retain(|(offset, _)| !replica.is_follower() || offset % 64 != 63));
            let is_change = end > committed && !planted!(replica.log(), LoadedLedgerIsCommitted);
            self.applied.apply(kept, end, is_change);
        }
        self.applied.commit(committed);
        Ok(())
    }

    fn take_batch(bytes: &mut &[u8]) -> Option<(Vec<(i64, L::Record)>, i64)> {
        let header = parse_header(bytes).ok()?;
        let (batch, rest) = bytes.split_at_checked(header.size)?;
        let mut encoded = batch.get(HEADER_LEN..)?;
        *bytes = rest;
        let producer = ProducerIdAndEpoch::new(header.producer_id, header.producer_epoch);
        let records = (0..header.record_count).map(|_| {
            let raw = take_record(&mut encoded).ok()?;
            let record = match (header.is_control(), header.is_transactional()) {
                (true, _) => L::marker(Marker::parse(batch)?),
                (false, true) => L::in_transaction(L::decode(raw.key, raw.value)?, producer),
                (false, false) => L::decode(raw.key, raw.value),
            };
            Some((header.base_offset + raw.offset_delta, record?))
        });
        Some((records.collect::<Option<_>>()?, header.next_offset()))
    }
}
