//! The repair of one segment: it is written anew under another name, of its own batches where they can be read and of
//! peers' where not, and swapped in as a compacted one is (`log/compaction/rewrite.rs`).
//!
//! The faulty files stay, and serve readers and peers, until a start would find the new ones. So replicas that are
//! damaged at different places repair each other, and a repair that fails has given nothing up. It has one thing under
//! way at a time; it says what it needs next, and is told the outcome.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::batch::{header_alone, verify};
use crate::config::Config;
use crate::contract::peer::Copied;
use crate::disk::{DiskRequest, DiskResult};
use crate::log::{ColdRead, Log, Segment, SegmentName, SegmentVerifier, Verified};

/// Bytes that are read, or sent by a peer, at once.
pub fn piece_bytes(config: &Config) -> u64 {
    (config.journal_max_bytes / 64).min(1 << 20)
}

/// What a repair needs next.
#[derive(Debug)]
pub enum Need {
    /// A peer's batches: [`Repair::wanted`].
    Copy,
    /// The log's folder looked through, and no write-behind under way.
    Quiet,
    Disk(DiskRequest),
    /// Nothing: this segment was replaced.
    Swapped(Vec<SegmentName>),
    /// The log has changed under it.
    Overtaken,
}

/// The segment that is being written, in place of one that ends at `end`.
#[derive(Clone, Debug)]
struct Output {
    segment: Segment,
    old: Vec<SegmentName>,
    end: i64,
}

#[derive(Clone, Debug)]
pub struct Repair {
    walk: SegmentVerifier,
    /// What stands at the walk's offset cannot be read here.
    wants_copy: bool,
    /// `None` until a peer has shown that it can help: else gigabytes would be written again and again for nothing.
    output: Option<Output>,
    read: Option<ColdRead>,
    writes: VecDeque<DiskRequest>,
}

impl Repair {
    /// Of the segment in which this offset is faulty.
    pub fn new(config: &Config, offset: i64) -> Repair {
        let walk = SegmentVerifier::new(offset, piece_bytes(config));
        Repair {
            walk,
            wants_copy: true,
            output: None,
            read: None,
            writes: VecDeque::new(),
        }
    }

    /// The offset from which it waits for a peer's batches.
    pub fn wanted(&self) -> Option<i64> {
        self.wants_copy.then_some(self.walk.offset())
    }

    /// The segment that it has begun, and not swapped in.
    pub fn unfinished(&self) -> Option<&Segment> {
        self.output.as_ref().map(|it| &it.segment)
    }

    /// What it needs next; nothing of it is at the disk.
    pub fn next(&mut self, log: &mut Log) -> Need {
        if self.wants_copy {
            return if self.walk.offset() < log.start() {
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
            if !log.unpin(self.walk.offset()) {
                return Need::Overtaken;
            }
            let Some((segment, old, end)) = log.begin_repair(self.walk.offset()) else {
                return Need::Overtaken;
            };
            self.walk.skip_to(segment.base);
            self.output = Some(Output { segment, old, end });
            return self.next(log);
        };
        if segment.end < *end {
            self.read = self.walk.next_read(log).filter(|_| log.start() < *end);
            return self
                .read
                .as_ref()
                .map_or(Need::Overtaken, |it| Need::Disk(it.request()));
        }
        let is_swapped = log.swap_repaired(segment.clone(), old);
        self.output
            .take_if(|_| is_swapped)
            .map_or(Need::Overtaken, |it| Need::Swapped(it.old))
    }

    /// What it had asked of the disk has ended.
    ///
    /// # Errors
    /// Why it cannot go on.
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
        match self.walk.read_done(log, &read, result) {
            Verified::Nothing => {}
            Verified::Whole(_, batches) => self.add(log, config, batches),
            Verified::Faulty(_) => self.wants_copy = true,
        }
        Ok(())
    }

    /// A peer has answered what it wants. False if that is of no use.
    pub fn copied(&mut self, log: &Log, config: &Config, copy: &Copied) -> bool {
        let batches = own_batches(log, copy, self.unfinished().map_or(0, |it| it.end));
        self.wants_copy = batches.is_empty();
        self.add(log, config, batches);
        !self.wants_copy
    }

    /// These batches follow what the new segment has; they may go beyond its end.
    fn add(&mut self, log: &Log, config: &Config, mut batches: Vec<Bytes>) {
        let Some(Output { segment, end, .. }) =
            self.output.as_mut().filter(|_| !batches.is_empty())
        else {
            return;
        };
        let end_of = |batch: &Bytes| header_alone(batch).map_or(i64::MAX, |it| it.next_offset());
        let beyond = batches.split_off(batches.partition_point(|it| end_of(it) <= *end));
        if !beyond.is_empty() && batches.last().map(end_of) != Some(*end) {
            batches.push(log.closing_batch(*end));
        }
        self.writes.extend(
            log.add_rewritten(segment, batches, config.limits.rows_per_page)
                .into_iter()
                .flatten(),
        );
        if self.walk.offset() != segment.end {
            self.walk.skip_to(segment.end);
        }
        if segment.end == *end && !planted!(config, RepairedSegmentNotSynced) {
            self.writes.push_back(log.sync_rewritten(segment.name()));
        }
    }
}

/// The first batches of a copy, as far as they are whole, in order from `floor` on, and of this log.
///
/// Two batches of one offset and epoch are the same, so a peer need not know that they are committed. Where compaction
/// has left gaps the epochs here may be too few, and the peer's high watermark has to do.
fn own_batches(log: &Log, copy: &Copied, mut floor: i64) -> Vec<Bytes> {
    let (mut bytes, mut end) = (Bytes::from(copy.batches.concat()), copy.asked.offset);
    let next = || {
        let head = verify(&bytes).ok()?;
        let follows = head.next_offset() > end && head.base_offset >= floor;
        let has_gaps = log.config().compacts || head.base_offset > end;
        (end, floor) = (head.next_offset(), head.next_offset());
        let is_of_epoch =
            head.leader_epoch == log.epoch_before(end) || planted!(log, RepairIgnoresEpoch);
        let is_own = is_of_epoch && end <= log.committed();
        (follows && (is_own || (has_gaps && end <= copy.high_watermark)))
            .then(|| bytes.split_to(head.size))
    };
    std::iter::from_fn(next).collect()
}
