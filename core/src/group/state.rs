//! The hard state of groups: the last value of every key in the log.
//!
//! After compaction the records load in any order, so no record may depend on an earlier one. Derived state is
//! reference-counted, because during a load two members can appear to own one partition.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assignment::{Current, Partition, Partitions, partitions_of};
use super::pending::{OffsetKey, PendingOffset, PendingOffsets};
use super::record::{
    Change, ClassicValue, EpochValue, MemberValue, OffsetValue, Record, TargetEpochValue,
};
use super::share::{ShareChange, ShareGroup, ShareRecord};
use crate::codec::Wire;

/// The bytes of memory charged for a key, apart from its strings. This exceeds the overhead of its record.
pub const KEY_BYTES: u64 = 160;
/// The bytes of memory charged for a partition in an assignment.
const PARTITION_BYTES: u64 = 48;
/// The bytes of memory charged for a group: each of its B-trees takes a whole node, however few entries it has.
const GROUP_BYTES: u64 = 2_048;

/// The groups of one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Groups {
    groups: BTreeMap<Arc<str>, Group>,
    /// The producer ids with pending offsets, and their groups.
    transactions: BTreeSet<(i64, Arc<str>)>,
    bytes: u64,
}

/// A consumer group of either protocol, a share group, or a group that has only offsets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    pub(super) classic: Option<Arc<ClassicValue>>,
    pub(super) consumer: ConsumerGroup,
    pub(super) share: ShareGroup,
    /// The committed offsets, by topic name and partition index.
    pub(super) offsets: BTreeMap<OffsetKey, OffsetValue>,
    pub(super) pending: PendingOffsets,
    /// The bytes of all keys and values. No batch that names each key once is larger.
    pub(super) bytes: u64,
    /// The part of `bytes` that the offsets take, pending ones included, or the queues.
    pub(super) offset_bytes: u64,
}

/// A group of the consumer protocol.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConsumerGroup {
    pub(super) epoch: Option<EpochValue>,
    pub(super) target_epoch: Option<TargetEpochValue>,
    pub(super) members: BTreeMap<String, Arc<MemberValue>>,
    pub(super) targets: BTreeMap<String, Arc<Partitions>>,
    pub(super) current: BTreeMap<String, Arc<Current>>,
    /// The number of members per owned partition, per topic name, per regular expression, and on the classic protocol.
    pub(super) owners: BTreeMap<Partition, u32>,
    pub(super) topics: BTreeMap<String, u32>,
    pub(super) patterns: BTreeMap<String, u32>,
    pub(super) classic_members: usize,
    /// The instance id and member id of each static member.
    instances: BTreeSet<(String, String)>,
}

/// Returns the heap bytes of a value, or `None` for a tombstone.
fn value_bytes(value: Option<&impl Wire>) -> Option<u64> {
    value.map(Wire::heap_bytes)
}

fn put<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}

fn count<'a, K: Ord + Clone + 'a>(
    counts: &mut BTreeMap<K, u32>,
    keys: impl IntoIterator<Item = &'a K>,
    more: bool,
) {
    for key in keys {
        match (counts.entry(key.clone()), more) {
            (entry, true) => *entry.or_default() += 1,
            (Entry::Occupied(entry), false) if *entry.get() == 1 => drop(entry.remove()),
            (entry, false) => drop(entry.and_modify(|count| *count -= 1)),
        }
    }
}

impl Groups {
    /// Returns the group with this id.
    pub fn get(&self, id: &str) -> Option<&Group> {
        self.groups.get(id)
    }

    /// Returns all groups, by id.
    pub fn all(&self) -> &BTreeMap<Arc<str>, Group> {
        &self.groups
    }

    /// Estimates the bytes of memory that the groups take.
    pub fn bytes(&self) -> u64 {
        self.bytes + GROUP_BYTES * self.groups.len() as u64
    }

    /// Applies a record that belongs to no transaction.
    pub fn apply(&mut self, record: &Record) {
        self.store(record);
        if let (Change::Offset(topic, index, _), false) =
            (&record.change, self.transactions.is_empty())
        {
            self.change_pending(&record.group, &(topic.clone(), *index), Vec::clear);
        }
    }

    /// Applies an offset of this producer's open transaction. A transaction has no other kind of record.
    pub fn apply_pending(&mut self, producer_id: i64, record: &Record) {
        if let Change::Offset(topic, index, Some(value)) = &record.change {
            self.change_pending(&record.group, &(topic.clone(), *index), |all| {
                all.retain(|it| it.producer_id != producer_id);
                let value = value.clone();
                all.push(PendingOffset { producer_id, value });
            });
        }
    }

    /// Commits or discards the pending offsets of this producer.
    pub fn apply_marker(&mut self, producer_id: i64, is_commit: bool) {
        let from = self.transactions.range((producer_id, Arc::default())..);
        let own = from.take_while(|(id, _)| *id == producer_id);
        let own = own.filter_map(|(_, id)| Some((id, self.groups.get(id)?)));
        let keys = own.flat_map(|(id, it)| {
            let keys = it.pending.keys_of(producer_id);
            keys.map(|key| (id.clone(), key.clone()))
        });
        for (group, key) in Vec::from_iter(keys) {
            let mut committed = None;
            self.change_pending(&group, &key, |all| {
                match all.iter().position(|it| it.producer_id == producer_id) {
                    Some(at) if is_commit => {
                        committed = all.drain(..=at).next_back().map(|it| it.value)
                    }
                    _ => all.retain(|it| it.producer_id != producer_id),
                }
            });
            if committed.is_some() {
                let change = Change::Offset(key.0, key.1, committed);
                self.store(&Record { group, change });
            }
        }
    }

    /// Changes the pending values of one key, and keeps the index and the byte counts in step.
    fn change_pending(
        &mut self,
        id: &Arc<str>,
        key: &OffsetKey,
        change: impl FnOnce(&mut Vec<PendingOffset>),
    ) {
        let group = self.groups.entry(id.clone()).or_default();
        let before = group.pending.get(key).to_vec();
        let mut after = before.clone();
        change(&mut after);
        let key_bytes = KEY_BYTES + (id.len() + key.0.len()) as u64;
        let [freed, taken] = [&before, &after].map(|all| {
            all.iter()
                .map(|it| key_bytes + it.value.heap_bytes())
                .sum::<u64>()
        });
        self.transactions
            .extend(after.iter().map(|it| (it.producer_id, id.clone())));
        group.pending.set(key, after);
        for PendingOffset { producer_id, .. } in before {
            if group.pending.keys_of(producer_id).next().is_none() {
                self.transactions.remove(&(producer_id, id.clone()));
            }
        }
        for bytes in [&mut group.bytes, &mut group.offset_bytes, &mut self.bytes] {
            *bytes = *bytes + taken - freed;
        }
        if group.bytes == 0 {
            self.groups.remove(id);
        }
    }

    /// Sets the value of a record's key.
    pub(super) fn store(&mut self, record: &Record) {
        let is_offset = matches!(record.change, Change::Offset(..));
        self.change(&record.group, is_offset, |it| it.apply(&record.change));
    }

    /// Applies a record of a share group.
    pub fn apply_share(&mut self, record: &ShareRecord) {
        let is_queue = matches!(record.change, ShareChange::Queue(..));
        self.change(&record.group, is_queue, |it| it.share.apply(&record.change));
    }

    /// Changes one key of a group, and keeps the byte counts in step. See [`Group::apply`] for `apply`.
    fn change(
        &mut self,
        id: &Arc<str>,
        is_offset: bool,
        apply: impl FnOnce(&mut Group) -> (usize, [Option<u64>; 2]),
    ) {
        let group = self.groups.entry(id.clone()).or_default();
        let (name, sizes) = apply(group);
        let key = KEY_BYTES + (id.len() + name) as u64;
        let [before, after] = sizes.map(|value| value.map_or(0, |bytes| key + bytes));
        group.bytes = group.bytes + after - before;
        if is_offset {
            group.offset_bytes = group.offset_bytes + after - before;
        }
        self.bytes = self.bytes + after - before;
        if group.bytes == 0 {
            self.groups.remove(id);
        }
    }
}

impl Group {
    /// Applies a change. Returns the length of the topic name or member id in its key, and its old and new value sizes.
    fn apply(&mut self, change: &Change) -> (usize, [Option<u64>; 2]) {
        match change {
            Change::Offset(topic, index, value) => {
                let before = put(&mut self.offsets, (topic.clone(), *index), value.clone());
                let sizes = [before.as_ref(), value.as_ref()].map(value_bytes);
                (topic.len(), sizes)
            }
            Change::Classic(value) => {
                let before = std::mem::replace(&mut self.classic, value.clone());
                (0, [before.as_deref(), value.as_deref()].map(value_bytes))
            }
            _ => self.consumer.apply(change),
        }
    }

    /// Returns the consumer group, if this group uses the consumer protocol.
    pub fn as_consumer(&self) -> Option<&ConsumerGroup> {
        self.consumer.epoch.map(|_| &self.consumer)
    }
}

impl ConsumerGroup {
    /// See [`Group::apply`].
    pub(super) fn apply(&mut self, change: &Change) -> (usize, [Option<u64>; 2]) {
        match change {
            Change::Offset(..) | Change::Classic(_) => (0, [None; 2]),
            Change::Epoch(value) => {
                let before = std::mem::replace(&mut self.epoch, *value);
                (0, [before.as_ref(), value.as_ref()].map(value_bytes))
            }
            Change::TargetEpoch(value) => {
                let before = std::mem::replace(&mut self.target_epoch, *value);
                (0, [before.as_ref(), value.as_ref()].map(value_bytes))
            }
            Change::Member(id, value) => {
                let before = put(&mut self.members, id.clone(), value.clone());
                before
                    .iter()
                    .for_each(|it| self.count_member(id, it, false));
                value.iter().for_each(|it| self.count_member(id, it, true));
                let sizes = [before.as_deref(), value.as_deref()].map(value_bytes);
                (id.len(), sizes)
            }
            Change::Target(id, value) => {
                let value = value.as_ref().map(|it| Arc::new(partitions_of(&it.topics)));
                let both = [put(&mut self.targets, id.clone(), value.clone()), value];
                let sizes = both.map(|it| Some(it?.len() as u64 * PARTITION_BYTES));
                (id.len(), sizes)
            }
            Change::Current(id, value) => {
                let value = value.as_ref().map(|it| Arc::new(Current::of(it)));
                let both = [put(&mut self.current, id.clone(), value.clone()), value];
                for (current, more) in both.iter().zip([false, true]) {
                    let owned = current.iter().flat_map(|it| it.owned());
                    count(&mut self.owners, owned, more);
                }
                let sizes = both.map(|it| Some(it?.owned().count() as u64 * 2 * PARTITION_BYTES));
                (id.len(), sizes)
            }
        }
    }

    fn count_member(&mut self, id: &str, member: &MemberValue, more: bool) {
        count(&mut self.topics, &member.topic_names, more);
        count(&mut self.patterns, &member.topic_regex, more);
        let classic = usize::from(member.classic.is_some());
        let instance = member.instance_id.clone();
        let instance = instance.map(|instance| (instance, id.to_string()));
        if more {
            self.classic_members += classic;
            self.instances.extend(instance);
        } else {
            self.classic_members -= classic;
            instance.map(|it| self.instances.remove(&it));
        }
    }

    /// Returns the id of the member that has this instance id.
    pub fn instance(&self, instance_id: &str) -> Option<&str> {
        let from = (instance_id.to_string(), String::new());
        let (found, member) = self.instances.range(from..).next()?;
        (found == instance_id).then_some(member)
    }

    /// Returns the group epoch, which rises when members, their subscriptions or their topics change.
    pub fn epoch(&self) -> i32 {
        self.epoch.map_or(0, |it| it.epoch)
    }

    /// Returns the group epoch that the target assignment was computed for.
    pub fn target_epoch(&self) -> i32 {
        self.target_epoch.map_or(0, |it| it.epoch)
    }

    /// Returns a member's current assignment, which is empty for an unknown member.
    pub fn current_of(&self, id: &str) -> Arc<Current> {
        self.current.get(id).cloned().unwrap_or_default()
    }

    /// Returns a member's target assignment, which is empty for an unknown member.
    pub fn target_of(&self, id: &str) -> Arc<Partitions> {
        self.targets.get(id).cloned().unwrap_or_default()
    }
}
