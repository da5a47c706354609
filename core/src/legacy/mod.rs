//! Keeps the released names of public items that have moved or have a new name.
//!
//! Each submodule mirrors a public module, which re-exports it as hidden. New code uses none of these names.

pub mod log;
pub mod storage;

pub mod metadata {
    pub use crate::image::{
        broker_name_of, decode_records, encode_records, fold_name, ConfigEntry, ConfigsRecord,
        ControllerRecord, DataLoss, DeletedEpochRecord, GroupConfig, Image, LevelRecord,
        MemberRecord, PartitionState, PartitionsRecord, ProducerIdsRecord, Record,
        RegisterBrokerRecord, RemoveTopicRecord, ThrottleKeys, Topic, TopicConfig, TopicRecord,
        UnregisterRecord, FEATURE, LEVEL, LISTED_CONFIGS, OFFSETS_TOPIC,
    };
}

use crate::planted::Knobs;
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
}
