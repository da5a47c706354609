//! The controller: decides admin requests and leader changes, and turns them into the records of `image/`.
//!
//! `controller.rs` is the ledger, and `publisher.rs` sends committed records to the shards. The other files hold the
//! decisions, by subject. Nothing here concerns a single node or touches a log. Refusals and their error codes follow
//! Kafka's `ReplicationControlManager` and `ControllerApis`.

mod alter;
pub(crate) mod archives;
pub(crate) mod brokers;
mod config_checks;
mod controller;
mod decide;
mod defaults;
mod describe;
mod mirrors;
mod placement;
mod planted;
mod publisher;
pub(crate) mod reassign;
pub(crate) mod removal;
mod resend;
pub(crate) mod security;
mod setting_values;
mod space;

pub use crate::image::data_loss::DATA_LOSS;
pub(crate) use alter::check_caller;
pub use controller::METADATA;
pub(crate) use controller::{Command, Controller};
pub use decide::{ADDED_MAX, Decision, decide};
pub(crate) use decide::{COLLIDES, TRANSACTIONS_NEED_UPGRADE, creation_bytes};
pub(crate) use defaults::overridden_settings;
pub use defaults::{check_cluster_configs, settings_request};
pub(crate) use describe::{DESCRIBED_BYTES, describe_configs, list_config_resources};
pub(crate) use publisher::Publisher;
pub use removal::after_recovery;
pub(crate) use resend::{Changes, Fate, Subjects};
pub(crate) use space::{NAME_MAX, journals_capacity};
pub use space::{Space, check_name as decide_name, partitions_max};

#[doc(hidden)]
pub use crate::legacy::metadata::*;

use crate::ids::PartitionId;

/// Returns the shard that hosts a partition. Partitions are spread by topic id and index.
pub fn shard_of(partition: PartitionId, shards: u16) -> u16 {
    let mut word = [0; 4];
    word.copy_from_slice(&partition.topic.0[..4]);
    (u32::from_be_bytes(word).wrapping_add(partition.index) % u32::from(shards.max(1))) as u16
}
