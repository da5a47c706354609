//! The context that a shard passes to a component: the time, the config, the metadata image, and the outputs.

use std::collections::VecDeque;

use crate::config::Config;
use crate::contract::peer::{Address, Datagram, PeerMessage};
use crate::contract::{Effects, ShardMessage};
use crate::disk::{DiskOp, DiskRequest};
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId, ShardId};
use crate::image::Image;
use crate::planted::Knobs;
use crate::time::{Instant, Now};

/// No metadata.
pub(crate) static NO_IMAGE: Image = Image::NONE;

/// One call into a room. What it changes besides itself is what it says here.
pub struct Turn<'a> {
    /// The time of this turn.
    pub now: Now,
    /// The shard's.
    pub config: &'a Config,
    /// Committed metadata in force on this shard; [`Image::NONE`] until the quorum has told.
    pub image: &'a Image,
    /// In a cluster, that counts as current until then (`quorum/lease.rs`).
    pub lease: Instant,
    /// What the driver is asked for.
    pub out: &'a mut Effects,
    /// What this shard says to itself.
    pub mailbox: &'a mut VecDeque<ShardMessage>,
    /// Number of the shard's next disk operation.
    pub next_op: &'a mut u64,
}

impl Turn<'_> {
    /// Speak to a shard of this broker. What it says to itself is heard in order, and not from within
    /// what it is doing.
    pub fn send_to_shard(&mut self, to: ShardId, message: ShardMessage) {
        match to == self.config.shard {
            true if planted!(self, OwnMessagesReversed) => self.mailbox.push_front(message),
            true => self.mailbox.push_back(message),
            false if planted!(self, ShardMessagesReversed) => {
                self.out.neighbours.insert(0, (to, message))
            }
            false => self.out.neighbours.push((to, message)),
        }
    }

    /// What a client is told of a partition that has no replica on this shard.
    pub fn not_hosted(&self, id: PartitionId) -> ErrorCode {
        match self.image.partition(id) {
            Some(_) if !self.config.is_alone() => ErrorCode::NotLeaderOrFollower,
            _ => ErrorCode::UnknownTopicOrPartition,
        }
    }

    /// Tell all shards the same, in order.
    pub fn broadcast(&mut self, message: &ShardMessage) {
        for shard in 0..=self.config.running {
            self.send_to_shard(ShardId(shard), message.clone());
        }
    }

    /// Send a datagram to a broker.
    pub fn send(&mut self, from: Address, to: Address, message: PeerMessage) {
        self.out.peers.push(Datagram { from, to, message });
    }

    /// Ask the disk for something.
    pub fn disk(&mut self, request: DiskRequest) -> OpId {
        let op = OpId(*self.next_op);
        *self.next_op += 1;
        self.out.disk.push(DiskOp { op, request });
        op
    }

    /// There is metadata in force here.
    pub fn has_metadata(&self) -> bool {
        self.image.offset() >= 0
    }

    /// Without one, another broker may lead what this one takes itself to, and configs may have changed.
    pub fn has_lease(&self) -> bool {
        self.config.is_alone() || self.now.mono < self.lease || planted!(self, NoReadLease)
    }

    pub(crate) fn knobs(&self) -> &Knobs {
        &self.config.knobs
    }
}
