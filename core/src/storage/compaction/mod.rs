//! The log cleaner. It compacts one log of a shard at a time, in the order in which the logs became due.
//!
//! Any failure ends the pass and changes nothing: the unfinished segment is deleted, and the pass is retried later. The
//! cleaner never skips what it cannot read, because a later tombstone could then go while the value that it deletes
//! stays. `pass.rs` has the algorithm, `transactions.rs` its rules for aborted batches and markers, and
//! `schedule.rs` connects the cleaner to the rest of storage.

mod pass;
mod schedule;
mod transactions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use pass::{Next, Pass};

use super::clock::GuardedClock;
use super::disk_ops::{CleanerOp, DiskOps, DiskTask};
use super::replicas::Replicas;
use crate::contract::ShardEvent;
use crate::disk::{DiskDone, DiskRequest, DiskResult};
use crate::format::checkpoint::CheckpointPosition;
use crate::ids::{PartitionId, WorkId};
use crate::log::{ColdRead, Log, SegmentName};
use crate::time::Instant;
use crate::turn::Turn;
use crate::work::{Weight, WorkJob, WorkRequest, WorkResult};

/// The most writes that a pass has in flight while it reads on.
const WRITES_MAX: usize = 4;
/// The pause after a failed pass. It doubles with each failure, up to 128 times this, because a pass may read gigabytes
/// before it reaches the same damage.
const RETRY_AFTER_MS: u64 = 2_500;
/// The bit that tells the ids of the cleaner's CPU jobs from those of requests.
const CLEANER_WORK: u64 = 1 << 63;

/// What follows a step of the running pass.
enum Progress {
    /// The pass waits for the disk or for a CPU job.
    Waiting,
    /// The pass can take its next step.
    Ready,
    /// A new segment has replaced these, and the pass can take its next step.
    Swapped(PartitionId, Vec<SegmentName>),
    /// The pass is over, and its log may have files to unlink.
    Ended(PartitionId),
}

/// The pass in progress.
#[derive(Clone, Debug)]
struct Running {
    id: PartitionId,
    /// Completions that carry another number belong to an earlier pass.
    number: u64,
    pass: Pass,
    /// When the pass began, or last swapped a segment in.
    segment_begun: Instant,
    /// A read, a CPU job or a sync is in flight.
    waits: bool,
    work: Option<WorkId>,
    writes: usize,
    /// The sync that waits for the writes.
    sync: Option<DiskRequest>,
}

impl Running {
    fn submit(&self, turn: &mut Turn, ops: &mut DiskOps, request: DiskRequest, op: CleanerOp) {
        ops.submit(
            turn,
            request,
            DiskTask::Clean {
                partition: self.id,
                pass: self.number,
                op,
            },
        );
    }

    fn submit_work(&mut self, turn: &mut Turn, request: WorkRequest) {
        let id = WorkId(CLEANER_WORK | *turn.next_op);
        *turn.next_op += 1;
        self.work = Some(id);
        turn.out.work.push(WorkJob {
            id,
            weight: Weight::Heavy,
            request,
        });
    }
}

/// The consecutive failed passes of one log.
#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    retry_at: Instant,
}

/// Segments whose files must stay until the manifest at `position`, which replaces them, is proved.
#[derive(Clone, Debug)]
struct Replaced {
    position: CheckpointPosition,
    id: PartitionId,
    names: Vec<SegmentName>,
}

#[derive(Clone, Debug, Default)]
pub struct Cleaner {
    queue: VecDeque<PartitionId>,
    queued: BTreeSet<PartitionId>,
    running: Option<Running>,
    passes: u64,
    failures: BTreeMap<PartitionId, Failures>,
    /// From compaction and from repair, oldest first.
    replaced: VecDeque<Replaced>,
}

impl Cleaner {
    /// Queues a log that may be due for a pass, unless it is pausing after a failure.
    pub fn push(&mut self, id: PartitionId, now: Instant) {
        let pauses = self.failures.get(&id).is_some_and(|it| now < it.retry_at);
        if !pauses && self.queued.insert(id) {
            self.queue.push_back(id);
        }
    }

    /// The first queued log, if no pass is running.
    fn next_due(&self) -> Option<PartitionId> {
        self.queue
            .front()
            .copied()
            .filter(|_| self.running.is_none())
    }

    fn pop(&mut self) {
        self.queue.pop_front().map(|id| self.queued.remove(&id));
    }

    /// Whether the running pass is over this partition.
    pub fn is_cleaning(&self, id: PartitionId) -> bool {
        self.running.as_ref().is_some_and(|it| it.id == id)
    }

    /// Forgets the replaced segments of a dropped log.
    pub fn forget_replaced(&mut self, id: PartitionId) {
        self.replaced.retain(|it| it.id != id);
    }

    /// The number of queued logs, running passes and unproved swaps.
    pub fn pending(&self) -> usize {
        self.queue.len() + self.replaced.len() + usize::from(self.running.is_some())
    }

    fn begin_pass(&mut self, now: Instant, log: &mut Log, to: i64, secret: [u8; 16]) {
        self.passes += 1;
        self.running = Some(Running {
            id: log.id(),
            number: self.passes,
            pass: Pass::begin(log, to, secret),
            segment_begun: now,
            waits: false,
            work: None,
            writes: 0,
            sync: None,
        });
    }

    /// Ends the running pass. Only the first of several consecutive failures is reported.
    fn end_pass(
        &mut self,
        turn: &mut Turn,
        replicas: &mut Replicas,
        failure: Option<String>,
    ) -> Progress {
        let Some(Running { id, pass, .. }) = self.running.take() else {
            return Progress::Waiting;
        };
        let count = self.failures.remove(&id).map_or(0, |it| it.count);
        let Some(log) = replicas.log_mut(&id) else {
            return Progress::Ended(id);
        };
        if !planted!(turn, FailedPassLeavesFiles) {
            log.release_replaced(pass.unfinished().as_slice());
        }
        if let Some(why) = failure {
            if count == 0 {
                let dir = log.dir().into();
                turn.note(ShardEvent::CannotCompact { dir, why });
            }
            let retry_at = turn.after_ms(RETRY_AFTER_MS << count.min(7));
            self.failures.insert(
                id,
                Failures {
                    count: count + 1,
                    retry_at,
                },
            );
        }
        Progress::Ended(id)
    }

    /// Submits what the running pass needs next.
    fn advance(&mut self, turn: &mut Turn, replicas: &mut Replicas, ops: &mut DiskOps) -> Progress {
        let Some(running) = self
            .running
            .as_mut()
            .filter(|it| !it.waits && it.writes < WRITES_MAX)
        else {
            return Progress::Waiting;
        };
        let Some(log) = replicas
            .log_mut(&running.id)
            .filter(|it| it.config().compacts)
        else {
            return self.end_pass(turn, replicas, None);
        };
        let next = running
            .sync
            .take()
            .map_or_else(|| running.pass.next(log, turn.config), Next::Sync);
        running.waits = true;
        match next {
            Next::Read(read) => running.submit(turn, ops, read.request(), CleanerOp::Read(read)),
            Next::Work(request) => running.submit_work(turn, request),
            Next::Sync(request) if running.writes > 0 => {
                (running.sync, running.waits) = (Some(request), false)
            }
            Next::Sync(request) => running.submit(turn, ops, request, CleanerOp::Sync),
            Next::Overtaken => return self.end_pass(turn, replicas, None),
            Next::Done => {
                let id = running.id;
                let is_partial = running.pass.is_partial();
                let ended = self.end_pass(turn, replicas, None);
                if is_partial {
                    self.push(id, turn.now.mono);
                }
                return ended;
            }
        }
        Progress::Waiting
    }

    /// A disk operation of the pass with this `number` has completed.
    fn disk_done(
        &mut self,
        turn: &mut Turn,
        replicas: &mut Replicas,
        clock: &GuardedClock,
        number: u64,
        op: CleanerOp,
        result: DiskResult,
    ) -> Progress {
        let Some(running) = self.running.as_mut().filter(|it| it.number == number) else {
            return Progress::Waiting;
        };
        let Some(log) = replicas.log_mut(&running.id) else {
            return self.end_pass(turn, replicas, None);
        };
        match (op, result) {
            (CleanerOp::Read(read), _) if !log.is_live_file(read.file()) => {
                self.end_pass(turn, replicas, None)
            }
            (CleanerOp::Read(read), result) => match verify_read(log, &read, result, turn.now.mono)
            {
                Ok(batches) if batches.is_empty() => {
                    running.waits = false;
                    Progress::Ready
                }
                Ok(batches) => {
                    let earliest_ms = clock.earliest_ms();
                    let latest_ms = clock.latest_ms();
                    let request =
                        running
                            .pass
                            .job(log, turn.config, batches, earliest_ms, latest_ms);
                    running.submit_work(turn, request);
                    Progress::Waiting
                }
                Err(why) => self.end_pass(turn, replicas, Some(why)),
            },
            (_, Err(error)) if !planted!(turn, IgnoreCompactionWriteError) => {
                let why = format!("a compacted segment cannot be written: {error:?}");
                self.end_pass(turn, replicas, Some(why))
            }
            (CleanerOp::Write, _) => {
                running.writes -= 1;
                Progress::Ready
            }
            (CleanerOp::Sync, _) => {
                let Some(old) = running.pass.swap(log) else {
                    return self.end_pass(turn, replicas, None);
                };
                log.record_segment_time(turn.now.mono.millis_since(running.segment_begun));
                (running.waits, running.segment_begun) = (false, turn.now.mono);
                turn.note(ShardEvent::Compacted);
                Progress::Swapped(running.id, old)
            }
        }
    }

    /// A CPU job has completed.
    fn work_done(
        &mut self,
        turn: &mut Turn,
        replicas: &mut Replicas,
        ops: &mut DiskOps,
        work: WorkId,
        result: WorkResult,
    ) -> Progress {
        let Some(running) = self.running.as_mut().filter(|it| it.work == Some(work)) else {
            return Progress::Waiting;
        };
        let log = replicas.log(&running.id);
        let Some(writes) = log.and_then(|log| running.pass.worked(log, turn.config, result)) else {
            let why =
                "a batch does not match its header, or grows too much when it is recompressed";
            return self.end_pass(turn, replicas, Some(why.into()));
        };
        (running.waits, running.work) = (false, None);
        running.writes += writes.len();
        for request in writes {
            running.submit(turn, ops, request, CleanerOp::Write);
        }
        Progress::Ready
    }

    /// Panics if the running pass covers a segment that may still grow.
    pub fn check(&self, replicas: &Replicas) {
        if let Some(running) = &self.running {
            let is_closed = |log: &Log| log.is_closed_below(running.pass.to());
            assert!(
                replicas.log(&running.id).is_none_or(is_closed),
                "a pass has the active segment"
            );
        }
    }
}

/// Returns the verified batches of a read, or none for an index page, which is cached. A failure raises a suspicion
/// for the scrubber, and returns the reason for the operator.
fn verify_read(
    log: &mut Log,
    read: &ColdRead,
    result: DiskResult,
    now: Instant,
) -> Result<Vec<Bytes>, String> {
    let Ok(DiskDone::Data(bytes)) = result else {
        log.suspect(read.range(usize::MAX));
        return Err(format!("{} cannot be read", read.file()));
    };
    let batches = match read {
        ColdRead::Rows { page, wanted, .. } => log
            .cache_index_page(page, *wanted, &bytes, now)
            .then(Vec::new),
        ColdRead::Data { rows: entries, .. } => {
            Some(log.verify_batches(entries, &bytes)).filter(|it| !it.is_empty())
        }
    };
    batches.ok_or_else(|| {
        log.suspect(read.range(1));
        format!(
            "{} is damaged at offset {}",
            read.file(),
            read.range(1).from
        )
    })
}
