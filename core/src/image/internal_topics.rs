//! The topics that only brokers write.

/// The topic that groups are kept in.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic that transactions are kept in. Older builds let a user create a topic of this name, so look it up with
/// [`Image::transactions_topic`](super::Image::transactions_topic) and not by name.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Kafka's `Topic.INTERNAL_TOPICS`.
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state"];

/// Whether no client may write to the topic of this name. Clients hide such topics from listings.
pub(crate) fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}
