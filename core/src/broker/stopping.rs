//! Coordinates a clean stop, which responds to every accepted request and leaves the journal durable and attested.
//!
//! A shard that owes its clients no response notifies all shards. Once a shard has this notice from all, nobody can
//! send it another request, and it ends when it is idle. If each shard ended on its own, a response to another shard's
//! client could be lost.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::contract::ShardMessage;
use crate::ids::ShardId;
use crate::turn::Turn;

/// One shard's progress in a clean stop.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopping {
    requested: bool,
    drained: bool,
    /// The shards that owe no response, including this one.
    drained_shards: BTreeSet<ShardId>,
}

impl Stopping {
    /// Begins the stop.
    pub fn request(&mut self) {
        self.requested = true;
    }

    /// Whether the stop has begun, so that no new request is accepted.
    pub fn is_requested(&self) -> bool {
        self.requested
    }

    /// Notifies all shards, once, that this shard owes no response.
    pub fn drained(&mut self, turn: &mut Turn) {
        if !std::mem::replace(&mut self.drained, true) {
            turn.broadcast(&ShardMessage::Drained);
        }
    }

    /// Whether this shard has announced that it owes no response, and so begins no further request.
    pub fn is_drained(&self) -> bool {
        self.drained
    }

    /// Records that a shard owes no response.
    pub fn shard_drained(&mut self, from: ShardId) {
        self.drained_shards.insert(from);
    }

    /// Whether no shard can send this one a request any more.
    pub fn may_end(&self, config: &Config) -> bool {
        self.drained_shards.len() > usize::from(config.running)
            || planted!(config, ShardStopsBeforeOthersDrain)
    }
}
