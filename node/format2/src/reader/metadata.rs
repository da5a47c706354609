//! Rebuilds the topics and the broker's state by replaying the metadata records in shard 0's format 2 journal.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, Bytes};
use seedlog_core::ids::{PartitionId, Uuid};

use super::error::ReplayError;
use super::fields::{Malformed, array, text, uuid};
use super::frame::MetadataBatch;

/// In version 8, a directory name has at most this many characters of the topic name.
const NAME_IN_DIR_MAX: usize = 80;

#[derive(Debug)]
pub struct Topic {
    pub name: String,
    pub partitions: u32,
    /// The configs that were set.
    pub configs: BTreeMap<String, String>,
}

#[derive(Debug, Default)]
pub struct Metadata {
    /// The number of starts so far, which is also the leader epoch of every partition.
    pub incarnation: i32,
    /// The number of journals that may hold data; 0 until the first start has completed.
    pub journals: u16,
    pub next_producer_id: i64,
    pub topics: BTreeMap<Uuid, Topic>,
    /// Topics whose deletion is still in the journal.
    removed: BTreeSet<Uuid>,
    /// The offset of the next batch; `None` before the first.
    offset: Option<i64>,
    /// Whether earlier records have left the journal without a snapshot to replace them yet.
    awaits_snapshot: bool,
}

/// Formats a topic id as it appears in directory names.
pub fn hex(id: Uuid) -> String {
    format!("{:032x}", u128::from_be_bytes(id.0))
}

/// A partition's directory name that is short enough for every file system.
pub fn short_dir_name(topic: &str, id: PartitionId) -> String {
    format!("{topic:.NAME_IN_DIR_MAX$}-{}.{}", id.index, hex(id.topic))
}

impl Metadata {
    pub(super) fn replay(&mut self, batch: MetadataBatch) -> Result<(), ReplayError> {
        let MetadataBatch {
            offset,
            is_snapshot,
            mut records,
        } = batch;
        match self.offset {
            _ if is_snapshot => (self.topics, self.awaits_snapshot) = (BTreeMap::new(), false),
            None => self.awaits_snapshot = offset > 0,
            Some(next) if next == offset => {}
            Some(next) => return Err(ReplayError::MetadataOrder { offset, next }),
        }
        self.offset = Some(offset + i64::from(!is_snapshot));
        while !records.is_empty() {
            self.apply(&mut records)
                .map_err(|_| ReplayError::MalformedRecord)?;
        }
        Ok(())
    }

    /// Takes the next record from `bytes`.
    fn apply(&mut self, bytes: &mut Bytes) -> Result<(), Malformed> {
        match (bytes.try_get_u8()?, bytes.try_get_u8()?) {
            (1, 1) => self.incarnation = bytes.try_get_i32()?,
            (2, 1) => self.next_producer_id = bytes.try_get_i64()?,
            (3, 1) => {
                let id = uuid(bytes)?;
                let topic = Topic {
                    name: text(bytes)?,
                    partitions: bytes.try_get_u32()?,
                    configs: BTreeMap::from_iter(array(bytes, |it| Ok((text(it)?, text(it)?)))?),
                };
                self.topics.insert(id, topic);
            }
            (4, 1) => {
                let (id, total) = (uuid(bytes)?, bytes.try_get_u32()?);
                if let Some(topic) = self.topics.get_mut(&id) {
                    topic.partitions = total;
                }
            }
            (5, 1) => {
                let id = uuid(bytes)?;
                self.topics.remove(&id);
                self.removed.insert(id);
            }
            (6, 1) => (self.journals, _) = (bytes.try_get_u16()?, bytes.try_get_u16()?),
            _ => return Err(Malformed),
        }
        Ok(())
    }

    /// Whether the replay has seen the metadata from its beginning, or from a snapshot.
    pub(super) fn is_whole(&self) -> bool {
        !self.awaits_snapshot
    }

    pub fn has(&self, id: PartitionId) -> bool {
        let topic = self.topics.get(&id.topic);
        topic.is_some_and(|it| id.index < it.partitions)
    }

    /// Absence alone proves no deletion, because an older journal may have been restored. The proof is the record of
    /// the deletion, or metadata that is newer than the offset at which the topic was `seen`.
    pub(super) fn has_deleted(&self, topic: Uuid, seen: Option<i64>) -> bool {
        let is_newer = seen.is_some() && self.offset > seen;
        !self.topics.contains_key(&topic) && (self.removed.contains(&topic) || is_newer)
    }

    /// Whether a directory named `NAME-INDEX.ID` belongs to an existing topic. Version 4 has only 8 digits of the id.
    pub(super) fn has_partition_named(&self, name: &str) -> bool {
        let digits = name.rsplit_once('.').map_or("", |it| it.1);
        let first = u128::from_str_radix(&format!("{digits:0<32}"), 16).ok();
        let next = first.and_then(|it| self.topics.range(Uuid(it.to_be_bytes())..).next());
        next.is_some_and(|(id, _)| digits.len() >= 8 && hex(*id).starts_with(digits))
    }
}
