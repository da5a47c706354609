//! Reads the brokers' logs, one fetch at a time.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use seedlog_client::error::{ClientError, ClientErrorKind, check_code, with_retries};
use seedlog_client::records::{READ_LIMITS, fetch_request};
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_client::topics::{EARLIEST, Isolation, LATEST, isolated_offsets, metadata, topic_ref};
use seedlog_core::api::PartitionFetched;
use seedlog_core::batch::{BatchHeader, HEADER_LEN};
use seedlog_core::codec::Malformed;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{batches, read_partition};
use seedlog_net::records::{self, Borrowed};

/// Visits the records of a batch, with the timestamps that their producer gave them.
pub fn each_record(
    header: &BatchHeader,
    batch: &Bytes,
    mut visit: impl FnMut(&Borrowed),
) -> Result<(), Malformed> {
    let plain = (READ_LIMITS.decompress)(header.attributes, &batch.slice(HEADER_LEN..));
    let plain = plain.ok_or(Malformed("a batch cannot be decompressed"))?;
    records::each(header, &plain, |record| {
        visit(&record);
        Ok(())
    })
}

/// A topic as it was when it was opened.
#[derive(Debug)]
pub struct Log {
    pub topic: String,
    isolation: Isolation,
    /// The offsets of each partition. A topic that does not exist has none.
    pub bounds: BTreeMap<i32, Range<i64>>,
    /// Whether retention, compaction or a request has removed records, as far as the log was read.
    pub has_gaps: bool,
}

impl Log {
    /// With `ReadCommitted`, reads leave out aborted records and end before the first open transaction.
    pub fn open(
        client: &mut Client,
        topic: &str,
        isolation: Isolation,
    ) -> Result<Log, ClientError> {
        let mut bounds = BTreeMap::new();
        let describe = || match metadata(client, Some(topic))?.pop() {
            Some(it) if it.error == ErrorCode::UnknownTopicOrPartition => Ok(None),
            Some(it) => check_code(it.error, &format!("topic {topic}"), None).map(|()| Some(it)),
            None => Err(ClientErrorKind::NoMetadata {
                topic: topic.into(),
            }
            .into()),
        };
        if let Some(found) = with_retries(describe)? {
            let starts = isolated_offsets(client, &found, EARLIEST, isolation)?;
            let ends = isolated_offsets(client, &found, LATEST, isolation)?;
            bounds.extend(
                (starts.into_iter().zip(ends))
                    .map(|((index, start), (_, end))| (index, start..end)),
            );
        }
        Ok(Log {
            topic: topic.into(),
            isolation,
            has_gaps: bounds.values().any(|it| it.start > 0),
            bounds,
        })
    }

    /// Visits every record, with its partition.
    pub fn read_all(
        &mut self,
        client: &mut Client,
        mut visit: impl FnMut(i32, &Borrowed),
    ) -> Result<(), ClientError> {
        for (index, offsets) in self.bounds.clone() {
            self.read(client, index, offsets, |it| {
                visit(index, it);
                true
            })?;
        }
        Ok(())
    }

    /// Visits the records at these offsets, until `visit` returns false.
    pub fn read(
        &mut self,
        client: &mut Client,
        index: i32,
        offsets: Range<i64>,
        mut visit: impl FnMut(&Borrowed) -> bool,
    ) -> Result<(), ClientError> {
        let bounds = self.bounds.get(&index).cloned().unwrap_or_default();
        let (mut next, end) = (offsets.start.max(bounds.start), offsets.end.min(bounds.end));
        let mut goes_on = true;
        while goes_on && next < end {
            let Some(part) = self.fetch(client, index, next)? else {
                // Retention has overtaken the read.
                self.has_gaps = true;
                next = Log::open(client, &self.topic, self.isolation)?
                    .bounds
                    .get(&index)
                    .map_or(end, |it| it.start.max(next + 1));
                continue;
            };
            let from = next;
            let mut take = |it: &Borrowed| {
                goes_on = goes_on && (!(from..end).contains(&it.offset) || visit(it))
            };
            let malformed =
                |why: &str| ClientErrorKind::Malformed(format!("{}/{index}: {why}", self.topic));
            let batches = batches(&part).map_err(|it| malformed(it.0))?;
            if self.isolation == Isolation::ReadCommitted {
                let read = read_partition(&part, &mut { from }, READ_LIMITS, |it, _| {
                    take(&it);
                    true
                });
                read.map_err(|_| malformed("a batch cannot be read"))?;
            } else {
                for (header, batch) in batches.iter().filter(|it| !it.0.is_control()) {
                    each_record(header, batch, &mut take).map_err(|it| malformed(it.0))?;
                }
            }
            for (header, _) in &batches {
                self.has_gaps |=
                    header.base_offset > next || header.record_count <= header.last_offset_delta;
                next = header.next_offset();
            }
            if batches.is_empty() {
                // Compaction has removed the rest.
                (self.has_gaps, next) = (true, end);
            }
        }
        Ok(())
    }

    /// Returns `None` if the offset is out of range.
    fn fetch(
        &self,
        client: &mut Client,
        index: i32,
        offset: i64,
    ) -> Result<Option<PartitionFetched>, ClientError> {
        let next = BTreeMap::from([(index, offset)]);
        let request = fetch_request(topic_ref(&self.topic), &next, self.isolation);
        let subject = format!("fetch of {}/{index} from offset {offset}", self.topic);
        with_retries(|| {
            let response = response!(Fetch, client.call_with_reconnect(&request)?);
            check_code(response.error, &subject, None)?;
            let mut parts = response.topics.into_iter().flat_map(|it| it.partitions);
            let part = parts.next().unwrap_or_default();
            let visible = match self.isolation {
                Isolation::ReadCommitted => part.last_stable_offset,
                Isolation::ReadUncommitted => part.high_watermark,
            };
            let error = match part.error {
                ErrorCode::OffsetOutOfRange => return Ok(None),
                // A new leader has yet to learn the high watermark.
                ErrorCode::None if visible <= offset => ErrorCode::OffsetNotAvailable,
                other => other,
            };
            check_code(error, &subject, None).map(|()| Some(part))
        })
    }
}
