//! Reads records from the leaders of some partitions, and waits for more.
//!
//! A Fetch that returns records never waits, so few are under way and their memory is bounded. A reader that has caught
//! up waits with a Fetch whose response leaves the records out. It also reads again after a change of the metadata,
//! which may have moved a leader, added a partition or revoked a right.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use seedlog_client::error::first_error;
use seedlog_client::response;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::QuotaKind;
use seedlog_net::consumer::{self, Isolation, Offsets, TopicPartition, topic_ref};
use tokio::sync::Notify;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, sleep_until};

use super::client::{BACKOFF, Client};
use super::error::{ApiError, check};
use super::http_request::Limits;
use super::page::Page;
use super::registry::{Decoding, RecordDecoder, read_decoded};
use super::workers;

/// A reader reads again this long after a change of the metadata. By then the leaders usually have it too.
pub const RECHECK: Duration = Duration::from_secs(1);
/// The longest wait at a leader. A reader notices a lost response no later.
const WAIT_MAX: Duration = Duration::from_secs(15);

/// The positions in the partitions of one leader, by topic and index.
type Share = BTreeMap<String, Vec<(i32, i64)>>;

/// What has kept some partitions from being read.
#[derive(Default)]
pub struct Obstacles {
    /// The position of these is outside their log.
    pub out_of_range: Vec<TopicPartition>,
    /// An error that waiting for a leader does not cure.
    pub lasting: Option<ApiError>,
    /// A partition has no leader that responds.
    pub passing: Option<ApiError>,
    /// A leader cannot read a partition's records now, from its disk or from the remote store.
    pub unreadable: Option<ApiError>,
}

impl Obstacles {
    fn add(&mut self, error: ErrorCode, partition: &TopicPartition) {
        use ErrorCode::*;
        let described = || ApiError::kafka(error, &partition.to_string(), Option::None);
        match error {
            OffsetOutOfRange => self.out_of_range.push(partition.clone()),
            LeaderNotAvailable | NotLeaderOrFollower | RequestTimedOut | OffsetNotAvailable
            | ReplicaNotAvailable => self.passing = Some(described()),
            KafkaStorageError => self.unreadable = Some(described()),
            _ => self.lasting = Some(described()),
        }
    }
}

#[derive(Default)]
struct Waits {
    /// The positions at which a Fetch waits, by leader. A Fetch that is left from an earlier wait still serves.
    leaders: RefCell<BTreeMap<NodeId, Share>>,
    ended: Notify,
}

pub struct Reader {
    limits: Rc<Limits>,
    waits: Rc<Waits>,
    /// Counts the reads, so that each partition comes first in turn.
    turn: Cell<usize>,
    opened_at: Instant,
    read_at: Cell<Instant>,
}

fn rotate<T>(items: &mut [T], turn: usize) {
    items.rotate_left(turn % items.len().max(1));
}

fn fetch_request(
    share: Share,
    isolation: Isolation,
    max_bytes: i32,
    max_wait: Duration,
    turn: usize,
) -> Request {
    let mut topics = Vec::new();
    for (name, mut positions) in share {
        rotate(&mut positions, scramble(turn));
        topics.push(consumer::topic_fetch(
            topic_ref(&name),
            positions,
            max_bytes,
        ));
    }
    rotate(&mut topics, turn);
    let max_wait_ms = max_wait.as_millis() as i32;
    Request::Fetch(consumer::fetch_request(
        topics,
        isolation,
        max_wait_ms,
        max_bytes,
    ))
}

/// Leaders, topics and partitions must not rotate in step, or some partition would never come first.
fn scramble(turn: usize) -> usize {
    ((turn as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize
}

fn add_records(
    partition: &TopicPartition,
    fetched: &PartitionFetched,
    position: &mut i64,
    page: &mut Page,
    decoding: Option<Decoding>,
) -> Result<(), ApiError> {
    let began = Instant::now();
    let result = read_decoded(partition, fetched, position, decoding, |record| {
        page.add(&partition.topic, partition.index, &record)
    });
    page.work += began.elapsed();
    result
}

impl Reader {
    pub fn new(limits: Rc<Limits>) -> Reader {
        Reader {
            limits,
            waits: Rc::default(),
            turn: Cell::new(0),
            opened_at: Instant::now(),
            read_at: Cell::new(Instant::now()),
        }
    }

    /// Adds a partition's records from `position` on to the page, and moves the position past them.
    async fn fill(
        &self,
        page: &mut Page,
        partition: TopicPartition,
        fetched: PartitionFetched,
        position: &mut i64,
        decoder: Option<&RecordDecoder>,
    ) -> Result<(), ApiError> {
        let decoder = decoder.filter(|_| fetched.bytes() > 0);
        let permit = self.limits.encoders.clone().try_acquire_owned();
        if permit.is_err() && decoder.is_none() {
            return add_records(&partition, &fetched, position, page, None);
        }
        // A job with schemas may fail before it begins, and must not take the page's records with it.
        let mut filled = if decoder.is_some() {
            page.clone()
        } else {
            page.take()
        };
        let (mut next, source) = (*position, (partition.clone(), fetched.clone()));
        let add = move |decoding: Option<Decoding>| {
            let result = add_records(&source.0, &source.1, &mut next, &mut filled, decoding);
            (next, filled, result, permit)
        };
        let (next, filled, result, _) = match decoder {
            Some(it) => it.run(&partition, &fetched, *position, add).await?,
            None => workers::run(fetched.bytes(), || add(None)).await,
        };
        (*position, *page) = (next, filled);
        result
    }

    async fn by_leader(
        client: &Client,
        positions: &Offsets,
        obstacles: &mut Obstacles,
    ) -> BTreeMap<NodeId, Share> {
        let mut shares = BTreeMap::<_, Share>::new();
        for (key, offset) in positions {
            let leaders = client.brokers.leaders(&key.topic).await;
            match leaders.and_then(|it| it.of(key.index).ok_or(ErrorCode::LeaderNotAvailable)) {
                Ok(leader) => {
                    let of_topic = shares.entry(leader).or_default().entry(key.topic.clone());
                    of_topic.or_default().push((key.index, *offset));
                }
                Err(error) => obstacles.add(error, key),
            }
        }
        shares
    }

    /// Fills the page with what is there now, and moves the positions past it.
    pub async fn read(
        &self,
        client: &Client,
        positions: &mut Offsets,
        page: &mut Page,
        decoder: Option<&RecordDecoder>,
    ) -> Result<Obstacles, ApiError> {
        client.check_quota(QuotaKind::Fetch)?;
        let (mut obstacles, turn) = (Obstacles::default(), self.turn.replace(self.turn.get() + 1));
        self.read_at.set(Instant::now());
        let mut shares = Vec::from_iter(
            Reader::by_leader(client, positions, &mut obstacles)
                .await
                .into_values(),
        );
        rotate(&mut shares, turn);
        // The permit also covers the page, which is outside the pool until it is complete.
        let _permit = self.limits.fetches.acquire().await;
        for share in shares {
            let Some((topic, of_topic)) = share.first_key_value().filter(|_| !page.is_full())
            else {
                break;
            };
            let (index, _) = of_topic[0];
            let first = TopicPartition::new(topic, index);
            let request = fetch_request(
                share,
                client.isolation,
                page.room(),
                Duration::ZERO,
                scramble(turn),
            );
            let sent = (client.brokers).call_leader(&first.topic, index, &client.identity, request);
            let response = match sent.await {
                Ok(response) => response!(Fetch, response),
                Err(error) => {
                    obstacles.add(error, &first);
                    continue;
                }
            };
            check(response.error, "fetch")?;
            for topic in response.topics {
                for part in topic.partitions {
                    let key = TopicPartition::new(&topic.topic.name, part.index);
                    if part.error != ErrorCode::None {
                        obstacles.add(part.error, &key);
                    } else if let Some(position) =
                        positions.get_mut(&key).filter(|_| !page.is_full())
                    {
                        let filled = self.fill(page, key, part, position, decoder).await;
                        obstacles.lasting = filled.err().or(obstacles.lasting);
                    }
                }
            }
        }
        Ok(obstacles)
    }

    /// Waits until there may be records at these positions, for at most `most`.
    pub async fn wait(&self, client: &Client, positions: &Offsets, most: Duration) {
        // A Fetch cannot be cancelled. A young reader waits briefly, so that readers that come and go leave few behind.
        let most = most.min(self.opened_at.elapsed().clamp(RECHECK, WAIT_MAX));
        let mut obstacles = Obstacles::default();
        let shares = Reader::by_leader(client, positions, &mut obstacles).await;
        let mut timeout = most;
        for (leader, share) in shares {
            let mut leaders = self.waits.leaders.borrow_mut();
            if leaders.insert(leader, share.clone()).as_ref() == Some(&share) {
                continue;
            }
            // The new Fetch ends this wait. If the timer came first, that Fetch would end the next wait at once.
            timeout = most + BACKOFF;
            let waits = self.waits.clone();
            let brokers = client.brokers.clone();
            let request = fetch_request(share.clone(), client.isolation, 1, most, 0);
            spawn_local(async move {
                let response = brokers.wait_for_records(leader, request).await;
                if !response.is_ok_and(|it| first_error(&it) == ErrorCode::None) {
                    sleep(BACKOFF).await;
                }
                waits
                    .leaders
                    .borrow_mut()
                    .retain(|node, it| *node != leader || *it != share);
                waits.ended.notify_waiters();
            });
        }
        if obstacles.passing.is_some() || obstacles.lasting.is_some() {
            timeout = timeout.min(RECHECK);
        }
        tokio::select! {
            () = self.waits.ended.notified() => {}
            () = self.metadata_changed(client) => {}
            () = sleep(timeout) => {}
        }
    }

    /// Waits until [`RECHECK`] has passed since a change that the last read may have missed.
    async fn metadata_changed(&self, client: &Client) {
        let mut changes = client.brokers.handle().status.changed_at.subscribe();
        let is_recent =
            |at: &Option<Instant>| at.is_some_and(|it| it + RECHECK > self.read_at.get());
        let changed_at = changes.wait_for(is_recent).await.ok().and_then(|it| *it);
        if let Some(at) = changed_at {
            sleep_until(at + RECHECK).await;
        }
    }
}
