//! Repairs one segment. It is rewritten under a new name, from its own batches where they are readable and from a
//! peer's where not, and swapped in like a compacted segment (`log/compaction/rewrite.rs`).
//!
//! The faulty files keep serving readers and peers until the swap is proved. Replicas that are damaged in different
//! places can therefore repair each other, and a failed repair loses nothing. A repair has one operation in flight at a
//! time.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::batch::{is_transactional, parse_bare_header, verify};
use crate::config::Config;
use crate::contract::peer::Copied;
use crate::disk::{DiskRequest, DiskResult};
use crate::log::{ColdRead, Log, Segment, SegmentName, SegmentVerifier, Verified};

/// The size of one read, and of one copy from a peer.
pub fn piece_bytes(config: &Config) -> u64 {
    (config.journal_max_bytes / 64).min(1 << 20)
}

/// What a repair needs next.
#[derive(Debug)]
pub enum Need {
    /// A peer's batches, from [`Repair::wanted`] on.
    Copy,
    /// A completed orphan scan of the log's directory, and no write-behind in progress.
    Quiet,
    Disk(DiskRequest),
    /// Nothing. The repair is complete, and has replaced this segment.
    Swapped(Vec<SegmentName>),
    /// Nothing. The log has changed in a way that ends the repair.
    Overtaken,
}

/// The segment being written. It replaces the `old` one, which ends at `end`.
#[derive(Clone, Debug)]
struct Output {
    segment: Segment,
    old: Vec<SegmentName>,
    end: i64,
}

#[derive(Clone, Debug)]
pub struct Repair {
    verifier: SegmentVerifier,
    /// The batch at the verifier's offset is unreadable here.
    wants_copy: bool,
    /// `None` until a peer has shown that it can help. Otherwise every retry could write gigabytes for nothing.
    output: Option<Output>,
    read: Option<ColdRead>,
    writes: VecDeque<DiskRequest>,
    /// The new segment has a transactional batch.
    has_transactions: bool,
}

impl Repair {
    /// A repair of the segment in which this offset is faulty.
    pub fn new(config: &Config, offset: i64) -> Repair {
        let verifier = SegmentVerifier::new(offset, piece_bytes(config));
        Repair {
            verifier,
            wants_copy: true,
            output: None,
            read: None,
            writes: VecDeque::new(),
            has_transactions: false,
        }
    }

    /// The offset from which the repair needs a peer's batches.
    pub fn wanted(&self) -> Option<i64> {
        self.wants_copy.then_some(self.verifier.offset())
    }

    /// The segment that was begun but not swapped in.
    pub fn unfinished(&self) -> Option<&Segment> {
        self.output.as_ref().map(|it| &it.segment)
    }

    /// Returns what the repair needs next. No disk operation may be in flight.
    pub fn next(&mut self, log: &mut Log) -> Need {
        if self.wants_copy {
            return if self.verifier.offset() < log.start() {
                Need::Overtaken
            } else {
                Need::Copy
            };
        }
        if let Some(request) = self.writes.pop_front() {
            return Need::Disk(request);
        }
        let Some(Output { segment, old, end }) = &self.output else {
            if log.job().is_some() || !log.orphans_scanned() {
                return Need::Quiet;
            }
            if !log.unpin(self.verifier.offset()) {
                return Need::Overtaken;
            }
            let Some((segment, old, end)) = log.begin_repair(self.verifier.offset()) else {
                return Need::Overtaken;
            };
            self.verifier.skip_to(segment.base);
            self.output = Some(Output { segment, old, end });
            return self.next(log);
        };
        if segment.end < *end {
            self.read = self.verifier.next_read(log).filter(|_| log.start() < *end);
            return self
                .read
                .as_ref()
                .map_or(Need::Overtaken, |it| Need::Disk(it.request()));
        }
        if self.has_transactions {
            log.repaired_with_transactions();
        }
        let is_swapped = log.swap_repaired(segment.clone(), old);
        self.output
            .take_if(|_| is_swapped)
            .map_or(Need::Overtaken, |it| Need::Swapped(it.old))
    }

    /// The repair's disk operation has completed.
    ///
    /// # Errors
    /// The reason, for the operator, if a write failed.
    pub fn disk_done(
        &mut self,
        log: &Log,
        config: &Config,
        result: DiskResult,
    ) -> Result<(), String> {
        let Some(read) = self.read.take() else {
            let error = result
                .err()
                .filter(|_| !planted!(config, IgnoreRepairWriteError));
            return error.map_or(Ok(()), |it| {
                Err(format!("its new files cannot be written: {it:?}"))
            });
        };
        match self.verifier.read_done(log, &read, result) {
            Verified::Nothing => {}
            Verified::Whole(_, batches) => self.add(log, config, batches),
            Verified::Faulty(_) => self.wants_copy = true,
        }
        Ok(())
    }

    /// Takes a peer's batches. Returns false if none of them is usable.
    pub fn copied(&mut self, log: &Log, config: &Config, copy: &Copied) -> bool {
        let batches = usable_batches(log, copy, self.unfinished().map_or(0, |it| it.end));
        self.wants_copy = batches.is_empty();
        self.add(log, config, batches);
        !self.wants_copy
    }

    /// Appends batches to the new segment, and leaves out those beyond its end.
    fn add(&mut self, log: &Log, config: &Config, mut batches: Vec<Bytes>) {
        let Some(Output { segment, end, .. }) =
            self.output.as_mut().filter(|_| !batches.is_empty())
        else {
            return;
        };
        let end_of =
            |batch: &Bytes| parse_bare_header(batch).map_or(i64::MAX, |it| it.next_offset());
        let beyond = batches.split_off(batches.partition_point(|it| end_of(it) <= *end));
        if !beyond.is_empty() && batches.last().map(end_of) != Some(*end) {
            batches.push(log.closing_batch(*end));
        }
        self.has_transactions |= batches.iter().any(|it| is_transactional(it));
        self.writes.extend(
            log.add_rewritten(segment, batches, config.limits.rows_per_page)
                .into_iter()
                .flatten(),
        );
        if self.verifier.offset() != segment.end {
            self.verifier.skip_to(segment.end);
        }
        if segment.end == *end && !planted!(config, RepairedSegmentNotSynced) {
            self.writes.push_back(log.sync_rewritten(segment.name()));
        }
    }
}

/// The leading batches of a copy that are intact, in order from `floor` on, and part of this log.
///
/// Two batches with the same offset and epoch are identical, so the peer need not know that they are committed. Where
/// compaction has left gaps the local epochs may be incomplete, and the peer's high watermark decides instead.
fn usable_batches(log: &Log, copy: &Copied, mut floor: i64) -> Vec<Bytes> {
    let mut bytes = Bytes::from(copy.batches.concat());
    let mut end = copy.asked.offset;
    let next = || {
        let header = verify(&bytes).ok()?;
        let follows = header.next_offset() > end && header.base_offset >= floor;
        let has_gaps = log.config().compacts || header.base_offset > end;
        (end, floor) = (header.next_offset(), header.next_offset());
        let is_of_epoch =
            header.leader_epoch == log.epoch_before(end) || planted!(log, RepairIgnoresEpoch);
        let is_own = is_of_epoch && end <= log.committed();
        (follows && (is_own || (has_gaps && end <= copy.high_watermark)))
            .then(|| bytes.split_to(header.size))
    };
    std::iter::from_fn(next).collect()
}
