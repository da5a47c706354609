//! Decodes fetched records for a reader that wants JSON.
//!
//! A first pass over a fetch collects the schemas that its records name. The second runs beside the child process, which
//! decodes the records in growing portions, so that a small page costs little.

use std::collections::BTreeSet;

use bytes::Bytes;
use seedlog_core::api::PartitionFetched;
use seedlog_net::consumer::TopicPartition;
use seedlog_net::records::Borrowed;
use seedlog_schema::decoder::Decoder;
use seedlog_schema::error::Error;
use seedlog_schema::job::{Runner, Style};
use seedlog_schema::wire::{SchemaId, unframe};

use super::client::RegistryClient;
use crate::batches::{read_records, read_with_bytes};
use crate::error::ApiError;
use crate::shown::{Shown, record_bytes};
use crate::workers;

/// The first pass ends after so many bytes of records. A step of a search tests fewer.
const SURVEYED_BYTES_MAX: usize = 32 << 20;
const FIRST_PORTION: usize = 16;
const PORTION_RECORDS_MAX: usize = 2_048;
const PORTION_BYTES_MAX: usize = 256 << 10;

/// The registry's errors in the terms of the routes for records.
impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let code = match error.code {
            Error::TIMEOUT => ApiError::RETRIABLE,
            Error::STORE => ApiError::PERMANENT,
            ApiError::FORBIDDEN | Error::INCOMPATIBLE => error.code,
            _ => ApiError::INVALID,
        };
        ApiError::new(code, error.message)
    }
}

#[derive(Clone)]
pub struct RecordDecoder {
    registry: RegistryClient,
    style: Style,
}

/// What the second pass needs.
pub struct Decoding<'a> {
    decoder: Decoder,
    runner: &'a mut dyn Runner,
}

fn schemas_named(
    partition: &TopicPartition,
    fetched: &PartitionFetched,
    mut position: i64,
) -> BTreeSet<SchemaId> {
    let (mut ids, mut bytes) = (BTreeSet::new(), 0);
    // The second pass reports an error.
    let _ = read_records(partition, fetched, &mut position, |it| {
        ids.extend(
            unframe([it.key, it.value], &it.headers)
                .into_iter()
                .flatten()
                .map(|it| it.0),
        );
        bytes += record_bytes(&it);
        bytes < SURVEYED_BYTES_MAX
    });
    ids
}

impl RecordDecoder {
    pub fn new(registry: RegistryClient, style: Style) -> RecordDecoder {
        RecordDecoder { registry, style }
    }

    /// Runs `read`, which must read these records from `position` on with [`read_decoded`].
    pub async fn run<T: Send + 'static>(
        &self,
        partition: &TopicPartition,
        fetched: &PartitionFetched,
        position: i64,
        read: impl FnOnce(Option<Decoding>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (partition, fetched) = (partition.clone(), fetched.clone());
        let ids = workers::run(usize::MAX, move || {
            schemas_named(&partition, &fetched, position)
        })
        .await;
        if ids.is_empty() {
            return Ok(workers::run(usize::MAX, || read(None)).await);
        }
        let mut decoder = Decoder::new(
            self.style,
            self.registry.schemas(Vec::from_iter(ids)).await?,
        );
        decoder.max_id = self.registry.state().max_id();
        Ok(self
            .registry
            .with_records(|runner| read(Some(Decoding { decoder, runner })))
            .await?)
    }
}

/// A record that waits for its portion. It shares its bytes with its batch.
struct Waiting {
    offset: i64,
    timestamp: i64,
    parts: [Option<Bytes>; 2],
    headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Waiting {
    fn new(record: &Borrowed, batch: &Bytes) -> Waiting {
        let share = |it: &[u8]| batch.slice_ref(it);
        Waiting {
            offset: record.offset,
            timestamp: record.timestamp,
            parts: [record.key, record.value].map(|it| it.map(share)),
            headers: record
                .headers
                .iter()
                .map(|(name, value)| (share(name), value.map(share)))
                .collect(),
        }
    }

    fn borrowed(&self) -> Borrowed<'_> {
        Borrowed {
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.parts[0].as_deref(),
            value: self.parts[1].as_deref(),
            headers: self
                .headers
                .iter()
                .map(|(name, value)| (&name[..], value.as_deref()))
                .collect(),
        }
    }
}

/// The offset of the first record that was not delivered, and the error, unless the reader has refused it.
type Stop = (i64, Option<Error>);

impl Decoding<'_> {
    /// Decodes and delivers a portion.
    fn deliver(
        &mut self,
        portion: &[Waiting],
        deliver: &mut impl FnMut(Shown) -> bool,
    ) -> Result<(), Stop> {
        let records = Vec::from_iter(portion.iter().map(Waiting::borrowed));
        let framed = Vec::from_iter(
            records
                .iter()
                .map(|it| unframe([it.key, it.value], &it.headers)),
        );
        let mut results = Vec::new().into_iter();
        for (nth, record) in records.iter().enumerate() {
            // The first pass may have ended before this record.
            if !framed[nth]
                .iter()
                .flatten()
                .all(|it| self.decoder.knows(it.0))
            {
                return Err((record.offset, None));
            }
            if results.len() == 0 {
                let more = self.decoder.decode(self.runner, &framed[nth..]);
                results = more.map_err(|it| (record.offset, Some(it)))?.into_iter();
            }
            if !deliver(Shown::decoded(record, &results.next().unwrap_or_default())) {
                return Err((record.offset, None));
            }
        }
        Ok(())
    }
}

/// Like [`read_records`], but decodes the records if there is a `decoding`.
pub fn read_decoded(
    partition: &TopicPartition,
    fetched: &PartitionFetched,
    position: &mut i64,
    decoding: Option<Decoding>,
    mut deliver: impl FnMut(Shown) -> Result<bool, ApiError>,
) -> Result<(), ApiError> {
    let mut refusal = Ok(());
    let mut deliver = |shown: Shown| deliver(shown).map_err(|it| refusal = Err(it)) == Ok(true);
    let read = match decoding {
        Some(decoding) => read_in_portions(partition, fetched, position, decoding, deliver),
        None => read_records(partition, fetched, position, |it| deliver(it.into())),
    };
    read.and(refusal)
}

fn read_in_portions(
    partition: &TopicPartition,
    fetched: &PartitionFetched,
    position: &mut i64,
    mut decoding: Decoding,
    mut deliver: impl FnMut(Shown) -> bool,
) -> Result<(), ApiError> {
    let (mut portion, mut bytes, mut wanted, mut delivered) =
        (Vec::new(), 0, FIRST_PORTION, Ok(()));
    let mut first = None;
    let read = read_with_bytes(partition, fetched, position, |record, batch| {
        first.get_or_insert(record.offset);
        portion.push(Waiting::new(&record, batch));
        bytes += record_bytes(&record);
        if portion.len() >= wanted || bytes >= PORTION_BYTES_MAX {
            delivered = decoding.deliver(&std::mem::take(&mut portion), &mut deliver);
            (bytes, wanted) = (0, PORTION_RECORDS_MAX.min(8 * wanted));
        }
        delivered.is_ok()
    });
    match delivered.and_then(|()| decoding.deliver(&portion, &mut deliver)) {
        Ok(()) => read,
        Err((offset, error)) => {
            *position = offset;
            // The next fetch gets a new turn with the child.
            error
                .filter(|_| first == Some(offset))
                .map_or(Ok(()), |it| Err(it.into()))
        }
    }
}
