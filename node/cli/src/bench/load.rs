//! The flags and requests that all benchmarks share: they create the topic, find its leaders, build batches and fetch.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use bytesize::ByteSize;
use clap::Args;
use seedlog_base::logging::writer::Style;
use seedlog_base::random::{self, RandomError};
use seedlog_client::connection::{BrokerConnection, REQUEST_TIMEOUT};
use seedlog_client::error::{ClientError, ClientErrorKind, check_code, with_retries};
use seedlog_client::records::{base_offset, fetch_request};
use seedlog_client::response;
use seedlog_client::topics::{
    EARLIEST, Isolation, LATEST, create_topic, describe_partitions, describe_topic, offsets,
    topic_ref,
};
use seedlog_core::api::*;
use seedlog_core::batch::{BatchHeader, verify};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Producer, Record};

use crate::error::CommandError;
use crate::target::Target;

/// The partition count of a new topic, except in `bench mixed`.
pub const PARTITIONS: i32 = 6;
/// The maximum size of a record or a batch.
pub const SIZE_MAX: u64 = 16 << 20;

// The flags of every run.
#[derive(Args, Debug)]
pub struct BenchFlags {
    /// Topic name. The records stay until you delete the topic with `seedlog topic rm`.
    #[arg(default_value = "seedlog-bench")]
    pub topic: String,
    /// Output format.
    #[arg(long, short = 'o', default_value = "text")]
    pub format: Style,
    #[command(flatten)]
    pub target: Target,
}

// The flags of a run that writes.
#[derive(Args, Debug)]
pub struct WriteFlags {
    #[command(flatten)]
    pub common: BenchFlags,
    /// Size of a record's value, such as 100B.
    #[arg(long, default_value = "1KiB", value_parser = size)]
    pub record_size: usize,
    /// Number of partitions. A new topic gets 6 by default.
    #[arg(long, short = 'p')]
    pub partitions: Option<i32>,
    /// Replication factor. By default the cluster chooses.
    #[arg(long, short = 'r', value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
}

/// Parses the size of a record or a batch.
pub fn size(text: &str) -> Result<usize, String> {
    match text.parse()? {
        ByteSize(bytes @ 1..=SIZE_MAX) => Ok(bytes as usize),
        _ => Err("expected a size from 1B to 16MiB".into()),
    }
}

/// A connection to a broker, and the initial offset range of each partition that it leads.
pub type Leader = (BrokerConnection, BTreeMap<i32, Range<i64>>);

impl BenchFlags {
    /// Connects to the leaders of all partitions of the topic, or of only this one.
    pub fn leaders(&self, partition: Option<i32>) -> Result<Vec<Leader>, ClientError> {
        let client = &mut self.target.connect()?;
        let topic = describe_partitions(client, &self.topic, partition)?;
        let (starts, ends) = (
            offsets(client, &topic, EARLIEST)?,
            offsets(client, &topic, LATEST)?,
        );
        let mut shares = BTreeMap::<_, BTreeMap<_, _>>::new();
        for ((index, start), end) in starts.into_iter().zip(ends.into_values()) {
            let address = with_retries(|| client.leader_address(&self.topic, index))?;
            shares.entry(address).or_default().insert(index, start..end);
        }
        shares
            .into_iter()
            .map(|(address, share)| {
                Ok((
                    BrokerConnection::connect(&address, REQUEST_TIMEOUT, client.security())?,
                    share,
                ))
            })
            .collect()
    }

    /// Waits for the response to the oldest produce request on this connection. Returns its base offset.
    pub fn acknowledged(&self, connection: &mut BrokerConnection) -> Result<i64, ClientError> {
        let (_, response) = connection.receive()?;
        base_offset(&self.topic, &response)
    }

    /// Fetches once and advances the `next` offsets. Returns the header of each batch.
    pub fn fetch(
        &self,
        connection: &mut BrokerConnection,
        next: &mut BTreeMap<i32, i64>,
    ) -> Result<Vec<BatchHeader>, ClientError> {
        let request = fetch_request(topic_ref(&self.topic), next, Isolation::ReadUncommitted);
        let response = response!(Fetch, connection.call(&request)?);
        let mut headers = Vec::new();
        self.each_batch(response, |index, header| {
            next.entry(index)
                .and_modify(|it| *it = header.next_offset());
            headers.push(header);
        })?;
        Ok(headers)
    }

    /// Checks a fetch response and its checksums. Passes the partition and the header of each batch to `take`.
    pub fn each_batch(
        &self,
        response: FetchResponse,
        mut take: impl FnMut(i32, BatchHeader),
    ) -> Result<(), ClientError> {
        check_code(response.error, "fetch", None)?;
        for part in response.topics.into_iter().flat_map(|it| it.partitions) {
            let what = format!("fetch of {}/{}", self.topic, part.index);
            check_code(part.error, &what, None)?;
            let damaged = || ClientErrorKind::Malformed(format!("{what}: a batch is damaged"));
            for piece in part.records {
                for (_, batch) in records::batches(piece).map_err(|_| damaged())? {
                    take(part.index, verify(&batch).map_err(|_| damaged())?);
                }
            }
        }
        Ok(())
    }
}

impl WriteFlags {
    /// Creates the topic unless it exists. An existing topic with another partition count or replication factor is
    /// refused, because its results would be misleading.
    pub fn create_topic(&self, default_partitions: i32) -> Result<(), CommandError> {
        let BenchFlags { topic, target, .. } = &self.common;
        let client = &mut target.connect()?;
        match create_topic(
            client,
            topic,
            self.partitions.unwrap_or(default_partitions),
            self.replication_factor,
            Vec::new(),
        ) {
            Err(failure) if failure.code() == ErrorCode::TopicAlreadyExists => {}
            other => return Ok(other.map(drop)?),
        }
        let found = describe_topic(client, topic)?.partitions;
        let (count, factor) = (
            found.len() as i32,
            found.first().map_or(0, |it| it.replicas.len() as i16),
        );
        if self.partitions.is_some_and(|it| it != count)
            || self.replication_factor.is_some_and(|it| it != factor)
        {
            return Err(CommandError::failed(format!(
                "topic {topic} already exists with {count} partitions and replication factor \
                 {factor}; choose another topic"
            )));
        }
        Ok(())
    }

    /// The number of records that fit into a batch of this size, but at least one.
    pub fn records_in(&self, batch_bytes: usize) -> u64 {
        /// The maximum overhead of a record without key and headers.
        const OVERHEAD: usize = 16;
        (batch_bytes / (self.record_size + OVERHEAD)).max(1) as u64
    }

    /// Returns incompressible values for this many records.
    pub fn random_values(&self, records: u64) -> Result<Bytes, RandomError> {
        let mut random_values = vec![0; records as usize * self.record_size];
        random::fill(&mut random_values)?;
        Ok(random_values.into())
    }

    /// Builds a batch from the first `records` of these values.
    pub fn batch(&self, random_values: &Bytes, records: u64, producer: Option<Producer>) -> Bytes {
        let timestamp = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis() as i64;
        let values = random_values
            .chunks(self.record_size)
            .take(records as usize);
        let record = |value| Record {
            timestamp,
            value: Some(random_values.slice_ref(value)),
            ..Record::default()
        };
        records::build(&Vec::from_iter(values.map(record)), producer)
    }
}
