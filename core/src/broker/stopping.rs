//! A clean stop. What clients were heard to ask is answered, all of it is durable, and the journal's last block
//! attests it.
//!
//! A shard that owes no client an answer any more says so to all; one that has heard it of all can be asked nothing
//! more, and ends once it is idle. Were each to end for itself, an answer to a client of another would be lost.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::contract::NeighbourMessage;
use crate::ids::ShardId;
use crate::turn::Turn;

/// How far a shard is with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopping {
    asked: bool,
    drained: bool,
    /// Shards that have told that they owe no answer, this one among them.
    heard: BTreeSet<ShardId>,
}

impl Stopping {
    /// The operator asks for it.
    pub fn request(&mut self) {
        self.asked = true;
    }

    /// No request is heard any more.
    pub fn is_requested(&self) -> bool {
        self.asked
    }

    /// This shard owes no answer: all are told, once.
    pub fn drained(&mut self, turn: &mut Turn) {
        if !std::mem::replace(&mut self.drained, true) {
            turn.tell_all(&NeighbourMessage::Drained);
        }
    }

    /// It has told so, and begins no call any more.
    pub fn is_drained(&self) -> bool {
        self.drained
    }

    /// A shard has told so.
    pub fn shard_drained(&mut self, from: ShardId) {
        self.heard.insert(from);
    }

    /// No shard can ask this one for anything any more.
    pub fn may_end(&self, config: &Config) -> bool {
        self.heard.len() > usize::from(config.running)
            || planted!(config, ShardStopsBeforeOthersDrain)
    }
}
