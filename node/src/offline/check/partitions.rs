//! Reading a partition from its first record to its last, and finding where that does not go.

use bytes::Bytes;
use seedlog_core::api::{
    FetchRequest, ListOffsetsRequest, PartitionFetch, PartitionOffsetQuery, PerTopic, Request,
    Response, TopicFetch, TopicOffsetQuery, TopicRef,
};
use seedlog_core::batch;
use seedlog_core::error_code::ErrorCode;

use super::offline_broker::Offline;

/// Bytes of one read.
pub const READ_BYTES: i32 = 8 << 20;

/// What a partition holds.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// First offset, and the one after the last.
    pub range: (i64, i64),
    /// Records that were read.
    pub records: u64,
    /// Their bytes, as they are stored.
    pub bytes: u64,
    /// Offsets from and to which nothing can be read, and why.
    pub faults: Vec<(i64, i64, String)>,
}

/// What a read brought: the offset after it, records, bytes; or why it brought nothing.
type Read = Result<(i64, u64, u64), String>;

/// A partition of a topic.
#[derive(Clone, Debug)]
pub struct Partition {
    /// The topic.
    pub topic: TopicRef,
    /// Its index.
    pub index: i32,
}

impl Partition {
    /// Read all of it.
    ///
    /// # Errors
    /// If the broker stops.
    pub fn read(&self, broker: &mut Offline) -> Result<Contents, String> {
        let mut found = Contents::default();
        let (start, end) = match (self.offset(broker, -2)?, self.offset(broker, -1)?) {
            (Ok(start), Ok(end)) => (start, end),
            (Err(error), _) | (_, Err(error)) => {
                found.faults.push((0, 0, error.name().into()));
                return Ok(found);
            }
        };
        found.range = (start, end);
        let mut next = start;
        while next < end {
            match self.read_from(broker, next)? {
                Ok((after, records, bytes)) => {
                    next = after;
                    found.records += records;
                    found.bytes += bytes;
                }
                Err(why) => {
                    let again = self.readable_from(broker, next, end)?;
                    found.faults.push((next, again, why));
                    next = again;
                }
            }
        }
        Ok(found)
    }

    fn offset(
        &self,
        broker: &mut Offline,
        timestamp: i64,
    ) -> Result<Result<i64, ErrorCode>, String> {
        let query = PartitionOffsetQuery {
            index: self.index,
            current_leader_epoch: -1,
            timestamp,
        };
        let request = ListOffsetsRequest {
            topics: vec![TopicOffsetQuery::new(self.topic.clone(), vec![query])],
            timeout_ms: 30_000,
            isolation: 0,
        };
        match broker.ask(Request::ListOffsets(request))? {
            Response::ListOffsets(answer) => {
                let parts = answer.topics.into_iter().flat_map(|topic| topic.partitions);
                let part = parts.last().ok_or("no offset was told")?;
                Ok(match part.error {
                    ErrorCode::None => Ok(part.offset),
                    error => Err(error),
                })
            }
            other => Err(format!("{other:?}")),
        }
    }

    fn read_from(&self, broker: &mut Offline, offset: i64) -> Result<Read, String> {
        let wanted = PartitionFetch {
            follower: None,
            index: self.index,
            current_leader_epoch: -1,
            fetch_offset: offset,
            last_fetched_epoch: -1,
            max_bytes: READ_BYTES,
        };
        let request = FetchRequest {
            max_bytes: READ_BYTES,
            session_epoch: -1,
            topics: vec![TopicFetch {
                topic: self.topic.clone(),
                partitions: vec![wanted],
            }],
            ..FetchRequest::default()
        };
        match broker.ask(Request::Fetch(request))? {
            Response::Fetch(answer) => {
                let parts = answer.topics.into_iter().flat_map(|topic| topic.partitions);
                let part = parts.last().ok_or("nothing was fetched")?;
                Ok(match part.error {
                    ErrorCode::None => batches(offset, &part.records),
                    error => Err(error.name().into()),
                })
            }
            other => Err(format!("{other:?}")),
        }
    }

    /// The first offset after `bad` that can be read, or `end`. Damage is looked for in steps that double, and its
    /// end by halves: what is whole between two places that are not may be counted to them.
    fn readable_from(&self, broker: &mut Offline, bad: i64, end: i64) -> Result<i64, String> {
        let (mut bad, mut step) = (bad, 1);
        let mut good = loop {
            let at = bad.saturating_add(step).min(end);
            if at == end || self.read_from(broker, at)?.is_ok() {
                break at;
            }
            (bad, step) = (at, step * 2);
        };
        while good - bad > 1 {
            let middle = bad + (good - bad) / 2;
            match self.read_from(broker, middle)? {
                Ok(_) => good = middle,
                Err(_) => bad = middle,
            }
        }
        Ok(good)
    }
}

/// Go through the batches of an answer: each must hold what its checksum says, and begin behind the last one.
/// What comes before one that does not is read.
fn batches(offset: i64, records: &[Bytes]) -> Read {
    let stored = records.concat();
    let (mut next, mut at, mut count) = (offset, 0, 0);
    let mut trouble = "nothing is there".to_string();
    while at < stored.len() {
        let head = match batch::verify(&stored[at..]) {
            Ok(head) => head,
            Err(error) => {
                trouble = format!("{error:?}");
                break;
            }
        };
        // A read may begin in the middle of a batch. Gaps are legal where rows state them, which the core has checked.
        let follows = head.base_offset >= next || at == 0;
        if !follows || head.next_offset() <= next {
            trouble = format!("{} stands there", head.base_offset);
            break;
        }
        // Compaction leaves fewer records than offsets.
        count += i64::from(head.record_count).min(head.next_offset() - next);
        next = head.next_offset();
        at += head.size;
    }
    match next > offset {
        true => Ok((next, count as u64, at as u64)),
        false => Err(trouble),
    }
}
