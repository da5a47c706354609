//! Stores the queues of a share group: saves them for their leaders, and describes, resets and deletes them for operators.

use std::collections::{BTreeMap, BTreeSet};

use super::record::{ShareChange, ShareEpoch, StoredQueue};
use super::state::ShareGroup;
use crate::api::*;
use crate::contract::{OpenRange, QueueSave, QueueSaved, QueueValue};
use crate::error_code::ErrorCode;
use crate::group::consumer::Refusal;
use crate::group::state::KEY_BYTES;
use crate::group::step::Step;
use crate::ids::{PartitionId, Uuid};
use crate::image::Image;

const NOT_EMPTY: Refusal = (ErrorCode::NonEmptyGroup, "the group has members");

/// Describes a queue, with at most `listed` of its open ranges.
fn described(index: i32, stored: Option<&StoredQueue>, listed: usize) -> SharePartitionOffset {
    let open_offsets = |it: &StoredQueue| {
        let ranges = (listed > 0).then(|| it.value.ranges()).flatten();
        Vec::from_iter(
            ranges
                .iter()
                .flatten()
                .take(listed)
                .map(OpenRange::describe),
        )
    };
    let unknown = SharePartitionOffset {
        index,
        ..Default::default()
    };
    stored.map_or(unknown.clone(), |it| SharePartitionOffset {
        start_offset: it.start,
        leader_epoch: it.value.leader_epoch.max(0),
        open: it.open,
        end_offset: it.value.end,
        has_dead_letters: it.has_dead_letters,
        open_offsets: open_offsets(it),
        ..unknown
    })
}

/// Describes these queues, apart from those of deleted topics.
fn by_topic<'a>(
    image: &Image,
    queues: impl Iterator<Item = (&'a PartitionId, &'a StoredQueue)>,
    listed: usize,
) -> Vec<ShareTopicOffsets> {
    let mut topics = Vec::<ShareTopicOffsets>::new();
    for (id, stored) in queues {
        let partition = described(id.index as i32, Some(stored), listed);
        match (
            topics.last_mut().filter(|it| it.topic_id == id.topic),
            image.topic_of(*id),
        ) {
            (Some(topic), _) => topic.partitions.push(partition),
            (None, Some(topic)) => topics.push(ShareTopicOffsets {
                name: topic.name().into(),
                topic_id: id.topic,
                partitions: vec![partition],
            }),
            (None, None) => {}
        }
    }
    topics
}

impl ShareGroup {
    /// Whether so many queues may be added. One batch must be able to reset or delete all queues of a group.
    fn has_capacity(&self, step: &Step, added: usize) -> bool {
        let bytes = |count: usize| count as u64 * (KEY_BYTES + step.group.len() as u64);
        step.has_capacity(bytes(self.queues.len()), bytes(added))
    }

    /// Whether this queue is new, and the coordinator has no memory for it.
    pub fn lacks_capacity_for(&self, step: &Step, id: PartitionId) -> bool {
        !self.queues.contains_key(&id) && !self.has_capacity(step, 1)
    }

    /// The version of a queue without a value, or 0 if its leader may not create it.
    fn absent_version(&self, step: &Step, id: PartitionId) -> u64 {
        let name = step.image().topic_of(id).map(|it| it.name());
        let subscribes = |names: &[String]| {
            name.is_some_and(|name| names.binary_search_by(|it| it[..].cmp(name)).is_ok())
        };
        let is_wanted = self.members.values().any(|it| subscribes(&it.topic_names));
        let epoch = self
            .epoch
            .filter(|_| is_wanted && self.has_capacity(step, 1));
        epoch.map_or(0, |it| it.absent_version)
    }

    /// The number of partitions that this partition's topic had when the group began on it. Each queue of the topic
    /// inherits that number from the others.
    fn partitions_at_start(&self, step: &Step, PartitionId { topic, .. }: PartitionId) -> u32 {
        let mut later = self.queues.range(PartitionId { topic, index: 0 }..);
        match later.next().filter(|(id, _)| id.topic == topic) {
            Some((_, first)) => first.value.partitions,
            None => (step.image().topics().get(&topic)).map_or(0, |it| it.partitions()),
        }
    }

    /// Stores a value if the leader knows the current one. A repeated save finds its own version, and succeeds too.
    pub fn save(&self, step: &mut Step, save: &QueueSave) -> QueueSaved {
        let stored = self.queues.get(&save.id).map(|it| &it.value);
        let mut version =
            stored.map_or_else(|| self.absent_version(step, save.id), |it| it.version);
        let is_current =
            version != 0 && (version == save.version || planted!(step, SaveIgnoresVersion));
        let partitions = self.partitions_at_start(step, save.id);
        let new = save.value.clone().filter(|_| is_current);
        if let Some(new) = new.and_then(|it| StoredQueue::new(&QueueValue { partitions, ..it })) {
            version = new.value.version;
            step.write_share(ShareChange::Queue(save.id, Some(new)));
        }
        let expected = save.value.as_ref().map_or(save.version, |it| it.version);
        QueueSaved {
            token: save.token,
            group: save.group.clone(),
            id: save.id,
            version,
            value: stored.filter(|_| version != expected).cloned(),
            is_added: stored.is_none() && save.id.index >= partitions,
            has_safe_defaults: self.has_safe_defaults(step),
        }
    }

    /// Handles DescribeShareGroupOffsets for this group. The gateway adds the lag.
    pub fn describe_queues(&self, step: &Step, query: &ShareOffsetsQuery) -> ShareGroupOffsets {
        let image = step.image();
        let mut topics = Vec::<ShareTopicOffsets>::new();
        // A request could name one queue any number of times.
        let listed = match query.topics {
            None if query.wants_open_offsets => OpenOffsets::listed_for(self.queues.len()),
            _ => 0,
        };
        for ShareTopicQuery { name, partitions } in query.topics.iter().flatten() {
            let topic = image.names().get(name).copied().unwrap_or_default();
            let stored = |index: i32| {
                self.queues.get(&PartitionId {
                    topic,
                    index: index as u32,
                })
            };
            topics.push(ShareTopicOffsets {
                name: name.clone(),
                topic_id: topic,
                partitions: partitions
                    .iter()
                    .map(|it| described(*it, stored(*it), listed))
                    .collect(),
            });
        }
        if query.topics.is_none() {
            topics = by_topic(image, self.queues.iter(), listed);
        }
        ShareGroupOffsets {
            group_id: query.group_id.clone(),
            topics,
            ..Default::default()
        }
    }

    /// Lists the queues that have dead letters, if there are any.
    pub fn dead_letters(&self, image: &Image, group_id: &str) -> Option<ShareGroupOffsets> {
        let queues = self.queues.iter().filter(|(_, it)| it.has_dead_letters);
        let topics = by_topic(image, queues, 0);
        (!topics.is_empty()).then(|| ShareGroupOffsets {
            group_id: group_id.into(),
            topics,
            ..Default::default()
        })
    }

    /// Empties a group that has only proxies. Their subscriptions would let a leader create a deleted queue again.
    fn remove_proxies(&self, step: &mut Step) {
        for id in self.members.keys() {
            step.write_share(ShareChange::Member(id.clone(), None));
        }
    }

    /// Raises the epoch after an operator's change, and voids the saves that would create a queue.
    fn write_change_of_operator(&self, step: &mut Step) {
        self.remove_proxies(step);
        let next = ShareEpoch {
            absent_version: step.new_version(),
            ..self.next_epoch(step)
        };
        step.write_share(ShareChange::Epoch(Some(next)));
    }

    /// Handles AlterShareGroupOffsets, which creates a missing group. Each leader learns of it from its next save.
    pub fn reset(
        &self,
        step: &mut Step,
        request: &AlterShareGroupOffsetsRequest,
    ) -> Result<Response, Refusal> {
        if self.has_members() {
            return Err(NOT_EMPTY);
        }
        if !self.exists() && !self.has_capacity(step, 1) {
            return Err((
                ErrorCode::GroupMaxSizeReached,
                "the broker has no more memory for groups",
            ));
        }
        let (mut starts, mut added) = (BTreeMap::new(), 0);
        let topics = request.topics.iter().map(|requested| {
            let known = step.image().named(&requested.name);
            let topic = known.map_or(Uuid::ZERO, |it| it.0);
            requested.answer(topic, |it| {
                let id = PartitionId {
                    topic,
                    index: it.index as u32,
                };
                let is_new = !self.queues.contains_key(&id) && !starts.contains_key(&id);
                if !known.is_some_and(|(_, topic)| topic.has(it.index)) {
                    ErrorCode::UnknownTopicOrPartition
                } else if it.start_offset < -1 {
                    ErrorCode::InvalidRequest
                } else if is_new && !self.has_capacity(step, added + 1) {
                    ErrorCode::InvalidCommitOffsetSize
                } else {
                    added += usize::from(is_new);
                    starts.insert(id, it.start_offset);
                    ErrorCode::None
                }
            })
        });
        let topics = topics.collect();
        let is_changed = !starts.is_empty();
        for (id, end) in starts {
            let value = QueueValue {
                version: step.new_version(),
                leader_epoch: self.queues.get(&id).map_or(-1, |it| it.value.leader_epoch),
                end,
                last_epoch: -1,
                open: Default::default(),
                partitions: self.partitions_at_start(step, id),
            };
            // A negative end is no valid value, and so becomes a tombstone.
            step.write_share(ShareChange::Queue(id, StoredQueue::new(&value)));
        }
        if is_changed {
            self.write_change_of_operator(step);
        }
        Ok(Response::AlterShareGroupOffsets(
            AlterShareGroupOffsetsResponse {
                topics,
                ..Default::default()
            },
        ))
    }

    /// Handles DeleteShareGroupOffsets.
    pub fn delete_queues(
        &self,
        step: &mut Step,
        request: &DeleteShareGroupOffsetsRequest,
    ) -> Result<Response, Refusal> {
        if !self.exists() {
            return Err((ErrorCode::GroupIdNotFound, "there is no such share group"));
        }
        if self.has_members() {
            return Err(NOT_EMPTY);
        }
        let stored = BTreeSet::from_iter(self.queues.keys().map(|it| it.topic));
        let topics = Vec::from_iter(request.topics.iter().map(|it| {
            let id = step
                .image()
                .names()
                .get(&it.name)
                .filter(|it| stored.contains(it));
            ShareTopicDeleted {
                name: it.name.clone(),
                topic_id: id.copied().unwrap_or_default(),
                error: id.map_or(ErrorCode::UnknownTopicOrPartition, |_| ErrorCode::None),
                error_message: id
                    .is_none()
                    .then(|| "the group has no queue of such a topic".into()),
            }
        }));
        let deleted = BTreeSet::from_iter(topics.iter().map(|it| it.topic_id));
        self.write_tombstones(step, |id| deleted.contains(&id.topic));
        self.write_change_of_operator(step);
        Ok(Response::DeleteShareGroupOffsets(
            DeleteShareGroupOffsetsResponse {
                topics,
                ..Default::default()
            },
        ))
    }

    fn write_tombstones(&self, step: &mut Step, is_deleted: impl Fn(PartitionId) -> bool) {
        for id in self.queues.keys().filter(|it| is_deleted(**it)) {
            step.write_share(ShareChange::Queue(*id, None));
        }
    }

    /// Deletes the group, which has no members.
    pub fn delete(&self, step: &mut Step) {
        self.remove_proxies(step);
        self.write_tombstones(step, |_| true);
        step.write_share(ShareChange::Epoch(None));
    }

    /// Deletes the queues of deleted topics. The group itself never expires, as in Kafka.
    pub fn sweep(&self, step: &mut Step) {
        let image = step.image();
        self.write_tombstones(step, |id| image.topic_of(id).is_none());
    }
}
