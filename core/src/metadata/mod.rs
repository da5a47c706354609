//! The cluster's metadata, the first ledger: `record.rs` folds to `image.rs`, `decide.rs` looks at that and proposes
//! records, `controller.rs` makes a ledger of the three, and `publisher.rs` tells the shards what is committed.
//!
//! Clusters: `brokers.rs` registers and fences brokers and elects leaders, `placement.rs` places new partitions,
//! `reassign.rs` moves them and `throttles.rs` says how fast. `alone.rs` answers operators where there is no cluster.
//! `resend.rs` finds out what became of a request whose controller was replaced.
//!
//! Configs: `keys.rs` lists those of topics, `configs.rs` and `group_config.rs` parse them, `alter.rs` changes them
//! and `describe.rs` tells them. `defaults.rs` stores a broker's settings for topics. `space.rs` bounds what all
//! decisions may add.
//!
//! It holds nothing that concerns one node alone, and touches no log. What is refused, and with which error, follows
//! Kafka's `ReplicationControlManager` and `ControllerApis`.

mod alter;
pub(crate) mod brokers;
mod controller;
mod decide;
mod defaults;
mod describe;
mod placement;
mod publisher;
mod reassign;
mod resend;
mod space;
mod standalone;

pub use controller::METADATA;
pub(crate) use controller::{Command, Controller};
pub use decide::{decide, Decision, ADDED_MAX};
pub(crate) use defaults::{overridden_settings, store_settings};
pub use describe::DATA_LOSS;
pub(crate) use describe::{describe_configs, list_config_resources, DESCRIBED_BYTES};
pub(crate) use publisher::Publisher;
pub(crate) use resend::{Fate, Subjects};
pub(crate) use space::NAME_MAX;
pub use space::{check_name as decide_name, partitions_max, Space};

#[doc(hidden)]
pub use crate::legacy::metadata::*;

use crate::ids::PartitionId;

/// The shard that hosts a partition: spread by topic and index.
pub fn shard_of(partition: PartitionId, shards: u16) -> u16 {
    let mut word = [0; 4];
    word.copy_from_slice(&partition.topic.0[..4]);
    (u32::from_be_bytes(word).wrapping_add(partition.index) % u32::from(shards.max(1))) as u16
}
