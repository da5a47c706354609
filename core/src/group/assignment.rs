//! Sets of partitions, as a consumer group assigns them, and their conversion to and from records and requests.

use std::collections::{BTreeMap, BTreeSet};

use super::record::{CurrentValue, HeldPartitions};
use crate::api::PartitionsById;
use crate::ids::Uuid;

/// A topic's id and a partition index.
pub type Partition = (Uuid, i32);
/// Some partitions.
pub type Partitions = BTreeSet<Partition>;
/// Partitions of a member, each with the epoch at which it got it.
pub type Held = BTreeMap<Partition, i32>;

/// The partitions of such a list.
pub fn partitions_of(topics: &[PartitionsById]) -> Partitions {
    let each = topics
        .iter()
        .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
    each.collect()
}

/// Rising partitions, listed by topic.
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

/// How far a member is on its way to its target (Kafka's `MemberState`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// It has all of it, as of its epoch.
    #[default]
    Stable = 0,
    /// It is yet to say that it has given partitions up, and stays in its epoch until then.
    Unrevoked = 1,
    /// It waits for partitions that others have.
    Unreleased = 2,
}

/// What a member has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    /// Its epoch.
    pub epoch: i32,
    /// The one before: the answer that told of the change may be lost.
    pub previous_epoch: i32,
    /// How far it is.
    pub progress: Progress,
    /// What it may have.
    pub assigned: Held,
    /// What it is to give up. Nobody else gets those until it has.
    pub revoking: Held,
}

impl Current {
    /// As a record has it.
    pub fn of(value: &CurrentValue) -> Current {
        let held = |topics: &[HeldPartitions]| {
            let each = topics.iter().flat_map(|topic| {
                let epochs = topic
                    .epochs
                    .iter()
                    .flatten()
                    .chain(std::iter::repeat(&value.epoch));
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|index| (topic.topic_id, *index));
                partitions.zip(epochs.copied())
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

    /// For a record.
    pub fn value(&self) -> CurrentValue {
        let listed = |held: &Held| {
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

    /// All that nobody else may have.
    pub fn owned(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}
