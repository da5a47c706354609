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

use copies::{Borrower, Lender};
use fetcher::Fetcher;
use isr::InSync;
use server::Server;

use crate::contract::peer::{Address, Copied, Datagram, PeerMessage};
use crate::contract::PartitionResult;
use crate::disk::DiskResult;
use crate::ids::{NodeId, OpId, PartId, PartitionId};
use crate::metadata::METADATA;
use crate::partition::Replica;
use crate::storage::{FetchedBatches, ReplicaUpdate, Stall, Storage};
use crate::time::Instant;
use crate::turn::Turn;

/// How a broker stands to the metadata log. For topics the metadata says that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumState {
    pub me: Address,
    pub epoch: i32,
    pub leader: Option<Address>,
    /// Its copy counts towards a majority.
    pub counts: bool,
    /// Of the voters that make one.
    pub voters_version: i32,
}

/// One shard's part in replication. It looks at the logs of [`Storage`], and says what is to change there.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replication {
    /// Only on the quorum's shard.
    quorum: Option<QuorumState>,
    fetcher: Fetcher,
    server: Server,
    in_sync: InSync,
    borrower: Borrower,
    lender: Lender,
    is_stopped: bool,
}

impl Replication {
    /// The quorum has changed. The metadata log is given its role with this.
    pub fn set_quorum(&mut self, quorum: QuorumState) {
        self.quorum = Some(quorum);
    }

    /// The broker's leaderships are about to end. Followers get each high watermark at once from now on, because they
    /// ignore one of an epoch that is over.
    pub fn hand_over(&mut self) {
        self.server.hand_over();
    }

    /// The broker stops: nothing more is fetched or served.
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

    /// This shard, once it takes part.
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

    /// Whom this replica follows, and in which epoch.
    fn leader_of(&self, turn: &Turn, id: PartitionId) -> Option<(Address, i32)> {
        let (leader, epoch) = match self.quorum {
            Some(quorum) => (quorum.leader?, quorum.epoch),
            None => {
                let state = turn.image.partition(id)?;
                (
                    server::registered(turn, state.leader, id)?,
                    state.leader_epoch,
                )
            }
        };
        (leader.node != turn.config.node && !self.is_stopped).then_some((leader, epoch))
    }

    /// Take a datagram, or give it back if it is not of replication. It is acted on at the end of the turn.
    pub fn receive(&mut self, turn: &mut Turn, datagram: Datagram) -> Option<Datagram> {
        let is_for_us = self.me(turn) == Some(datagram.to) && !self.is_stopped;
        match datagram.message {
            PeerMessage::Pull(_) | PeerMessage::Pulled(_) if !is_for_us => {}
            PeerMessage::Pull(pull) => self.server.receive(turn, datagram.from, datagram.to, pull),
            PeerMessage::Pulled(pulled) => self.fetcher.receive(turn, datagram.from, pulled),
            PeerMessage::CopyWanted(it) => self.lender.receive(turn, datagram.from, it),
            PeerMessage::Copied(it) => self.borrower.receive(turn, datagram.from.node, it),
            _ => {
                self.borrower.meet(datagram.from.node);
                return Some(datagram);
            }
        }
        None
    }

    /// A consumer has fetched from a replica that this shard follows.
    pub fn consumer_fetched(&mut self, now: Instant) {
        self.fetcher.consumer_fetched(now);
    }

    /// The partition that this operation reads.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        self.server.reads(op).or_else(|| self.lender.reads(op))
    }

    /// That has ended.
    pub fn read_done(
        &mut self,
        turn: &mut Turn,
        replica: Option<&mut Replica>,
        op: OpId,
        result: DiskResult,
    ) {
        match self.lender.reads(op) {
            Some(_) => self.lender.read_done(replica, op, result),
            None => self.server.read_done(turn, replica, op, result),
        }
    }

    /// What peers have answered to a repair.
    pub fn take_copies(&mut self) -> Vec<Copied> {
        self.borrower.take_responses()
    }

    /// Ask for what a repair waits for. False if all peers were asked in vain.
    pub fn request_copy(&mut self, turn: &mut Turn, storage: &Storage) -> bool {
        self.me(turn)
            .is_none_or(|me| self.borrower.ask(turn, me, storage.wanted_copy()))
    }

    /// The log start that DeleteRecords has asked for is durable here; `None` if the partition is gone. Returns the
    /// answer, unless it waits for the ISR. The only replica has none to wait for.
    pub fn started(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        ask: PartId,
        start: Option<i64>,
        is_only: bool,
    ) -> Option<PartitionResult> {
        self.in_sync.started(turn, id, ask, start, is_only)
    }

    /// The end of a turn begins with the roles of what has `changed`: nothing is taken from, or told to, the leader of an
    /// epoch that is over. Adds the others that are to be looked at, and returns what leaders have told.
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
        changed.extend(self.fetcher.due(turn));
        changed.extend(self.server.take_received(turn));
        changed.extend(self.in_sync.due(turn));
        changed.extend(self.in_sync.unfenced(turn));
        changed.sort();
        changed.dedup();
        self.fetcher.take_watermarks()
    }

    /// The next answer of a leader that a log is to take. [`Replication::response_applied`] follows.
    pub fn next_response(&mut self) -> Option<FetchedBatches> {
        self.fetcher.next_response()
    }

    /// What is left of it, and why.
    pub fn response_applied(&mut self, turn: &mut Turn, rest: FetchedBatches, stop: Option<Stall>) {
        self.fetcher.response_applied(turn, rest, stop);
    }

    /// What follows for this replica, in order: one that is proposed counts before the high watermark can pass it.
    pub fn poll(&mut self, turn: &Turn, storage: &Storage, id: PartitionId) -> Vec<ReplicaUpdate> {
        let replica = storage.replica(id);
        let mut learned = replica.map_or(Vec::new(), |it| self.server.poll(turn, it));
        if id != METADATA {
            let proposed = self.in_sync.poll(turn, storage, &self.server, id, replica);
            learned.splice(..0, proposed.map(ReplicaUpdate::Proposed));
        }
        learned.extend(self.fetcher.poll(turn, storage, id, replica));
        learned
    }

    /// Tell other brokers what is new. Returns answers to DeleteRecords.
    pub fn send(&mut self, turn: &mut Turn, storage: &Storage) -> Vec<(PartId, PartitionResult)> {
        let Some(me) = self.me(turn) else {
            return Vec::new();
        };
        self.fetcher
            .send(turn, storage, me, self.quorum.is_none_or(|it| it.counts));
        self.server.send(turn, storage, me);
        self.lender.send(turn, storage, me);
        self.in_sync.send(turn, me)
    }

    /// Batches of a leader wait for room in the journal.
    pub fn waits_for_journal_space(&self) -> bool {
        self.fetcher.unfinished() > 0
    }

    /// When a turn is needed even without input.
    pub fn next_deadline(&self) -> Option<Instant> {
        [
            self.fetcher.next_deadline(),
            self.in_sync.next_deadline(),
            self.borrower.next_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// What is being worked on.
    pub fn unfinished(&self) -> usize {
        self.fetcher.unfinished() + self.in_sync.unfinished()
    }
}
