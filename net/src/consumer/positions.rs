//! A consumer's partitions, with its position and its committed offset in each.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::time::Instant;

use super::member::{Member, is_fenced};
use super::requests::{Offsets, TopicPartition, topic_ref};

/// See the [module](super).
#[derive(Clone, Debug, Default)]
pub struct Consumer {
    pub group: String,
    /// `None` if the application assigns the partitions, and commits from outside the group.
    pub member: Option<Member>,
    /// The next offset to deliver. An assigned partition has none until it is looked up or sought.
    pub positions: Offsets,
    /// The assigned partitions, each with its topic id if the coordinator has assigned it.
    assignment: BTreeMap<TopicPartition, Uuid>,
    /// The positions as of the last commit or lookup.
    committed: Offsets,
}

impl Consumer {
    pub fn new(group: &str, member: Option<Member>) -> Consumer {
        Consumer {
            group: group.into(),
            member,
            ..Consumer::default()
        }
    }

    pub fn assignment(&self) -> &BTreeMap<TopicPartition, Uuid> {
        &self.assignment
    }

    /// Replaces the assignment. Forgets the offsets of the partitions that are revoked, or whose topic was recreated.
    pub fn assign(&mut self, assignment: BTreeMap<TopicPartition, Uuid>) {
        let is_kept = |it: &TopicPartition| assignment.get(it) == self.assignment.get(it);
        self.positions.retain(|it, _| is_kept(it));
        self.committed.retain(|it, _| is_kept(it));
        // Other members wait until a heartbeat confirms the revocation.
        if let Some(member) = self
            .member
            .as_mut()
            .filter(|_| assignment != self.assignment)
        {
            member.heartbeat_at_once();
        }
        self.assignment = assignment;
    }

    /// Takes a heartbeat response that has no error. Returns the topic ids of an assignment that awaits
    /// [`Consumer::accept_offer`].
    pub fn heartbeat_succeeded(
        &mut self,
        now: Instant,
        response: ConsumerGroupHeartbeatResponse,
    ) -> Vec<Uuid> {
        let Some(member) = &mut self.member else {
            return Vec::new();
        };
        member.epoch = response.member_epoch;
        member.due = now.plus_millis(response.heartbeat_interval_ms.max(1) as u64);
        let assignment = response.assignment.map(|it| it.topics);
        member.offered = assignment.or(member.offered.take());
        Vec::from_iter(member.offered.iter().flatten().map(|it| it.topic_id))
    }

    /// Takes the assignment that the coordinator has offered, if there is one, without the topics that are not `known`.
    pub fn accept_offer(&mut self, known: &[TopicRef]) {
        let Some(offered) = self.member.as_mut().and_then(|it| it.offered.take()) else {
            return;
        };
        let mut assignment = BTreeMap::new();
        for topic in offered {
            if let Some(TopicRef { name, id }) = known.iter().find(|it| it.id == topic.topic_id) {
                let entry = |index| (TopicPartition::new(name, index), *id);
                assignment.extend(topic.partitions.into_iter().map(entry));
            }
        }
        self.assign(assignment);
    }

    /// Returns the member's next heartbeat, if it is due.
    pub fn due_heartbeat(&self, now: Instant) -> Option<Request> {
        let member = self.member.as_ref().filter(|it| it.due <= now)?;
        let mut owned = BTreeMap::<_, Vec<_>>::new();
        for (partition, topic_id) in &self.assignment {
            owned.entry(*topic_id).or_default().push(partition.index);
        }
        let topic = |(topic_id, partitions)| PartitionsById {
            topic_id,
            partitions,
        };
        Some(member.heartbeat(&self.group, owned.into_iter().map(topic).collect()))
    }

    /// Gives up all partitions and joins again, if the error has fenced the member. Returns whether it has.
    pub fn rejoin_if_fenced(&mut self, error: ErrorCode) -> bool {
        let joined = self.member.as_mut().filter(|it| it.epoch > 0);
        let Some(member) = joined.filter(|_| is_fenced(error)) else {
            return false;
        };
        member.epoch = 0;
        member.offered = None;
        member.heartbeat_at_once();
        self.assign(BTreeMap::new());
        true
    }

    /// Gives up all partitions and the membership. Returns the heartbeat that leaves the group, if the member has joined.
    pub fn leave(&mut self) -> Option<Request> {
        self.assign(BTreeMap::new());
        let mut member = self.member.take().filter(|it| it.epoch > 0)?;
        member.epoch = LEAVES;
        Some(member.heartbeat(&self.group, Vec::new()))
    }

    /// Returns the assigned partitions that have no position.
    pub fn without_position(&self) -> Vec<TopicPartition> {
        let assigned = self.assignment.keys();
        Vec::from_iter(
            assigned
                .filter(|it| !self.positions.contains_key(it))
                .cloned(),
        )
    }

    /// Starts each partition that has no position at its committed offset, if it has one.
    pub fn resume_from(&mut self, committed: &Offsets) {
        for partition in self.without_position() {
            if let Some(&offset) = committed.get(&partition) {
                self.committed.insert(partition.clone(), offset);
                self.positions.insert(partition, offset);
            }
        }
    }

    /// Returns the positions that differ from the committed offsets.
    pub fn uncommitted(&self) -> Offsets {
        let mut moved = self.positions.clone();
        moved.retain(|partition, offset| self.committed.get(partition) != Some(offset));
        moved
    }

    /// Builds a commit of these offsets. It has the known topic ids, so that a recreated topic does not receive them.
    pub fn commit_request(
        &self,
        offsets: &Offsets,
        metadata: impl Fn(&TopicPartition) -> Option<String>,
    ) -> OffsetCommitRequest {
        let mut topics = BTreeMap::<_, TopicCommit>::new();
        for (partition, &offset) in offsets {
            let topic = topics
                .entry(&partition.topic)
                .or_insert_with(|| TopicCommit {
                    topic: topic_ref(&partition.topic),
                    partitions: Vec::new(),
                });
            topic.topic.id = self.assignment.get(partition).copied().unwrap_or_default();
            topic.partitions.push(PartitionCommit {
                index: partition.index,
                offset,
                metadata: metadata(partition),
                ..PartitionCommit::default()
            });
        }
        let member = self.member.as_ref();
        OffsetCommitRequest {
            group_id: self.group.clone(),
            member_id: member.map(|it| it.id.clone()).unwrap_or_default(),
            epoch: member.map_or(-1, |it| it.epoch),
            knows_epochs: true,
            topics: topics.into_values().collect(),
            ..OffsetCommitRequest::default()
        }
    }

    /// Records that the coordinator has stored these offsets.
    pub fn commit_succeeded(&mut self, mut offsets: Offsets) {
        offsets.retain(|partition, _| self.positions.contains_key(partition));
        self.committed.extend(offsets);
    }
}
