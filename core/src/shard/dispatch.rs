//! Routes inputs, messages from other shards and storage events to the component that handles them.

use super::{Shard, turn};
use crate::contract::{Effects, HaltCause, Input, Origin, ShardEvent, ShardMessage, ShardResponse};
use crate::disk::DiskResult;
use crate::ids::{Caller, OpId, OpOwner, PartId, ShardId};
use crate::image::{AuthorizerMode, OFFSETS_TOPIC, Record};
use crate::ledger::{Ledger, Ledgers};
use crate::metadata::{METADATA, overridden_settings};
use crate::partition::{Replica, Watermark};
use crate::quorum::lease;
use crate::requests::{Lookup, send_group_event};
use crate::share::FIRST_READ_TOKEN;
use crate::storage::{Released, Storage};
use crate::time::Now;
use crate::turn::Turn;

/// The most client requests that one input, or the end of a turn, starts. The rest start in the next turn.
const REQUESTS_AT_ONCE: usize = 1_024;
/// The most request parts that start in one turn. Every turn ends with a journal sync, so a smaller number would make a
/// request for 5,000 partitions cost several syncs (`.ci/power/flushes.py`).
pub(super) const PARTS_IN_TURN: usize = 5_120;
/// The most batch headers that timestamp lookups scan in one turn, about 10 ms of work. One request of 100 bytes can
/// scan the 600,000 headers that a partition may have in memory.
const BATCHES_IN_TURN: usize = 1 << 20;

/// Continues the load that waits for this read, unless its ledger is unloaded.
fn load_on<L: Ledger, C: Clone>(
    turn: &mut Turn,
    ledgers: &mut Ledgers<L, C>,
    storage: &mut Storage,
    op: OpId,
    result: DiskResult,
) {
    if let Some(replica) = ledgers.reads(op).and_then(|id| storage.replica_mut(id)) {
        ledgers.read_done(turn, replica, result);
    }
}

impl Shard {
    /// Takes one input. Its effects are appended to `out`; writes to the journal wait for [`Shard::settle`].
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Effects) {
        if self.storage.is_halted() {
            return;
        }
        let turn = turn!(self, now, out);
        match input {
            Input::Connect { conn } => self.gateway.connect(turn, conn, Origin::default()),
            Input::ConnectTo { conn, origin } => self.gateway.connect(turn, conn, *origin),
            Input::ClientId { conn, id } => self.gateway.set_client_id(conn, id),
            Input::Login { conn, result } => self.gateway.login_checked(turn, conn, result),
            Input::Receiving { conn, bytes, whole } => {
                self.gateway.receiving(turn, conn, bytes, whole)
            }
            // The connection closes without a response, and the client retries.
            Input::Client { .. } if self.stopping.is_requested() => {}
            Input::Client {
                conn,
                call,
                request,
                held,
            } => self.gateway.client(turn, conn, call, request, held),
            Input::Sent { conn, bytes } => self.gateway.sent(turn, conn, bytes),
            Input::Leaving { conn } => self.gateway.leaving(turn, conn),
            Input::Hangup { conn } => self.gateway.hangup(turn, conn),
            Input::Neighbour { from, message } => self.receive_message(now, from, message, out),
            Input::Disk { op, result } => self.disk_done(now, op, result, out),
            Input::Work { id, result } => self.work_done(now, id, result, out),
            Input::Peer(datagram) => self.receive_datagram(now, *datagram, out),
            Input::PeerLost(node) => self.metadata.member.iter_mut().for_each(|it| it.lose(node)),
            Input::HandOver => match &mut self.metadata.member {
                Some(member) if !member.is_registered_alone(turn) => {
                    turn.broadcast(&ShardMessage::HandingOver);
                    member.hand_over(turn)
                }
                _ => out.notes.push(ShardEvent::HandedOver),
            },
            Input::Shutdown => {
                self.stopping.request();
                self.queues.stop(turn);
                self.storage.stop();
                self.replication.stop();
                let member = self.metadata.member.iter_mut();
                member.for_each(|it| it.leave(turn));
            }
        }
        self.run_pending(now, 0, out);
    }

    /// Runs queued work until none is left. It is one flat loop, because clients decide how long the queues are and
    /// recursion could overflow the stack.
    ///
    /// At most `parts` request parts start. If that is 0, no lookup starts either, since a turn may have many inputs.
    pub(super) fn run_pending(&mut self, now: Now, mut parts: usize, out: &mut Effects) {
        // The timers of coordinators fire only after all inputs of the turn.
        let mut started = 0;
        let timers = parts > 0 && !self.stopping.is_requested();
        let timers_at = timers.then_some(now.mono);
        let mut batches = if parts > 0 { BATCHES_IN_TURN } else { 0 };
        loop {
            let part = (parts > 0).then(|| self.requests.next_part()).flatten();
            if let Some((at, id, what)) = part {
                parts -= 1;
                self.start_part(now, at, id, what, out);
            } else if let Some(released) = self.storage.next_released() {
                self.released(now, released, out);
            } else if let Some((_, event)) = self.metadata.controller.next_event() {
                let turn = turn!(self, now, out);
                self.metadata
                    .controller_event(turn, &mut self.storage, event);
            } else if let Some((id, event)) = self.groups.next_event() {
                send_group_event(turn!(self, now, out), id, event);
            } else if let Some((id, event)) = self.transactions.next_event() {
                self.transaction_event(now, id, event, out);
            } else if let Some(message) = self.mailbox.pop_front() {
                self.receive_message(now, self.config.shard, message, out);
            } else if let Some(read) = self.requests.next_remote_read() {
                self.poll_remote_read(now, read, out);
            } else if self.queues.has_work() {
                self.queues.run(turn!(self, now, out), &self.storage);
            } else if let Some(lookup) = (batches > 0).then(|| self.next_lookup()).flatten() {
                let replica = self.storage.replica(lookup.id);
                let listed = replica.map_or(0, |it| it.log().cached_batch_count());
                batches = batches.saturating_sub(1 + listed);
                self.requests
                    .continue_lookup(turn!(self, now, out), lookup, replica);
            } else if started < REQUESTS_AT_ONCE
                && ((self.groups.has_work(timers_at) && self.run_groups(now, timers, out))
                    || (self.transactions.has_work(timers_at)
                        && self.run_transactions(now, timers, out))
                    || self.start_next_request(now, out))
            {
                started += 1;
            } else {
                return;
            }
        }
    }

    fn next_lookup(&mut self) -> Option<Lookup> {
        self.requests.next_lookup(self.config.limits.jobs_per_shard)
    }

    /// Starts the next client request that is admitted. Returns false if there is none.
    fn start_next_request(&mut self, now: Now, out: &mut Effects) -> bool {
        self.gateway.has_scheduled()
            && self.accepts_requests()
            && self.gateway.run_next_conn(turn!(self, now, out))
    }

    pub(super) fn accepts_requests(&self) -> bool {
        self.is_ready() && !self.stopping.is_drained()
    }

    /// Passes a result to the component that has requested the operation, which ignores it if it no longer waits.
    fn disk_done(&mut self, now: Now, op: OpId, result: DiskResult, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let storage = &mut self.storage;
        let metadata = &mut self.metadata;
        let Some(owner) = op.owner() else {
            return;
        };
        match owner {
            OpOwner::Storage => storage.disk_done(turn, op, result),
            OpOwner::Requests => {
                let id = self.requests.reads(op);
                let replica = id.and_then(|id| storage.replica_mut(id));
                let read = self.requests.read_done(turn, op, result, replica);
                if let Some((id, (range, faulty))) = id.zip(read) {
                    storage.report_range(id, range, faulty);
                }
            }
            OpOwner::Replication => {
                let id = self.replication.reads(op);
                let replica = id.and_then(|id| storage.replica_mut(id));
                self.replication.read_done(turn, replica, op, result);
            }
            OpOwner::Tiers => self.tiers.disk_done(op, result),
            OpOwner::Groups => load_on(turn, &mut self.groups, storage, op, result),
            OpOwner::Transactions => load_on(turn, &mut self.transactions, storage, op, result),
            OpOwner::Controller => load_on(turn, &mut metadata.controller, storage, op, result),
            OpOwner::Preview if metadata.preview.as_ref().is_some_and(|it| it.reads(op)) => {
                metadata.check_log(turn, storage, Some(result))
            }
            OpOwner::Following if metadata.committed.reads(op) => {
                metadata.publish(turn, storage, Some(result))
            }
            OpOwner::LocalStore if metadata.startup.running() == Some(op) => {
                if let Some(reason) = metadata.startup.disk_done(turn, result) {
                    storage.fail(turn, reason);
                }
            }
            OpOwner::Preview | OpOwner::Following | OpOwner::LocalStore => {}
        }
    }

    /// Passes a shard's response to the component that has sent the request.
    fn responded(&mut self, now: Now, token: u64, response: ShardResponse, out: &mut Effects) {
        let turn = turn!(self, now, out);
        if token >= FIRST_READ_TOKEN {
            self.queues.read_done(turn, token, response)
        } else {
            self.gateway.shard_responded(turn, token, response)
        }
    }

    fn receive_message(
        &mut self,
        now: Now,
        from: ShardId,
        message: ShardMessage,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        let startup = &mut self.metadata.startup;
        let member = &mut self.metadata.member;
        let caller = |token| Caller { shard: from, token };
        match message {
            ShardMessage::Ask {
                token,
                conn,
                metadata,
                ask,
            } => self.receive_request(now, caller(token), conn, metadata, ask, out),
            ShardMessage::Answer { token, answer } => self.responded(now, token, answer, out),
            ShardMessage::Parked { token } => self.gateway.parked_at_group(turn, token),
            ShardMessage::Wake { token } => self.gateway.woken(turn, token),
            ShardMessage::Cancel { token } => {
                self.requests.cancelled(caller(token));
                self.queues.cancel(turn, caller(token));
                self.shed(now, caller(token), true, out);
            }
            ShardMessage::Hurry { token } => self.shed(now, caller(token), false, out),
            ShardMessage::Congested(is_so) => self.groups.congested(turn, from, is_so),
            ShardMessage::Misdirected(id) => self.storage.record_misdirected(turn, Some(id)),
            ShardMessage::QuotaUsed(used) => self.gateway.quota_used(turn, from, used),
            ShardMessage::QuotaLevel(bucket, full_at) => self.gateway.quota_level(bucket, full_at),
            ShardMessage::HandingOver => self.replication.hand_over(),
            ShardMessage::Transaction(it) => self.receive_datagram(now, *it, out),
            ShardMessage::BeginJournal => self.storage.begin_journal(),
            ShardMessage::Published {
                first,
                offset,
                records,
            } => self.published(now, first, offset, &records, out),
            ShardMessage::Lease(until) => {
                lease::attest(turn, self.storage.writing());
                self.lease = until;
            }
            ShardMessage::Attested(seq) => member.iter_mut().for_each(|it| it.attested(from, seq)),
            ShardMessage::Rehome => self.storage.begin_reshard(turn),
            ShardMessage::Move {
                partition,
                manifest,
            } => self.storage.partition_arrives(from, partition, *manifest),
            ShardMessage::MoveRemoval { partition, dir } => {
                self.storage.removal_arrives(turn, from, partition, dir);
            }
            ShardMessage::Moved { partition } => self.storage.partition_moved(turn, partition),
            ShardMessage::Reboot => self.storage.begin_reboot(),
            ShardMessage::Drained => self.stopping.shard_drained(from),
            ShardMessage::Opened { fresh, holds, seen } => {
                startup.shard_opened(from, fresh, holds, seen)
            }
            ShardMessage::Hosts {
                partitions,
                uncommitted,
            } => startup.shard_hosts(from, partitions, uncommitted),
            ShardMessage::MetadataEnds { offset } => self.storage.metadata_rolled_back(offset),
            ShardMessage::Rehomed => startup.shard_resharded(from),
            ShardMessage::Applied { offset, removing } => self
                .metadata
                .publisher
                .shard_applied(turn, from, offset, removing),
        }
    }

    fn released(&mut self, now: Now, released: Released, out: &mut Effects) {
        let turn = turn!(self, now, out);
        match released {
            Released::Visible { id: METADATA, .. } => {
                self.metadata
                    .controller
                    .follow(turn, METADATA, self.storage.replica(METADATA))
            }
            Released::Visible {
                id,
                watermark,
                moved,
            } => {
                if Some(id.topic) == self.offsets_topic {
                    self.groups.follow(turn, id, self.storage.replica(id));
                } else if Some(id.topic) == self.transactions_topic {
                    self.transactions.follow(turn, id, self.storage.replica(id));
                }
                self.participants.follow(turn, id, watermark);
                self.queues.partition_changed(id);
                self.requests.visible(turn, id, watermark, moved)
            }
            Released::Start {
                id,
                ask: (request, slot),
                start,
            } => {
                let at = PartId { request, slot };
                let is_only = self.storage.replica(id).is_some_and(Replica::is_only);
                if let Some(part) = self.replication.started(turn, id, at, start, is_only) {
                    self.requests.done(turn, at, part);
                }
            }
            Released::Gone(id) => {
                self.groups.follow(turn, id, None);
                self.transactions.follow(turn, id, None);
                self.participants.follow(turn, id, Watermark::NONE);
                self.queues.partition_changed(id);
                self.requests.gone(turn, id)
            }
        }
    }

    /// Applies newly committed metadata, which creates and removes replicas.
    fn published(
        &mut self,
        now: Now,
        first: bool,
        offset: i64,
        records: &[Record],
        out: &mut Effects,
    ) {
        let begins = self.image.is_none();
        let mut image = self.image.take().filter(|_| !first).unwrap_or_default();
        image.apply(records, offset);
        // A pointer can end a restored topic's need for a deleted archive.
        let concerns_archives = self.config.is_quorum()
            && (image.changed_at() == offset || image.archives().iter().any(|it| it.is_deleted()));
        self.offsets_topic = image.names().get(OFFSETS_TOPIC).copied();
        self.transactions_topic = image.transactions_topic().map(|(id, _)| id);
        let turn = turn!(self, now, out);
        if image.security().mode() == AuthorizerMode::Enforce
            && turn.config.settings.has_keyless_peer_port
        {
            return self.storage.fail(turn, HaltCause::NeedsClusterKey);
        }
        if !self.config.is_quorum() {
            self.storage
                .apply_metadata(turn, &image, first, offset, records);
        } else if begins {
            let notes = &mut turn.out.notes;
            notes.extend(overridden_settings(turn.config, &image));
        }
        while let Some(released) = self.storage.next_released() {
            self.released(now, released, out);
        }
        self.image = Some(image);
        let turn = turn!(self, now, out);
        if concerns_archives {
            self.tiers.metadata_changed(turn);
        }
        self.storage.report_applied(turn);
        self.gateway.note_fencing(turn, first, records);
        self.requests.recheck_shed();
        self.marker_sender.metadata_changed(turn);
        let released = self.participants.metadata_changed(turn);
        self.resume_writes(now, released, out);
        self.gateway
            .close_deleted_users(turn!(self, now, out), first, records);
        if !planted!(self.config, WaitingRequestsSeeFirstImageOnly) || first {
            for waited in self.requests.take_awaiting() {
                self.receive_request(
                    now,
                    waited.caller,
                    waited.conn,
                    waited.metadata,
                    waited.request,
                    out,
                );
            }
        }
        if begins && !self.config.is_quorum() {
            out.notes.push(ShardEvent::Ready);
            self.gateway.schedule_all();
        }
    }
}
