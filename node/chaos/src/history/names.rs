//! The partitions, groups and transactional ids that the history tracks, within one budget of memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seedlog_core::api::{MetadataResponse, TopicRef};
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::TopicPartition;

pub type Name = Arc<str>;
pub type Partition = Arc<TopicPartition>;

const BUDGET_BYTES: usize = 64 << 20;
/// The most that the history keeps for one partition.
const PARTITION_BYTES: usize = 5 << 10;
/// The same for any other entry, without its name.
const ENTRY_BYTES: usize = 256;

#[derive(Clone, Debug, Default)]
pub struct Names {
    names: BTreeSet<Name>,
    partitions: BTreeSet<Partition>,
    topics: BTreeMap<Uuid, String>,
    /// It never falls. A partition that was tracked only from some time on would seem to have unsent records.
    spent_bytes: usize,
}

impl Names {
    /// Whether something was left untracked.
    pub fn is_full(&self) -> bool {
        self.spent_bytes > BUDGET_BYTES
    }

    /// Charges for a new entry with this many bytes of its own. Returns whether it may be kept.
    pub(super) fn admits(&mut self, bytes: usize) -> bool {
        self.spent_bytes = self.spent_bytes.saturating_add(ENTRY_BYTES + bytes);
        !self.is_full()
    }

    pub(super) fn name(&mut self, text: &str) -> Option<Name> {
        if !self.names.contains(text) && self.admits(text.len()) {
            self.names.insert(text.into());
        }
        self.names.get(text).cloned()
    }

    pub(super) fn partition(&mut self, topic: &TopicRef, index: i32) -> Option<Partition> {
        let name = if topic.id.is_zero() {
            &topic.name
        } else {
            self.topics.get(&topic.id)?
        };
        let key = TopicPartition::new(name, index);
        if !self.partitions.contains(&key) && self.admits(PARTITION_BYTES + key.topic.len()) {
            self.partitions.insert(Arc::new(key.clone()));
        }
        self.partitions.get(&key).cloned()
    }

    pub(super) fn partition_by_id(&mut self, id: Uuid, index: i32) -> Option<Partition> {
        let name = String::new();
        self.partition(&TopicRef { name, id }, index)
    }

    /// The partitions that clients have written, read or committed.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.iter()
    }

    /// A client learns each topic id from such a response before it uses the id.
    pub(super) fn learn(&mut self, metadata: &MetadataResponse) {
        for topic in metadata.topics.iter().filter(|it| !it.name().is_empty()) {
            if !self.topics.contains_key(&topic.id) && self.admits(topic.name().len()) {
                self.topics.insert(topic.id, topic.name().into());
            }
        }
    }

    pub fn topic_of(&self, id: Uuid) -> Option<String> {
        self.topics.get(&id).cloned()
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.partitions.retain(|it| it.topic != topic);
    }
}
