//! Connects `requests/` to `storage/`: starts each part of a request, and runs the writes that are admitted.

use super::{Shard, turn};
use crate::api::{Request, Response};
use crate::batch::{MirrorAppend, is_transactional};
use crate::contract::{
    Effects, Internal, InternalRequest, PartitionRequest, SessionRequest, ShardParts, ShardRequest,
    ShardResponse,
};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, ConnId, PartId, PartitionId, WorkId};
use crate::principal::Identity;
use crate::quorum::lease;
use crate::requests::{AwaitsMetadata, Batch, Blocked, Deletion, Requester, Requests, shed_error};
use crate::storage::Storage;
use crate::storage::TierUpdate;
use crate::time::Now;
use crate::transaction::check_abort;
use crate::work::WorkResult;

impl Shard {
    /// Takes a request from a gateway. It waits if it was routed by newer metadata than this shard has.
    pub(super) fn receive_request(
        &mut self,
        now: Now,
        caller: Caller,
        conn: ConnId,
        metadata: i64,
        request: ShardRequest,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        let offset = turn.image.offset();
        if metadata > offset && !planted!(self.config, RequestSkipsMetadataWait) {
            return self.requests.wait_for_metadata(AwaitsMetadata {
                caller,
                conn,
                metadata,
                request,
            });
        }
        let is_read_committed = matches!(request, ShardRequest::ReadCommitted { .. });
        match request {
            ShardRequest::Admin(request) => {
                self.receive_admin(now, caller, Identity::BROKER.into(), *request, out)
            }
            ShardRequest::ClientAdmin(client, request) => {
                self.receive_admin(now, caller, client, *request, out)
            }
            ShardRequest::Groups(id, it) | ShardRequest::Transactions(id, it, _)
                if !turn.has_lease() =>
            {
                lease::refuse(turn, caller, id, &it)
            }
            ShardRequest::Groups(id, request) => {
                self.submit_to_group(now, caller, id, request, out)
            }
            ShardRequest::Transactions(id, request, client) => {
                let command = crate::transaction::Command::Client(request, client);
                self.transactions
                    .submit(id, command, Requester::Client(caller))
            }
            ShardRequest::TransactionalProduce(transaction, parts) => self
                .requests
                .begin_in_transaction(caller, conn, parts, transaction),
            ShardRequest::Partitions {
                parts,
                max_bytes,
                interest,
            }
            | ShardRequest::ReadCommitted {
                parts,
                max_bytes,
                interest,
            } => {
                let parts = ShardParts {
                    parts,
                    max_bytes,
                    interest,
                    is_read_committed,
                };
                self.requests
                    .receive(turn, &self.storage, caller, conn, parts, Vec::new());
            }
            ShardRequest::Internal(InternalRequest(request)) => {
                self.receive_internal(now, caller, conn, request, out)
            }
        }
    }

    fn receive_internal(
        &mut self,
        now: Now,
        caller: Caller,
        conn: ConnId,
        request: Internal,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        let storage = &self.storage;
        let sessions = self.requests.fetch_sessions_mut();
        match request {
            Internal::Queues(worker, request) => {
                self.queues.receive(turn, storage, caller, worker, request)
            }
            Internal::Acquired(bytes) => self.gateway.share_acquired(caller.token, bytes),
            Internal::CommitTier(commits) => {
                if let Some(member) = &mut self.metadata.member {
                    member.commit_tiers(turn, commits)
                }
            }
            Internal::ReadUntil(parts, until) => {
                self.requests.begin_until(caller, conn, parts, until)
            }
            Internal::Session(SessionRequest::Forget(ids)) => {
                sessions.forget((caller.shard, conn), &ids)
            }
            Internal::Session(SessionRequest::Fetch(mut parts)) => {
                let skipped = sessions.add_changed(turn, storage, caller, conn, &mut parts);
                if skipped.has_follower {
                    self.replication.consumer_fetched(now.mono);
                }
                self.requests
                    .receive(turn, storage, caller, conn, parts, skipped.uncommitted);
            }
        }
    }

    fn receive_admin(
        &mut self,
        now: Now,
        caller: Caller,
        client: Box<Identity>,
        request: Request,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        match &mut self.metadata.member {
            Some(member) if !member.is_sole_voter() => {
                member.forward(turn, caller, &client, &request)
            }
            _ => self.run_or_block(now, Blocked::Admin(caller, client, request), out),
        }
    }

    /// Runs one part of a request.
    pub(super) fn start_part(
        &mut self,
        now: Now,
        at: PartId,
        id: PartitionId,
        what: PartitionRequest,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        if let PartitionRequest::Produce(records) = &what {
            self.storage.record_if_misdirected(turn, id, records);
        }
        let Some(replica) = self.storage.replica(id) else {
            return self.requests.unknown(turn, at, id, &what);
        };
        if lease::forbids(turn, &what, replica) {
            let part = what.failed(id.index as i32, ErrorCode::NotLeaderOrFollower, None);
            return self.requests.done(turn, at, part);
        }
        match what {
            PartitionRequest::Produce(records) => {
                let batch = Batch {
                    at,
                    id,
                    records,
                    admitted: None,
                };
                if is_transactional(&batch.records) {
                    return self.verify_batch(now, batch, out);
                }
                let ready = self.requests.receive_batch(turn, batch, replica);
                self.run_batch(now, id, ready, out)
            }
            PartitionRequest::Delete(offset) => {
                self.run_or_block(now, Blocked::DeleteRecords { at, id, offset }, out)
            }
            PartitionRequest::Fetch(fetch) => {
                if replica.is_follower() {
                    self.replication.consumer_fetched(now.mono);
                }
                self.requests.fetch(turn, at, fetch, replica)
            }
            PartitionRequest::Offset(query) => self.requests.list_offset(turn, at, replica, query),
            PartitionRequest::Standing => {
                self.requests
                    .replica_status(turn, at, replica, &self.storage)
            }
            PartitionRequest::Abort(marker) => {
                let outcome = check_abort(replica, marker)
                    .and_then(|()| self.append_marker(now, id, marker, out));
                if outcome.is_ok() {
                    self.participants.revoke(id, marker.producer_id);
                }
                let turn = turn!(self, now, out);
                self.requests.aborted(turn, at, id, outcome)
            }
            PartitionRequest::Size => self.requests.size(turn, at, replica.log()),
            PartitionRequest::Producers => self.requests.producers(turn, at, replica.log()),
            PartitionRequest::Epoch(current, requested) => {
                let part = Requests::epoch_end(replica, current, requested);
                self.requests.done(turn, at, part);
            }
        }
    }

    /// Starts a transactional batch that needs no further grant.
    pub(super) fn start_batch(&mut self, now: Now, batch: Batch, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let id = batch.id;
        let ready = match self.storage.replica(id) {
            Some(replica) => self.requests.receive_batch(turn, batch, replica),
            None => Some(batch),
        };
        self.run_batch(now, id, ready, out);
    }

    /// Appends a batch that is `ready`, or else those before it that have finished validation.
    fn run_batch(&mut self, now: Now, id: PartitionId, ready: Option<Batch>, out: &mut Effects) {
        match ready {
            Some(batch) => self.run_or_block(now, Blocked::Batch(batch), out),
            None => self.drain_validated(now, id, out),
        }
    }

    /// Appends, in order, the partition's batches that have finished validation.
    fn drain_validated(&mut self, now: Now, id: PartitionId, out: &mut Effects) {
        while let Some(batch) = self.requests.next_batch(id) {
            self.run_or_block(now, Blocked::Batch(batch), out);
        }
    }

    /// Passes the result of a CPU job to the component that started it.
    pub(super) fn work_done(
        &mut self,
        now: Now,
        id: WorkId,
        result: WorkResult,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        match self.requests.searched_partition(id) {
            _ if Storage::owns_work(id) => self.storage.work_done(turn, id, result),
            Some(partition) => {
                let replica = self.storage.replica(partition);
                self.requests.lookup_done(turn, id, result, replica);
            }
            None => {
                let checked = self.requests.batch_checked(turn, id, result);
                let blocking =
                    checked.map(|(id, heavy)| self.requests.blocking_others(turn, id, heavy));
                for request in blocking.into_iter().flatten() {
                    self.refuse_unvalidated(now, request, false, out);
                }
                self.requests.start_checks(turn!(self, now, out));
                if let Some((partition, _)) = checked {
                    self.drain_validated(now, partition, out);
                }
            }
        }
    }

    /// Cancels a request's queued heavy jobs, or all of its queued work if `all`.
    pub(super) fn shed(&mut self, now: Now, caller: Caller, all: bool, out: &mut Effects) {
        if all && self.requests.withdraw(caller) {
            turn!(self, now, out).respond(caller, ShardResponse::Admin(Response::Nothing));
        }
        let Some(request) = self.requests.shed(turn!(self, now, out), caller, all) else {
            return;
        };
        self.refuse_unvalidated(now, request, all, out);
    }

    /// Refuses the request's batches that wait for a heavy job, or for any job if `all`.
    fn refuse_unvalidated(&mut self, now: Now, request: u64, all: bool, out: &mut Effects) {
        for batch in self.requests.shed_batches(request, all) {
            self.storage.refuse(batch.id, &batch.records);
            let turn = turn!(self, now, out);
            self.requests.refused(turn, &batch, shed_error(), -1);
            self.drain_validated(now, batch.id, out);
        }
    }

    fn run_or_block(&mut self, now: Now, write: Blocked, out: &mut Effects) {
        if let Some(write) = self.requests.admit(&self.config, &self.storage, write) {
            self.run(now, write, out)
        }
    }

    /// Runs the blocked writes that now fit in the journal.
    pub(super) fn resume_blocked(&mut self, now: Now, out: &mut Effects) {
        while let Some(write) = self.requests.resume_admin(&self.storage) {
            self.run(now, write, out);
        }
        while let Some(batch) = self.requests.resume_batch(&self.config, &self.storage) {
            self.run(now, Blocked::Batch(batch), out);
            planted!(self.config, OneBlockedBatchPerTurn => break);
        }
    }

    /// Whether a write needs a checkpoint to free journal space, and not only the end of the running sync.
    pub fn waits_for_journal_space(&self) -> bool {
        self.requests
            .waits_for_journal_space(&self.config, &self.storage)
            || self.is_held(&self.groups)
            || self.is_held(&self.transactions)
            || self.replication.waits_for_journal_space()
    }

    /// For checkers: whether a blocked write would fit now. Space that the end of a turn frees is used in the next
    /// turn.
    pub fn waits_in_vain(&self) -> bool {
        self.requests.can_resume(&self.config, &self.storage)
    }

    fn run(&mut self, now: Now, what: Blocked, out: &mut Effects) {
        if let Blocked::Batch(batch) = &what
            && is_transactional(&batch.records)
            && !self.may_append(now, batch, out)
        {
            return self.refuse_unverified(now, batch, ErrorCode::CoordinatorNotAvailable, out);
        }
        let turn = turn!(self, now, out);
        match what {
            Blocked::Admin(caller, client, request) => {
                let storage = &mut self.storage;
                self.metadata
                    .decide_own(turn, storage, caller, &client, &request)
            }
            Blocked::Batch(batch) => {
                let (storage, records) = (&mut self.storage, &batch.records);
                let outcome = match MirrorAppend::parse(records) {
                    Some((append, rest)) => storage.append_mirrored(turn, batch.id, append, rest),
                    None => storage.produce(turn, batch.id, records, batch.admitted.clone()),
                };
                self.requests.produced(turn, &self.storage, &batch, outcome);
            }
            Blocked::DeleteRecords { at, id, offset } => {
                let replica = self.storage.replica(id);
                if replica.is_some_and(|it| self.requests.parks_delete(at, offset, it)) {
                    return;
                }
                match self.requests.delete(turn, at, id, offset, replica) {
                    Some(Deletion::InArchive(start)) => {
                        self.storage
                            .apply_tier_update(turn.now.mono, id, TierUpdate::Start(start))
                    }
                    Some(Deletion::InLog(start, waiter)) => {
                        let waiter = waiter.map(|it| (it.request, it.slot));
                        self.storage.stage_log_start(id, start, waiter)
                    }
                    None => {}
                }
            }
        }
    }
}
