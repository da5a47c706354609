//! The cluster's metadata, the first ledger: `record.rs` folds to `image.rs`, `decide.rs` looks at that and proposes
//! records, `controller.rs` makes a ledger of the three, and `publisher.rs` tells the shards what is committed.
//!
//! It holds nothing that concerns one node alone, and touches no log. What is refused, and with which error, follows
//! Kafka's `ReplicationControlManager` and `ControllerApis`.

mod configs;
mod controller;
mod decide;
mod image;
mod publisher;
mod quote;
mod record;

pub use configs::TopicConfig;
pub use controller::METADATA;
pub(crate) use controller::{Command, Controller};
pub use decide::{check_name as decide_name, decide, partitions_max, Decision, Space, ADDED_MAX};
pub use image::{fold_name, Image, Topic};
pub(crate) use publisher::Publisher;
pub use record::{
    decode_records, encode_records, ConfigEntry, PartitionState, PartitionsRecord,
    ProducerIdsRecord, Record, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
};

use crate::ids::PartitionId;

/// The shard that hosts a partition: spread by topic and index.
pub fn shard_of(partition: PartitionId, shards: u16) -> u16 {
    let mut word = [0; 4];
    word.copy_from_slice(&partition.topic.0[..4]);
    (u32::from_be_bytes(word).wrapping_add(partition.index) % u32::from(shards.max(1))) as u16
}
