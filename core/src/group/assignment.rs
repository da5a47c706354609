//! Sets of partitions, as a consumer group assigns them, and their conversion to and from records and requests.

use std::collections::{BTreeMap, BTreeSet};

use super::record::{Change, CurrentValue, HeldPartitions, TargetValue};
use crate::api::{DescribedAssignment, DescribedPartitions, PartitionsById};
use crate::ids::Uuid;
use crate::image::Image;

/// A topic's id and a partition index.
pub type Partition = (Uuid, i32);
/// A set of partitions.
pub type Partitions = BTreeSet<Partition>;
/// A member's partitions, each with the member epoch at which it was assigned.
pub type PartitionEpochs = BTreeMap<Partition, i32>;

/// Flattens per-topic lists into a set of partitions.
pub fn partitions_of(topics: &[PartitionsById]) -> Partitions {
    let each = topics
        .iter()
        .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
    each.collect()
}

/// Groups sorted partitions by topic.
pub fn by_topic<'a>(partitions: impl IntoIterator<Item = &'a Partition>) -> Vec<PartitionsById> {
    let mut topics: Vec<PartitionsById> = Vec::new();
    for (topic_id, index) in partitions.into_iter().copied() {
        match topics.last_mut().filter(|it| it.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(index),
            None => topics.push(PartitionsById {
                topic_id,
                partitions: vec![index],
            }),
        }
    }
    topics
}

/// Groups sorted partitions by topic, with the names of the topics that exist.
pub fn named<'a>(
    image: &Image,
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> DescribedAssignment {
    let topics = by_topic(partitions).into_iter().filter_map(|it| {
        Some(DescribedPartitions {
            topic_id: it.topic_id,
            topic_name: image.topics().get(&it.topic_id)?.name().into(),
            partitions: it.partitions,
        })
    });
    DescribedAssignment {
        topics: topics.collect(),
    }
}

/// Returns the change that sets a member's target assignment.
pub fn target_change(id: &str, partitions: &Partitions) -> Change {
    let topics = by_topic(partitions);
    Change::Target(id.into(), Some(TargetValue { topics }))
}

/// A member's progress towards its target assignment (Kafka's `MemberState`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// The member owns the whole target assignment of its epoch.
    #[default]
    Stable = 0,
    /// The member has yet to confirm that it has revoked partitions, and keeps its epoch until then.
    Unrevoked = 1,
    /// The member waits for partitions that other members still own.
    Unreleased = 2,
}

/// A member's current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    /// The member epoch.
    pub epoch: i32,
    /// The previous member epoch, kept because the response with the new epoch may be lost.
    pub previous_epoch: i32,
    /// The member's progress towards its target.
    pub progress: Progress,
    /// The assigned partitions.
    pub assigned: PartitionEpochs,
    /// The partitions that the member must revoke. No other member gets them until it has.
    pub revoking: PartitionEpochs,
}

impl Current {
    /// Converts from a record's value.
    pub fn of(value: &CurrentValue) -> Current {
        let held = |topics: &[HeldPartitions]| {
            let each = topics.iter().flat_map(|topic| {
                let epochs = topic.epochs.iter().flatten().copied();
                let partitions = topic.partitions.iter().map(|it| (topic.topic_id, *it));
                partitions.zip(epochs.chain(std::iter::repeat(value.epoch)))
            });
            each.collect()
        };
        Current {
            epoch: value.epoch,
            previous_epoch: value.previous_epoch,
            progress: match value.state {
                0 => Progress::Stable,
                1 => Progress::Unrevoked,
                _ => Progress::Unreleased,
            },
            assigned: held(&value.assigned),
            revoking: held(&value.revoking),
        }
    }

    /// Converts to a record's value.
    pub fn value(&self) -> CurrentValue {
        let listed = |held: &PartitionEpochs| {
            let mut epochs = held.values().copied();
            let each = by_topic(held.keys()).into_iter().map(|it| HeldPartitions {
                topic_id: it.topic_id,
                epochs: Some(epochs.by_ref().take(it.partitions.len()).collect()),
                partitions: it.partitions,
            });
            each.collect()
        };
        CurrentValue {
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            state: self.progress as i8,
            assigned: listed(&self.assigned),
            revoking: listed(&self.revoking),
        }
    }

    /// Returns the partitions that no other member may get: the assigned ones and those being revoked.
    pub fn owned(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}
