//! Verifies a single broker's partition by fetching it from start to end, and locates the unreadable offset ranges.

use bytes::Bytes;
use seedlog_core::api::{PerTopic, Request, Response, TopicRef};
use seedlog_core::batch;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::Isolation::ReadUncommitted;
use seedlog_net::consumer::{TopicPartition, fetch_request, list_offsets_request, topic_fetch};

use super::error::Refusal;
use super::offline_broker::OfflineBroker;

/// The size of one read.
pub const READ_BYTES: i32 = 8 << 20;

fn last_partition<T: PerTopic>(topics: Vec<T>) -> Result<T::Partition, Refusal> {
    let entries = topics.into_iter().map(PerTopic::into_parts);
    let last = entries.flat_map(|(_, partitions)| partitions).last();
    last.ok_or(Refusal::EmptyResponse)
}

/// The result of reading one partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The log start offset and the log end offset.
    pub range: (i64, i64),
    /// Records that were read.
    pub records: u64,
    /// The stored size of those records.
    pub bytes: u64,
    /// The unreadable ranges.
    pub faults: Vec<Fault>,
}

/// An offset range that cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub struct Fault {
    /// The first unreadable offset.
    pub from: i64,
    /// The next readable offset.
    pub to: i64,
    /// An error code, a checksum failure or a file name, for the report.
    pub reason: String,
}

impl Fault {
    /// Appends a range. It extends the last one if that ends at `from` and has the same reason.
    pub fn add(faults: &mut Vec<Fault>, from: i64, to: i64, reason: &str) {
        match faults.last_mut() {
            Some(last) if last.to == from && last.reason == reason => last.to = to,
            _ => faults.push(Fault {
                from,
                to,
                reason: reason.into(),
            }),
        }
    }
}

/// The result of one fetch.
enum Read {
    Batches { next: i64, records: u64, bytes: u64 },
    Unreadable { reason: String },
}

/// A partition of a topic.
#[derive(Clone, Debug)]
pub struct Partition {
    /// The topic.
    pub topic: TopicRef,
    /// Its index.
    pub index: i32,
}

impl Partition {
    /// Reads the whole partition. Fails only if the broker halts.
    pub fn read(&self, broker: &mut OfflineBroker) -> Result<Contents, Refusal> {
        let mut found = Contents::default();
        let (start, end) = match (self.offset(broker, -2)?, self.offset(broker, -1)?) {
            (Ok(start), Ok(end)) => (start, end),
            (Err(error), _) | (_, Err(error)) => {
                found.faults.push(Fault {
                    from: 0,
                    to: 0,
                    reason: error.name().into(),
                });
                return Ok(found);
            }
        };
        found.range = (start, end);
        let mut next = start;
        while next < end {
            match self.read_from(broker, next)? {
                Read::Batches {
                    next: after,
                    records,
                    bytes,
                } => {
                    next = after;
                    found.records += records;
                    found.bytes += bytes;
                }
                Read::Unreadable { reason } => {
                    let again = self.readable_from(broker, next, end)?;
                    found.faults.push(Fault {
                        from: next,
                        to: again,
                        reason,
                    });
                    next = again;
                }
            }
        }
        Ok(found)
    }

    fn offset(
        &self,
        broker: &mut OfflineBroker,
        timestamp: i64,
    ) -> Result<Result<i64, ErrorCode>, Refusal> {
        let partition = TopicPartition::new(&self.topic.name, self.index);
        let request = list_offsets_request([&partition], timestamp, ReadUncommitted, 30_000);
        match broker.call(request)? {
            Response::ListOffsets(response) => {
                let part = last_partition(response.topics)?;
                Ok(match part.error {
                    ErrorCode::None => Ok(part.offset),
                    error => Err(error),
                })
            }
            other => Err(Refusal::UnexpectedResponse(Box::new(other))),
        }
    }

    fn read_from(&self, broker: &mut OfflineBroker, offset: i64) -> Result<Read, Refusal> {
        let topic = topic_fetch(self.topic.clone(), [(self.index, offset)], READ_BYTES);
        let request = fetch_request(vec![topic], ReadUncommitted, 0, READ_BYTES);
        match broker.call(Request::Fetch(request))? {
            Response::Fetch(response) => {
                let part = last_partition(response.topics)?;
                Ok(match part.error {
                    ErrorCode::None => batches(offset, &part.records),
                    error => Read::Unreadable {
                        reason: error.name().into(),
                    },
                })
            }
            other => Err(Refusal::UnexpectedResponse(Box::new(other))),
        }
    }

    /// Finds the first readable offset after `bad`, or `end`. It probes in doubling steps and then bisects, so intact
    /// batches between two damaged ones may be reported as damaged too.
    fn readable_from(
        &self,
        broker: &mut OfflineBroker,
        bad: i64,
        end: i64,
    ) -> Result<i64, Refusal> {
        let (mut bad, mut step) = (bad, 1);
        let mut good = loop {
            let at = bad.saturating_add(step).min(end);
            if at == end || matches!(self.read_from(broker, at)?, Read::Batches { .. }) {
                break at;
            }
            (bad, step) = (at, step * 2);
        };
        while good - bad > 1 {
            let middle = bad + (good - bad) / 2;
            match self.read_from(broker, middle)? {
                Read::Batches { .. } => good = middle,
                Read::Unreadable { .. } => bad = middle,
            }
        }
        Ok(good)
    }
}

/// Verifies the checksums and the order of the fetched batches. The batches before the first invalid one count as read.
fn batches(offset: i64, records: &[Bytes]) -> Read {
    let stored = records.concat();
    let (mut next, mut at, mut count) = (offset, 0, 0);
    let mut reason = "nothing is there".to_string();
    while at < stored.len() {
        let header = match batch::verify(&stored[at..]) {
            Ok(header) => header,
            Err(error) => {
                reason = format!("{error:?}");
                break;
            }
        };
        // A fetch may start inside a batch. Offset gaps are legal if the batch index has them, which the core has
        // checked.
        let follows = header.base_offset >= next || at == 0;
        if !follows || header.next_offset() <= next {
            reason = format!("{} stands there", header.base_offset);
            break;
        }
        // Compaction leaves fewer records than offsets.
        count += i64::from(header.record_count).min(header.next_offset() - next);
        next = header.next_offset();
        at += header.size;
    }
    if next > offset {
        Read::Batches {
            next,
            records: count as u64,
            bytes: at as u64,
        }
    } else {
        Read::Unreadable { reason }
    }
}
