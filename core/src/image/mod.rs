//! The metadata image: the records of the metadata log, and the cluster state that results from applying them.
//!
//! This module is data only, so that logs and every component can read it. The controller, which decides what the
//! next records are, is in `metadata/`.

pub(crate) mod acls;
pub mod balancing;
pub(crate) mod config_keys;
pub(crate) mod data_loss;
pub(crate) mod dead_letters;
pub(crate) mod group_config;
mod internal_topics;
pub(crate) mod numeric_configs;
pub(crate) mod quotas;
pub(crate) mod quote;
pub(crate) mod record;
pub(crate) mod security;
mod security_records;
pub(crate) mod share_config;
pub(crate) mod state;
pub(crate) mod stopping;
pub(crate) mod throttles;
pub(crate) mod topic_config;

pub use config_keys::{broker_name_of, LISTED_CONFIGS};
pub use dead_letters::DeadLetterConfig;
pub use group_config::GroupConfig;
pub use internal_topics::{fold_name, OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
pub(crate) use internal_topics::{is_internal, is_reserved};
pub use numeric_configs::is_cluster_config;
pub use quotas::{QuotaBucket, QuotaKind};
pub use record::{
    decode_records, encode_records, ConfigEntry, ConfigsRecord, ControllerRecord, DataLoss,
    DeletedEpochRecord, LevelRecord, MemberRecord, PartitionState, PartitionsRecord,
    ProducerIdsRecord, Record, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
    TransactionsRecord, UnregisterRecord, FEATURE, LEVEL, SHARE_FEATURE, SHARE_GROUPS_SINCE,
    TRANSACTIONS_SINCE, TRANSACTION_FEATURE,
};
pub use security::{AuthorizerMode, Security, AUTHORIZER_MODE, SUPER_USERS};
pub use security_records::{
    AuthorizerRecord, CredentialRecord, QuotaRecord, RemoveCredentialRecord, SaltKeyRecord,
    SECURITY_SINCE,
};
pub(crate) use share_config::ShareConfig;
pub use state::{Image, Topic};
pub use throttles::ThrottleKeys;
pub use topic_config::TopicConfig;
