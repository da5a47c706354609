//! The topics that only brokers write.

/// The topic in which the group coordinators store groups and offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic in which the transaction coordinators store their state. Older builds let a user create a topic of this
/// name, so look it up with [`Image::transactions_topic`](super::Image::transactions_topic) and not by name.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Kafka's `Topic.INTERNAL_TOPICS`.
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state"];

/// Whether no client may write to the topic of this name. Clients hide such topics from listings.
pub(crate) fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}
