//! A topic as a request names it, by name or by id, and the lists of partitions under it.

use crate::ids::Uuid;

/// A topic as a client named it: by name, or by id in newer versions (then `name` is empty).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicRef {
    /// The topic name; empty if the client sent an id.
    pub name: String,
    /// The topic id; zero if the client sent a name.
    pub id: Uuid,
}

impl TopicRef {
    /// Returns the name and the id, for messages that have both. The name is `None` if only the id is known.
    pub fn name_and_id(self) -> (Option<String>, Uuid) {
        let has_name = self.id.is_zero() || !self.name.is_empty();
        (has_name.then_some(self.name), self.id)
    }
}

/// A topic with one entry for each of some partitions. Requests about partitions, and their responses, are lists of
/// these. Each API has its own struct, because the APIs encode topics differently.
pub trait PerTopic {
    /// The entry for one partition.
    type Partition;
    /// Builds the value from a topic and its partition entries.
    fn new(topic: TopicRef, partitions: Vec<Self::Partition>) -> Self;
    /// Borrows the topic and its partition entries.
    fn parts(&self) -> (&TopicRef, &[Self::Partition]);
    /// Splits the value into the topic and its partition entries.
    fn into_parts(self) -> (TopicRef, Vec<Self::Partition>);
}

/// Implements [`PerTopic`] for structs with the fields `topic` and `partitions`.
macro_rules! per_topic {
    ($($topic:ty: $partition:ty),*) => {$(
        impl $crate::api::PerTopic for $topic {
            type Partition = $partition;

            fn new(topic: TopicRef, partitions: Vec<$partition>) -> Self {
                Self { topic, partitions }
            }

            fn parts(&self) -> (&TopicRef, &[$partition]) {
                (&self.topic, &self.partitions)
            }

            fn into_parts(self) -> (TopicRef, Vec<$partition>) {
                (self.topic, self.partitions)
            }
        }
    )*};
}

pub(super) use per_topic;
