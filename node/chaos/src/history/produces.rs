//! Tracks the batches that a fault has touched, because only those can be lost or written twice.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::api::{PartitionProduce, PartitionProduced, ProduceRequest, Response, TopicRef};
use seedlog_core::batch::BatchHeader;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Borrowed};

use super::names::{Names, Partition};
use super::pending::{Outcome, Setting};
use super::timeline::{Operation, Origin, Strike};
use crate::logs;

/// The most records that are tracked. Batches with a producer id can only cause warnings, and get half.
const RECORDS_MAX: usize = 200_000;
/// An application may stop waiting for a response that takes longer, and send the record again.
const SLOW: Duration = Duration::from_millis(200);

/// Identifies a record without keeping it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint {
    /// The hash of the key and the value.
    pub content: u64,
    /// The hash of the whole record and its partition. A client's own retry has the same, and a new `send` has another.
    pub exact: u64,
}

impl Fingerprint {
    pub fn of(topic: &str, index: i32, record: &Borrowed) -> Fingerprint {
        let mut hasher = DefaultHasher::new();
        (topic, record.key, record.value).hash(&mut hasher);
        let content = hasher.finish();
        (index, record.timestamp, &record.headers).hash(&mut hasher);
        let exact = hasher.finish();
        Fingerprint { content, exact }
    }
}

/// A batch outside any transaction whose acknowledgement has not come, or has come late.
#[derive(Debug)]
pub struct TrackedBatch {
    pub origin: Origin,
    pub partition: Partition,
    /// When the client learned the outcome.
    pub ended_at: Duration,
    pub fault: Option<Arc<Strike>>,
    /// What the client was told, in words that follow "a Produce".
    pub fate: String,
    pub is_acknowledged: bool,
    /// An offset below which this attempt cannot have been appended.
    pub floor: i64,
    pub records: Vec<Fingerprint>,
}

/// What has followed the failure of a record without a producer id, which the broker may have appended.
#[derive(Clone, Debug)]
pub struct Retries {
    pub batch: Arc<TrackedBatch>,
    pub is_sent_again: bool,
    /// The copies in the log that other attempts account for. Equal records in one millisecond have one fingerprint.
    pub explained: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Produces {
    /// The end of the highest acknowledged batch of each partition.
    ends: BTreeMap<Partition, i64>,
    pub batches: Vec<Arc<TrackedBatch>>,
    /// By [`Fingerprint::exact`].
    pub retries: BTreeMap<u64, Retries>,
    tracked_records: usize,
    pub untracked: u64,
    pub acknowledged: u64,
}

/// The partitions of a request, each with its topic.
pub fn parts(request: &ProduceRequest) -> impl Iterator<Item = (&TopicRef, &PartitionProduce)> {
    let topics = request.topics.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.topic, it)))
}

/// One batch of a request, with what its client is told.
struct Attempt<'a> {
    partition: Partition,
    header: BatchHeader,
    batch: Bytes,
    floor: i64,
    result: Option<&'a PartitionProduced>,
}

impl Attempt<'_> {
    fn fingerprints(&self) -> Vec<Fingerprint> {
        let mut found = Vec::new();
        let (topic, index) = (&self.partition.topic, self.partition.index);
        // The broker refuses a batch that cannot be read.
        let _ = logs::each_record(&self.header, &self.batch, |it| {
            found.push(Fingerprint::of(topic, index, it))
        });
        found
    }
}

impl Produces {
    pub(super) fn floors(&self, names: &mut Names, request: &ProduceRequest) -> Vec<i64> {
        let each = parts(request)
            .map(|(topic, it)| self.ends.get(&names.partition(topic, it.index)?).copied());
        each.map(Option::unwrap_or_default).collect()
    }

    pub(super) fn record(&mut self, outcome: &mut Outcome, request: &ProduceRequest) {
        let mut results = BTreeMap::new();
        if let Some(Response::Produce(response)) = outcome.response {
            for topic in &response.topics {
                results.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|it| ((&topic.topic, it.index), it)),
                );
            }
        }
        for ((topic, part), floor) in parts(request).zip(&outcome.call.floors) {
            let batches = records::batches(part.records.clone().unwrap_or_default());
            let first = batches.ok().and_then(|it| it.into_iter().next());
            let (Some(partition), Some((header, batch))) =
                (outcome.names.partition(topic, part.index), first)
            else {
                continue;
            };
            let own_end = outcome.connection.acknowledged.get(&partition);
            let attempt = Attempt {
                floor: own_end.map_or(*floor, |it| *it.max(floor)),
                partition,
                header,
                batch,
                result: results.get(&(topic, part.index)).copied(),
            };
            self.note_result(outcome, &attempt, request.acks);
            if request.acks != 0 && !header.is_transactional() {
                self.track(outcome, &attempt);
            }
        }
    }

    fn note_result(&mut self, outcome: &mut Outcome, attempt: &Attempt, acks: i16) {
        let (partition, count) = (&attempt.partition, attempt.header.record_count.max(0));
        let offsets = match attempt.result {
            Some(it) if it.error == ErrorCode::None => {
                it.base_offset..it.base_offset + i64::from(count)
            }
            _ if acks == 0 => 0..0,
            _ => return,
        };
        if !offsets.is_empty() {
            self.acknowledged += count as u64;
            let end = self.ends.entry(partition.clone()).or_default();
            *end = offsets.end.max(*end);
            outcome
                .connection
                .acknowledged
                .insert(partition.clone(), offsets.end);
        }
        let activity = outcome.activity(Operation::Produce, partition, offsets);
        if acks != -1 {
            outcome.note_setting(Setting::Acks(acks), &activity);
        }
        if !attempt.header.has_producer() {
            outcome.note_setting(Setting::NoIdempotence, &activity);
        }
        outcome.timeline.record(activity);
    }

    fn track(&mut self, outcome: &Outcome, attempt: &Attempt) {
        let (call, now) = (outcome.call, outcome.timeline.now());
        let has_producer = attempt.header.has_producer();
        let error = attempt.result.map(|it| it.error);
        let is_acknowledged = error == Some(ErrorCode::None);
        if !has_producer && !self.retries.is_empty() {
            for it in attempt.fingerprints() {
                if let Some(retries) = self.retries.get_mut(&it.exact) {
                    // A new process repeats its work, which is no retry.
                    let failed = &retries.batch;
                    retries.is_sent_again |= call.origin.at >= failed.ended_at
                        && call.origin.incarnation == failed.origin.incarnation;
                    retries.explained +=
                        usize::from(is_acknowledged || (error.is_none() && call.is_forwarded));
                }
            }
        }
        let took = now.saturating_sub(call.origin.at);
        if is_acknowledged && (took < SLOW || outcome.timeline.strikes.is_empty()) {
            return;
        }
        let may_be_doubled = !has_producer && !is_acknowledged && call.is_forwarded;
        let count = attempt.header.record_count.max(0) as usize;
        if self.tracked_records + count
            > if may_be_doubled {
                RECORDS_MAX
            } else {
                RECORDS_MAX / 2
            }
        {
            self.untracked += count as u64;
            return;
        }
        let records = attempt.fingerprints();
        self.tracked_records += records.len().max(1);
        let batch = Arc::new(TrackedBatch {
            origin: call.origin.clone(),
            partition: attempt.partition.clone(),
            ended_at: now,
            fault: outcome.cause(),
            fate: match error {
                None => "got no response".into(),
                Some(ErrorCode::None) => format!("took {} ms", took.as_millis()),
                Some(code) => format!("got {}", code.name()),
            },
            is_acknowledged,
            floor: attempt.floor,
            records,
        });
        for it in batch.records.iter().filter(|_| may_be_doubled) {
            self.retries.entry(it.exact).or_insert_with(|| Retries {
                batch: batch.clone(),
                is_sent_again: false,
                explained: 0,
            });
        }
        self.batches.push(batch);
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.ends.retain(|it, _| it.topic != topic);
        self.batches.retain(|it| it.partition.topic != topic);
        self.retries
            .retain(|_, it| it.batch.partition.topic != topic);
    }
}
