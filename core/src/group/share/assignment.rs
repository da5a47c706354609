//! Assigns partitions to the members of a share group.
//!
//! A topic with more subscribers than partitions offers each partition several times, so every member gets one. Giving
//! all partitions to all members would slow librdkafka down, which polls one broker at a time.

use std::collections::BTreeMap;
use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use super::record::ShareMember;
use crate::group::assignment::Partitions;
use crate::group::consumer::assignor::{Topics, uniform};
use crate::ids::Uuid;
use crate::image::Image;

/// The bytes of memory charged for a member's entry, and for each of its slots.
const MEMBER_BYTES: u64 = 512;
const SLOT_BYTES: u64 = 48;

/// The members of a group, by id.
pub type Subscribers<'a> = BTreeMap<&'a str, &'a ShareMember>;

/// Returns the existing topics that these members subscribe to.
pub fn topics_of(image: &Image, members: &Subscribers) -> Topics {
    let mut topics = Topics::new();
    for (nth, member) in members.values().enumerate() {
        for (id, topic) in member.topic_names.iter().filter_map(|it| image.named(it)) {
            topics
                .entry(id)
                .or_insert((topic.partitions(), Vec::new()))
                .1
                .push(nth);
        }
    }
    topics
}

/// Hashes the topics, to detect that one is created, deleted or given more partitions.
pub fn hash(topics: &Topics) -> i64 {
    let mut hasher = SipHasher13::new();
    for (id, (partitions, _)) in topics {
        hasher.write(&id.0);
        hasher.write(&partitions.to_be_bytes());
    }
    hasher.finish() as i64
}

#[derive(Clone, Debug, Default)]
struct Assigned {
    /// Slot `n` of a topic stands for the partition `n` modulo its partition count.
    slots: Partitions,
    /// The epoch that the member was last told.
    epoch: i32,
}

/// The soft state of a share group.
#[derive(Clone, Debug, Default)]
pub struct Assignment {
    /// The metadata offset at which the topics were last hashed; `None` until the first heartbeat after a load.
    pub(super) checked: Option<i64>,
    /// The group epoch that the slots were assigned for.
    pub(super) epoch: i32,
    members: BTreeMap<String, Assigned>,
    partition_counts: BTreeMap<Uuid, u32>,
    bytes: u64,
}

impl Assignment {
    pub fn is_used(&self) -> bool {
        self.checked.is_some()
    }

    /// Estimates the bytes of memory that the assignment takes.
    pub fn memory(&self) -> u64 {
        self.bytes
    }

    /// Balances the slots of these topics over the members, which keep as many as they can.
    pub(super) fn assign(&mut self, epoch: i32, members: &Subscribers, mut topics: Topics) {
        self.partition_counts = topics.iter().map(|(id, it)| (*id, it.0)).collect();
        for (slots, subscribers) in topics.values_mut() {
            *slots = (subscribers.len() as u32).max(*slots);
        }
        let before = Vec::from_iter(
            members
                .keys()
                .map(|id| self.members.remove(*id).unwrap_or_default()),
        );
        let slots = uniform(&topics, &Vec::from_iter(before.iter().map(|it| &it.slots)));
        let each = members.keys().zip(before).zip(slots);
        self.members = each
            .map(|((id, it), slots)| (id.to_string(), Assigned { slots, ..it }))
            .collect();
        let bytes = self
            .members
            .values()
            .map(|it| MEMBER_BYTES + SLOT_BYTES * it.slots.len() as u64);
        (self.epoch, self.bytes) = (epoch, bytes.sum());
    }

    /// Records that a member learns the current epoch.
    pub(super) fn tell(&mut self, id: &str) {
        if let Some(it) = self.members.get_mut(id) {
            it.epoch = self.epoch;
        }
    }

    pub(super) fn epoch_of(&self, id: &str) -> i32 {
        self.members.get(id).map_or(0, |it| it.epoch)
    }

    pub(super) fn partitions_of(&self, id: &str) -> Partitions {
        let slots = self.members.get(id).into_iter().flat_map(|it| &it.slots);
        let each = slots.filter_map(|(topic, slot)| {
            Some((
                *topic,
                slot.checked_rem(*self.partition_counts.get(topic)? as i32)?,
            ))
        });
        each.collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_partition_has_a_member_and_every_member_a_partition(
            counts in vec(1..6u32, 3), rounds in vec(vec(1..8u8, 1..12), 1..4),
        ) {
            let (mut image, mut assignment) = (Image::default(), Assignment::default());
            for (nth, count) in counts.iter().enumerate() {
                image.add_topic(Uuid([nth as u8 + 1; 16]), &nth.to_string(), *count);
            }
            for subscriptions in rounds {
                let members = Vec::from_iter(subscriptions.iter().enumerate().map(|(id, bits)| {
                    let topic_names = (0..3).filter(|it| bits >> it & 1 == 1).map(|it| it.to_string()).collect();
                    (id.to_string(), ShareMember { topic_names, ..Default::default() })
                }));
                let members = Subscribers::from_iter(members.iter().map(|(id, it)| (&id[..], it)));
                let topics = topics_of(&image, &members);
                assignment.assign(1, &members, topics.clone());
                let mut assigned = Partitions::new();
                for (nth, id) in members.keys().enumerate() {
                    let own = assignment.partitions_of(id);
                    prop_assert!(!own.is_empty() && own.iter().all(|(topic, _)| topics[topic].1.contains(&nth)));
                    assigned.extend(own);
                }
                let all = topics.iter().flat_map(|(id, it)| (0..it.0 as i32).map(|index| (*id, index)));
                prop_assert_eq!(assigned, Partitions::from_iter(all));
            }
        }
    }
}
