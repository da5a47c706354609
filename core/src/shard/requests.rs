//! Connects `requests/` to `storage/`: starts each part of a request, and blocks writes while the journal is full.

use super::{turn, Shard};
use crate::api::{Request, Response};
use crate::batch::{is_transactional, HEADER_LEN};
use crate::contract::{Effects, PartitionRequest, ShardMessage, ShardRequest, ShardResponse};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, ConnId, PartId, PartitionId, WorkId};
use crate::principal::Identity;
use crate::quorum::lease;
use crate::requests::{shed_error, AwaitsMetadata, Batch, Blocked, Isolation, Requester, Requests};
use crate::storage::{AppendOutcome, Storage};
use crate::time::Now;
use crate::work::WorkResult;

/// The partitions whose commits must wake a fetch that waits for `enough` bytes. If one batch is enough and is there,
/// this round ends the wait, and watching hundreds of partitions would cost more than reading them.
fn watched_partitions(
    storage: &Storage,
    parts: &[(u32, PartitionId, PartitionRequest)],
    enough: u64,
    isolation: Isolation,
) -> Vec<PartitionId> {
    let has_batch = |(_, id, what): &(u32, PartitionId, PartitionRequest)| {
        let end = storage.replica(*id).map(|it| isolation.visible(it).end());
        matches!(what, PartitionRequest::Fetch(it) if Some(it.fetch_offset) < end)
    };
    if enough <= HEADER_LEN as u64 && parts.iter().any(has_batch) {
        Vec::new()
    } else {
        parts.iter().map(|(_, id, _)| *id).collect()
    }
}

impl Shard {
    /// Takes a request from a gateway. It waits if it was routed by newer metadata than this shard has.
    pub(super) fn receive_request(
        &mut self,
        now: Now,
        caller: Caller,
        conn: ConnId,
        metadata: i64,
        ask: ShardRequest,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        let offset = turn.image.offset();
        if metadata > offset && !planted!(self.config, RequestSkipsMetadataWait) {
            return self.requests.wait_for_metadata(AwaitsMetadata {
                caller,
                conn,
                metadata,
                request: ask,
            });
        }
        let isolation = match ask {
            ShardRequest::ReadCommitted { .. } => Isolation::ReadCommitted,
            _ => Isolation::ReadUncommitted,
        };
        match ask {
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
                if let Some(enough) = interest {
                    let storage = &self.storage;
                    let ids = watched_partitions(storage, &parts, enough, isolation);
                    let replica = |id| storage.replica(id);
                    let turn = turn!(self, now, out);
                    self.requests
                        .register_fetch(turn, caller, ids, enough, isolation, replica);
                }
                self.requests
                    .begin(caller, conn, parts, max_bytes, interest, isolation);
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
        match &mut self.member {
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
            PartitionRequest::Abort(marker) => self.abort_for_operator(now, at, id, marker, out),
            PartitionRequest::Size => self.requests.size(turn, at, replica.log()),
            PartitionRequest::Producers => self.requests.producers(turn, at, replica.log()),
            PartitionRequest::Epoch(current, asked) => {
                let part = Requests::epoch_end(replica, current, asked);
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
                for ask in blocking.into_iter().flatten() {
                    self.refuse_unvalidated(now, ask, false, out);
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
            let answer = ShardResponse::Admin(Response::Nothing);
            let token = caller.token;
            turn!(self, now, out)
                .send_to_shard(caller.shard, ShardMessage::Answer { token, answer });
        }
        let Some(ask) = self.requests.shed(turn!(self, now, out), caller, all) else {
            return;
        };
        self.refuse_unvalidated(now, ask, all, out);
    }

    /// Refuses the request's batches that wait for a heavy job, or for any job if `all`.
    fn refuse_unvalidated(&mut self, now: Now, ask: u64, all: bool, out: &mut Effects) {
        for batch in self.requests.shed_batches(ask, all) {
            self.storage.refuse(batch.id, &batch.records);
            let turn = turn!(self, now, out);
            self.requests.refused(turn, &batch, shed_error(), -1);
            self.drain_validated(now, batch.id, out);
        }
    }

    /// Whether the write must wait until the journal has grown or freed space.
    fn must_block(&self, what: &Blocked) -> bool {
        match what {
            Blocked::Batch(batch) => {
                self.lacks_journal_space(batch, self.requests.is_from_large_request(batch))
            }
            Blocked::DeleteRecords { .. } | Blocked::Admin(..) => {
                self.storage.admin_space(what.frees_space()).is_none()
            }
        }
    }

    fn lacks_journal_space(&self, batch: &Batch, large: bool) -> bool {
        let large = large && !self.requests.is_large_batch_due();
        self.storage
            .batch_must_wait(&self.config, batch.records.len(), large)
    }

    fn run_or_block(&mut self, now: Now, what: Blocked, out: &mut Effects) {
        let is_behind =
            self.requests.is_behind(&what) && !planted!(self.config, SmallBatchOvertakesBlocked);
        if is_behind || self.must_block(&what) {
            return self.requests.block(what);
        }
        if let Blocked::Batch(batch) = &what {
            self.requests.batch_passed(batch);
        }
        self.run(now, what, out)
    }

    /// Runs the blocked writes that now fit in the journal.
    pub(super) fn resume_blocked(&mut self, now: Now, out: &mut Effects) {
        while let (Some(frees_space), _) = self.may_resume() {
            if let Some(next) = self.requests.pop_blocked(frees_space) {
                self.run(now, next, out);
            }
        }
        while let (_, Some(large)) = self.may_resume() {
            if let Some(next) = self.requests.pop_batch(large) {
                self.run(now, Blocked::Batch(next), out);
            }
            planted!(self.config, OneBlockedBatchPerTurn => break);
        }
    }

    /// Whether a write needs a checkpoint to free journal space, and not only the end of the running sync.
    pub fn waits_for_journal_space(&self) -> bool {
        let lacks = |(large, batch): (bool, &Batch)| {
            !self.storage.has_space_for(batch.records.len(), large)
        };
        self.requests.first_blocked().next().is_some()
            || self.requests.first_batches().any(lacks)
            || self.groups_wait()
            || self.transactions_wait()
            || self.replication.waits_for_journal_space()
    }

    /// Returns the admin queue and the class of batches whose first write now fits in the journal, if any.
    fn may_resume(&self) -> (Option<bool>, Option<bool>) {
        let mut first = self.requests.first_blocked();
        let next = first.find(|next| !self.must_block(next));
        let next = next.map(Blocked::frees_space);
        let mut batches = self.requests.first_batches();
        let fits = batches.find(|(large, batch)| !self.lacks_journal_space(batch, *large));
        (next, fits.map(|(large, _)| large))
    }

    /// For checkers: whether a blocked write would fit now. Space that the end of a turn frees is used in the next
    /// turn.
    pub fn waits_in_vain(&self) -> bool {
        let (next, batch) = self.may_resume();
        next.is_some() || batch.is_some()
    }

    fn run(&mut self, now: Now, what: Blocked, out: &mut Effects) {
        if let Blocked::Batch(batch) = &what {
            if is_transactional(&batch.records) && !self.may_append(now, batch, out) {
                return self.refuse_unverified(now, batch, ErrorCode::CoordinatorNotAvailable, out);
            }
        }
        let turn = turn!(self, now, out);
        match what {
            Blocked::Admin(caller, client, request) => {
                self.decide_own(now, caller, &client, &request, out)
            }
            Blocked::Batch(batch) => {
                let Batch { id, records, .. } = &batch;
                let admitted = batch.admitted.clone();
                match self.storage.produce(turn, *id, records, admitted) {
                    // The retries of a batch that cannot commit would fill the pool again.
                    Some(AppendOutcome::Appended(it))
                        if !it.fresh && !it.visible && self.storage.is_under_min_isr(*id) =>
                    {
                        self.requests.time_out_uncommitted(turn, batch.at, *id)
                    }
                    Some(appending) => self.requests.produced(turn, &batch, appending),
                    None => {
                        let gone = PartitionRequest::Produce(bytes::Bytes::new());
                        self.requests.unknown(turn, batch.at, *id, &gone);
                    }
                }
            }
            Blocked::DeleteRecords { at, id, offset } => {
                let replica = self.storage.replica(id);
                if replica.is_some_and(|it| self.requests.parks_delete(at, offset, it)) {
                    return;
                }
                if let Some((start, waiter)) = self.requests.delete(turn, at, id, offset, replica) {
                    self.storage
                        .stage_log_start(id, start, waiter.map(|it| (it.request, it.slot)));
                }
            }
        }
    }
}
