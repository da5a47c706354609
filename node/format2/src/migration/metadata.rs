//! Converts the metadata of a format 2 data directory into the batches of a metadata log.

use bytes::Bytes;
use seedlog_base::logging::writer::log;
use seedlog_core::batch::{BatchHeader, BatchSpec, build_batch, place};
use seedlog_core::image::{
    ConfigEntry, Image, PartitionState, PartitionsRecord, ProducerIdsRecord, Record,
    RegisterBrokerRecord, TopicRecord, encode_records,
};
use seedlog_disk::data_dir::Stamp;
use tracing::Level;

use super::error::MigrationError;
use crate::reader::Contents;

const RECORDS_PER_BATCH: usize = 256;
/// Format 2 took 64 bits for these configs, and Kafka takes 32.
const INT_CONFIGS: [&str; 2] = ["segment.bytes", "max.message.bytes"];

/// The records that a standalone directory with these topics would hold.
pub struct MetadataLog {
    batches: Vec<(BatchHeader, Bytes)>,
    end: i64,
    epoch: i32,
}

impl MetadataLog {
    /// Builds the log. Fails if recovery would refuse its records.
    pub fn of(old: &Contents, stamp: &Stamp, now_ms: i64) -> Result<MetadataLog, MigrationError> {
        let led = old.logs.values().filter_map(|it| it.epochs.last());
        let epoch = led.fold(old.metadata.incarnation.max(1), |all, it| all.max(it.0));
        let records = records(old, stamp, epoch);
        let (mut image, end) = (Image::default(), records.len() as i64);
        image.apply(&records, end);
        if let Some(fault) = image.fault() {
            return Err(MigrationError::Invalid {
                path: "journal/shard-0.ring".into(),
                fault: fault.to_string(),
            });
        }
        let bases = (0..).step_by(RECORDS_PER_BATCH);
        let batches = records.chunks(RECORDS_PER_BATCH).zip(bases);
        let batches = batches.map(|(records, base)| {
            let values = Vec::from_iter(records.chunks(1).map(encode_records));
            let pairs = Vec::from_iter(values.iter().map(|it| (None, &it[..])));
            let batch = build_batch(BatchSpec::plain(now_ms), &pairs);
            let (header, front, rest) = place(&batch, base, epoch, None);
            (header, [front, rest].concat().into())
        });
        Ok(MetadataLog {
            batches: batches.collect(),
            end,
            epoch,
        })
    }

    pub fn batches(&self) -> &[(BatchHeader, Bytes)] {
        &self.batches
    }

    /// The broker's last incarnation, and the last leader epoch of every log. The next start raises both.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// The metadata offset at which a partition counts as last seen. The broker quarantines a partition that was seen
    /// beyond the end of the metadata, where it would delete any other that the metadata lacks.
    pub fn seen(&self, is_in_metadata: bool) -> i64 {
        if is_in_metadata { self.end } else { i64::MAX }
    }
}

fn records(old: &Contents, stamp: &Stamp, epoch: i32) -> Vec<Record> {
    let mut records = vec![
        Record::RegisterBroker(RegisterBrokerRecord {
            node: stamp.node,
            directory: stamp.directory,
            incarnation: epoch,
        }),
        Record::ProducerIds(ProducerIdsRecord {
            next: old.metadata.next_producer_id,
        }),
    ];
    for (id, topic) in &old.metadata.topics {
        let configs = topic.configs.iter();
        let configs = configs.map(|(key, value)| config(&topic.name, key, value));
        records.push(Record::Topic(TopicRecord {
            id: *id,
            name: topic.name.clone(),
            configs: configs.collect(),
            ..TopicRecord::default()
        }));
        records.push(Record::Partitions(PartitionsRecord {
            topic: *id,
            first: 0,
            count: topic.partitions,
            state: PartitionState::alone(stamp.node, epoch),
        }));
    }
    records
}

fn config(topic: &str, key: &str, value: &str) -> ConfigEntry {
    let (key, mut value) = (key.to_string(), value.to_string());
    let number = value.trim().parse::<i64>();
    if INT_CONFIGS.contains(&&key[..]) && number.is_ok_and(|it| it > i32::MAX.into()) {
        let (before, most) = (value, i32::MAX);
        value = most.to_string();
        let text = format!("topic {topic}: {key}={before} is lowered to its maximum, {most}");
        log(Level::WARN, &text);
    }
    ConfigEntry { key, value }
}
