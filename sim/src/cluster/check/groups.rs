//! Replays the committed records of `__consumer_offsets` without the coordinator's code, and judges each change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::batch::BatchHeader;
use seedlog_core::group::embedded::Subscription;
use seedlog_core::group::{self, Change, embedded, partition_of};
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::metadata::Image;

use super::group_requests::{GroupRequests, Process};
use super::monitor::Monitor;
use super::queues::is_share_key;
use super::versions::Versions;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::history::{is_commit_marker, records_in};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Findings, Verdict, Violation, require};
use crate::cluster::scenario::workload::OFFSETS_PARTITIONS;

/// The earliest age at which an offset may expire. No clock fault makes a younger offset look a week old.
const EXPIRES_AFTER_US: u64 = 6 * 86_400_000_000;

/// A topic's name and a partition's index.
pub type OffsetKey = (Arc<str>, i32);

#[derive(Clone, Debug)]
pub struct StoredOffset {
    pub offset: i64,
    pub metadata: Arc<str>,
    pub topic_id: Uuid,
    /// The log offset of the commit's batch. Of two commits, the one with the higher log offset wins.
    stored_at: i64,
    expires_us: u64,
}

#[derive(Clone, Debug, Default)]
pub struct StoredMember {
    instance: Option<String>,
    is_classic: bool,
    topics: Vec<String>,
    pub epoch: i32,
    /// The assigned partitions, each with the member epoch in which it was assigned.
    pub assigned: BTreeMap<PartitionId, i32>,
    pub revoking: BTreeMap<PartitionId, i32>,
}

#[derive(Clone, Debug, Default)]
pub struct Generation {
    pub number: i32,
    pub assignments: BTreeMap<String, Bytes>,
    /// The member id of each instance id.
    instances: BTreeMap<String, String>,
    /// Whether the record says that the generation's leader has sent SyncGroup.
    is_synced: bool,
    topics: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct StoredGroup {
    pub offsets: BTreeMap<OffsetKey, StoredOffset>,
    /// The offsets of open transactions, each with its producer id.
    pub pending: BTreeMap<(OffsetKey, i64), StoredOffset>,
    /// The last generation that a classic group has stored.
    pub generation: Option<Arc<Generation>>,
    /// The members of a consumer group.
    pub members: Arc<BTreeMap<String, StoredMember>>,
    pub is_consumer_group: bool,
}

#[derive(Clone, Debug, Default)]
pub struct StoredGroups {
    /// The state of each group after each of its batches, by the batch's base offset.
    pub versions: BTreeMap<Arc<str>, Versions<i64, StoredGroup>>,
    pub requests: GroupRequests,
    /// The highest generation for which a coordinator has reported a rebalance, by group.
    pub rebalances: BTreeMap<String, i32>,
    /// The assignments that group leaders have sent in SyncGroup, by group and generation.
    pub proposed: BTreeMap<(String, i32), BTreeSet<Bytes>>,
    /// The offset up to which each partition is replayed.
    ends: BTreeMap<PartitionId, i64>,
}

/// Decodes the records of consumer groups in a data batch of `__consumer_offsets`.
pub fn group_records(header: &BatchHeader, body: &Bytes) -> Result<Vec<group::Record>, Violation> {
    let all = records_in(header, body)?.into_iter();
    let decoded = all
        .filter(|it| !it.key.as_deref().is_some_and(is_share_key))
        .map(|it| {
            let record = group::Record::decode(&it.key.unwrap_or_default(), it.value.as_deref());
            record.map_err(|it| ("garbled", it.0.to_string()))
        });
    decoded.collect()
}

impl StoredMember {
    /// Whether a static member has left, and keeps its place for a successor.
    pub fn has_left(&self) -> bool {
        self.epoch == -2
    }

    pub fn holds(&self) -> impl Iterator<Item = (&PartitionId, &i32)> {
        self.assigned.iter().chain(&self.revoking)
    }
}

impl StoredGroup {
    pub fn has_members(&self) -> bool {
        let generation = self.generation.as_ref();
        !self.members.is_empty() || generation.is_some_and(|it| !it.assignments.is_empty())
    }

    /// The id of the member that has this instance id.
    pub fn holder_of(&self, instance: &str) -> Option<&String> {
        let mut members = self.members.iter();
        let member = members.find(|(_, it)| it.instance.as_deref() == Some(instance));
        member.map(|(id, _)| id).or(self
            .generation
            .as_ref()
            .and_then(|it| it.instances.get(instance)))
    }

    fn synced(&self) -> Option<&Generation> {
        self.generation.as_deref().filter(|it| it.is_synced)
    }

    fn set_offset(&mut self, key: OffsetKey, value: StoredOffset) {
        self.pending
            .retain(|(other, _), it| *other != key || it.stored_at > value.stored_at);
        self.offsets.insert(key, value);
    }

    fn end_transaction(&mut self, producer: i64, is_commit: bool) {
        let pending = self.pending.clone().into_iter();
        for ((key, _), value) in pending.filter(|((_, of), _)| *of == producer) {
            self.pending.remove(&(key.clone(), producer));
            if is_commit {
                self.set_offset(key, value);
            }
        }
    }

    fn apply(&mut self, change: Change, header: &BatchHeader, now_us: u64) {
        match change {
            Change::Offset(topic, index, Some(it)) => {
                let value = StoredOffset {
                    offset: it.offset,
                    metadata: it.metadata.into(),
                    topic_id: it.topic_id,
                    stored_at: header.base_offset,
                    expires_us: if it.expires_ms < 0 {
                        now_us + EXPIRES_AFTER_US
                    } else {
                        now_us
                    },
                };
                if header.is_transactional() {
                    self.pending
                        .insert(((topic, index), header.producer_id), value);
                } else {
                    self.set_offset((topic, index), value);
                }
            }
            Change::Offset(topic, index, None) => {
                let key = (topic, index);
                self.pending.retain(|(other, _), _| *other != key);
                self.offsets.remove(&key);
            }
            Change::Classic(value) => {
                self.generation = value.map(|it| {
                    let members = it.members.iter();
                    let subscriptions = members
                        .clone()
                        .filter_map(|it| embedded::read::<Subscription>(&it.subscription));
                    let instances = members
                        .clone()
                        .filter_map(|it| Some((it.instance_id.clone()?, it.member_id.clone())));
                    let assignments =
                        members.map(|it| (it.member_id.clone(), it.assignment.clone()));
                    Arc::new(Generation {
                        number: it.generation,
                        assignments: assignments.collect(),
                        instances: instances.collect(),
                        is_synced: it.leader.is_some(),
                        topics: subscriptions.flat_map(|it| it.topics).collect(),
                    })
                })
            }
            Change::Epoch(value) => self.is_consumer_group = value.is_some(),
            other => self.apply_to_member(other),
        }
    }

    fn apply_to_member(&mut self, change: Change) {
        let members = Arc::make_mut(&mut self.members);
        match change {
            Change::Member(id, Some(it)) => {
                let member = members.entry(id).or_default();
                (member.topics, member.instance) = (it.topic_names.clone(), it.instance_id.clone());
                member.is_classic = it.classic.is_some();
            }
            Change::Member(id, None) => drop(members.remove(&id)),
            Change::Current(id, Some(it)) => {
                let member = members.entry(id).or_default();
                member.epoch = it.epoch;
                for (held, topics) in [
                    (&mut member.assigned, it.assigned),
                    (&mut member.revoking, it.revoking),
                ] {
                    held.clear();
                    for row in topics {
                        for (place, index) in row.partitions.iter().enumerate() {
                            let id = partition_id(row.topic_id, *index);
                            held.insert(id, row.epochs.as_ref().map_or(it.epoch, |it| it[place]));
                        }
                    }
                }
            }
            _ => {}
        }
    }
}

impl StoredGroups {
    fn newest(&self) -> impl Iterator<Item = (&Arc<str>, &StoredGroup)> {
        self.versions
            .iter()
            .filter_map(|(name, it)| Some((name, it.last()?)))
    }

    pub fn with_offsets(&self) -> impl Iterator<Item = &str> {
        self.newest()
            .filter(|(_, it)| !it.offsets.is_empty())
            .map(|(name, _)| &**name)
    }

    /// Checks that the log lists no member after all have stopped. Otherwise the next coordinator would restore them.
    pub fn check_empty(&self) -> Verdict {
        for (name, group) in self.newest() {
            require!(
                !group.has_members(),
                "ghost-member",
                "the log still has a member of {name}"
            );
        }
        Ok(())
    }

    /// Replays the batches that this partition has committed since the last call.
    pub fn catch_up(
        &mut self,
        id: PartitionId,
        monitor: &Monitor,
        findings: &mut Findings,
    ) -> Verdict {
        let commits = &monitor.commits[&id];
        let from = self.ends.insert(id, commits.end).unwrap_or(0);
        for (header, body) in commits.overlapping(from..commits.end) {
            let mut changed = BTreeMap::new();
            if header.is_control() {
                let is_commit = is_commit_marker(header, &records_in(header, body)?)?;
                for (name, group) in self.newest().filter(|(name, it)| {
                    !it.pending.is_empty() && partition_of(name, OFFSETS_PARTITIONS) == id.index
                }) {
                    let mut group = group.clone();
                    group.end_transaction(header.producer_id, is_commit);
                    changed.insert(name.clone(), group);
                }
            } else {
                let records = group_records(header, body)?;
                for record in records.into_iter().filter(|it| !it.group.is_empty()) {
                    let before = self.versions.get(&record.group).and_then(Versions::last);
                    changed
                        .entry(record.group)
                        .or_insert_with(|| before.cloned().unwrap_or_default())
                        .apply(record.change, header, findings.now_us);
                }
            }
            for (name, group) in changed {
                let process = commits
                    .leaders
                    .get(&header.leader_epoch)
                    .copied()
                    .unwrap_or_default();
                self.check_change(&name, &group, process)?;
                self.check_offsets(
                    &name,
                    &group,
                    (process, header.base_offset),
                    monitor.newest(),
                    findings,
                )?;
                let versions = self.versions.entry(name).or_default();
                versions.push(header.base_offset, group);
            }
        }
        Ok(())
    }

    /// Checks that a generation becomes stable only with the assignments that its own leader has sent.
    fn check_synced(
        &self,
        name: &str,
        before: Option<&StoredGroup>,
        group: &StoredGroup,
    ) -> Verdict {
        let known = before.and_then(StoredGroup::synced).map(|it| it.number);
        let Some(generation) = group.synced().filter(|it| Some(it.number) != known) else {
            return Ok(());
        };
        let proposed = self.proposed.get(&(name.into(), generation.number));
        for (member, assignment) in &generation.assignments {
            require!(
                proposed.is_some_and(|it| assignment.is_empty() || it.contains(assignment)),
                "never-sent",
                "no leader has sent the assignment of {member} in generation {} of group {name}",
                generation.number
            );
        }
        Ok(())
    }

    /// Checks that a static member of a consumer group loses its place only after it has left, or to a JoinGroup. One of
    /// the classic protocol does not announce that it leaves.
    fn check_replaced(
        &self,
        name: &str,
        before: &StoredGroup,
        group: &StoredGroup,
        process: Process,
    ) -> Verdict {
        for (id, member) in before
            .members
            .iter()
            .filter(|(_, it)| !it.has_left() && !it.is_classic)
        {
            let Some(instance) = &member.instance else {
                continue;
            };
            let mut others = group.members.iter().filter(|(other, _)| *other != id);
            require!(
                others.all(|(_, it)| it.instance != member.instance)
                    || self.requests.has_rival(process, name, instance, id),
                "evicted",
                "the log of group {name} gives the instance id of {id}, which has not left, to another member"
            );
        }
        Ok(())
    }

    /// Judges the members of a group after a batch that this process has written.
    fn check_change(&self, name: &str, group: &StoredGroup, process: Process) -> Verdict {
        let mut owned = BTreeSet::new();
        for (id, _) in group.members.values().flat_map(StoredMember::holds) {
            require!(
                owned.insert(id),
                "two-owners",
                "the log gives {id:?} to two members of {name}"
            );
        }
        let before = self.versions.get(name).and_then(Versions::last);
        // A downgrade takes its assignments from the consumer group.
        if before.is_none_or(|it| !it.is_consumer_group) {
            self.check_synced(name, before, group)?;
        }
        before.map_or(Ok(()), |it| self.check_replaced(name, it, group, process))
    }

    /// Requires a cause for each offset that a group loses in the batch that a process has written at this offset.
    fn check_offsets(
        &mut self,
        name: &str,
        group: &StoredGroup,
        (process, base): (Process, i64),
        image: &Image,
        findings: &mut Findings,
    ) -> Verdict {
        let before = self.versions.get(name).and_then(Versions::last);
        for (key, value) in before.iter().flat_map(|it| &it.offsets) {
            if group.offsets.contains_key(key) || !image.topics().contains_key(&value.topic_id) {
                continue;
            }
            let (topic, index) = key;
            let is_requested = self.requests.explains_deletion(
                process,
                base,
                name,
                (topic, *index),
                group.offsets.is_empty(),
            );
            require!(
                is_requested || findings.now_us >= value.expires_us,
                "commit-lost",
                "{name} loses its offset of {topic}/{index} without a cause"
            );
            findings.count(if is_requested {
                "offset-deleted"
            } else {
                "offset-expired"
            });
            let reads = |topics: &[String]| topics.iter().any(|it| **it == **topic);
            let is_rebalancing = |it: &Generation| self.rebalances.get(name) > Some(&it.number);
            let is_read = group.members.values().any(|it| reads(&it.topics))
                || group.generation.as_ref().is_some_and(|it| {
                    reads(&it.topics)
                        && !findings.excuses(Excuse::UnsyncedGeneration, is_rebalancing(it))
                });
            require!(
                !is_read,
                "G5",
                "{name} loses its offset of {topic}/{index} while it reads that topic"
            );
        }
        Ok(())
    }
}
