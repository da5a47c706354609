//! Validates compressed batches in CPU jobs before they are appended, as Kafka does. Later batches of the same
//! partition wait behind them.
//!
//! There are two lanes. A batch starts in the light lane, which runs several jobs and stops at a small multiple of the
//! compressed size. A batch that expands further runs again in the heavy lane, one at a time, up to
//! [`PLAIN_BATCH_MAX`]. So a client that sends highly compressible batches cannot starve other clients. A heavy job can
//! still take a second for 12 KB, so `gateway/request/shedding.rs` cancels those that have waited too long.

use std::collections::btree_map::{BTreeMap, Entry};
use std::collections::{BTreeSet, VecDeque};

use crate::batch::{BatchHeader, Compression, HEADER_LEN, RecordRules};
use crate::contract::Effects;
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, PartitionId, WorkId};
use crate::limits::Limits;
use crate::log::{AppendError, ValidatedBatch};
use crate::requests::pending::Batch;
use crate::time::Instant;
use crate::work::{PLAIN_BATCH_MAX, Weight, WorkJob, WorkRequest};

/// The input of a validation job: the batch's header, the rules for its records, and the codec to recompress with.
#[derive(Clone, Copy, Debug)]
pub struct ToCheck {
    pub header: BatchHeader,
    pub bounds: RecordRules,
    pub recompressed: Option<Compression>,
}

/// A batch in the queue of its partition.
#[derive(Clone, Debug)]
pub struct QueuedBatch {
    batch: Batch,
    /// Set until the batch is validated.
    to_check: Option<ToCheck>,
    /// The request was shed or cancelled, so no heavy job may start for it.
    is_shed: bool,
    /// The batch was refused while it waited, and only keeps its position in the queue.
    is_refused: bool,
    conn: ConnId,
    since: Instant,
}

impl QueuedBatch {
    pub fn new(
        batch: Batch,
        to_check: Option<ToCheck>,
        is_shed: bool,
        conn: ConnId,
        since: Instant,
    ) -> QueuedBatch {
        QueuedBatch {
            conn,
            since,
            batch,
            to_check,
            is_shed,
            is_refused: false,
        }
    }

    fn refuse(&mut self, error: AppendError) {
        self.to_check = None;
        self.batch.admitted = Some(Err(error));
    }
}

/// The batches of one partition, in arrival order.
#[derive(Clone, Debug, Default)]
struct Queue {
    /// The number of the first batch.
    first: u64,
    batches: VecDeque<QueuedBatch>,
}

impl Queue {
    fn at(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.first)?).ok()
    }

    fn get(&self, number: u64) -> Option<&QueuedBatch> {
        self.batches.get(self.at(number)?)
    }

    fn get_mut(&mut self, number: u64) -> Option<&mut QueuedBatch> {
        let at = self.at(number)?;
        self.batches.get_mut(at)
    }
}

/// Batches that wait for a job. Partitions take turns, each with its oldest batch.
#[derive(Clone, Debug, Default)]
struct Lane {
    /// The partitions of `waiting` in round-robin order. Some may have no batch left.
    turn: VecDeque<PartitionId>,
    waiting: BTreeMap<PartitionId, BTreeSet<u64>>,
    running: usize,
}

impl Lane {
    fn push(&mut self, id: PartitionId, number: u64) {
        let turn = &mut self.turn;
        let waiting = self.waiting.entry(id).or_insert_with(|| {
            turn.push_back(id);
            BTreeSet::new()
        });
        waiting.insert(number);
    }

    fn next(&mut self) -> Option<(PartitionId, u64)> {
        loop {
            let id = self.turn.pop_front()?;
            let waiting = self.waiting.get_mut(&id)?;
            let number = waiting.pop_first();
            if waiting.is_empty() {
                self.waiting.remove(&id);
            } else {
                self.turn.push_back(id)
            }
            if let Some(number) = number {
                return Some((id, number));
            }
        }
    }

    /// Returns false if the batch is not in this lane.
    fn remove(&mut self, id: PartitionId, number: u64) -> bool {
        let waiting = self.waiting.get_mut(&id);
        waiting.is_some_and(|waiting| waiting.remove(&number))
    }
}

/// The queues of a shard's partitions, and their validation jobs.
#[derive(Clone, Debug, Default)]
pub struct Validator {
    /// A lower bound than [`PLAIN_BATCH_MAX`].
    plain_max: Option<u64>,
    queues: BTreeMap<PartitionId, Queue>,
    /// Light and heavy.
    lanes: [Lane; 2],
    /// The batches in the lanes, by request.
    by_request: BTreeMap<u64, BTreeSet<(PartitionId, u64)>>,
    /// The running jobs, each with its bound on decompressed bytes.
    jobs: BTreeMap<WorkId, (PartitionId, u64, Weight, u64)>,
}

impl Validator {
    pub fn limit_uncompressed(&mut self, bytes: u64) {
        self.plain_max = Some(bytes.min(PLAIN_BATCH_MAX));
    }

    /// Whether the partition has queued batches.
    pub fn holds(&self, id: PartitionId) -> bool {
        self.queues.contains_key(&id)
    }

    /// Queues a batch behind the others of its partition.
    pub fn push(&mut self, queued: QueuedBatch) {
        let id = queued.batch.id;
        let queue = self.queues.entry(id).or_default();
        let number = queue.first + queue.batches.len() as u64;
        let request = queued.batch.at.request;
        let needs_job = queued.to_check.is_some();
        queue.batches.push_back(queued);
        if needs_job {
            self.wait(request, id, number, Weight::Light);
        }
    }

    fn wait(&mut self, request: u64, id: PartitionId, number: u64, weight: Weight) {
        self.lanes[weight as usize].push(id, number);
        self.by_request
            .entry(request)
            .or_default()
            .insert((id, number));
    }

    /// Fills the free job slots: several light ones and one heavy one. `next_work` numbers the jobs.
    pub fn start(&mut self, limits: &Limits, next_work: &mut u64, out: &mut Effects) {
        for (weight, most) in [(Weight::Light, limits.jobs_per_shard), (Weight::Heavy, 1)] {
            while self.lanes[weight as usize].running < most {
                let Some((id, number)) = self.lanes[weight as usize].next() else {
                    break;
                };
                let work = WorkId(*next_work);
                *next_work += 1;
                let Some((request, plain_max)) = self.request(id, number, weight, limits) else {
                    continue;
                };
                self.lanes[weight as usize].running += 1;
                self.jobs.insert(work, (id, number, weight, plain_max));
                out.work.push(WorkJob {
                    id: work,
                    weight,
                    request,
                });
            }
        }
    }

    fn request(
        &mut self,
        id: PartitionId,
        number: u64,
        weight: Weight,
        limits: &Limits,
    ) -> Option<(WorkRequest, u64)> {
        let queued = self.queues.get_mut(&id)?.get_mut(number)?;
        if let Entry::Occupied(mut waiting) = self.by_request.entry(queued.batch.at.request) {
            waiting.get_mut().remove(&(id, number));
            if waiting.get().is_empty() {
                waiting.remove();
            }
        }
        let ToCheck {
            header,
            bounds,
            recompressed,
        } = queued.to_check?;
        let most = self.plain_max.unwrap_or(PLAIN_BATCH_MAX);
        let plain_max = weight.plain_max(header.size, limits.light_growth, most);
        let batch = queued.batch.records.clone();
        let request = match recompressed {
            Some(compression) => WorkRequest::Recompress {
                batch,
                bounds,
                plain_max,
                compression,
            },
            None => WorkRequest::CheckBatch {
                head: header,
                records: batch.slice(HEADER_LEN..),
                bounds,
                plain_max,
            },
        };
        Some((request, plain_max))
    }

    /// Ends a job. `judge` returns the verdict, or `None` if the batch exceeded the job's bound. Returns the partition
    /// and whether the job was heavy, or `None` for a job of another component.
    pub fn checked(
        &mut self,
        work: WorkId,
        judge: impl FnOnce(
            &mut Batch,
            BatchHeader,
            RecordRules,
        ) -> Option<Result<ValidatedBatch, AppendError>>,
    ) -> Option<(PartitionId, bool)> {
        let (id, number, weight, plain_max) = self.jobs.remove(&work)?;
        self.lanes[weight as usize].running -= 1;
        let queued = self.queues.get_mut(&id)?.get_mut(number)?;
        let ToCheck { header, bounds, .. } = queued.to_check?;
        match judge(&mut queued.batch, header, bounds) {
            Some(judged) => {
                queued.to_check = None;
                queued.batch.admitted = Some(judged);
            }
            None if plain_max >= self.plain_max.unwrap_or(PLAIN_BATCH_MAX) => {
                queued.refuse(too_large())
            }
            None if queued.is_shed => queued.refuse(shed_error()),
            None => {
                let request = queued.batch.at.request;
                self.wait(request, id, number, Weight::Heavy);
            }
        }
        Some((id, weight == Weight::Heavy))
    }

    /// The partitions whose batches wait for heavy jobs.
    pub fn heavy(&self) -> impl Iterator<Item = PartitionId> + '_ {
        let heavy = &self.lanes[Weight::Heavy as usize];
        heavy.waiting.keys().copied()
    }

    /// The requests whose heavy batches in this partition block a batch that another connection sent before `since`.
    pub fn blocking_others(&self, id: PartitionId, since: Instant) -> BTreeSet<u64> {
        let mut requests = BTreeSet::new();
        let heavy = self.lanes[Weight::Heavy as usize].waiting.get(&id);
        let (Some(heavy), Some(queue)) = (heavy, self.queues.get(&id)) else {
            return requests;
        };
        let others: Vec<(u64, ConnId)> = (queue.first..)
            .zip(&queue.batches)
            .filter(|(_, it)| it.since <= since && !it.is_refused)
            .map(|(number, it)| (number, it.conn))
            .collect();
        for number in heavy {
            let Some(queued) = queue.get(*number) else {
                continue;
            };
            let behind = others.iter().rev().take_while(|(at, _)| at > number);
            if behind.into_iter().any(|(_, conn)| *conn != queued.conn) {
                requests.insert(queued.batch.at.request);
            }
        }
        requests
    }

    /// Stops heavy jobs for a request, and light ones too if `all`. Returns the batches that waited for such a job.
    pub fn shed_batches(&mut self, request: u64, all: bool) -> Vec<Batch> {
        for (id, number, ..) in self.jobs.values() {
            let queued = self
                .queues
                .get_mut(id)
                .and_then(|queue| queue.get_mut(*number));
            if let Some(queued) = queued.filter(|queued| queued.batch.at.request == request) {
                queued.is_shed = true;
            }
        }
        let mut refused = Vec::new();
        let mut kept = BTreeSet::new();
        for (id, number) in self.by_request.remove(&request).unwrap_or_default() {
            let [light, heavy] = &mut self.lanes;
            let leaves = heavy.remove(id, number) || (all && light.remove(id, number));
            let Some(queued) = self.queues.get_mut(&id).and_then(|it| it.get_mut(number)) else {
                continue;
            };
            if !leaves {
                queued.is_shed = true;
                kept.insert((id, number));
                continue;
            }
            (queued.is_refused, queued.to_check) = (true, None);
            let records = std::mem::take(&mut queued.batch.records);
            let batch = queued.batch.clone();
            refused.push(Batch { records, ..batch });
        }
        if !kept.is_empty() {
            self.by_request.insert(request, kept);
        }
        refused
    }

    /// Takes the partition's first batch if it needs no further validation.
    pub fn pop(&mut self, id: PartitionId) -> Option<Batch> {
        let queue = self.queues.get_mut(&id)?;
        let ready = |queued: &&QueuedBatch| queued.to_check.is_none();
        let mut next = None;
        while next.is_none() && queue.batches.front().filter(ready).is_some() {
            let queued = queue.batches.pop_front()?;
            queue.first += 1;
            next = (!queued.is_refused).then_some(queued.batch);
        }
        if queue.batches.is_empty() {
            self.queues.remove(&id);
        }
        next
    }

    /// Counts the entries of all tables.
    pub fn len(&self) -> usize {
        let waiting = self.lanes.iter().map(|lane| lane.waiting.len());
        self.queues.len() + self.by_request.len() + self.jobs.len() + waiting.sum::<usize>()
    }

    /// Panics if a batch waits for a job that will never run.
    pub fn check(&self) {
        let running: usize = self.lanes.iter().map(|lane| lane.running).sum();
        assert_eq!(running, self.jobs.len(), "batch checks are miscounted");
        for (id, queue) in &self.queues {
            let front = queue.batches.front();
            let held = front.is_some_and(|queued| queued.to_check.is_some());
            assert!(held, "{id:?}: nothing holds the first batch up");
        }
        let waiting = self.lanes.iter().flat_map(|lane| lane.waiting.values());
        let waiting: usize = waiting.map(BTreeSet::len).sum();
        let of_requests: usize = self.by_request.values().map(BTreeSet::len).sum();
        assert_eq!(waiting, of_requests, "a batch belongs to no request");
        let unchecked = self.queues.values().flat_map(|queue| &queue.batches);
        let unchecked = unchecked.filter(|queued| queued.to_check.is_some());
        assert_eq!(
            waiting + running,
            unchecked.count(),
            "a batch is looked into by nobody"
        );
    }
}

fn too_large() -> AppendError {
    let text = "the batch is too large after decompression";
    AppendError::of_request(ErrorCode::MessageTooLarge, text)
}

/// The retriable error for a batch that was shed before its validation.
pub fn shed_error() -> AppendError {
    let text = "the batch waited too long for validation";
    AppendError::of_request(ErrorCode::RequestTimedOut, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, build_batch, parse_header};
    use crate::ids::Uuid;

    fn partition(index: u32) -> PartitionId {
        let topic = Uuid([7; 16]);
        PartitionId { topic, index }
    }

    fn push(validator: &mut Validator, index: u32) {
        let records = build_batch(BatchSpec::plain(7), &[(None, b"a")]);
        let header = parse_header(&records).expect("a header");
        let batch = Batch {
            at: crate::ids::PartId {
                request: 0,
                slot: 0,
            },
            id: partition(index),
            records,
            admitted: None,
        };
        validator.push(QueuedBatch::new(
            batch,
            Some(ToCheck {
                header,
                bounds: RecordRules::NONE,
                recompressed: None,
            }),
            false,
            ConnId(0),
            Instant(0),
        ));
    }

    /// Starts jobs. Returns each one's id, its partition, and whether it is heavy.
    fn start(validator: &mut Validator, next: &mut u64) -> Vec<(WorkId, u32, bool)> {
        let mut out = Effects::default();
        validator.start(&Limits::DEFAULT, next, &mut out);
        validator.check();
        let pending = |job: WorkJob| match job.request {
            WorkRequest::CheckBatch { plain_max, .. } => {
                let (of, ..) = validator.jobs[&job.id];
                (job.id, of.index, plain_max == PLAIN_BATCH_MAX)
            }
            other => panic!("{other:?}"),
        };
        out.work.into_iter().map(pending).collect()
    }

    #[test]
    fn partitions_take_turns() {
        let mut validator = Validator::default();
        let mut next = 0;
        (0..20).for_each(|_| push(&mut validator, 0));
        (0..3).for_each(|_| push(&mut validator, 1));
        let begun = start(&mut validator, &mut next);
        let queue: Vec<u32> = begun.iter().map(|(_, index, _)| *index).collect();
        assert_eq!(queue, [0, 1, 0, 1, 0, 1, 0, 0]);
        assert!(start(&mut validator, &mut next).is_empty(), "eight at once");
    }

    #[test]
    fn a_batch_beyond_a_lowered_bound_is_refused_at_once() {
        let mut validator = Validator::default();
        validator.limit_uncompressed(100);
        push(&mut validator, 0);
        let (work, ..) = start(&mut validator, &mut 0)[0];
        assert_eq!(validator.jobs[&work].3, 100);
        validator.checked(work, |_, _, _| None);
        let batch = validator.pop(partition(0)).expect("judged");
        assert_eq!(batch.admitted, Some(Err(too_large())));
    }

    #[test]
    fn of_batches_that_hold_much_one_is_looked_into_at_a_time_and_others_go_on() {
        let mut validator = Validator::default();
        let mut next = 0;
        (0..3).for_each(|index| push(&mut validator, index));
        for (work, index, heavy) in start(&mut validator, &mut next) {
            assert!(!heavy, "{index}");
            let checked = validator.checked(work, |_, _, _| None);
            assert_eq!(checked, Some((partition(index), false)));
            assert!(
                validator.pop(partition(index)).is_none(),
                "it is not judged"
            );
        }
        let mut running = start(&mut validator, &mut next);
        for index in 0..3 {
            push(&mut validator, 9);
            running.extend(start(&mut validator, &mut next));
            let light = running.pop().expect("a job");
            assert_eq!((light.1, light.2), (9, false));
            validator.checked(light.0, |_, _, _| Some(Err(too_large())));
            assert!(validator.pop(partition(9)).is_some());
            assert_eq!(running.len(), 1, "one of those that hold much");
            let (work, of, heavy) = running.remove(0);
            assert_eq!((of, heavy), (index, true));
            // The batch exceeds the largest bound, so it is refused and not tried again.
            let checked = validator.checked(work, |_, _, _| None);
            assert_eq!(checked, Some((partition(index), true)));
            let batch = validator.pop(partition(index)).expect("judged");
            assert_eq!(batch.admitted, Some(Err(too_large())));
            running = start(&mut validator, &mut next);
        }
        assert!(running.is_empty());
    }
}
