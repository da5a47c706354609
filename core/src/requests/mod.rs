//! Asks: what shards want of the partitions hosted here, from when it is heard until the last part of it is
//! answered.
//!
//! It never changes a log. What a batch or a log start does to one is decided in `storage/`, and told here;
//! what waits for a high watermark is answered when that is told.
//!
//! - `request.rs`, `queue.rs` an ask, and what of it waits; `epochs.rs` leader epochs as clients see them
//! - `validator.rs`, `produces.rs` batches on their way into a log
//! - `fetches.rs`, `reading.rs`, `reads.rs` records, from memory or from the disk
//! - `fetch_waiters.rs` fetches that wait for records
//! - `lookup.rs`, `offsets.rs` ListOffsets
//! - `room.rs` batches that wait for room in the journal

mod disk_reads;
mod fair_queue;
mod fetch;
mod group_events;
mod pending;
mod produce;
mod query;

pub use group_events::send_group_event;
pub(crate) use pending::{AwaitsMetadata, Batch, Blocked};
pub(crate) use produce::validation::shed_error;
pub(crate) use query::lookups::Lookup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use disk_reads::DiskReads;
use fair_queue::{bytes_of, FairQueue, QUANTUM_BYTES};
use fetch::waiters::FetchWaiters;
use pending::PendingRequest;
use produce::blocked::BlockedBatches;
use produce::validation::Validator;
use query::lookups::{Lookups, SearchJob};

use crate::batch::NAMED_MAX;
use crate::contract::{Answer, Ask, NeighbourMessage, PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, ConnId, PartId, PartitionId, WorkId};
use crate::partition::{Outcome, Waiters, Watermark};
use crate::turn::Turn;

/// What is asked of the partitions of one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    pending: BTreeMap<u64, PendingRequest>,
    /// Which of them is a shard's call's: it has one at a time.
    by_caller: BTreeMap<Caller, u64>,
    next: u64,
    /// In order of arrival: a sender's metadata never goes back, so its own order is kept. They are few:
    /// clients' pools bound what a shard may ask, and the quorum publishes to all at once.
    awaiting_metadata: Vec<AwaitsMetadata>,
    /// What is asked of partitions and has not begun.
    queue: FairQueue<fair_queue::Queued>,
    commit_waiters: Waiters<(PartId, PartitionResult)>,
    blocked_batches: BlockedBatches,
    /// What takes little and may use the reserve, in order: it does not wait behind batches. What deletes
    /// something comes first, and waits for nothing else.
    blocked_admin: [VecDeque<Blocked>; 2],
    /// Calls that want something of the ledger there.
    blocked_callers: BTreeSet<Caller>,
    fetch_waiters: FetchWaiters,
    next_work: u64,
    /// Batches that a lookup looks into.
    search_jobs: BTreeMap<WorkId, SearchJob>,
    lookups: Lookups,
    /// Compressed batches that are being looked into.
    validator: Validator,
    reads: DiskReads,
    /// Bytes by which batches of all open asks have grown in another compression.
    grown: u64,
}

impl Requests {
    /// Things are asked of partitions, for this call of a connection: they begin in turn
    /// ([`Requests::next_part`]).
    pub fn begin(
        &mut self,
        caller: Caller,
        conn: ConnId,
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        max_bytes: usize,
        interest: Option<u64>,
    ) {
        let request = self.next;
        self.next += 1;
        let bytes = parts.iter().map(|(.., what)| bytes_of(what));
        let pending = PendingRequest {
            caller,
            conn,
            large: bytes.sum::<usize>() > QUANTUM_BYTES,
            remaining: parts.len(),
            parts: Vec::new(),
            budget: max_bytes,
            served: false,
            interest,
            is_shed: false,
            is_cancelled: false,
            grown: 0,
        };
        self.pending.insert(request, pending);
        self.by_caller.insert(caller, request);
        let parts = parts.into_iter();
        let parts = parts.map(|(slot, id, what)| {
            (
                PartId {
                    request: request,
                    slot,
                },
                id,
                what,
            )
        });
        self.queue.push(conn, parts);
    }

    /// The next partition of which something is asked.
    pub fn next_part(&mut self) -> Option<(PartId, PartitionId, PartitionRequest)> {
        self.queue.pop()
    }

    /// Something is asked that has not begun.
    pub fn has_parts(&self) -> bool {
        !self.queue.is_empty()
    }

    /// One part of an ask is over; the last one sends the answer.
    pub fn done(&mut self, turn: &mut Turn, at: PartId, mut part: PartitionResult) {
        let Some(pending) = self.pending.get_mut(&at.request) else {
            return;
        };
        if let PartitionResult::Produced(part) = &mut part {
            // All of a request's partitions together name no more records than one may.
            let most = NAMED_MAX / (pending.remaining + pending.parts.len());
            part.record_errors.truncate(most.max(1));
            part.record_errors.shrink_to_fit();
        }
        pending.parts.push((at.slot, part));
        pending.remaining -= 1;
        if pending.remaining > 0 {
            return;
        }
        let Some(pending) = self.pending.remove(&at.request) else {
            return;
        };
        self.grown -= pending.grown;
        let Caller { shard: to, token } = pending.caller;
        if !planted!(turn, AnsweredRequestsLeak) {
            self.by_caller.remove(&pending.caller);
        }
        let read = pending.interest.map(|enough| {
            let bytes = pending.parts.iter().map(|(_, part)| part.counted_bytes());
            (enough, bytes.sum())
        });
        let answer = Answer::Partitions(pending.parts);
        turn.tell(to, NeighbourMessage::Answer { token, answer });
        if let Some((enough, bytes)) = read {
            self.has_read(turn, pending.caller, enough, bytes);
        }
    }

    /// The partition is not hosted here.
    pub fn unknown(
        &mut self,
        turn: &mut Turn,
        at: PartId,
        id: PartitionId,
        what: &PartitionRequest,
    ) {
        let code = turn.not_hosted(id);
        self.done(turn, at, what.failed(id.index as i32, code, None));
    }

    /// An ask waits for metadata that its asker acted on (design.md section 4). Without that a shard that
    /// has not heard of this life's epoch yet would append under none, and one that has not heard of a topic
    /// would deny it.
    pub fn wait_for_metadata(&mut self, awaiting_metadata: AwaitsMetadata) {
        self.awaiting_metadata.push(awaiting_metadata);
    }

    /// Newer metadata is in force: what waited for some is to be asked again.
    pub fn take_awaiting(&mut self) -> Vec<AwaitsMetadata> {
        std::mem::take(&mut self.awaiting_metadata)
    }

    /// A fetch that may not have been looked at yet is over: when it is, nobody is to be woken.
    pub fn cancelled(&mut self, caller: Caller) {
        for awaiting_metadata in &mut self.awaiting_metadata {
            if let Ask::Partitions { interest, .. } = &mut awaiting_metadata.request {
                interest.take_if(|_| awaiting_metadata.caller == caller);
            }
        }
        self.fetch_waiters.forget(caller);
    }

    /// Nobody waits for this call any more, or, unless `all`, it has waited long enough: lookups that have
    /// not begun end. The ask, if there is one.
    pub fn shed(&mut self, turn: &mut Turn, caller: Caller, all: bool) -> Option<u64> {
        let request = self.by_caller.get(&caller).copied()?;
        if let Some(pending) = self.pending.get_mut(&request) {
            pending.is_shed = true;
            pending.is_cancelled |= all;
        }
        self.drop_lookups(turn, request, all);
        Some(request)
    }

    /// Something is to wait for room in the journal: a batch with those of its connection, and anything else
    /// behind what came before.
    pub fn block(&mut self, what: Blocked) {
        match what {
            Blocked::Batch(batch) => {
                let conn = self
                    .pending
                    .get(&batch.at.request)
                    .map_or(ConnId(0), |pending| pending.conn);
                let large = self.is_from_large_request(&batch);
                self.blocked_batches.push(conn, large, batch);
            }
            what => {
                if let Blocked::Admin(caller, _) = &what {
                    self.blocked_callers.insert(*caller);
                }
                self.blocked_admin[usize::from(!what.frees_space())].push_back(what);
            }
        }
    }

    /// The batch's connection asks for much, or did, and some of that still waits: its batches keep their order.
    pub fn is_from_large_request(&self, batch: &Batch) -> bool {
        let pending = self.pending.get(&batch.at.request);
        pending
            .is_some_and(|pending| pending.large || self.blocked_batches.holds_large(pending.conn))
    }

    /// Others wait already that go before it.
    pub fn is_behind(&self, what: &Blocked) -> bool {
        match what {
            Blocked::Batch(batch) => self
                .blocked_batches
                .has_precedence(self.is_from_large_request(batch)),
            Blocked::DeleteRecords { .. } | Blocked::Admin(..) => {
                !self.blocked_admin[usize::from(!what.frees_space())].is_empty()
            }
        }
    }

    /// What waits for room, may use the reserve and came first: of what deletes something, and of the rest.
    pub fn first_blocked(&self) -> impl Iterator<Item = &Blocked> {
        self.blocked_admin.iter().filter_map(VecDeque::front)
    }

    /// The first of these goes on.
    pub fn pop_blocked(&mut self, frees_space: bool) -> Option<Blocked> {
        let first = self.blocked_admin[usize::from(!frees_space)].pop_front();
        if let Some(Blocked::Admin(caller, _)) = &first {
            self.blocked_callers.remove(caller);
        }
        first
    }

    /// Nobody waits for this call any more: what it wants of the ledger goes, if that has not begun.
    pub fn withdraw(&mut self, caller: Caller) -> bool {
        let commit_waiters = self.blocked_callers.remove(&caller);
        if commit_waiters {
            let by_caller = |it: &Blocked| matches!(it, Blocked::Admin(of, _) if *of == caller);
            let lanes = self.blocked_admin.iter_mut();
            lanes.for_each(|lane| lane.retain(|it| !by_caller(it)));
        }
        commit_waiters
    }

    /// The next batches that wait for room, of connections that ask for much and of others, and which it is.
    pub fn first_batches(&self) -> impl Iterator<Item = (bool, &Batch)> {
        self.blocked_batches.fronts()
    }

    /// The next of these goes on.
    pub fn pop_batch(&mut self, large: bool) -> Option<Batch> {
        self.blocked_batches.pop(large)
    }

    /// So much of a partition can be seen: who waited for that is answered, and readers are woken if it is
    /// more than before.
    pub fn visible(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark, moved: bool) {
        self.release(turn, id, now, ErrorCode::NotLeaderOrFollower);
        if now.epoch < 0 {
            let waiting = self.fetch_waiters.of(id);
            self.wake(turn, waiting);
        } else if moved && !planted!(turn, ParkedFetchNotWoken) {
            let due = self.fetch_waiters.moved(id);
            self.wake(turn, due);
        }
    }

    /// Produces whose wait is over are answered; with this code where they may be committed or not.
    fn release(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark, maybe: ErrorCode) {
        while let Some(((at, part), outcome)) = self.commit_waiters.release(id, now) {
            let part = match outcome {
                Outcome::Definite => part,
                Outcome::Maybe if planted!(turn, AckAfterEpochEnded) => part,
                Outcome::Maybe => PartitionRequest::Produce(bytes::Bytes::new()).failed(
                    id.index as i32,
                    maybe,
                    None,
                ),
            };
            self.done(turn, at, part);
        }
    }

    /// The partition is gone: whoever waits for it is told.
    pub fn gone(&mut self, turn: &mut Turn, id: PartitionId) {
        self.release(
            turn,
            id,
            Watermark::NONE,
            ErrorCode::UnknownTopicOrPartition,
        );
        if !planted!(turn, RemovalDoesNotWakeFetch) {
            let waiting = self.fetch_waiters.of(id);
            self.wake(turn, waiting);
        }
    }

    /// A fetch waits until these partitions have so many bytes for it. What is appended and not to be seen
    /// yet counts towards them: `hidden` tells how much that is.
    pub fn register_fetch(
        &mut self,
        turn: &Turn,
        caller: Caller,
        mut ids: Vec<PartitionId>,
        enough: u64,
        hidden: impl Fn(PartitionId) -> u64,
    ) {
        if planted!(turn, FetchIgnoresFirstPartition) && ids.len() > 1 {
            ids.remove(0);
        }
        let hidden = ids.iter().map(|id| hidden(*id)).sum();
        let hidden = planted!(turn, InFlightBatchDoesNotWakeFetch, 0, hidden);
        self.fetch_waiters.register(caller, ids, enough, hidden);
    }

    /// What there was for a fetch is read, and it has been told.
    fn has_read(&mut self, turn: &mut Turn, fetch: Caller, enough: u64, bytes: u64) {
        if self.fetch_waiters.read(fetch, enough, bytes) {
            self.wake(turn, vec![fetch]);
        }
    }

    fn wake(&mut self, turn: &mut Turn, fetches: Vec<Caller>) {
        for fetch @ Caller { shard, token } in fetches {
            self.fetch_waiters.forget(fetch);
            if planted!(turn, OtherShardsFetchNotWoken) && shard != turn.config.shard {
                continue;
            }
            turn.tell(shard, NeighbourMessage::Wake { token });
        }
    }

    /// Nothing is being worked on.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Panics if an invariant is broken.
    pub fn check(&self, is_hosted: impl Fn(PartitionId) -> bool) {
        for id in self.commit_waiters.partitions() {
            assert!(is_hosted(id), "{id:?}: waits without a log");
        }
        let search_jobs = self.search_jobs.len() + self.reads.lookups();
        assert_eq!(
            search_jobs,
            self.lookups.running(),
            "lookups are miscounted"
        );
        self.validator.check();
    }

    /// What stands in tables that only work in progress fills. Every field is named, so that whoever adds a
    /// table decides whether a row that is left there is one too many.
    pub fn pending_counts(&self) -> [(&'static str, usize); 9] {
        let Requests {
            pending,
            by_caller,
            awaiting_metadata,
            queue,
            commit_waiters,
            blocked_batches,
            blocked_admin,
            blocked_callers,
            fetch_waiters,
            search_jobs,
            lookups,
            validator,
            reads,
            next: _,
            next_work: _,
            grown: _,
        } = self;
        [
            ("reads", reads.len()),
            ("batches looked into", validator.len() + search_jobs.len()),
            ("lookups", lookups.len()),
            (
                "asks",
                awaiting_metadata.len() + pending.len() + queue.len(),
            ),
            ("numbers of asks", by_caller.len()),
            ("waits", commit_waiters.count()),
            (
                "stalled calls",
                blocked_admin.iter().map(VecDeque::len).sum::<usize>() + blocked_callers.len(),
            ),
            ("stalled batches", blocked_batches.len()),
            ("interests", fetch_waiters.len()),
        ]
    }
}
