//! Keeps the released names of public items that have moved or have a new name.
//!
//! Each submodule mirrors a public module, which re-exports it as hidden. New code uses none of these names.

pub mod log;
pub mod storage;

pub mod api {
    pub use crate::api::UNHEALTHY_PREFIX as UNFIT;
}

pub mod batch {
    pub use crate::batch::{HEADER_LEN as HEAD_LEN, parse_bare_header as header_alone};
}

pub mod contract {
    pub use crate::contract::{
        ReadBudget as Appetite, ShardEvent as Note, ShardMessage as NeighbourMessage,
        ShardRequest as Ask, ShardResponse as Answer,
    };
}

pub mod ids {
    pub use crate::ids::RequestId as CallId;
}

pub mod metadata {
    pub use crate::image::{
        ConfigEntry, ConfigsRecord, ControllerRecord, DataLoss, DeletedEpochRecord, FEATURE,
        GroupConfig, Image, LEVEL, LISTED_CONFIGS, LevelRecord, MemberRecord, OFFSETS_TOPIC,
        PartitionState, PartitionsRecord, ProducerIdsRecord, Record, RegisterBrokerRecord,
        RemoveTopicRecord, ThrottleKeys, Topic, TopicConfig, TopicRecord, UnregisterRecord,
        broker_name_of, decode_records, encode_records, fold_name,
    };
}

use crate::contract::{ReadBudget, ShardMessage};
use crate::ids::{PartitionId, ShardId};
use crate::ledger::{Ledger, Ledgers};
use crate::planted::Knobs;
use crate::pools::{Pool, Pools};
use crate::shard::Shard;
use crate::turn::Turn;

#[doc(hidden)]
impl Knobs {
    pub fn has(&self, number: u16) -> bool {
        self.number == number
    }
}

#[doc(hidden)]
impl Turn<'_> {
    pub fn has_bug(&self, number: u16) -> bool {
        self.config.knobs.has(number)
    }

    pub fn tell(&mut self, to: ShardId, message: ShardMessage) {
        self.send_to_shard(to, message)
    }

    pub fn tell_all(&mut self, message: &ShardMessage) {
        self.broadcast(message)
    }
}

#[doc(hidden)]
impl Shard {
    pub fn appetite(&self) -> ReadBudget {
        self.read_budget()
    }

    pub fn waits_for_room(&self) -> bool {
        self.waits_for_journal_space()
    }
}

#[doc(hidden)]
impl Pool {
    pub fn of_answers(max: u64) -> Pool {
        Pool::of_responses(max)
    }

    pub fn room(&self) -> u64 {
        self.available()
    }

    pub fn has_room(&self) -> bool {
        self.has_space()
    }

    pub fn is_pressed(&self) -> bool {
        self.is_nearly_full()
    }
}

#[doc(hidden)]
impl Pools {
    pub fn answers(&mut self, lane: usize) -> &mut Pool {
        self.responses(lane)
    }
}

#[doc(hidden)]
impl<L: Ledger, C: Clone> Ledgers<L, C> {
    pub fn ask(&mut self, id: PartitionId, request: L::Request, caller: C) {
        self.submit(id, request, caller)
    }
}
