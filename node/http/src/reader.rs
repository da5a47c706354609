//! Reads committed records from the leaders of some partitions, and waits for more.
//!
//! A Fetch that returns records never waits, so few are under way and their memory is bounded. A reader that has caught
//! up waits with a Fetch whose response leaves the records out.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use seedlog_client::aborted::Aborted;
use seedlog_client::records::append_time;
use seedlog_client::topics::{topic_ref, Isolation};
use seedlog_core::api::*;
use seedlog_core::batch::HEADER_LEN;
use seedlog_core::codec::Malformed;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::QuotaKind;
use seedlog_core::work::plain;
use seedlog_net::records::{self, Borrowed};
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::call::Limits;
use super::client::{response, Client, BACKOFF};
use super::error::{check, ApiError};
use super::page::Page;

/// The longest wait at a leader. A reader learns of a revoked right or a new assignment no later.
const WAIT: Duration = Duration::from_secs(1);
/// The most bytes of a batch after decompression.
const PLAIN_BYTES_MAX: u64 = 8 << 20;
/// The bounds on one record's headers, which grow many times over in JSON.
const HEADERS_MAX: usize = 10_000;
const HEADER_NAME_BYTES_MAX: usize = 1 << 20;

/// A topic's name and a partition's index.
pub type Key = (String, i32);
/// The next offset to read in each partition.
pub type Positions = BTreeMap<Key, i64>;

/// What has kept some partitions from being read.
#[derive(Default)]
pub struct Obstacles {
    /// The position of these is outside their log.
    pub out_of_range: Vec<Key>,
    /// An error that waiting for a leader does not cure.
    pub lasting: Option<ApiError>,
    /// A partition has no leader that responds.
    pub passing: Option<ApiError>,
}

impl Obstacles {
    fn add(&mut self, error: ErrorCode, (topic, index): &Key) {
        use ErrorCode::*;
        let described = || ApiError::kafka(error, &format!("{topic}/{index}"), Option::None);
        match error {
            OffsetOutOfRange => self.out_of_range.push((topic.clone(), *index)),
            LeaderNotAvailable | NotLeaderOrFollower | RequestTimedOut | OffsetNotAvailable
            | ReplicaNotAvailable => self.passing = Some(described()),
            _ => self.lasting = Some(described()),
        }
    }
}

#[derive(Default)]
struct Waits {
    /// The leaders at which a Fetch waits. One that is left from an earlier wait still serves.
    leaders: RefCell<BTreeSet<NodeId>>,
    ended: Notify,
}

pub struct Reader {
    limits: Rc<Limits>,
    waits: Rc<Waits>,
    /// Counts the reads, so that each partition comes first in turn.
    turn: Cell<usize>,
}

fn rotate<T>(items: &mut [T], turn: usize) {
    items.rotate_left(turn % items.len().max(1));
}

fn fetch_request(share: &[(Key, i64)], max_bytes: i32, max_wait: Duration, turn: usize) -> Request {
    let topics = share.chunk_by(|a, b| a.0 .0 == b.0 .0).map(|of_topic| {
        let mut partitions =
            Vec::from_iter(of_topic.iter().map(|((_, index), offset)| PartitionFetch {
                index: *index,
                fetch_offset: *offset,
                max_bytes,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                follower: None,
            }));
        rotate(&mut partitions, scramble(turn));
        TopicFetch::new(topic_ref(&of_topic[0].0 .0), partitions)
    });
    let mut topics = Vec::from_iter(topics);
    rotate(&mut topics, turn);
    Request::Fetch(FetchRequest {
        max_wait_ms: max_wait.as_millis() as i32,
        min_bytes: 1,
        max_bytes,
        isolation: Isolation::ReadCommitted as i8,
        topics,
        ..FetchRequest::default()
    })
}

/// Leaders, topics and partitions must not rotate in step, or some partition would never come first.
fn scramble(turn: usize) -> usize {
    ((turn as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize
}

/// Adds a partition's records from `position` on to the page, and moves the position past them.
fn decode(
    topic: &str,
    part: PartitionFetched,
    position: &mut i64,
    page: &mut Page,
) -> Result<(), ApiError> {
    let (mut aborted, index) = (
        Aborted::new(part.aborted.as_deref().unwrap_or_default()),
        part.index,
    );
    let unreadable = |offset, why: &str| {
        ApiError::new(
            ApiError::PERMANENT,
            format!("{topic}/{index}: cannot read the batch at offset {offset}: {why}"),
        )
    };
    let bytes = match &part.records[..] {
        [only] => only.clone(),
        pieces => Bytes::from(pieces.concat()),
    };
    for (header, batch) in records::batches(bytes).map_err(|it| unreadable(*position, it.0))? {
        if !(aborted.covers(&header) || header.is_control() || header.record_count == 0) {
            let plain = plain(
                header.attributes,
                &batch.slice(HEADER_LEN..),
                PLAIN_BYTES_MAX,
            );
            let plain = plain.map_err(|_| {
                unreadable(
                    *position,
                    "it expands to more than 8 MiB; use a Kafka client",
                )
            })?;
            let mut fits = true;
            let read = records::each_within(&header, &plain, HEADERS_MAX, |record| {
                if record.headers.iter().map(|it| it.0.len()).sum::<usize>() > HEADER_NAME_BYTES_MAX
                {
                    return Err(Malformed("the names of a record's headers are too long"));
                }
                if fits && record.offset >= *position {
                    let timestamp = append_time(&header).unwrap_or(record.timestamp);
                    let record = Borrowed {
                        timestamp,
                        ..record
                    };
                    fits = page.add(topic, index, &record);
                    *position = record.offset + i64::from(fits);
                }
                Ok(())
            });
            read.map_err(|it| unreadable(*position, it.0))?;
            if !fits {
                break;
            }
        }
        *position = header.next_offset().max(*position);
    }
    Ok(())
}

impl Reader {
    pub fn new(limits: Rc<Limits>) -> Reader {
        Reader {
            limits,
            waits: Rc::default(),
            turn: Cell::new(0),
        }
    }

    async fn by_leader(
        client: &Client,
        positions: &Positions,
        obstacles: &mut Obstacles,
    ) -> BTreeMap<NodeId, Vec<(Key, i64)>> {
        let mut shares = BTreeMap::<_, Vec<_>>::new();
        for (key, offset) in positions {
            let leaders = client.brokers.leaders(&key.0).await;
            match leaders.and_then(|it| it.of(key.1).ok_or(ErrorCode::LeaderNotAvailable)) {
                Ok(leader) => shares
                    .entry(leader)
                    .or_default()
                    .push((key.clone(), *offset)),
                Err(error) => obstacles.add(error, key),
            }
        }
        shares
    }

    /// Fills the page with what is there now, and moves the positions past it.
    pub async fn read(
        &self,
        client: &Client,
        positions: &mut Positions,
        page: &mut Page,
    ) -> Result<Obstacles, ApiError> {
        client
            .brokers
            .check_quota(QuotaKind::Fetch, &client.identity.principal)?;
        let (mut obstacles, turn) = (Obstacles::default(), self.turn.replace(self.turn.get() + 1));
        let mut shares = Vec::from_iter(
            Reader::by_leader(client, positions, &mut obstacles)
                .await
                .into_values(),
        );
        rotate(&mut shares, turn);
        // The permit also covers the page, which is outside the pool until it is complete.
        let _permit = self.limits.fetches.acquire().await;
        for share in shares {
            if page.is_full() {
                break;
            }
            let (first, request) = (
                &share[0].0,
                fetch_request(&share, page.room(), Duration::ZERO, scramble(turn)),
            );
            let told = match client
                .brokers
                .call_leader(&first.0, first.1, &client.identity, request)
                .await
            {
                Ok(told) => response!(Fetch, told),
                Err(error) => {
                    obstacles.add(error, first);
                    continue;
                }
            };
            check(told.error, "fetch")?;
            for topic in told.topics {
                for part in topic.partitions {
                    let key = (topic.topic.name.clone(), part.index);
                    if part.error != ErrorCode::None {
                        obstacles.add(part.error, &key);
                    } else if let Some(position) =
                        positions.get_mut(&key).filter(|_| !page.is_full())
                    {
                        obstacles.lasting = decode(&key.0, part, position, page)
                            .err()
                            .or(obstacles.lasting);
                    }
                }
            }
        }
        Ok(obstacles)
    }

    /// Waits until there may be records at these positions, for at most `most`.
    pub async fn wait(&self, client: &Client, positions: &Positions, most: Duration) {
        for (leader, share) in Reader::by_leader(client, positions, &mut Obstacles::default()).await
        {
            if !self.waits.leaders.borrow_mut().insert(leader) {
                continue;
            }
            let (waits, brokers) = (self.waits.clone(), client.brokers.clone());
            spawn_local(async move {
                let told = brokers
                    .wait_for_records(leader, fetch_request(&share, 1, most.min(WAIT), 0))
                    .await;
                let mut has_failed = told.is_err();
                told.iter()
                    .for_each(|it| it.for_each_error(|_| has_failed = true));
                if has_failed {
                    sleep(BACKOFF).await;
                }
                waits.leaders.borrow_mut().remove(&leader);
                waits.ended.notify_one();
            });
        }
        let _ = timeout(most.min(WAIT), self.waits.ended.notified()).await;
    }
}
