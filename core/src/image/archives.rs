//! The archives of tiered topics, and their pointers.
//!
//! [`Record`] is released, and can get no further variant. So these facts travel in [`ConfigsRecord`]s of two resource
//! types that no request can name. Only this file knows that.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::pointer::{Fork, Pointer};
use super::record::{
    ConfigEntry, ConfigsRecord, RESOURCE_ARCHIVE, RESOURCE_POINTER, Record, value_of,
};
use crate::ids::{PartitionId, Uuid};

/// The name of the record of [`Archives::adoption`].
const ADOPTION: &str = "adoption";
/// The key of a pointer's text in its record.
const POINTER_VERSION: &str = "1";
/// An upper bound of the size of a pointer's record, and of an archive's.
pub(crate) const POINTER_BYTES: u64 = 450;

fn hex(id: Uuid) -> String {
    format!("{:032x}", u128::from_be_bytes(id.0))
}

fn from_hex(text: &str) -> Option<Uuid> {
    let id = Uuid(u128::from_str_radix(text, 16).ok()?.to_be_bytes());
    (hex(id) == text).then_some(id)
}

/// The name of an archive in the remote store: `CLUSTER/ARCHIVE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ArchiveName {
    cluster: String,
    id: Uuid,
}

impl ArchiveName {
    /// The name of an archive of this cluster.
    pub fn new(cluster: Uuid, id: Uuid) -> ArchiveName {
        let cluster = cluster.to_base64();
        ArchiveName { cluster, id }
    }

    /// Parses `CLUSTER/ARCHIVE`.
    pub fn parse(text: &str) -> Option<ArchiveName> {
        let (cluster, id) = text.split_once('/')?;
        let is_base64 = |it: u8| it.is_ascii_alphanumeric() || b"-_".contains(&it);
        (cluster.len() == 22 && cluster.bytes().all(is_base64)).then_some(ArchiveName {
            cluster: cluster.into(),
            id: from_hex(id)?,
        })
    }

    /// The texts `CLUSTER` and `ARCHIVE`.
    pub(crate) fn parts(&self) -> (&str, String) {
        (&self.cluster, hex(self.id))
    }

    /// The id of the archive.
    pub fn id(&self) -> Uuid {
        self.id
    }
}

impl fmt::Display for ArchiveName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.cluster, hex(self.id))
    }
}

/// The archive from which a topic was restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub name: ArchiveName,
    /// Each partition adopts the newest fork that began before this time.
    pub before_ms: u64,
    /// The number of partitions that were restored. Those that are added later begin empty.
    pub partitions: u32,
}

/// A topic's records in the remote store, from the moment at which tiering was turned on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Archive {
    id: Uuid,
    /// Zero once the archive is deleted.
    topic: Uuid,
    source: Option<Source>,
    pointers: BTreeMap<u32, Pointer>,
}

impl Archive {
    pub(crate) fn new(id: Uuid, topic: Uuid, source: Option<Source>) -> Archive {
        Archive {
            id,
            topic,
            source,
            pointers: BTreeMap::new(),
        }
    }

    /// The id, which is part of each key.
    pub fn id(&self) -> Uuid {
        self.id
    }

    /// A partition's pointer; `None` until its leader has committed the first.
    pub fn pointer(&self, partition: u32) -> Option<&Pointer> {
        self.pointers.get(&partition)
    }

    pub(crate) fn pointers(&self) -> impl Iterator<Item = (u32, &Pointer)> {
        self.pointers.iter().map(|(partition, it)| (*partition, it))
    }

    /// Whether its topic is gone or no longer tiered, so that the controller empties it.
    pub fn is_deleted(&self) -> bool {
        self.topic.is_zero()
    }

    pub(crate) fn source(&self) -> Option<&Source> {
        self.source.as_ref()
    }

    /// See [`Pointer::awaits_adoption`]. The partitions of a restored topic begin that way.
    pub fn awaits_adoption(&self, partition: u32) -> bool {
        let pointer = self.pointer(partition);
        let is_restored = self
            .source
            .as_ref()
            .is_some_and(|it| partition < it.partitions);
        pointer.map_or(is_restored, |it| it.awaits_adoption)
    }

    /// The highest number of the source's objects and pages that a partition may borrow; 0 if it borrows none.
    fn borrowed_number(&self, partition: u32) -> u64 {
        let is_restored = self.source().is_some_and(|it| partition < it.partitions);
        // One without a pointer has yet to adopt an index, or is deleted and may have lent the objects on.
        let pointer = self.pointer(partition);
        pointer.map_or(if is_restored { u64::MAX } else { 0 }, |it| {
            it.adopted_number
        })
    }

    /// The source, while any partition borrows from it.
    fn lender(&self) -> Option<Uuid> {
        let source = self.source()?;
        let borrows = (0..source.partitions).any(|it| self.borrowed_number(it) > 0);
        borrows.then_some(source.name.id)
    }

    fn await_adoption(&mut self, partitions: u32) {
        for partition in 0..partitions {
            if !self.awaits_adoption(partition) {
                let pointer = self.pointers.entry(partition);
                pointer
                    .or_insert(Pointer::empty(Fork::default(), 0))
                    .awaits_adoption = true;
            }
        }
    }

    /// The record that creates the archive.
    pub(crate) fn record(&self) -> Record {
        let source = self.source.iter().flat_map(|it| {
            [
                ("source", it.name.to_string()),
                ("before", it.before_ms.to_string()),
                ("partitions", it.partitions.to_string()),
            ]
        });
        let fields = [("topic", hex(self.topic))].into_iter().chain(source);
        carrier(RESOURCE_ARCHIVE, hex(self.id), fields)
    }

    /// The record that marks the archive as deleted.
    pub(crate) fn deletion(&self) -> Record {
        Archive::new(self.id, Uuid::ZERO, self.source.clone()).record()
    }

    /// The record that forgets the archive, once it is empty.
    pub(crate) fn removal(&self) -> Record {
        carrier(RESOURCE_ARCHIVE, hex(self.id), [])
    }

    /// The record that sets a partition's pointer.
    pub(crate) fn pointer_record(&self, partition: u32, pointer: &Pointer) -> Record {
        let name = format!("{}/{partition}", hex(self.id));
        carrier(
            RESOURCE_POINTER,
            name,
            [(POINTER_VERSION, pointer.to_string())],
        )
    }
}

fn carrier(
    resource_type: i8,
    name: String,
    fields: impl IntoIterator<Item = (&'static str, String)>,
) -> Record {
    let entry = |(key, value): (&str, String)| ConfigEntry {
        key: key.into(),
        value,
    };
    Record::Configs(ConfigsRecord {
        resource_type,
        name,
        configs: fields.into_iter().map(entry).collect(),
    })
}

fn pointer_name(record: &ConfigsRecord) -> Option<(Uuid, u32)> {
    let (archive, partition) = record.name.split_once('/')?;
    Some((from_hex(archive)?, partition.parse().ok()?))
}

impl Record {
    pub(crate) fn is_pointer(&self) -> bool {
        matches!(self, Record::Configs(it) if it.resource_type == RESOURCE_POINTER)
    }

    /// See [`Archives::adoption`].
    pub(crate) fn is_adoption(&self) -> bool {
        matches!(self, Record::Configs(it) if it.is_adoption())
    }
}

impl ConfigsRecord {
    fn is_adoption(&self) -> bool {
        self.resource_type == RESOURCE_ARCHIVE && self.name == ADOPTION
    }
}

/// All archives of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Archives {
    all: BTreeMap<Uuid, Archive>,
    /// The archive of each tiered topic.
    by_topic: BTreeMap<Uuid, Uuid>,
    /// The name of a record that this build cannot read.
    unreadable: Option<String>,
}

impl Archives {
    pub(super) const NONE: Archives = Archives {
        all: BTreeMap::new(),
        by_topic: BTreeMap::new(),
        unreadable: None,
    };

    /// All archives, including those that are deleted and not yet empty.
    pub fn iter(&self) -> impl Iterator<Item = &Archive> {
        self.all.values()
    }

    /// The archive of a tiered topic.
    pub fn of_topic(&self, topic: Uuid) -> Option<&Archive> {
        self.all.get(self.by_topic.get(&topic)?)
    }

    /// The pointer of a partition of a tiered topic.
    pub fn pointer(&self, id: PartitionId) -> Option<&Pointer> {
        self.of_topic(id.topic)?.pointer(id.index)
    }

    pub(crate) fn get(&self, id: Uuid) -> Option<&Archive> {
        self.all.get(&id)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = Uuid> + '_ {
        self.by_topic.keys().copied()
    }

    /// The archives that a topic has, or borrows from through any number of restores.
    fn needed(&self) -> BTreeSet<Uuid> {
        let mut needed = BTreeSet::new();
        for own in self.by_topic.values() {
            let mut next = Some(*own);
            while let Some(id) = next.filter(|it| needed.insert(*it)) {
                next = self.get(id).and_then(Archive::lender);
            }
        }
        needed
    }

    /// The archives that are deleted, and whose objects no restored topic borrows.
    pub(crate) fn to_empty(&self) -> impl Iterator<Item = Uuid> + '_ {
        let needed = self.needed();
        self.all
            .keys()
            .copied()
            .filter(move |it| !needed.contains(it))
    }

    /// The highest number of a partition's objects and pages that a restored topic may borrow; 0 if none does.
    pub(crate) fn borrowed_number(&self, archive: Uuid, partition: u32) -> u64 {
        let needed = LazyCell::new(|| self.needed());
        let borrowers = self
            .restored_from(archive)
            .filter(|it| needed.contains(&it.id));
        borrowers
            .map(|it| it.borrowed_number(partition))
            .max()
            .unwrap_or(0)
    }

    /// The archives of the topics that were restored from this one.
    pub(crate) fn restored_from(&self, archive: Uuid) -> impl Iterator<Item = &Archive> {
        self.iter()
            .filter(move |it| it.source().is_some_and(|it| it.name.id == archive))
    }

    /// The partition whose pointer this record sets.
    pub(crate) fn partition_of(&self, record: &ConfigsRecord) -> Option<PartitionId> {
        let record = Some(record).filter(|it| it.resource_type == RESOURCE_POINTER)?;
        let (archive, index) = pointer_name(record)?;
        let topic = self.get(archive)?.topic;
        Some(PartitionId { topic, index })
    }

    /// The record that makes every tiered partition await its adoption. A recovery appends it, because the lost metadata
    /// may have had later pointers.
    pub(crate) fn adoption(&self) -> Option<Record> {
        (!self.by_topic.is_empty()).then(|| carrier(RESOURCE_ARCHIVE, ADOPTION.into(), []))
    }

    /// `partitions_of` returns the number of partitions of a topic.
    pub(super) fn apply(&mut self, record: &ConfigsRecord, partitions_of: impl Fn(Uuid) -> u32) {
        if record.is_adoption() {
            return self
                .all
                .values_mut()
                .for_each(|it| it.await_adoption(partitions_of(it.topic)));
        }
        let applied = match record.resource_type {
            RESOURCE_POINTER => self.set_pointer(record),
            _ => self.set_archive(record),
        };
        if applied.is_none() {
            self.unreadable = Some(record.name.clone());
        }
    }

    fn set_pointer(&mut self, record: &ConfigsRecord) -> Option<()> {
        let (id, partition) = pointer_name(record)?;
        let pointer = Pointer::parse(value_of(&record.configs, POINTER_VERSION)?)?;
        // A node that reads a log from its start may meet a pointer before the snapshot with its archive.
        if let Some(archive) = self.all.get_mut(&id).filter(|it| !it.is_deleted()) {
            archive.pointers.insert(partition, pointer);
        }
        Some(())
    }

    fn set_archive(&mut self, record: &ConfigsRecord) -> Option<()> {
        let id = from_hex(&record.name)?;
        let before = self.all.remove(&id).unwrap_or_default();
        if self.by_topic.get(&before.topic) == Some(&id) {
            self.by_topic.remove(&before.topic);
        }
        if record.configs.is_empty() {
            return Some(());
        }
        let field = |key| value_of(&record.configs, key);
        let source = match field("source") {
            Some(name) => Some(Source {
                name: ArchiveName::parse(name)?,
                before_ms: field("before")?.parse().ok()?,
                partitions: field("partitions")?.parse().ok()?,
            }),
            None => None,
        };
        let mut archive = Archive::new(id, from_hex(field("topic")?)?, source);
        if !archive.is_deleted() {
            archive.pointers = before.pointers;
            self.by_topic.insert(archive.topic, id);
        }
        self.all.insert(id, archive);
        Some(())
    }

    pub(super) fn topic_removed(&mut self, topic: Uuid) {
        let id = self.by_topic.remove(&topic);
        if let Some(archive) = id.and_then(|it| self.all.get_mut(&it)) {
            *archive = Archive::new(archive.id, Uuid::ZERO, archive.source.take());
        }
    }

    pub(super) fn fault(&self) -> Option<String> {
        let name = self.unreadable.as_ref()?;
        Some(format!(
            "the record of the archive {name:?} is unknown to this build"
        ))
    }

    /// The records that rebuild this table.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        self.iter().flat_map(|archive| {
            let pointers = archive.pointers.iter();
            let pointers = pointers.map(|(partition, it)| archive.pointer_record(*partition, it));
            [archive.record()].into_iter().chain(pointers)
        })
    }
}
