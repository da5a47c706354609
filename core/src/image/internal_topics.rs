//! The topics that only brokers write.

/// The topic in which the group coordinators store groups and offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic in which the transaction coordinators store their state. Older builds let a user create a topic of this
/// name, so look it up with [`Image::transactions_topic`](super::Image::transactions_topic) and not by name.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";
/// The topic in which the schema registry stores its changes. Only [`Identity::BROKER`] creates it and writes to it. It
/// has one partition, and keeps every record.
///
/// [`Identity::BROKER`]: crate::principal::Identity::BROKER
pub const SCHEMAS_TOPIC: &str = "__seedlog_schemas";

/// Kafka's `Topic.INTERNAL_TOPICS`, and the registry's.
const INTERNAL_TOPICS: [&str; 4] = [
    OFFSETS_TOPIC,
    TRANSACTIONS_TOPIC,
    "__share_group_state",
    SCHEMAS_TOPIC,
];

/// Whether no client may write to the topic of this name. Clients hide such topics from listings.
pub(crate) fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

/// Replaces '.' with '_', because metric names do not distinguish them. Two topics must not have the same folded name
/// (Kafka's `Topic.unifyCollisionChars`).
pub fn fold_name(name: &str) -> String {
    name.replace('.', "_")
}

/// Whether a topic of this name would be [`SCHEMAS_TOPIC`], or collide with it.
pub(crate) fn is_reserved(name: &str) -> bool {
    name.len() == SCHEMAS_TOPIC.len() && fold_name(name) == SCHEMAS_TOPIC
}
