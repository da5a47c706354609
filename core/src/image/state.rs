//! The cluster state that results from applying the metadata records in order: brokers, topics, partitions and configs.

use std::collections::BTreeMap;

use super::archives::Archives;
use super::balancing::{self, is_on};
use super::cluster_configs::is_cluster_config;
use super::internal_topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, fold_name, is_own};
use super::numeric_configs::BROKER_SESSION;
use super::record::{
    DELETED_EPOCH_SINCE, DeletedEpochRecord, GROWTH_SINCE, SHARE_FEATURE, TransactionsRecord,
    USED_FEATURES, value_of,
};
use super::security::Security;
use super::{
    ConfigEntry, ConfigsRecord, ControllerRecord, LevelRecord, MemberRecord, PartitionState,
    PartitionsRecord, ProducerIdsRecord, Record, RegisterBrokerRecord, TopicConfig, TopicRecord,
};
use crate::api::{RESOURCE_BROKER, RESOURCE_GROUP, TopicRef};
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionId, Uuid};

/// The most partitions that loaded metadata may have, since each gets a log. This is ten times the limit for creation.
const PARTITIONS_READ_MAX: u64 = 1_000_000;

/// The replication factor of a topic that names none, in a cluster that has so many brokers.
pub const DEFAULT_REPLICAS: usize = 3;

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    record: TopicRecord,
    effective: TopicConfig,
    is_mirror: bool,
    /// The partitions from 0 on, without a gap. Adjacent ranges have different states.
    ranges: Vec<PartitionsRecord>,
}

/// The cluster's metadata: the result of applying the records in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    offset: i64,
    brokers: BTreeMap<NodeId, RegisterBrokerRecord>,
    members: BTreeMap<NodeId, MemberRecord>,
    controller: Option<ControllerRecord>,
    level: Option<LevelRecord>,
    next_producer_id: i64,
    deleted_epoch: i32,
    transactions: Option<TransactionsRecord>,
    topics: BTreeMap<Uuid, Topic>,
    names: BTreeMap<String, Uuid>,
    folded: BTreeMap<String, String>,
    cluster_configs: Vec<ConfigEntry>,
    broker_configs: BTreeMap<String, Vec<ConfigEntry>>,
    group_configs: BTreeMap<String, Vec<ConfigEntry>>,
    partitions: u64,
    topic_bytes: u64,
    security: Security,
    archives: Archives,
    changed_at: Hint,
}

/// A value that depends on how an image was built, and so is no part of its content.
#[derive(Clone, Copy, Debug, Default)]
struct Hint(i64);

impl PartialEq for Hint {
    fn eq(&self, _: &Hint) -> bool {
        true
    }
}

impl Topic {
    /// Returns the topic's name.
    pub fn name(&self) -> &str {
        &self.record.name
    }

    /// The record that restates the topic.
    pub(crate) fn record(&self) -> &TopicRecord {
        &self.record
    }

    /// Returns the configs that are set on the topic. All others have their defaults.
    pub fn configs(&self) -> &[ConfigEntry] {
        &self.record.configs
    }

    /// Returns all configs, with the defaults filled in.
    pub fn effective(&self) -> &TopicConfig {
        &self.effective
    }

    /// Whether only a mirror may write to the topic.
    #[doc(hidden)]
    pub fn is_mirror(&self) -> bool {
        self.is_mirror
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> u32 {
        self.ranges.last().map_or(0, PartitionsRecord::end)
    }

    /// Whether the topic has a partition with this index.
    pub fn has(&self, index: i32) -> bool {
        u32::try_from(index).is_ok_and(|index| index < self.partitions())
    }

    /// Returns the index and the state of each partition.
    pub fn states(&self) -> impl Iterator<Item = (u32, &PartitionState)> {
        self.ranges
            .iter()
            .flat_map(|it| (it.first..it.end()).map(|index| (index, &it.state)))
    }

    /// Returns the partitions as ranges: adjacent partitions with the same state share one record.
    pub fn ranges(&self) -> &[PartitionsRecord] {
        &self.ranges
    }

    /// Returns the effective `min.insync.replicas` of a partition of this topic. It is capped at the number of replicas
    /// (KIP-966), not counting those that a reassignment adds.
    pub fn min_isr(&self, state: &PartitionState) -> usize {
        (self.effective.min_isr as usize).min(state.former_replicas().len())
    }

    /// Returns the approximate bytes of the topic's record.
    fn bytes(&self) -> u64 {
        ConfigEntry::bytes(self.name(), self.configs())
    }

    fn set(&mut self, new: &PartitionsRecord) {
        // The ranges that `new` overlaps or touches.
        let from = self.ranges.partition_point(|it| it.end() < new.first);
        let to = self.ranges.partition_point(|it| it.first <= new.end());
        let near = &self.ranges[from..to];
        let below = near.first().map(|it| (it.first, new.first, it));
        let above = near.last().map(|it| (new.end(), it.end(), it));
        let parts = below
            .into_iter()
            .chain([(new.first, new.end(), new)])
            .chain(above);
        let cut = |(first, end, of): (u32, u32, &PartitionsRecord)| {
            (first < end).then(|| PartitionsRecord {
                first,
                count: end - first,
                ..of.clone()
            })
        };
        let mut parts = parts.filter_map(cut).collect();
        join(&mut parts);
        self.ranges.splice(from..to, parts);
    }
}

/// Merges adjacent ranges that have the same state.
pub(crate) fn join(ranges: &mut Vec<PartitionsRecord>) {
    ranges.dedup_by(|next, last| {
        let alike = next.state == last.state;
        if alike {
            last.count += next.count;
        }
        alike
    });
}

impl Image {
    /// The image before any metadata has arrived. It is empty, and its offset is -1.
    pub const NONE: Image = Image {
        offset: -1,
        brokers: BTreeMap::new(),
        members: BTreeMap::new(),
        controller: None,
        level: None,
        next_producer_id: 0,
        deleted_epoch: 0,
        transactions: None,
        topics: BTreeMap::new(),
        names: BTreeMap::new(),
        folded: BTreeMap::new(),
        cluster_configs: Vec::new(),
        broker_configs: BTreeMap::new(),
        group_configs: BTreeMap::new(),
        partitions: 0,
        topic_bytes: 0,
        security: Security::NONE,
        archives: Archives::NONE,
        changed_at: Hint(-1),
    };

    /// Returns the offset after the last applied record.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// The offset of the last change other than of a pointer. Every upload moves a pointer, but no right and no route.
    pub(crate) fn changed_at(&self) -> i64 {
        self.changed_at.0
    }

    /// The archives of tiered topics.
    pub fn archives(&self) -> &Archives {
        &self.archives
    }

    pub(crate) fn tiered_topics(&self) -> impl Iterator<Item = &Topic> {
        let ids = self.archives.topics();
        ids.filter_map(|it| self.topics().get(&it))
    }

    /// The last registration of each broker.
    pub fn brokers(&self) -> &BTreeMap<NodeId, RegisterBrokerRecord> {
        &self.brokers
    }

    /// The registered processes. The metadata of a standalone directory has none.
    pub fn members(&self) -> &BTreeMap<NodeId, MemberRecord> {
        &self.members
    }

    /// Returns the registered process of this broker, unless it is fenced.
    pub fn unfenced(&self, node: NodeId) -> Option<&MemberRecord> {
        self.members.get(&node).filter(|it| it.fenced_at < 0)
    }

    /// Whether a broker may lead. In metadata without members, no broker is fenced.
    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.members.is_empty() || self.unfenced(node).is_some()
    }

    /// Whether this node is the whole cluster: no other node is registered, or is a configured voter.
    pub(crate) fn is_only_node(&self, config: &Config) -> bool {
        let mut nodes = self.members.keys().chain(&config.voters);
        nodes.all(|it| *it == config.node)
    }

    /// Returns the sorted brokers that may hold replicas, fenced or not. Without members, that is this node alone.
    pub fn broker_ids(&self, config: &Config) -> Vec<NodeId> {
        if self.members.is_empty() {
            return vec![config.node];
        }
        let brokers = self.members.values().filter(|it| it.is_broker);
        brokers.map(|it| it.node).collect()
    }

    /// The brokers that may be given new replicas: all that are not being decommissioned.
    pub(crate) fn placeable_ids(&self, config: &Config) -> Vec<NodeId> {
        let mut ids = self.broker_ids(config);
        ids.retain(|it| !self.is_decommissioning(*it));
        ids
    }

    /// Whether the controller is to drain this node and remove it.
    pub fn is_decommissioning(&self, node: NodeId) -> bool {
        let configs = self.broker_configs(&node.0.to_string());
        is_on(configs, balancing::DECOMMISSIONING)
    }

    /// Returns the nodes that are being decommissioned, in ascending order.
    pub fn decommissioning(&self) -> impl Iterator<Item = NodeId> + '_ {
        let nodes = self.members.keys().copied();
        nodes.filter(|it| self.is_decommissioning(*it))
    }

    /// If automatic rebalancing is on: how long a broker must be fenced before its replicas are replaced.
    pub(crate) fn rebalance_delay_ms(&self) -> Option<u64> {
        let delay_ms = balancing::number(&self.cluster_configs, balancing::REBALANCE_DELAY_MS);
        is_on(&self.cluster_configs, balancing::AUTO_REBALANCE)
            .then_some(delay_ms.unwrap_or(balancing::REBALANCE_DELAY_MS_DEFAULT))
    }

    /// `broker.session.timeout.ms`.
    pub(crate) fn broker_session_ms(&self) -> u64 {
        BROKER_SESSION.value(&self.cluster_configs)
    }

    /// Whether the controller may move replicas by itself.
    pub(crate) fn is_rebalancing(&self) -> bool {
        self.rebalance_delay_ms().is_some() || self.decommissioning().next().is_some()
    }

    /// The registered directory of a node; zero if it has none.
    pub(crate) fn directory_of(&self, node: NodeId) -> Uuid {
        let broker = self.brokers.get(&node);
        broker.map_or(Uuid::ZERO, |it| it.directory)
    }

    /// Whether a decommissioning or a recovery has removed this directory of this node for good.
    pub fn is_removed(&self, node: NodeId, directory: Uuid) -> bool {
        let mut removed = self.broker_configs(balancing::REMOVED).iter();
        removed.any(|it| it.key.parse() == Ok(node.0) && it.value == directory.to_base64())
    }

    /// Returns any topic of which this node has a replica.
    pub(crate) fn topic_with_replica_on(&self, node: NodeId) -> Option<&Topic> {
        let has_replica = |it: &PartitionsRecord| it.state.replicas.contains(&node);
        let mut topics = self.topics.values();
        topics.find(|it| it.ranges.iter().any(has_replica))
    }

    /// Returns the replication factor of the coordinators' topics, and of others without `default.replication.factor`.
    /// Configured voters count too, so with three controllers such topics wait until three brokers have registered.
    pub fn default_replicas(&self, config: &Config) -> usize {
        let brokers = self.broker_ids(config).len();
        brokers.max(config.voters.len()).min(DEFAULT_REPLICAS)
    }

    /// Whether the controller gives this topic [`DEFAULT_REPLICAS`] once the cluster has enough brokers.
    pub(crate) fn grows(&self, topic: &Topic) -> bool {
        let is_internal = self.is_coordinator_topic(topic.name()) || is_own(topic.name());
        self.level() >= GROWTH_SINCE
            && (is_internal || topic.record.has_default_factor)
            && !topic.record.is_shrunk
    }

    /// The finalized level of [`super::FEATURE`].
    pub fn level(&self) -> i16 {
        self.level.as_ref().map_or(1, |it| it.level)
    }

    /// The last controller of a cluster.
    pub fn controller(&self) -> Option<&ControllerRecord> {
        self.controller.as_ref()
    }

    /// Returns the first producer id that is not allocated yet.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// The highest leader epoch that a partition of a deleted topic had; 0 below feature level 4.
    pub fn deleted_epoch(&self) -> i32 {
        self.deleted_epoch
    }

    /// Returns the topics by id.
    pub fn topics(&self) -> &BTreeMap<Uuid, Topic> {
        &self.topics
    }

    /// Returns the topic ids by name.
    pub fn names(&self) -> &BTreeMap<String, Uuid> {
        &self.names
    }

    /// The topic of this name, and its id.
    pub fn named(&self, name: &str) -> Option<(Uuid, &Topic)> {
        let id = self.names.get(name)?;
        Some((*id, self.topics.get(id)?))
    }

    /// The topic of the transaction coordinators, and its id. It is never a user's older topic of the same name.
    pub fn transactions_topic(&self) -> Option<(Uuid, &Topic)> {
        let id = self.transactions.as_ref()?.topic;
        Some((id, self.topics.get(&id)?))
    }

    /// Whether `__consumer_offsets` may hold the records of share groups, which older builds cannot load.
    pub(crate) fn has_share_groups(&self) -> bool {
        self.has_used(SHARE_FEATURE)
    }

    /// See [`USED_FEATURES`].
    pub(crate) fn has_used(&self, feature: &str) -> bool {
        value_of(self.broker_configs(USED_FEATURES), feature).is_some()
    }

    /// Returns the record that adds a feature to [`USED_FEATURES`].
    pub(crate) fn using(&self, feature: &str) -> Record {
        let mut used = self.broker_configs(USED_FEATURES).to_vec();
        used.push(ConfigEntry {
            key: feature.into(),
            value: "1".into(),
        });
        Record::Configs(ConfigsRecord::of_broker(USED_FEATURES, used))
    }

    /// Whether the partition belongs to a mirror topic.
    pub(crate) fn is_mirror(&self, id: PartitionId) -> bool {
        self.topic_of(id).is_some_and(Topic::is_mirror)
    }

    /// Whether coordinators keep their state in the topic of this name, or will once it exists.
    pub(crate) fn is_coordinator_topic(&self, name: &str) -> bool {
        let is_of_user = || self.transactions.is_none() && self.names.contains_key(name);
        name == OFFSETS_TOPIC || (name == TRANSACTIONS_TOPIC && !is_of_user())
    }

    /// Looks up the topic that a request names: by id if `by_id` is set or the id is not zero, and else by name.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_ID for a lookup by id, and UNKNOWN_TOPIC_OR_PARTITION for one by name.
    pub fn resolve(&self, topic: &TopicRef, by_id: bool) -> Result<(Uuid, &Topic), ErrorCode> {
        if by_id || !topic.id.is_zero() {
            let known = self.topics.get(&topic.id);
            return Ok((topic.id, known.ok_or(ErrorCode::UnknownTopicId)?));
        }
        self.named(&topic.name)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Returns the configs that are set for all brokers.
    pub fn cluster_configs(&self) -> &[ConfigEntry] {
        &self.cluster_configs
    }

    /// Returns the configs that are set only for the broker with this id.
    pub fn broker_configs(&self, id: &str) -> &[ConfigEntry] {
        self.broker_configs.get(id).map_or(&[], |it| it)
    }

    /// Returns the configs that are set on groups, by group id.
    pub fn group_configs(&self) -> &BTreeMap<String, Vec<ConfigEntry>> {
        &self.group_configs
    }

    /// Returns the topic names by their folded form. See [`fold_name`].
    pub fn folded(&self) -> &BTreeMap<String, String> {
        &self.folded
    }

    /// Returns the number of partitions of all topics.
    pub fn partitions(&self) -> u64 {
        self.partitions
    }

    /// Returns the approximate bytes of the records of all topics, broker configs and group configs.
    pub fn topic_bytes(&self) -> u64 {
        self.topic_bytes
    }

    /// The users, ACLs, quotas and authorizer mode.
    pub fn security(&self) -> &Security {
        &self.security
    }

    /// The topic a partition belongs to, if both exist.
    pub fn topic_of(&self, id: PartitionId) -> Option<&Topic> {
        self.topics
            .get(&id.topic)
            .filter(|topic| id.index < topic.partitions())
    }

    /// Returns the state of a partition, if it exists.
    pub fn partition(&self, id: PartitionId) -> Option<&PartitionState> {
        let ranges = &self.topics.get(&id.topic)?.ranges;
        // With several brokers, adjacent partitions differ, so each range usually has one partition.
        let own = ranges.get(id.index as usize);
        own.filter(|it| it.first == id.index)
            .or_else(|| ranges.get(ranges.partition_point(|it| it.end() <= id.index)))
            .map(|it| &it.state)
    }

    /// The state of a partition by the index in a request, which may be negative.
    pub(crate) fn partition_at(&self, topic: Uuid, index: i32) -> Option<&PartitionState> {
        let index = index as u32;
        self.partition(PartitionId { topic, index })
    }

    /// Applies records that end at `offset`. This cannot fail, because a record in the log can no longer be refused. A
    /// record that restates the current state changes nothing.
    pub fn apply(&mut self, records: &[Record], offset: i64) {
        self.offset = offset;
        if !records.iter().all(Record::is_pointer) {
            self.changed_at = Hint(offset);
        }
        for record in records {
            match record {
                Record::RegisterBroker(broker) => self.register(broker),
                Record::ProducerIds(ids) => self.next_producer_id = ids.next,
                Record::Topic(record) => self.set_topic(record),
                Record::Partitions(range) => {
                    let topic = self.topics.get_mut(&range.topic);
                    if let Some(topic) = topic.filter(|it| range.first <= it.partitions()) {
                        self.partitions +=
                            u64::from(range.end().saturating_sub(topic.partitions()));
                        topic.set(range);
                    }
                }
                Record::RemoveTopic(topic) => {
                    self.archives.topic_removed(topic.id);
                    let removed = self.remove_topic(topic.id);
                    let ranges = removed.iter().flat_map(|it| &it.ranges);
                    let epochs = ranges.map(|it| it.state.leader_epoch);
                    self.raise_deleted_epoch(epochs.max().unwrap_or(0));
                }
                Record::DeletedEpoch(record) => self.raise_deleted_epoch(record.leader_epoch),
                Record::Transactions(record) => self.transactions = Some(record.clone()),
                Record::Configs(record) => self.set_configs(record),
                Record::Member(member) => drop(self.members.insert(member.node, member.clone())),
                Record::Controller(record) => self.controller = Some(record.clone()),
                Record::Level(record) => {
                    self.level = (record.level > 1).then(|| record.clone());
                    self.raise_deleted_epoch(0);
                    // The snapshots of a lower level cannot hold these fields.
                    for it in self
                        .topics
                        .values_mut()
                        .filter(|_| record.level < GROWTH_SINCE)
                    {
                        it.record.has_default_factor = false;
                        it.record.is_shrunk = false;
                    }
                }
                Record::Unregister(record) => {
                    self.members.remove(&record.node);
                    self.brokers.remove(&record.node);
                    let name = record.node.0.to_string();
                    self.set_configs(&ConfigsRecord::of_broker(&name, Vec::new()));
                    // The operator had to take replicas away to remove this node, so that was no choice for later.
                    if self.members.values().filter(|it| it.is_broker).count() < DEFAULT_REPLICAS {
                        (self.topics.values_mut()).for_each(|it| it.record.is_shrunk = false);
                    }
                }
                Record::Credential(_)
                | Record::RemoveCredential(_)
                | Record::SaltKey(_)
                | Record::Acl(_)
                | Record::RemoveAcl(_)
                | Record::Quota(_)
                | Record::Authorizer(_) => self.security.apply(record),
            }
        }
    }

    /// Raises the remembered epoch of deleted topics. A lower feature level resets it, as its snapshots cannot hold it.
    fn raise_deleted_epoch(&mut self, epoch: i32) {
        self.deleted_epoch = match self.level() {
            ..DELETED_EPOCH_SINCE => 0,
            _ => self.deleted_epoch.max(epoch),
        };
    }

    /// Registers a start, and raises the epochs of the partitions that the broker leads: no leader resumes an epoch
    /// (KAFKA-10527). The new epochs are at least its start counter, so that holds even if older metadata was restored.
    fn register(&mut self, broker: &RegisterBrokerRecord) {
        if self.brokers.insert(broker.node, broker.clone()).as_ref() == Some(broker) {
            return;
        }
        for topic in self.topics.values_mut() {
            let states = topic.ranges.iter_mut().map(|it| &mut it.state);
            for state in states.filter(|it| it.leader == broker.node) {
                state.leader_epoch = state.leader_epoch.saturating_add(1).max(broker.incarnation);
                state.partition_epoch = state.partition_epoch.saturating_add(1);
            }
            join(&mut topic.ranges);
        }
    }

    fn set_topic(&mut self, record: &TopicRecord) {
        let ranges = self.remove_topic(record.id).map(|before| before.ranges);
        let topic = Topic {
            record: record.clone(),
            effective: TopicConfig::of(record, &self.cluster_configs),
            is_mirror: record.is_mirror(),
            ranges: ranges.unwrap_or_default(),
        };
        self.names.insert(record.name.clone(), record.id);
        self.folded
            .insert(fold_name(&record.name), record.name.clone());
        self.partitions += u64::from(topic.partitions());
        self.topic_bytes += topic.bytes();
        self.topics.insert(record.id, topic);
    }

    fn set_configs(&mut self, record: &ConfigsRecord) {
        if record.is_of_archives() {
            let partitions_of = |id| self.topics.get(&id).map_or(0, Topic::partitions);
            return self.archives.apply(record, partitions_of);
        }
        let configs = record.configs.clone();
        let named = match record.resource_type {
            RESOURCE_BROKER => &mut self.broker_configs,
            _ => &mut self.group_configs,
        };
        let name = &record.name;
        let before = match record.resource_type {
            RESOURCE_BROKER if record.name.is_empty() => {
                for topic in self.topics.values_mut() {
                    topic.effective = TopicConfig::of(&topic.record, &configs);
                }
                Some(std::mem::replace(&mut self.cluster_configs, configs))
            }
            _ if configs.is_empty() => named.remove(name),
            _ => named.insert(name.clone(), configs),
        };
        let bytes = |configs: &[ConfigEntry]| {
            if configs.is_empty() {
                0
            } else {
                ConfigEntry::bytes(name, configs)
            }
        };
        self.topic_bytes =
            self.topic_bytes + bytes(&record.configs) - bytes(&before.unwrap_or_default());
    }

    fn remove_topic(&mut self, id: Uuid) -> Option<Topic> {
        let topic = self.topics.remove(&id)?;
        self.names.remove(topic.name());
        self.folded.remove(&fold_name(topic.name()));
        self.partitions -= u64::from(topic.partitions());
        self.topic_bytes -= topic.bytes();
        Some(topic)
    }

    /// Checks a loaded image, and describes anything that this build cannot have written. An unknown config would
    /// otherwise fall back to its default silently, and `compact` would become `delete`.
    pub fn fault(&self) -> Option<String> {
        // The first record of the log registers a broker, and so does the first record of a snapshot.
        if self.offset > 0 && self.brokers.is_empty() {
            return Some(
                "the metadata's first records are missing, and no snapshot holds them".into(),
            );
        }
        if let Some(fault) = self.archives.fault() {
            return Some(fault);
        }
        if !(0..=i64::MAX / 2).contains(&self.next_producer_id) {
            return Some(format!("the next producer id is {}", self.next_producer_id));
        }
        if self.partitions > PARTITIONS_READ_MAX {
            return Some(format!("there are {} partitions", self.partitions));
        }
        let named = |(id, topic): (&Uuid, &Topic)| self.names.get(topic.name()) == Some(id);
        if self.names.len() != self.topics.len() || !self.topics.iter().all(named) {
            return Some("a name has two topics, or a topic two names".into());
        }
        let is_known = |it: &&ConfigEntry| {
            TopicConfig::is_default(it)
                || super::throttles::is_rate(&it.key)
                || balancing::is_of_cluster(&it.key)
                || is_cluster_config(&it.key)
        };
        if let Some(ConfigEntry { key, value }) =
            self.cluster_configs.iter().find(|it| !is_known(it))
        {
            return Some(format!(
                "the config {key}={value} of all brokers is unknown to this build"
            ));
        }
        let mut configs = self
            .topics
            .values()
            .flat_map(|topic| topic.configs().iter().map(|it| (topic.name(), it)));
        configs.find_map(|(name, ConfigEntry { key, value })| {
            let error = TopicConfig::default().set(key, value).err()?;
            Some(format!(
                "topic '{name}': config {key}={value} is unknown to this build: {error}"
            ))
        })
    }

    /// Adds a topic, for unit tests.
    #[cfg(test)]
    pub(crate) fn add_topic(&mut self, id: Uuid, name: &str, count: u32) {
        let topic = TopicRecord {
            id,
            name: name.into(),
            configs: Vec::new(),
            ..TopicRecord::default()
        };
        let range = PartitionsRecord {
            topic: id,
            count,
            ..Default::default()
        };
        self.apply(
            &[Record::Topic(topic), Record::Partitions(range)],
            self.offset,
        );
    }

    /// Returns the records that rebuild this image, for a snapshot.
    pub fn records(&self) -> Vec<Record> {
        let mut records =
            Vec::from_iter(self.brokers.values().cloned().map(Record::RegisterBroker));
        records.extend(self.members.values().cloned().map(Record::Member));
        records.extend(self.level.clone().map(Record::Level));
        let leader_epoch = self.deleted_epoch;
        records.extend(
            (leader_epoch > 0).then_some(Record::DeletedEpoch(DeletedEpochRecord { leader_epoch })),
        );
        records.extend(self.transactions.clone().map(Record::Transactions));
        let next = self.next_producer_id;
        records.push(Record::ProducerIds(ProducerIdsRecord { next }));
        let of_groups = self.group_configs.iter().map(|(id, set)| ConfigsRecord {
            resource_type: RESOURCE_GROUP,
            name: id.clone(),
            configs: set.clone(),
        });
        let of_brokers = self
            .broker_configs
            .iter()
            .map(|(id, set)| ConfigsRecord::of_broker(id, set.clone()));
        let of_cluster = ConfigsRecord::of_broker("", self.cluster_configs.clone());
        let all = of_groups.chain(of_brokers).chain([of_cluster]);
        records.extend(all.filter(|it| !it.configs.is_empty()).map(Record::Configs));
        for topic in self.topics.values() {
            records.push(Record::Topic(topic.record.clone()));
            records.extend(topic.ranges.iter().cloned().map(Record::Partitions));
        }
        records.extend(self.archives.records());
        records.extend(self.security.records());
        records.extend(self.controller.clone().map(Record::Controller));
        records
    }
}

#[cfg(test)]
mod tests;
