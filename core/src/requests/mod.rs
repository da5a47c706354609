//! Serves requests on the shard that hosts their partitions.
//!
//! A gateway sends each shard the parts of a client's request that concern its partitions. This component queues the
//! parts fairly, runs them, and responds when the last one is done. It never changes a log: `storage/` appends, and
//! reports when the high watermark moves.

mod admission;
mod disk_reads;
mod fair_queue;
mod fetch;
mod group_events;
mod isolation;
mod pending;
mod produce;
mod query;
mod remote_reads;
mod transactions;

pub use group_events::{send_coordinator_response, send_group_event};
pub(crate) use isolation::Isolation;
pub(crate) use pending::{AwaitsMetadata, Batch, Blocked};
pub(crate) use produce::validation::shed_error;
pub(crate) use query::admin::Deletion;
pub(crate) use query::lookups::Lookup;
pub(crate) use remote_reads::RemoteRead;
pub(crate) use transactions::{Requester, Unverified, unverified_error};

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use disk_reads::DiskReads;
use fair_queue::{FairQueue, QUANTUM_BYTES, bytes_of};
use fetch::sessions::FetchSessions;
use fetch::waiters::FetchWaiters;
use pending::PendingRequest;
use produce::blocked::BlockedBatches;
use produce::validation::Validator;
use query::lookups::{Lookups, SearchJob};
use remote_reads::RemoteReads;

use crate::batch::{ABORTING_MARKER_LEN, NAMED_MAX};
use crate::contract::{
    Internal, InternalRequest, PartitionRequest, PartitionResult, SessionRequest, ShardMessage,
    ShardParts, ShardRequest, ShardResponse,
};
use crate::dense::DenseMap;
use crate::error_code::ErrorCode;
use crate::ids::{Caller, ConnId, PartId, PartitionId, WorkId};
use crate::partition::{Outcome, Replica, Waiters, Watermark};
use crate::storage::Storage;
use crate::turn::Turn;

/// The requests for the partitions of one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    pending: DenseMap<u64, PendingRequest>,
    /// The number of each caller's request. A caller has one at a time.
    by_caller: DenseMap<Caller, u64>,
    next: u64,
    /// In arrival order, which keeps each sender's order because a sender's metadata never goes back. The gateways'
    /// pools bound their number.
    awaiting_metadata: Vec<AwaitsMetadata>,
    /// The parts that have not started.
    queue: FairQueue<fair_queue::Queued>,
    commit_waiters: Waiters<(PartId, PartitionResult)>,
    /// A shed request may be waiting for a partition that cannot commit.
    must_check_shed: bool,
    blocked_batches: BlockedBatches,
    /// Small writes that may use the journal's reserve, and so do not wait behind batches. The first queue holds those
    /// that delete data, which wait for nothing else.
    blocked_admin: [VecDeque<Blocked>; 2],
    /// The callers that have a controller request in `blocked_admin`.
    blocked_callers: BTreeSet<Caller>,
    fetch_waiters: FetchWaiters,
    fetch_sessions: FetchSessions,
    /// The DeleteRecords parts that wait for a marker or a pointer, with the offsets that they ask for.
    parked_deletes: BTreeMap<PartitionId, Vec<(PartId, i64)>>,
    next_work: u64,
    search_jobs: BTreeMap<WorkId, SearchJob>,
    lookups: Lookups,
    validator: Validator,
    reads: DiskReads,
    remote_reads: RemoteReads,
    /// Bytes that recompression has added to the batches of all pending requests.
    grown: u64,
}

impl Requests {
    /// Refuses produced batches that decompress to more than this.
    pub fn limit_uncompressed(&mut self, bytes: u64) {
        self.validator.limit_uncompressed(bytes)
    }

    /// Queues the parts of a request. [`Requests::next_part`] yields them.
    pub fn begin(
        &mut self,
        caller: Caller,
        conn: ConnId,
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        max_bytes: usize,
        interest: Option<u64>,
        isolation: Isolation,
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
            isolation,
            budget: max_bytes,
            until: i64::MAX,
            served: false,
            interest,
            is_shed: false,
            is_cancelled: false,
            grown: 0,
            transaction: None,
        };
        self.pending.insert(request, pending);
        self.by_caller.insert(caller, request);
        let parts = parts.into_iter();
        let parts = parts.map(|(slot, id, what)| (PartId { request, slot }, id, what));
        self.queue.push(conn, parts);
    }

    /// Queues a fetch that does not park, and that ends with the batch that holds the offset before `until`.
    pub fn begin_until(&mut self, caller: Caller, conn: ConnId, request: ShardParts, until: i64) {
        let (number, isolation) = (self.next, Isolation::of(&request));
        self.begin(
            caller,
            conn,
            request.parts,
            request.max_bytes,
            None,
            isolation,
        );
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.until = until;
        }
    }

    /// The isolation level of a part's request.
    fn isolation(&self, at: PartId) -> Isolation {
        let pending = self.pending.get(&at.request);
        pending.map_or(Isolation::ReadUncommitted, |it| it.isolation)
    }

    /// Takes the next part from the fair queue.
    pub fn next_part(&mut self) -> Option<(PartId, PartitionId, PartitionRequest)> {
        self.queue.pop()
    }

    /// Whether a part waits to start.
    pub fn has_parts(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Stores the result of one part. The last result sends the response.
    pub fn done(&mut self, turn: &mut Turn, at: PartId, mut part: PartitionResult) {
        let Some(pending) = self.pending.get_mut(&at.request) else {
            return;
        };
        if let PartitionResult::Produced(part) = &mut part {
            // All partitions of a request share one bound on the record errors that they name.
            let most = NAMED_MAX / (pending.remaining + pending.parts.len());
            part.record_errors.truncate(most.max(1));
            part.record_errors.shrink_to_fit();
        }
        pending.parts.reserve_exact(pending.remaining);
        pending.parts.push((at.slot, part));
        pending.remaining -= 1;
        if pending.remaining > 0 {
            return;
        }
        let Some(pending) = self.pending.remove(&at.request) else {
            return;
        };
        self.grown -= pending.grown;
        if !planted!(turn, AnsweredRequestsLeak) {
            self.by_caller.remove(&pending.caller);
        }
        self.respond(turn, pending.caller, pending.interest, pending.parts);
    }

    /// Sends a request's results. Wakes a fetch right after its round if it may already have enough.
    fn respond(
        &mut self,
        turn: &mut Turn,
        caller: Caller,
        interest: Option<u64>,
        results: Vec<(u32, PartitionResult)>,
    ) {
        let is_due = interest.is_some_and(|enough| {
            let bytes = results.iter().map(|(_, part)| part.counted_bytes());
            self.fetch_waiters.read(caller, enough, bytes.sum())
        });
        turn.respond(caller, ShardResponse::Partitions(results));
        if is_due {
            self.wake(turn, vec![caller]);
        }
    }

    /// Fails a part whose partition is not hosted here.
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

    /// Holds a request until this shard has the metadata that routed it. Otherwise the shard could append without the
    /// leader epoch of this incarnation, or deny a topic that exists.
    pub fn wait_for_metadata(&mut self, awaiting_metadata: AwaitsMetadata) {
        self.awaiting_metadata.push(awaiting_metadata);
    }

    /// Takes the requests that waited for metadata, so that they are tried again.
    pub fn take_awaiting(&mut self) -> Vec<AwaitsMetadata> {
        std::mem::take(&mut self.awaiting_metadata)
    }

    /// Forgets a fetch that has ended, even if it still waits for metadata.
    pub fn cancelled(&mut self, caller: Caller) {
        for awaiting_metadata in &mut self.awaiting_metadata {
            if let ShardRequest::Partitions { interest, .. }
            | ShardRequest::ReadCommitted { interest, .. }
            | ShardRequest::Internal(InternalRequest(Internal::Session(
                SessionRequest::Fetch(ShardParts { interest, .. }),
            ))) = &mut awaiting_metadata.request
            {
                interest.take_if(|_| awaiting_metadata.caller == caller);
            }
        }
        self.fetch_waiters.forget(caller);
    }

    /// Times out the request's waiting heavy lookups, or all its lookups if `all`. Returns the request's number.
    pub fn shed(&mut self, turn: &mut Turn, caller: Caller, all: bool) -> Option<u64> {
        let request = self.by_caller.get(&caller).copied()?;
        if let Some(pending) = self.pending.get_mut(&request) {
            pending.is_shed = true;
            self.must_check_shed = true;
            pending.is_cancelled |= all;
        }
        self.drop_lookups(turn, request, all);
        self.resume_deletes_of(request);
        Some(request)
    }

    /// Acknowledges the batches below the high watermark, and wakes fetches if it has moved.
    pub fn visible(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark, moved: bool) {
        self.release(turn, id, now, ErrorCode::NotLeaderOrFollower);
        if !self.parked_deletes.is_empty() {
            self.resume_deletes(id);
        }
        self.notify_sessions(id);
        if now.epoch < 0 {
            let waiting = self.fetch_waiters.of(id);
            self.wake(turn, waiting);
        } else if moved && !planted!(turn, ParkedFetchNotWoken) {
            let due = self.fetch_waiters.moved(id);
            self.wake(turn, due);
        }
    }

    /// Responds to the batches whose wait is over. `maybe` is the error for those whose outcome is unknown.
    fn release(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark, maybe: ErrorCode) {
        while let Some(((at, part), outcome)) = self.commit_waiters.release(id, now) {
            let part = match outcome {
                Outcome::Definite => part,
                Outcome::Maybe if planted!(turn, AckAfterEpochEnded) => part,
                Outcome::Maybe => {
                    let request = match part {
                        PartitionResult::Aborted(_) => PartitionRequest::Abort(Default::default()),
                        _ => PartitionRequest::Produce(bytes::Bytes::new()),
                    };
                    request.failed(id.index as i32, maybe, None)
                }
            };
            self.done(turn, at, part);
        }
    }

    /// Fails the batches and wakes the fetches of a partition that was removed.
    pub fn gone(&mut self, turn: &mut Turn, id: PartitionId) {
        self.resume_deletes(id);
        self.release(
            turn,
            id,
            Watermark::NONE,
            ErrorCode::UnknownTopicOrPartition,
        );
        self.notify_sessions(id);
        if !planted!(turn, RemovalDoesNotWakeFetch) {
            let waiting = self.fetch_waiters.of(id);
            self.wake(turn, waiting);
        }
    }

    pub fn fetch_sessions(&self) -> &FetchSessions {
        &self.fetch_sessions
    }

    pub fn fetch_sessions_mut(&mut self) -> &mut FetchSessions {
        &mut self.fetch_sessions
    }

    /// Makes the parked fetches of sessions wait for a partition that has been idle.
    fn notify_sessions(&mut self, id: PartitionId) {
        let watch = |fetch| self.fetch_waiters.watch(fetch, id);
        self.fetch_sessions.changed(id, watch);
    }

    /// Starts a gateway's request. A fetch that may park also waits for the `unread` partitions of its session.
    pub fn receive(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        caller: Caller,
        conn: ConnId,
        request: ShardParts,
        unread: Vec<PartitionId>,
    ) {
        let isolation = Isolation::of(&request);
        let ShardParts {
            parts,
            max_bytes,
            interest,
            ..
        } = request;
        if let Some(enough) = interest {
            let ids = isolation.watched(storage, &parts, unread, enough);
            self.register_fetch(turn, caller, ids, enough, isolation, |id| {
                storage.replica(id)
            });
        }
        if parts.is_empty() {
            return self.respond(turn, caller, interest, Vec::new());
        }
        self.begin(caller, conn, parts, max_bytes, interest, isolation);
    }

    /// Makes a fetch wait for `enough` bytes in these partitions.
    pub fn register_fetch<'a>(
        &mut self,
        turn: &Turn,
        caller: Caller,
        mut ids: Vec<PartitionId>,
        enough: u64,
        isolation: Isolation,
        replica: impl Fn(PartitionId) -> Option<&'a Replica>,
    ) {
        if planted!(turn, FetchIgnoresFirstPartition) && ids.len() > 1 {
            ids.remove(0);
        }
        let mut hidden = 0u64;
        let mut held = Vec::new();
        for replica in ids.iter().filter_map(|id| replica(*id)) {
            let log = replica.log();
            let high_watermark = replica.high_watermark();
            if isolation.visible(replica).end() == high_watermark {
                hidden = hidden.saturating_add(replica.committed().hidden_bytes());
                continue;
            }
            // The next marker may release any number of bytes.
            hidden = u64::MAX;
            held.extend((!log.has_marker_from(high_watermark)).then(|| log.id()));
        }
        let hidden = planted!(turn, InFlightBatchDoesNotWakeFetch => 0, else hidden);
        self.fetch_waiters
            .register(caller, ids, enough, hidden, isolation);
        self.fetch_waiters.hold(&held);
    }

    /// Records that this broker has appended a marker, so that its commit wakes the fetches that wait for it.
    pub fn marker_appended(&mut self, id: PartitionId) {
        self.notify_sessions(id);
        // This is the largest marker. Too high a count costs a fetch one round, and too low a count its whole wait.
        self.fetch_waiters
            .marker_appended(id, ABORTING_MARKER_LEN as u64);
    }

    fn wake(&mut self, turn: &mut Turn, fetches: Vec<Caller>) {
        for fetch @ Caller { shard, token } in fetches {
            self.fetch_waiters.forget(fetch);
            if planted!(turn, OtherShardsFetchNotWoken) && shard != turn.config.shard {
                continue;
            }
            turn.send_to_shard(shard, ShardMessage::Wake { token });
        }
    }

    /// Whether no request is pending.
    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// See [`FetchSessions::check`].
    pub fn check_sessions(&self, storage: &Storage) {
        self.fetch_sessions.check(storage, &self.fetch_waiters);
    }

    /// Panics if an invariant is broken.
    pub fn check(&self, is_hosted: impl Fn(PartitionId) -> bool) {
        for id in self.commit_waiters.partitions() {
            assert!(is_hosted(id), "{id:?}: waits without a log");
        }
        let search_jobs =
            self.search_jobs.len() + self.reads.lookups() + self.remote_reads.lookups();
        assert_eq!(
            search_jobs,
            self.lookups.running(),
            "lookups are miscounted"
        );
        self.validator.check();
    }

    /// The sizes of the tables that must be empty at rest. The pattern names every field, so that a new table cannot be
    /// forgotten here.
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
            parked_deletes,
            search_jobs,
            lookups,
            validator,
            reads,
            remote_reads,
            // A session outlives its fetches.
            fetch_sessions: _,
            next: _,
            next_work: _,
            grown: _,
            must_check_shed: _,
        } = self;
        [
            ("reads", reads.len() + remote_reads.len()),
            ("batches in validation", validator.len() + search_jobs.len()),
            ("lookups", lookups.len()),
            (
                "requests of gateways",
                awaiting_metadata.len() + pending.len() + queue.len(),
            ),
            ("callers", by_caller.len()),
            (
                "waiting responses",
                commit_waiters.count() + parked_deletes.len(),
            ),
            (
                "blocked admin writes",
                blocked_admin.iter().map(VecDeque::len).sum::<usize>() + blocked_callers.len(),
            ),
            ("blocked batches", blocked_batches.len()),
            ("waiting fetches", fetch_waiters.len()),
        ]
    }
}
