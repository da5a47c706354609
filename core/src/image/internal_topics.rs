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

/// The dead letter topic of all share groups that name none. Only the broker creates it and writes to it, so a group's
/// letters need no right, create no further topic, and reach no topic of a user.
pub const DEAD_LETTERS_TOPIC: &str = "__seedlog_dead_letters";

/// The topics that a client inside the broker creates and writes to.
const OWN_TOPICS: [&str; 2] = [SCHEMAS_TOPIC, DEAD_LETTERS_TOPIC];

/// Kafka's `Topic.INTERNAL_TOPICS`.
const KAFKAS_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state"];

/// Whether no client may write to the topic of this name. Clients hide such topics from listings.
pub(crate) fn is_internal(name: &str) -> bool {
    KAFKAS_TOPICS.contains(&name) || is_own(name)
}

/// Whether a client inside the broker writes to the topic of this name.
pub(crate) fn is_own(name: &str) -> bool {
    OWN_TOPICS.contains(&name)
}

/// Replaces '.' with '_', because metric names do not distinguish them. Two topics must not have the same folded name
/// (Kafka's `Topic.unifyCollisionChars`).
pub fn fold_name(name: &str) -> String {
    name.replace('.', "_")
}

/// Whether a topic of this name would be one of [`OWN_TOPICS`], or collide with it.
pub(crate) fn is_reserved(name: &str) -> bool {
    OWN_TOPICS
        .iter()
        .any(|it| name.len() == it.len() && fold_name(name) == *it)
}
