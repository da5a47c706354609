//! What is asked of partitions hosted here: from `asks` to `storage` and back.

use super::{turn, Shard};
use crate::api::Response;
use crate::asks::{given_up, Asks, AwaitsMetadata, Batch, CallOf, Stalled};
use crate::contract::{Answer, Ask, Effects, NeighbourMessage, PartitionRequest};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, PartitionId, WorkId};
use crate::metadata::Command;
use crate::quorum::lease;
use crate::storage::Storage;
use crate::time::Now;
use crate::work::WorkResult;

impl Shard {
    /// A shard asks, on metadata up to this offset. What is ahead of ours waits until that is in force here.
    pub(super) fn asked(
        &mut self,
        now: Now,
        (call, conn): (CallOf, ConnId),
        metadata: i64,
        ask: Ask,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        let offset = turn.image.offset();
        if metadata > offset && !planted!(self.config, RequestSkipsMetadataWait) {
            return self.asks.wait_for_metadata(AwaitsMetadata {
                call,
                conn,
                metadata,
                ask,
            });
        }
        match ask {
            Ask::Admin(request) => match &mut self.member {
                Some(member) => member.forward(turn, call, &request),
                None => self.stall_or_go(now, Stalled::Admin(call, *request), out),
            },
            Ask::Groups(id, it) if !turn.has_lease() => lease::refuse(turn, call, id, &it),
            Ask::Groups(id, request) => {
                self.groups
                    .ask(id, crate::group::Command::Client(request), call)
            }
            Ask::Partitions {
                parts,
                max_bytes,
                interest,
            } => {
                if let Some(enough) = interest {
                    let ids = parts.iter().map(|(_, id, _)| *id).collect();
                    let storage = &self.storage;
                    let hidden = |id| {
                        storage
                            .replica(id)
                            .map_or(0, |it| it.committed().hidden_bytes())
                    };
                    let turn = turn!(self, now, out);
                    self.asks.note_interest(turn, call, ids, (enough, hidden));
                }
                self.asks.begin((call, conn), parts, (max_bytes, interest));
            }
        }
    }

    /// Something that was asked of a partition begins.
    pub(super) fn ask_partition(
        &mut self,
        now: Now,
        at: (u64, u32),
        id: PartitionId,
        what: PartitionRequest,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        if let PartitionRequest::Produce(records) = &what {
            self.storage.note_unless_led(turn, id, records);
        }
        let Some(replica) = self.storage.replica(id) else {
            return self.asks.unknown(turn, at, id, &what);
        };
        if lease::forbids(turn, &what, replica) {
            let part = what.failed(id.index as i32, ErrorCode::NotLeaderOrFollower, None);
            return self.asks.done(turn, at, part);
        }
        match what {
            PartitionRequest::Produce(records) => {
                let batch = Batch {
                    ask: at.0,
                    slot: at.1,
                    id,
                    records,
                    admitted: None,
                };
                match self.asks.take_in(turn, batch, replica) {
                    Some(batch) => self.stall_or_go(now, Stalled::Batch(batch), out),
                    None => self.let_in(now, id, out),
                }
            }
            PartitionRequest::Delete(_) => {
                self.stall_or_go(now, Stalled::LogStart(at.0, at.1, id, what), out)
            }
            PartitionRequest::Fetch(fetch) => self.asks.fetch(turn, at, fetch, replica),
            PartitionRequest::Offset(query) => self.asks.find_offset(turn, at, replica, query),
            PartitionRequest::Standing => self.asks.standing(turn, at, replica, &self.storage),
            PartitionRequest::Size => self.asks.size(turn, at, replica.log()),
            PartitionRequest::Producers => self.asks.producers(turn, at, replica.log()),
            PartitionRequest::Epoch(current, asked) => {
                let part = Asks::epoch_end(replica, current, asked);
                self.asks.done(turn, at, part);
            }
        }
    }

    /// Batches of the partition that nothing holds up any more go on, in order.
    fn let_in(&mut self, now: Now, id: PartitionId, out: &mut Effects) {
        while let Some(batch) = self.asks.next_batch(id) {
            self.stall_or_go(now, Stalled::Batch(batch), out);
        }
    }

    /// A job is done.
    pub(super) fn work_done(
        &mut self,
        now: Now,
        id: WorkId,
        result: WorkResult,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        match self.asks.looked_into(id) {
            _ if Storage::is_own(id) => self.storage.work_done(turn, id, result),
            Some(partition) => {
                let replica = self.storage.replica(partition);
                self.asks.lookup_done(turn, id, result, replica);
            }
            None => {
                let checked = self.asks.batch_checked(turn, id, result);
                let blocking = checked.map(|checked| self.asks.blocking_others(turn, checked));
                for ask in blocking.into_iter().flatten() {
                    self.leave_batches(now, ask, false, out);
                }
                self.asks.start_checks(turn!(self, now, out));
                if let Some((partition, _)) = checked {
                    self.let_in(now, partition, out);
                }
            }
        }
    }

    /// Nobody waits for this call any more, or, unless `all`, it has waited long enough for heavy jobs.
    pub(super) fn hurry(&mut self, now: Now, call: CallOf, all: bool, out: &mut Effects) {
        if all && self.asks.withdraw(call) {
            let answer = Answer::Admin(Response::Nothing);
            let token = call.1;
            turn!(self, now, out).tell(call.0, NeighbourMessage::Answer { token, answer });
        }
        let Some(ask) = self.asks.hurry(turn!(self, now, out), call, all) else {
            return;
        };
        self.leave_batches(now, ask, all, out);
    }

    /// Refuse what no job, or only no heavy one, has begun with.
    fn leave_batches(&mut self, now: Now, ask: u64, all: bool, out: &mut Effects) {
        for batch in self.asks.give_up(ask, all) {
            self.storage.refuse(batch.id, &batch.records);
            let turn = turn!(self, now, out);
            self.asks.refused(turn, &batch, given_up(), -1);
            self.let_in(now, batch.id, out);
        }
    }

    /// True if this must wait for room: the ring grows or is freed soon.
    fn must_stall(&self, what: &Stalled) -> bool {
        match what {
            Stalled::Batch(batch) => self.lacks_room(batch, self.asks.is_of_large(batch)),
            Stalled::LogStart(..) | Stalled::Admin(..) => {
                self.storage.admin_room(what.frees_room()).is_none()
            }
        }
    }

    fn lacks_room(&self, batch: &Batch, large: bool) -> bool {
        self.storage
            .batch_must_wait(&self.config, batch.records.len(), large)
    }

    fn stall_or_go(&mut self, now: Now, what: Stalled, out: &mut Effects) {
        let must = self.must_stall(&what);
        match must
            || (self.asks.is_behind(&what) && !planted!(self.config, SmallBatchOvertakesBlocked))
        {
            true => self.asks.stall(what),
            false => self.go(now, what, out),
        }
    }

    /// What waited for room in the journal goes on.
    pub(super) fn resume_stalled(&mut self, now: Now, out: &mut Effects) {
        while let (Some(frees_room), _) = self.may_resume() {
            if let Some(next) = self.asks.pop_stalled(frees_room) {
                self.go(now, next, out);
            }
        }
        while let (_, Some(large)) = self.may_resume() {
            if let Some(next) = self.asks.pop_batch(large) {
                self.go(now, Stalled::Batch(next), out);
            }
            if planted!(self.config, OneBlockedBatchPerTurn) {
                break;
            }
        }
    }

    /// Something waits for the ring to be freed, and not only for what is on its way.
    pub fn waits_for_room(&self) -> bool {
        let lacks =
            |(large, batch): (bool, &Batch)| !self.storage.has_room_for(batch.records.len(), large);
        self.asks.first_stalled().next().is_some()
            || self.asks.first_batches().any(lacks)
            || self.groups_wait()
            || self.replication.waits_for_room()
    }

    /// There is room for what is first in one of its queues, and for the next batch of a connection that asks for
    /// much, or of another.
    fn may_resume(&self) -> (Option<bool>, Option<bool>) {
        let mut first = self.asks.first_stalled();
        let next = first.find(|next| !self.must_stall(next));
        let next = next.map(Stalled::frees_room);
        let mut batches = self.asks.first_batches();
        let fits = batches.find(|(large, batch)| !self.lacks_room(batch, *large));
        (next, fits.map(|(large, _)| large))
    }

    /// Something waits for room that is there: for checkers. It may come with the block that a turn ends
    /// with, and is used in the next turn.
    pub fn waits_in_vain(&self) -> bool {
        let (next, batch) = self.may_resume();
        next.is_some() || batch.is_some()
    }

    fn go(&mut self, now: Now, what: Stalled, out: &mut Effects) {
        let turn = turn!(self, now, out);
        match what {
            Stalled::Admin(call, request) => {
                let room = self.storage.admin_room(false).unwrap_or(0);
                let command = Command::Admin(Box::new(request), self.publisher.space(room));
                self.command(now, Some(call), command, out);
            }
            Stalled::Batch(batch) => {
                let Batch { id, records, .. } = &batch;
                let admitted = batch.admitted.clone();
                match self.storage.produce(turn, *id, records, admitted) {
                    Some(appending) => self.asks.produced(turn, &batch, appending),
                    None => {
                        let gone = PartitionRequest::Produce(bytes::Bytes::new());
                        self.asks.unknown(turn, (batch.ask, batch.slot), *id, &gone);
                    }
                }
            }
            Stalled::LogStart(ask, slot, id, PartitionRequest::Delete(offset)) => {
                let replica = self.storage.replica(id);
                if let Some((start, ask)) =
                    self.asks.delete(turn, (ask, slot), (id, offset), replica)
                {
                    self.storage.stage_log_start(id, start, ask);
                }
            }
            Stalled::LogStart(..) => {}
        }
    }
}
