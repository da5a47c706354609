//! A topic as a request names it, by name or by id, and the lists of partitions under it.

use crate::ids::Uuid;

/// A topic as a client named it: by name, or by id in newer versions (then `name` is empty).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicRef {
    /// Name; empty when the client sent an id.
    pub name: String,
    /// Id; zero when the client sent a name.
    pub id: Uuid,
}

impl TopicRef {
    /// For messages that have both, and null for the name of a topic that is known by its id alone.
    pub fn name_and_id(self) -> (Option<String>, Uuid) {
        let has_name = self.id.is_zero() || !self.name.is_empty();
        (has_name.then_some(self.name), self.id)
    }
}

/// A topic with something about each of some partitions: what requests over partitions and their answers are
/// lists of. Each API has its own struct, because each names topics in its own way.
pub trait PerTopic {
    /// What it has for a partition.
    type Partition;
    /// Put together.
    fn new(topic: TopicRef, partitions: Vec<Self::Partition>) -> Self;
    /// Both halves.
    fn parts(&self) -> (&TopicRef, &[Self::Partition]);
    /// Taken apart.
    fn into_parts(self) -> (TopicRef, Vec<Self::Partition>);
}

/// [`PerTopic`] for structs of a `topic` and its `partitions`.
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
