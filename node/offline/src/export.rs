//! Finds the topics of a stopped data directory and reads their batches, for `seedlog export`.
//!
//! The directory may be damaged. Whatever can be read is offered, and everything else is named.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use seedlog_core::batch::BatchHeader;
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::image::Image;
use seedlog_core::log::Log;
use seedlog_core::shard::Shard;
use seedlog_disk::data_dir::{DataDir, Format};
use seedlog_format2::reader;

use crate::check::offline_broker::OfflineBroker;
use crate::check::{CheckError, Fault, Refusal, metadata, old_format, replicas};
use crate::outcomes::{Outcome, Outcomes};

/// A topic, and those of its partitions that the directory holds.
#[derive(Debug, Default)]
pub struct Topic {
    /// Unique in the directory. It is `NAME.ID` for a deleted topic, and for an unknown one whose name is taken.
    pub name: String,
    /// The number of partitions in the whole cluster; `None` if the metadata does not have the topic.
    pub partition_count: Option<u32>,
    /// The metadata proves that the topic was deleted, but the broker had not removed its logs yet.
    pub is_deleted: bool,
    pub partitions: BTreeMap<u32, Partition>,
}

/// One replica.
#[derive(Clone, Copy, Debug)]
pub struct Partition {
    id: PartitionId,
    pub start: i64,
    pub end: i64,
    /// The records from this offset on may never have been committed.
    pub high_watermark: i64,
    /// The replica had left the ISR, so it may lack acknowledged records.
    pub is_out_of_sync: bool,
    /// The records from this offset up to `start` are only in the remote store.
    pub archive_start: Option<i64>,
}

/// What a directory holds.
#[derive(Debug, Default)]
pub struct Catalog {
    pub topics: BTreeMap<Uuid, Topic>,
    /// Damage outside the topics' logs. Whole partitions may be missing because of it.
    pub damage: Vec<String>,
    /// Other lines for the operator.
    pub remarks: Vec<String>,
}

enum Logs {
    Current(Box<OfflineBroker>, BTreeMap<PartitionId, Log>),
    Format2(BTreeMap<PartitionId, reader::Log>),
}

/// A stopped data directory. It is locked against brokers until this is dropped.
pub struct Source {
    data_dir: DataDir,
    logs: Logs,
}

impl Source {
    /// Recovers the directory in memory.
    pub fn open(data: &Path) -> Result<(Source, Catalog), CheckError> {
        let (data_dir, _) = DataDir::open_read_only(data)?;
        let (logs, mut catalog) = match data_dir.format {
            Format::Current => open_current(&data_dir)?,
            Format::Two => open_format_2(&data_dir)?,
            Format::Migrating => return Err(CheckError::Migrating(data_dir.path)),
        };
        catalog.make_names_unique();
        Ok((Source { data_dir, logs }, catalog))
    }

    /// Passes each intact batch of a partition to `take`, with what became of its transaction. Returns the ranges that
    /// cannot be read.
    pub fn each_batch<E>(
        &mut self,
        partition: &Partition,
        mut take: impl FnMut(&BatchHeader, Bytes, Outcome) -> Result<(), E>,
    ) -> Result<Vec<Fault>, E> {
        let id = &partition.id;
        match &mut self.logs {
            Logs::Current(broker, logs) => {
                let mut outcomes = Outcomes::new(&logs[id]);
                replicas::each_batch_with_disk(
                    &logs[id],
                    &mut broker.disk,
                    |header, batch, disk| take(header, batch, outcomes.of(header, disk)),
                )
            }
            Logs::Format2(logs) => {
                old_format::each_batch(&self.data_dir.path, &logs[id], |header, batch| {
                    take(header, batch, Outcome::Committed)
                })
            }
        }
    }

    /// The system's messages for the reads that have failed.
    pub fn read_errors(&self) -> Vec<String> {
        match &self.logs {
            Logs::Current(broker, _) => broker.disk.errors.iter().cloned().collect(),
            Logs::Format2(_) => Vec::new(),
        }
    }
}

impl Catalog {
    fn add_known(&mut self, id: Uuid, name: &str, partition_count: u32) {
        let topic = self.topics.entry(id).or_default();
        (topic.name, topic.partition_count) = (name.into(), Some(partition_count));
    }

    /// Adds a replica. If the metadata lacks its topic, the name comes from its directory, `topics/NAME-INDEX.ID`.
    fn add(&mut self, dir: &str, partition: Partition) -> &mut Topic {
        let topic = self.topics.entry(partition.id.topic).or_insert_with(|| {
            let file_name = dir.rsplit_once('/').map_or(dir, |it| it.1);
            Topic {
                name: file_name
                    .rsplit_once('-')
                    .map_or(file_name, |it| it.0)
                    .into(),
                ..Topic::default()
            }
        });
        topic.partitions.insert(partition.id.index, partition);
        topic
    }

    fn make_names_unique(&mut self) {
        let mut uses: BTreeMap<String, usize> = BTreeMap::new();
        for topic in self.topics.values() {
            *uses.entry(topic.name.clone()).or_default() += 1;
        }
        for (id, topic) in &mut self.topics {
            if topic.is_deleted || (topic.partition_count.is_none() && uses[&topic.name] > 1) {
                topic.name += &format!(".{:032x}", u128::from_be_bytes(id.0));
            }
        }
    }
}

fn open_current(data_dir: &DataDir) -> Result<(Logs, Catalog), CheckError> {
    let (mut broker, refusals) = OfflineBroker::salvage(data_dir)?;
    let mut catalog = Catalog {
        damage: refusals.iter().map(Refusal::to_string).collect(),
        remarks: broker.remarks(),
        ..Catalog::default()
    };
    broker.disk.errors.clear();
    let (image, faults) = match broker.shards.iter().find_map(Shard::metadata_replica) {
        Some(replica) => metadata::replay(replica.log(), &mut broker.disk),
        None => (Image::NONE, Vec::new()),
    };
    for Fault { from, to, reason } in &faults {
        let last = to - 1;
        (catalog.damage).push(format!(
            "the metadata log, offsets {from} to {last}: {reason}"
        ));
    }
    for (id, topic) in image.topics() {
        catalog.add_known(*id, topic.name(), topic.partitions());
    }
    let mut logs: BTreeMap<PartitionId, Log> = BTreeMap::new();
    for replica in broker.shards.iter().flat_map(Shard::replicas) {
        let log = replica.log();
        // A partition that was moving to another shard is in two journals.
        if logs.get(&log.id()).is_some_and(|it| it.end() >= log.end()) {
            continue;
        }
        let topic = catalog.add(log.dir(), partition_of(log, &image, data_dir.stamp.node));
        // As in the broker, only metadata that is as new as the topic's last sighting proves a deletion.
        let is_newer = (0..=image.offset()).contains(&log.topic_seen_at());
        topic.is_deleted |= topic.partition_count.is_none() && faults.is_empty() && is_newer;
        logs.insert(log.id(), log.clone());
    }
    broker.shards.clear();
    Ok((Logs::Current(Box::new(broker), logs), catalog))
}

fn partition_of(log: &Log, image: &Image, me: NodeId) -> Partition {
    let state = image.partition(log.id());
    // The batches of a partition without other replicas are committed once they are durable.
    let is_sole = state.is_some_and(|it| it.replicas == [me]);
    Partition {
        id: log.id(),
        start: log.start(),
        end: log.end(),
        high_watermark: if is_sole { log.end() } else { log.committed() },
        is_out_of_sync: state.is_some_and(|it| !it.isr.contains(&me) && !it.elr.contains(&me)),
        archive_start: image
            .archives()
            .pointer(log.id())
            .map(|it| it.start)
            .filter(|it| *it < log.start()),
    }
}

fn open_format_2(data_dir: &DataDir) -> Result<(Logs, Catalog), CheckError> {
    let old = reader::read(&data_dir.path, &data_dir.stamp, 0).map_err(Refusal::from)?;
    let mut catalog = Catalog {
        remarks: old.warnings,
        ..Catalog::default()
    };
    for (id, topic) in &old.metadata.topics {
        catalog.add_known(*id, &topic.name, topic.partitions);
    }
    for (id, log) in &old.logs {
        let partition = Partition {
            id: *id,
            start: log.start,
            end: log.end,
            high_watermark: log.end,
            is_out_of_sync: false,
            archive_start: None,
        };
        catalog.add(&log.dir, partition);
    }
    Ok((Logs::Format2(old.logs), catalog))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_of_different_topics_never_share_a_name() {
        let mut catalog = Catalog::default();
        catalog.add_known(Uuid([1; 16]), "a-1", 1);
        for (byte, name) in [(1, "a-1"), (2, "a-1"), (3, "b"), (4, "c")] {
            let partition = Partition {
                id: PartitionId {
                    topic: Uuid([byte; 16]),
                    index: 0,
                },
                start: 0,
                end: 0,
                high_watermark: 0,
                is_out_of_sync: false,
                archive_start: None,
            };
            catalog
                .add(&format!("topics/{name}-0.ff"), partition)
                .is_deleted = name == "c";
        }
        catalog.make_names_unique();
        let with_id = |name: &str, byte: &str| format!("{name}.{}", byte.repeat(16));
        assert_eq!(
            Vec::from_iter(catalog.topics.into_values().map(|it| it.name)),
            [
                "a-1".into(),
                with_id("a-1", "02"),
                "b".into(),
                with_id("c", "04")
            ]
        );
    }
}
