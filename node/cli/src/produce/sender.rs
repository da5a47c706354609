//! The idempotent producer of `seedlog produce`. It partitions records, gathers them into batches and sends each batch
//! exactly once.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use bytes::Bytes;
use indicatif::ProgressBar;
use seedlog_client::error::{check_code, with_retries, ClientError};
use seedlog_client::partitioner::hash_of;
use seedlog_client::records::{new_producer, produce_of};
use seedlog_client::routing::Client;
use seedlog_core::api::*;
use seedlog_core::batch::{into_transactional, sequence_after};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Record};

use super::line_error::LineError;
use super::rules::Rules;
use super::transaction::Transaction;
use crate::output::progress;
use crate::record_json::Parsed;

/// A partition's batch is sent once it has this many bytes.
const BATCH_BYTES: usize = 512 << 10;
/// The interval at which the producer checks for added partitions.
const METADATA_REFRESH: Duration = Duration::from_secs(60);

/// An idempotent producer for one topic.
pub struct Sender<'a> {
    client: Client,
    topic: &'a str,
    rules: Rules,
    /// When `rules` was last refreshed.
    refreshed_at: Instant,
    producer: (i64, i16),
    transaction: Option<Transaction>,
    sequences: BTreeMap<i32, i32>,
    pending: BTreeMap<i32, (Vec<Record>, usize)>,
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
    ) -> Result<Sender<'a>, ClientError> {
        let rules = Rules::of(&mut client, topic)?;
        let transaction =
            transactional.map(|(id, timeout_ms)| Transaction::new(&mut client, id, timeout_ms));
        let transaction = transaction.transpose()?;
        Ok(Sender {
            rules,
            refreshed_at: Instant::now(),
            producer: match &transaction {
                Some(it) => (it.producer().id, it.producer().epoch),
                None => new_producer(&mut client)?,
            },
            transaction,
            client,
            topic,
            sequences: BTreeMap::new(),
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
    fn refresh_rules(&mut self) {
        if let Ok(rules) = Rules::of(&mut self.client, self.topic) {
            self.rules = rules;
        }
        self.refreshed_at = Instant::now();
    }

    /// Checks that the topic would accept this record. The limits are refreshed before a refusal, because they may have
    /// changed.
    pub fn check(&mut self, parsed: &Parsed, now: i64) -> Result<(), LineError> {
        self.rules.check(parsed, now).or_else(|_| {
            self.refresh_rules();
            self.rules.check(parsed, now)
        })
    }

    fn partition_for(&mut self, key: Option<&Bytes>) -> i32 {
        if self.refreshed_at.elapsed() >= METADATA_REFRESH {
            self.refresh_rules();
        }
        let number = key.map(|it| hash_of(it)).unwrap_or_else(|| {
            self.keyless = self.keyless.wrapping_add(1);
            // Keyless lines stay with a partition for a while: fewer, larger batches.
            self.keyless / 1000
        });
        (number % self.rules.partitions) as i32
    }

    /// Adds a record to its partition's batch, and sends the batch if it is full.
    pub fn add(&mut self, parsed: Parsed) -> Result<(), ClientError> {
        let (added, record) = (parsed.size_bound(), parsed.record);
        let partition =
            (parsed.partition).unwrap_or_else(|| self.partition_for(record.key.as_ref()));
        let waiting = self.pending.get(&partition).map_or(0, |(_, size)| *size);
        if waiting + added > BATCH_BYTES {
            // The broker refuses a batch as a whole, so a record that may be too large goes into a batch of its own.
            self.flush(partition)?;
        }
        let (records, size) = self.pending.entry(partition).or_default();
        *size += added;
        records.push(record);
        if *size >= BATCH_BYTES {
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
        match self.pending.remove(&partition) {
            Some((records, _)) => self.send(partition, &records),
            None => Ok(()),
        }
    }

    /// Sends records as one batch. If it is too large or has an invalid timestamp, it is split in half and retried.
    fn send(&mut self, partition: i32, records: &[Record]) -> Result<(), ClientError> {
        match self.send_batch(partition, records) {
            Err(error)
                if records.len() > 1
                    && matches!(
                        error.code(),
                        ErrorCode::MessageTooLarge | ErrorCode::InvalidTimestamp
                    ) =>
            {
                let (first, second) = records.split_at(records.len() / 2);
                self.send(partition, first)?;
                self.send(partition, second)
            }
            sent => sent,
        }
    }

    fn send_batch(&mut self, partition: i32, records: &[Record]) -> Result<(), ClientError> {
        let sequence = self.sequences.entry(partition).or_default();
        let (id, epoch) = self.producer;
        let mut batch = records::build(records, Some((id, epoch, *sequence)));
        let (client, topic, mut transactional_id) = (&mut self.client, self.topic, None);
        if let Some(transaction) = &mut self.transaction {
            transaction.add(client, topic, partition)?;
            batch = into_transactional(&batch, id, epoch);
            transactional_id = Some(transaction.producer().transactional_id.clone());
        }
        let request = Request::Produce(ProduceRequest {
            transactional_id,
            ..produce_of(topic, partition, batch)
        });
        // A retry is safe: the broker detects a duplicate by its sequence number.
        with_retries(|| match client.call_with_reconnect(&request)? {
            Response::Produce(response) => {
                for part in response.topics.iter().flat_map(|topic| &topic.partitions) {
                    let what = format!("produce to {}/{}", topic, part.index);
                    let taken = check_code(part.error, &what, part.error_message.as_deref());
                    taken.map_err(|failure| match failure.code() {
                        // The disk may be full, and an operator may be freeing space.
                        ErrorCode::KafkaStorageError => failure.retriable(),
                        _ => failure,
                    })?;
                }
                Ok(())
            }
            other => Err(ClientError::unexpected(&other)),
        })?;
        // A refused batch uses no sequence numbers.
        *sequence = sequence_after(*sequence, records.len() as i32);
        self.sent.inc(records.len() as u64);
        Ok(())
    }
}
