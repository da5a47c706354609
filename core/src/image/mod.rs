//! The metadata image: the records of the metadata log, and the cluster state that results from applying them.
//!
//! This module is data only, so that logs and every component can read it. The controller, which decides what the
//! next records are, is in `metadata/`.

pub(crate) mod acls;
pub(crate) mod archives;
pub mod balancing;
pub(crate) mod cluster_configs;
pub(crate) mod config_keys;
pub(crate) mod data_loss;
pub(crate) mod dead_letters;
pub(crate) mod group_config;
mod internal_topics;
pub(crate) mod mirror;
pub(crate) mod numeric_configs;
mod pointer;
pub(crate) mod quotas;
pub(crate) mod quote;
pub(crate) mod record;
pub(crate) mod security;
mod security_records;
pub(crate) mod share_config;
pub(crate) mod state;
pub(crate) mod stopping;
pub(crate) mod throttles;
pub(crate) mod tiering_config;
pub(crate) mod topic_config;

pub use archives::{Archive, ArchiveName, Archives};
pub use cluster_configs::is_cluster_config;
pub use config_keys::{LISTED_CONFIGS, broker_name_of};
pub use dead_letters::{DeadLetterConfig, DeadLetterConfigs};
pub use group_config::GroupConfig;
pub use internal_topics::{
    DEAD_LETTERS_TOPIC, OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, fold_name,
};
pub(crate) use internal_topics::{is_internal, is_own, is_reserved};
#[doc(hidden)]
pub use mirror::{MIRROR_MEMBER_ID, MIRROR_SINCE, MIRROR_SOURCE, MirrorSource};
pub use pointer::{Fork, Part, Pointer};
pub use quotas::{QuotaBucket, QuotaKind};
pub use record::{
    ConfigEntry, ConfigsRecord, ControllerRecord, DataLoss, DeletedEpochRecord, FEATURE, LEVEL,
    LevelRecord, MemberRecord, PartitionState, PartitionsRecord, ProducerIdsRecord, Record,
    RegisterBrokerRecord, RemoveTopicRecord, SHARE_FEATURE, SHARE_GROUPS_SINCE,
    TRANSACTION_FEATURE, TRANSACTIONS_SINCE, TopicRecord, TransactionsRecord, UnregisterRecord,
    decode_records, encode_records,
};
pub use security::{AUTHORIZER_MODE, AuthorizerMode, SUPER_USERS, Security};
pub use security_records::{
    AuthorizerRecord, CredentialRecord, QuotaRecord, RemoveCredentialRecord, SECURITY_SINCE,
    SaltKeyRecord,
};
pub(crate) use share_config::ShareConfig;
pub use share_config::kafka_default;
pub use state::{DEFAULT_REPLICAS, Image, Topic};
pub use throttles::ThrottleKeys;
pub use tiering_config::{
    ARCHIVE_ADOPTING, ARCHIVE_NAME, ARCHIVE_PARTITIONS, RESTORE_BEFORE, RESTORE_FROM,
};
pub use topic_config::TopicConfig;
