//! Partitions the records of `seedlog produce`, and gathers them into batches for the producer.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use bytes::Bytes;
use indicatif::ProgressBar;
use seedlog_client::error::ClientError;
use seedlog_client::partitioner::hash_of;
use seedlog_client::records::new_producer;
use seedlog_client::routing::Client;
use seedlog_client::{clock, producer};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::Knobs;
use seedlog_net::proxy::{BATCH_BYTES, Producer, size_bound};
use seedlog_net::records::Record;

use super::line_error::LineError;
use super::rules::Rules;
use super::transaction::Transaction;
use crate::output::progress;
use crate::record_json::Parsed;

/// The interval at which the producer checks for added partitions.
const METADATA_REFRESH_MS: u64 = 60_000;

/// The records that wait for one partition.
#[derive(Default)]
struct Batch {
    records: Vec<Record>,
    bytes: usize,
}

/// Makes a denial name the missing right. A user who may write no topic is already denied a producer id, and the
/// broker then blames the rights on the cluster.
fn needs_write(topic: &str, error: ClientError) -> ClientError {
    match error.code() {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
            ClientError::broker(
                ErrorCode::TopicAuthorizationFailed,
                &format!("topic {topic}"),
                Some("not authorized: this needs the right WRITE on the topic"),
            )
        }
        _ => error,
    }
}

/// An idempotent producer for one topic.
pub struct Sender<'a> {
    client: Client,
    topic: &'a str,
    rules: Rules,
    /// The wall time at which `rules` was last refreshed. Each record has that clock at hand.
    refreshed_ms: i64,
    producer: Producer,
    transaction: Option<Transaction>,
    pending: BTreeMap<i32, Batch>,
    /// Records so far with neither key nor partition.
    keyless: u32,
    /// Records that are acknowledged.
    sent: ProgressBar,
}

impl<'a> Sender<'a> {
    /// A producer for a topic that must exist. `transactional` is a transactional id and its timeout in ms.
    pub fn new(
        mut client: Client,
        topic: &'a str,
        transactional: Option<(&str, i32)>,
        now: i64,
    ) -> Result<Sender<'a>, ClientError> {
        let rules = Rules::of(&mut client, topic).map_err(|it| needs_write(topic, it))?;
        let transaction =
            transactional.map(|(id, timeout_ms)| Transaction::new(&mut client, id, timeout_ms));
        let transaction = transaction.transpose()?;
        let session = match &transaction {
            Some(it) => it.session(),
            None => new_producer(&mut client).map_err(|it| needs_write(topic, it))?,
        };
        Ok(Sender {
            rules,
            refreshed_ms: now,
            producer: Producer::with_session(session, Knobs::default()),
            transaction,
            client,
            topic,
            pending: BTreeMap::new(),
            keyless: 0,
            sent: ProgressBar::hidden(),
        })
    }

    /// Call it before the first record, with their number if that is known.
    pub fn show_progress(&mut self, total: Option<u64>) {
        // A progress bar would mix with the lines that the user types.
        if !io::stdin().is_terminal() {
            self.sent = progress(total);
        }
    }

    /// Returns the number of acknowledged records, and the transaction that is yet to be ended.
    pub fn finish(self) -> (u64, Option<(Transaction, Client)>) {
        (
            self.sent.position(),
            self.transaction.map(|it| (it, self.client)),
        )
    }

    /// Refreshes the topic's limits. Keeps the old ones if the request fails.
    fn refresh_rules(&mut self, now: i64) {
        if let Ok(rules) = Rules::of(&mut self.client, self.topic) {
            self.rules = rules;
        }
        self.refreshed_ms = now;
    }

    /// Checks a record against the topic's limits. They are refreshed before a refusal, because they may have changed.
    pub fn check(
        &mut self,
        now: i64,
        check: impl Fn(&Rules) -> Result<(), LineError>,
    ) -> Result<(), LineError> {
        check(&self.rules).or_else(|_| {
            self.refresh_rules(now);
            check(&self.rules)
        })
    }

    fn partition_for(&mut self, key: Option<&Bytes>, now: i64) -> i32 {
        if now.abs_diff(self.refreshed_ms) >= METADATA_REFRESH_MS {
            self.refresh_rules(now);
        }
        let number = key.map(|it| hash_of(it)).unwrap_or_else(|| {
            self.keyless = self.keyless.wrapping_add(1);
            // Keyless lines stay with a partition for a while: fewer, larger batches.
            self.keyless / 1000
        });
        (number % self.rules.partitions) as i32
    }

    /// Adds a record to its partition's batch, and sends the batch if it is full.
    pub fn add(&mut self, parsed: Parsed, now: i64) -> Result<(), ClientError> {
        let record = parsed.record;
        let added = size_bound(&record);
        let partition =
            (parsed.partition).unwrap_or_else(|| self.partition_for(record.key.as_ref(), now));
        let waiting = self.pending.get(&partition).map_or(0, |it| it.bytes);
        if waiting + added > BATCH_BYTES {
            // The broker refuses a batch as a whole, so a record that may be too large goes into a batch of its own.
            self.flush(partition)?;
        }
        let batch = self.pending.entry(partition).or_default();
        batch.bytes += added;
        batch.records.push(record);
        if batch.bytes >= BATCH_BYTES {
            self.flush(partition)
        } else {
            Ok(())
        }
    }

    /// Sends all pending batches, and returns the first error. An error stops the others only if the broker is
    /// unreachable.
    pub fn flush_all(&mut self) -> Result<(), ClientError> {
        let mut first = Ok(());
        while let Some(partition) = self.pending.keys().next().copied() {
            let flushed = self.flush(partition);
            let gone = flushed.as_ref().is_err_and(ClientError::is_unreachable);
            first = first.and(flushed);
            if gone {
                break;
            }
        }
        first
    }

    fn flush(&mut self, partition: i32) -> Result<(), ClientError> {
        let Some(batch) = self.pending.remove(&partition) else {
            return Ok(());
        };
        if let Some(transaction) = &mut self.transaction {
            let added = transaction.add(&mut self.client, self.topic, partition);
            added.map_err(|it| needs_write(self.topic, it))?;
        }
        let target = (self.topic.into(), partition);
        (self.producer).submit_batch(clock::now(), target, batch.records);
        let mut acknowledged = 0;
        let result = producer::flush(&mut self.client, &mut self.producer, &mut acknowledged);
        self.sent.inc(acknowledged);
        result.map_err(|it| needs_write(self.topic, it))
    }
}
