//! Replication: followers pull their leaders' logs, for topics and for the metadata log alike.
//!
//! A follower's shard has one session with each leader's shard. Both sides number their datagrams and send only
//! changes, so an idle partition costs nothing. A gap in either direction ends the session, and the next session
//! restates all positions. This one rule handles loss, reordering and restarts.
//!
//! A leader sends batches before it has synced them, and a follower asks for more before it has synced the last. Only
//! durable ends count for a commit, and only as far as the leader has verified that the follower's log matches its own.
//!
//! A small commit costs two datagrams for each follower: the batches, and the follower's position with its progress.
//! The new high watermark travels with the next batches, or with the response to the next keepalive.
//!
//! See "Replication rules" in `docs/architecture.md`.

mod copies;
#[cfg(test)]
mod exploration;
mod fetcher;
mod health;
mod isr;
mod position;
mod server;
#[cfg(test)]
pub mod small_logs;
mod throttle;

use std::vec::Drain;

use copies::{CopyFetcher, CopyServer};
use fetcher::Fetcher;
use isr::InSync;
use server::Server;

use crate::contract::PartitionResult;
use crate::contract::peer::{Address, Copied, Datagram, PeerMessage};
use crate::disk::DiskResult;
use crate::ids::{NodeId, OpId, PartId, PartitionId};
use crate::metadata::METADATA;
use crate::partition::Replica;
use crate::storage::{FetchedBatches, ReplicaUpdate, Stall, Storage};
use crate::time::{Instant, earliest};
use crate::turn::Turn;

/// This broker's role in replicating the metadata log. The roles in topics' partitions come from the metadata image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumState {
    pub me: Address,
    pub epoch: i32,
    pub leader: Option<Address>,
    /// Whether this broker's replica counts towards a majority.
    pub counts: bool,
    /// The version of the voter set that defines that majority.
    pub voters_version: i32,
}

/// One shard's part in replication. It reads the logs in [`Storage`], and returns the changes to apply to them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replication {
    /// `Some` only on the quorum's shard.
    quorum: Option<QuorumState>,
    fetcher: Fetcher,
    server: Server,
    in_sync: InSync,
    copy_fetcher: CopyFetcher,
    copy_server: CopyServer,
    is_stopped: bool,
    /// The buffer of [`Replication::poll`].
    updates: Vec<ReplicaUpdate>,
}

impl Replication {
    /// Stores the quorum's new state, from which the metadata log gets its leader.
    pub fn set_quorum(&mut self, quorum: QuorumState) {
        self.quorum = Some(quorum);
    }

    /// The broker's leaderships are about to end. Followers get each high watermark at once from now on, because they
    /// ignore one of an epoch that is over.
    pub fn hand_over(&mut self) {
        self.server.hand_over();
    }

    /// Ends all sessions for a shutdown. The shard then neither fetches nor serves batches.
    pub fn stop(&mut self) {
        (self.fetcher, self.server, self.is_stopped) =
            (Fetcher::default(), Server::default(), true);
    }

    /// The durable end of a follower of a partition that is led here, while that follower has a session.
    pub fn follower_end(
        &self,
        turn: &Turn,
        storage: &Storage,
        node: NodeId,
        id: PartitionId,
    ) -> Option<i64> {
        Some(self.server.progress(turn, storage.replica(id)?, node)?.end)
    }

    /// This shard's address, or `None` until the broker is registered.
    fn me(&self, turn: &Turn) -> Option<Address> {
        let registered = || {
            let own = turn.image.members().get(&turn.config.node)?;
            Some(Address {
                node: own.node,
                incarnation: own.incarnation,
                shard: turn.config.shard.0,
            })
        };
        self.quorum.map(|it| it.me).or_else(registered)
    }

    /// The leader that this replica follows, with its leader epoch.
    fn leader_of(&self, turn: &Turn, id: PartitionId) -> Option<(Address, i32)> {
        let (leader, epoch) = match self.quorum {
            Some(quorum) => (quorum.leader?, quorum.epoch),
            None => {
                let state = turn.image.partition(id)?;
                let leader = server::registered(turn, state.leader, id)?;
                (leader, state.leader_epoch)
            }
        };
        (leader.node != turn.config.node && !self.is_stopped).then_some((leader, epoch))
    }

    /// Accepts a datagram of replication, which takes effect at the end of the turn. Returns any other datagram.
    pub fn receive(&mut self, turn: &mut Turn, datagram: Datagram) -> Option<Datagram> {
        let is_for_us = self.me(turn) == Some(datagram.to) && !self.is_stopped;
        match datagram.message {
            PeerMessage::Pull(_) | PeerMessage::Pulled(_) if !is_for_us => {}
            PeerMessage::Pull(pull) => self.server.receive(turn, datagram.from, datagram.to, pull),
            PeerMessage::Pulled(pulled) => self.fetcher.receive(turn, datagram.from, pulled),
            PeerMessage::CopyWanted(it) => self.copy_server.receive(turn, datagram.from, it),
            PeerMessage::Copied(it) => self.copy_fetcher.receive(turn, datagram.from.node, it),
            PeerMessage::Status(_)
            | PeerMessage::Leaving(_)
            | PeerMessage::Request(_)
            | PeerMessage::Response(_)
            | PeerMessage::AlterIsr(_)
            | PeerMessage::HighWatermarksWanted(_)
            | PeerMessage::Queues(_)
            | PeerMessage::HighWatermarks(_)
            | PeerMessage::Enlist(_)
            | PeerMessage::Enlisted(_)
            | PeerMessage::Markers(_)
            | PeerMessage::Marked(_)
            | PeerMessage::Proxied(_)
            | PeerMessage::ProxiedResponse(_) => {
                self.copy_fetcher.add_quorum_node(datagram.from.node);
                return Some(datagram);
            }
        }
        None
    }

    /// Records that a consumer has fetched from one of this shard's followers.
    pub fn consumer_fetched(&mut self, now: Instant) {
        self.fetcher.consumer_fetched(now);
    }

    /// The partition that this disk operation reads, if replication has started it.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        self.server.reads(op).or_else(|| self.copy_server.reads(op))
    }

    /// Completes a disk read for a follower, or for a peer's repair.
    pub fn read_done(
        &mut self,
        turn: &mut Turn,
        replica: Option<&mut Replica>,
        op: OpId,
        result: DiskResult,
    ) {
        match self.copy_server.reads(op) {
            Some(_) => self.copy_server.read_done(replica, op, result),
            None => self.server.read_done(turn, replica, op, result),
        }
    }

    /// Takes the copies that peers have sent for a repair.
    pub fn take_copies(&mut self) -> Vec<Copied> {
        self.copy_fetcher.take_responses()
    }

    /// Requests the batches that a repair needs. Returns false if no peer has sent them and none is left to try.
    pub fn request_copy(&mut self, turn: &mut Turn, storage: &Storage) -> bool {
        self.me(turn)
            .is_none_or(|me| self.copy_fetcher.request(turn, me, storage.wanted_copy()))
    }

    /// Continues a DeleteRecords whose log start is durable here. `start` is `None` if the partition is gone.
    /// Returns the result, unless it must wait for the ISR. An only replica never waits.
    pub fn started(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        request: PartId,
        start: Option<i64>,
        is_only: bool,
    ) -> Option<PartitionResult> {
        self.in_sync.started(turn, id, request, start, is_only)
    }

    /// Begins the end of a turn. Updates the leaders of the `changed` partitions first, so that no message of a past
    /// epoch is applied or sent. Adds the other partitions that need a poll, and returns the replicas' updates.
    pub fn begin(
        &mut self,
        turn: &Turn,
        storage: &Storage,
        changed: &mut Vec<PartitionId>,
    ) -> Vec<(PartitionId, ReplicaUpdate)> {
        for id in &*changed {
            let leader = storage.replica(*id).and(self.leader_of(turn, *id));
            self.fetcher.follow(turn, *id, leader);
        }
        let due = self.server.due(turn);
        self.fetcher.add_due(turn, due);
        let deferred = self.in_sync.add_due(turn, due);
        if !due.is_empty() {
            due.extend(changed.drain(..));
            *changed = due.take();
        }
        let mut updates = self.fetcher.take_watermarks();
        for id in deferred {
            // The poll of a changed partition reviews it, after the server has verified its followers' progress.
            if changed.binary_search(&id).is_err() {
                let counts = self.in_sync.review(turn, storage, &self.server, id);
                updates.extend(counts.map(|node| (id, ReplicaUpdate::Proposed(node))));
            }
        }
        updates
    }

    /// The next response to apply to a follower's log. The caller then calls [`Replication::response_applied`].
    pub fn next_response(&mut self) -> Option<FetchedBatches> {
        self.fetcher.next_response()
    }

    /// Takes back the batches that were not appended, with the reason if the append has stalled.
    pub fn response_applied(&mut self, turn: &mut Turn, rest: FetchedBatches, stop: Option<Stall>) {
        self.fetcher.response_applied(turn, rest, stop);
    }

    /// Returns this replica's updates in order: a proposed ISR member must count before the high watermark passes it.
    pub fn poll(
        &mut self,
        turn: &Turn,
        storage: &Storage,
        id: PartitionId,
    ) -> Drain<'_, ReplicaUpdate> {
        let replica = storage.replica(id);
        let has_unhealthy = replica.is_some_and(|it| self.server.poll(turn, it, &mut self.updates));
        if id != METADATA {
            let in_sync = &mut self.in_sync;
            if let Some(node) =
                in_sync.poll(turn, storage, &self.server, id, replica, has_unhealthy)
            {
                self.updates.insert(0, ReplicaUpdate::Proposed(node));
            }
        }
        self.updates
            .extend(self.fetcher.poll(turn, storage, id, replica));
        self.updates.drain(..)
    }

    /// Sends the turn's datagrams to other brokers. Returns the results of the DeleteRecords that have ended.
    pub fn send(&mut self, turn: &mut Turn, storage: &Storage) -> Vec<(PartId, PartitionResult)> {
        let Some(me) = self.me(turn) else {
            return Vec::new();
        };
        self.fetcher
            .send(turn, storage, me, self.quorum.is_none_or(|it| it.counts));
        self.server.send(turn, storage, me);
        self.copy_server.send(turn, storage, me);
        self.in_sync.send(turn, me)
    }

    /// Whether fetched batches wait for space in the journal.
    pub fn waits_for_journal_space(&self) -> bool {
        self.fetcher.unfinished() > 0
    }

    /// When a turn is needed even without input.
    pub fn next_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.fetcher.next_deadline(),
            self.in_sync.next_deadline(),
            self.copy_fetcher.next_deadline(),
        ];
        earliest(deadlines)
    }

    /// The number of responses, log starts and partitions that still need work.
    pub fn unfinished(&self) -> usize {
        self.fetcher.unfinished() + self.in_sync.unfinished()
    }
}
