//! Writes jobs to the partitions that they came from.
//!
//! Whoever may write to the dead letter topic can forge a letter, and a resend has its own user's rights. So a job goes
//! back only if its partition still has the same record, or if that user insists. A letter without a copy proves no
//! knowledge of its record, so it must point to an offset that its group has been delivered.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::batch::sequence_after;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{EARLIEST, LATEST, Offsets, TopicPartition};
use seedlog_net::proxy::{produce_request, size_bound};
use seedlog_net::records;

use super::letters::{Fate, Job};
use super::transport::{
    Destination, Transport, call, committed_end, describe_topic, list_offset, read,
};
use crate::error::ClientError;
use crate::response;
use crate::topics::{configs_in, configs_request};

/// The most bytes of a batch, apart from its first record.
const BATCH_BYTES: usize = 16 << 10;
/// One read covers two originals that are at most so many offsets apart.
const NEARBY: i64 = 100;
/// The errors by which a partition refuses a batch for its content, and appends nothing.
const REFUSALS: [ErrorCode; 3] = [
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
];
const UNVERIFIED: &str = "their topic no longer has the same record, so the copy may be forged or outdated; --force sends it";
const NOT_DELIVERED: &str = "they point to records that the group has not been delivered, so they may be forged; --force sends those records";
const NO_TOPIC: &str = "they point into a topic that does not exist; --force passes them for good";
const OTHER_TOPIC: &str =
    "they point into another topic of the same name; --force sends the records at their offsets";

const SUPERSEDED: &str = "a later record has the same key, and compaction would replace it with the job; --force sends it";

/// Jobs of one partition, each with its fate once that is known.
type Jobs = [(Job, Option<Fate>)];

fn undecided(jobs: &mut Jobs) -> impl Iterator<Item = &mut (Job, Option<Fate>)> {
    jobs.iter_mut().filter(|it| it.1.is_none())
}

/// Finds the jobs that an earlier resend has written.
async fn find_written(
    transport: &mut impl Transport,
    partition: &TopicPartition,
    jobs: &mut Jobs,
) -> Result<(), ClientError> {
    let doubted = jobs.iter().filter(|it| it.0.is_in_doubt);
    let Some(since) = doubted.map(|it| it.0.letter_timestamp).min() else {
        return Ok(());
    };
    let end = committed_end(transport, partition).await?;
    let first = list_offset(transport, partition, since.max(0))
        .await?
        .offset;
    let offsets = if first < 0 { end } else { first }..end;
    read(transport, partition, offsets, |record| {
        undecided(jobs)
            .filter(|it| it.0.is(&record))
            .for_each(|it| it.1 = Some(Fate::Found));
    })
    .await
}

/// Reads the jobs' records. A letter without a copy gets its record, and unless `is_forced` a false copy waits.
async fn read_originals(
    transport: &mut impl Transport,
    partition: &TopicPartition,
    jobs: &mut Jobs,
    is_forced: bool,
) -> Result<(), ClientError> {
    let wanted = undecided(jobs).filter(|(job, _)| job.is_pointer || !is_forced);
    let mut unmatched = Vec::from_iter(wanted);
    if unmatched.is_empty() {
        return Ok(());
    }
    let start = list_offset(transport, partition, EARLIEST).await?.offset;
    let end = list_offset(transport, partition, LATEST).await?.offset;
    let mut offsets = Vec::from_iter(unmatched.iter().map(|(job, _)| job.origin.offset));
    offsets.retain(|it| (start..end).contains(it));
    offsets.sort_unstable();
    for run in Vec::from_iter(offsets.chunk_by(|one, next| next - one <= NEARBY)) {
        let offsets = run[0]..run[run.len() - 1] + 1;
        read(transport, partition, offsets, |record| {
            unmatched.retain_mut(|(job, _)| {
                let is_its = job.origin.offset == record.offset;
                if is_its && job.is_pointer {
                    job.fill(record.clone());
                }
                !(is_its && job.is_copy_of(&record))
            });
        })
        .await?;
    }
    for (job, fate) in unmatched {
        *fate = Some(if job.is_pointer {
            Fate::Gone
        } else {
            Fate::Waits(UNVERIFIED.into())
        });
    }
    Ok(())
}

/// Whether the topic is compacted, or the user may not know.
async fn may_compact(transport: &mut impl Transport, topic: &str) -> Result<bool, ClientError> {
    let request = Request::DescribeConfigs(configs_request(RESOURCE_TOPIC, topic));
    let subject = format!("configs of {topic}");
    let configs = match call(transport, Destination::Any, request, &subject).await {
        Err(error) if error.code() == ErrorCode::TopicAuthorizationFailed => return Ok(true),
        other => configs_in(other?, topic)?,
    };
    let policy = configs.into_iter().find(|it| it.name == "cleanup.policy");
    Ok(policy
        .and_then(|it| it.value)
        .is_none_or(|it| it.contains("compact")))
}

/// Lets each job wait that would bring back an old value of its key, or a deleted key.
async fn find_superseded(
    transport: &mut impl Transport,
    partition: &TopicPartition,
    jobs: &mut Jobs,
) -> Result<(), ClientError> {
    let keyed = Vec::from_iter(undecided(jobs).filter(|(job, _)| job.record.key.is_some()));
    let Some(first) = keyed.iter().map(|(job, _)| job.origin.offset).min() else {
        return Ok(());
    };
    if !may_compact(transport, &partition.topic).await? {
        return Ok(());
    }
    let keys = keyed.iter().map(|(job, _)| (job.record.key.clone(), first));
    let mut latest = BTreeMap::from_iter(keys);
    let end = list_offset(transport, partition, LATEST).await?.offset;
    read(transport, partition, first..end, |record| {
        (latest.entry(record.key)).and_modify(|it| *it = record.offset);
    })
    .await?;
    for (job, fate) in keyed {
        if latest[&job.record.key] > job.origin.offset {
            *fate = Some(Fate::Waits(SUPERSEDED.into()));
        }
    }
    Ok(())
}

#[derive(Default)]
pub struct Sender {
    /// Whether jobs go back although their record is gone, differs, or is superseded.
    pub is_forced: bool,
    /// The first offset that the group has never been delivered, by partition. `None` if nobody can forge a letter.
    pub delivered: Option<Offsets>,
    /// Whether jobs only count as written.
    pub is_preview: bool,
    producer_id: Option<i64>,
    sequences: BTreeMap<TopicPartition, i32>,
    /// The first error of each partition. This resend does not try it again.
    errors: BTreeMap<TopicPartition, ClientError>,
}

impl Sender {
    /// Returns each job with its fate.
    pub async fn send(
        &mut self,
        transport: &mut impl Transport,
        jobs: Vec<Job>,
    ) -> Vec<(Job, Fate)> {
        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        for job in jobs {
            by_partition
                .entry(job.origin.partition.clone())
                .or_default()
                .push((job, None));
        }
        let mut all = Vec::new();
        for (partition, mut jobs) in by_partition {
            // A letter without a copy has a fate of its own if its topic is gone.
            let is_gone = |it: &ClientError| it.code() == ErrorCode::UnknownTopicOrPartition;
            if self.errors.get(&partition).is_none_or(is_gone)
                && let Err(error) = self.send_to(transport, &partition, &mut jobs).await
            {
                self.errors.insert(partition.clone(), error);
            }
            let waits = || Fate::Waits(self.errors[&partition].to_string());
            all.extend(
                jobs.into_iter()
                    .map(|(job, fate)| (job, fate.unwrap_or_else(waits))),
            );
        }
        all
    }

    /// Decides the fate of every job, unless it fails.
    async fn send_to(
        &mut self,
        transport: &mut impl Transport,
        partition: &TopicPartition,
        jobs: &mut Jobs,
    ) -> Result<(), ClientError> {
        let topic = match describe_topic(transport, &partition.topic).await {
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {
                // The broker that has responded may only be behind.
                for (_, fate) in undecided(jobs).filter(|(job, _)| job.is_pointer) {
                    *fate = Some(if self.is_forced {
                        Fate::Gone
                    } else {
                        Fate::Waits(NO_TOPIC.into())
                    });
                }
                return Err(error);
            }
            other => other?,
        };
        find_written(transport, partition, jobs).await?;
        if !self.is_forced {
            self.verify_pointers(partition, &topic.id.to_base64(), jobs);
        }
        read_originals(transport, partition, jobs, self.is_forced).await?;
        if !self.is_forced {
            find_superseded(transport, partition, jobs).await?;
        }
        // After a refusal, each job goes alone, so that only the refused ones wait.
        let mut bytes_max = BATCH_BYTES;
        loop {
            let mut bytes = 0;
            let mut batch = Vec::from_iter(undecided(jobs).enumerate().map_while(|(nth, it)| {
                bytes += size_bound(&it.0.record);
                (nth == 0 || bytes <= bytes_max).then_some(it)
            }));
            if batch.is_empty() {
                return Ok(());
            }
            let records = Vec::from_iter(batch.iter().map(|it| it.0.record.clone()));
            let mut decide =
                |fate: &dyn Fn() -> Fate| batch.iter_mut().for_each(|it| it.1 = Some(fate()));
            match self.produce(transport, partition, &records).await {
                Ok(()) => decide(&|| Fate::Written),
                Err(error) if !REFUSALS.contains(&error.code()) => {
                    decide(&|| Fate::InDoubt(error.to_string()));
                    return Err(error);
                }
                Err(error) if records.len() == 1 => decide(&|| Fate::Waits(error.to_string())),
                Err(_) => bytes_max = 0,
            }
        }
    }

    /// Lets each letter without a copy wait that may point to another record than its job.
    fn verify_pointers(&self, partition: &TopicPartition, topic_id: &str, jobs: &mut Jobs) {
        let delivered = self.delivered.as_ref();
        let end = delivered.map_or(i64::MAX, |it| it.get(partition).copied().unwrap_or(0));
        for (job, fate) in undecided(jobs).filter(|(job, _)| job.is_pointer) {
            if job
                .origin
                .topic_id
                .as_ref()
                .is_some_and(|it| it != topic_id)
            {
                *fate = Some(Fate::Waits(OTHER_TOPIC.into()));
            } else if job.origin.offset >= end {
                *fate = Some(Fate::Waits(NOT_DELIVERED.into()));
            }
        }
    }

    /// Writes one batch as an idempotent producer, so that a retry repeats nothing.
    async fn produce(
        &mut self,
        transport: &mut impl Transport,
        partition: &TopicPartition,
        all: &[records::Record],
    ) -> Result<(), ClientError> {
        if self.is_preview {
            return Ok(());
        }
        let subject = format!("writing to {partition}");
        let id = match self.producer_id {
            Some(id) => id,
            None => {
                let request = Request::InitProducerId(Default::default());
                let response = call(transport, Destination::Any, request, &subject).await?;
                *self
                    .producer_id
                    .insert(response!(InitProducerId, response).producer_id)
            }
        };
        let sequence = self.sequences.entry(partition.clone()).or_default();
        let batch = records::build(all, Some((id, 0, *sequence)));
        let request = Request::Produce(produce_request(&partition.topic, partition.index, batch));
        call(transport, Destination::Leader(partition), request, &subject).await?;
        *sequence = sequence_after(*sequence, all.len() as i32);
        Ok(())
    }
}
