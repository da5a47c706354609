//! The context that a shard passes to a component: the time, the config, the metadata image, and the outputs.

use std::collections::VecDeque;

use crate::config::Config;
use crate::contract::peer::{Address, Datagram, PeerMessage};
use crate::contract::{Effects, ShardEvent, ShardMessage, ShardResponse};
use crate::disk::{DiskOp, DiskRequest};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, OpId, OpOwner, PartitionId, ShardId};
use crate::image::Image;
use crate::planted::Knobs;
use crate::time::{Instant, Now};

/// The image of a shard that has received no metadata yet.
pub(crate) static NO_IMAGE: Image = Image::NONE;

/// The context of one call into a component. Everything that the component does to others goes through it.
pub struct Turn<'a> {
    /// The time of this turn.
    pub now: Now,
    /// The shard's config.
    pub config: &'a Config,
    /// The committed metadata; [`Image::NONE`] until the metadata shard has published it.
    pub image: &'a Image,
    /// The time until which the image counts as current (`quorum/lease.rs`).
    pub lease: Instant,
    /// The effects for the driver.
    pub out: &'a mut Effects,
    /// Messages from this shard to itself.
    pub mailbox: &'a mut VecDeque<ShardMessage>,
    /// The number of the shard's next disk operation.
    pub next_op: &'a mut u64,
}

impl Turn<'_> {
    /// Sends a message to a shard of this broker. One to this shard is queued, and handled after the current call.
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

    /// Sends a response to the shard that has sent the request.
    pub(crate) fn respond(&mut self, Caller { shard, token }: Caller, answer: ShardResponse) {
        self.send_to_shard(shard, ShardMessage::Answer { token, answer });
    }

    /// The error for a partition that has no replica on this shard.
    pub fn not_hosted(&self, id: PartitionId) -> ErrorCode {
        match self.image.partition(id) {
            Some(_) => ErrorCode::NotLeaderOrFollower,
            None => ErrorCode::UnknownTopicOrPartition,
        }
    }

    /// Sends a message to every shard of this broker, including this one.
    pub fn broadcast(&mut self, message: &ShardMessage) {
        for shard in 0..=self.config.running {
            self.send_to_shard(ShardId(shard), message.clone());
        }
    }

    /// Sends a datagram to another broker.
    pub fn send(&mut self, from: Address, to: Address, message: PeerMessage) {
        self.out.peers.push(Datagram { from, to, message });
    }

    /// Requests a disk operation whose result goes to storage.
    pub fn disk(&mut self, request: DiskRequest) -> OpId {
        self.disk_for(OpOwner::Storage, request)
    }

    /// Requests a disk operation whose result goes to this component.
    pub(crate) fn disk_for(&mut self, owner: OpOwner, request: DiskRequest) -> OpId {
        let op = OpId::new(owner, *self.next_op);
        *self.next_op += 1;
        self.out.disk.push(DiskOp { op, request });
        op
    }

    /// Reports an event to the driver.
    pub(crate) fn note(&mut self, event: ShardEvent) {
        self.out.notes.push(event);
    }

    /// The monotonic time `millis` milliseconds after this turn.
    pub(crate) fn after_ms(&self, millis: u64) -> Instant {
        self.now.mono.plus_millis(millis)
    }

    /// Whether the shard has received the metadata.
    pub fn has_metadata(&self) -> bool {
        self.image.offset() >= 0
    }

    /// Whether the shard holds a read lease. Without one, its leaderships and configs may be out of date. The only node
    /// of a cluster needs none: another can take over only from a leader that has seen it in the metadata.
    pub fn has_lease(&self) -> bool {
        self.now.mono < self.lease || self.is_only_node() || planted!(self, NoReadLease)
    }

    /// Whether this node is the whole cluster, as far as this shard's metadata says.
    pub(crate) fn is_only_node(&self) -> bool {
        self.image.is_only_node(self.config)
    }

    pub(crate) fn knobs(&self) -> &Knobs {
        &self.config.knobs
    }
}
