//! Keeps the registry's state current with its topic, and appends changes to that topic.
//!
//! Each request first asks the leader for the log's end and reads up to it, so every broker shows each acknowledged
//! change. Nothing is read before the first request.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use seedlog_base::logging::line::Line;
use seedlog_base::random;
use seedlog_client::clock::now_ms;
use seedlog_client::error::{ClientError, first_error};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::image::SCHEMAS_TOPIC;
use seedlog_core::principal::Identity;
use seedlog_handle::brokers::{Brokers, CLIENT_ID};
use seedlog_net::consumer::{
    Isolation, LATEST, TopicPartition, fetch_request, list_offsets_request, topic_fetch, topic_ref,
};
use seedlog_net::records;
use seedlog_schema::error::{Error, Result};
use seedlog_schema::schema::Guid;
use seedlog_schema::state::{Decision, Moment, Record, State, Token};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::Level;

use crate::batches::read_records;
use crate::client::BACKOFF;

const FETCH_BYTES: i32 = 1 << 20;
const REQUEST_TIMEOUT_MS: i32 = 5_000;
/// After a skipped record, all brokers pause before their changes for this long. Otherwise the leader's own broker,
/// which is the quickest, would win every race.
const CONTENTION: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The state, and how far the topic is read.
#[derive(Default)]
struct Replay {
    state: State,
    /// The topic's id and the leader epoch, as of the last lookup.
    leadership: (Uuid, i32),
    next_offset: i64,
    /// The offset and the token of the last record that has counted.
    last: Option<(i64, Token)>,
    /// When the state has last reached the log's end.
    completed_at: Option<Instant>,
}

pub struct Store {
    brokers: Rc<Brokers>,
    replay: RefCell<Replay>,
    /// The number and the result of the last lookup of the log's end. One runs at a time, and serves all who waited
    /// before it began.
    lookup: Mutex<(u64, Result<()>)>,
    lookups_begun: Cell<u64>,
    /// A broker makes one change at a time.
    writer: Mutex<()>,
    /// The records of that change, and whether each has counted.
    sent: RefCell<BTreeMap<Token, bool>>,
    skipped_at: Cell<Option<Instant>>,
}

/// Every error of the partition passes, except that its disk or its log has lost records.
fn failure(error: ErrorCode) -> Error {
    let why = ClientError::broker(error, &format!("topic {SCHEMAS_TOPIC}"), None);
    match error {
        ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError => Error::store(why),
        _ => Error::timeout(why),
    }
}

fn unreadable(offset: i64, why: &str) -> Error {
    Error::store(format!(
        "cannot read offset {offset} of {SCHEMAS_TOPIC}: {why}"
    ))
}

fn random_token() -> Result<Token> {
    Ok(Guid(u128::from_be_bytes(
        random::uuid().map_err(Error::timeout)?.0,
    )))
}

impl Store {
    pub fn new(brokers: Rc<Brokers>) -> Store {
        Store {
            brokers,
            replay: RefCell::default(),
            lookup: Mutex::new((0, Ok(()))),
            lookups_begun: Cell::new(0),
            writer: Mutex::new(()),
            sent: RefCell::default(),
            skipped_at: Cell::new(None),
        }
    }

    /// The state as far as it is read. No borrow may last over an `await`.
    pub fn state(&self) -> Ref<'_, State> {
        Ref::map(self.replay.borrow(), |it| &it.state)
    }

    /// How long ago the state was current, if it ever was.
    pub fn age(&self) -> Option<Duration> {
        self.replay.borrow().completed_at.map(|it| it.elapsed())
    }

    /// Sends a request to the leader, once. A Produce that is repeated after a loss could give an id a second schema.
    async fn call(&self, request: Request) -> std::result::Result<Response, ErrorCode> {
        let response = self
            .brokers
            .call_leader(SCHEMAS_TOPIC, 0, &Identity::BROKER, request)
            .await?;
        match first_error(&response) {
            ErrorCode::None => Ok(response),
            error => Err(error),
        }
    }

    /// Returns the topic's id. A broker that has not heard of the topic must not answer "not found", so even a read
    /// asks the controller to create it.
    async fn topic_id(&self) -> Result<Uuid> {
        match self.brokers.leaders(SCHEMAS_TOPIC).await {
            Err(ErrorCode::UnknownTopicOrPartition) => {}
            other => return other.map(|it| it.topic_id).map_err(failure),
        }
        // An older build knows only these configs.
        let configs = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
            ("flush.messages", "1"),
        ];
        let request = Request::CreateTopics(CreateTopicsRequest {
            topics: vec![NewTopic {
                name: SCHEMAS_TOPIC.into(),
                partitions: 1,
                replication_factor: -1,
                configs: configs
                    .map(|(name, value)| NewConfig::new(name, value))
                    .into(),
                ..NewTopic::default()
            }],
            timeout_ms: REQUEST_TIMEOUT_MS,
            validate_only: false,
        });
        let node = self.brokers.handle().status.node;
        match self
            .brokers
            .call(node, &Identity::BROKER, CLIENT_ID, request)
            .await
            .map(|it| first_error(&it))
        {
            Ok(ErrorCode::None | ErrorCode::TopicAlreadyExists) => {}
            Ok(error) | Err(error) => return Err(failure(error)),
        }
        self.brokers
            .leaders(SCHEMAS_TOPIC)
            .await
            .map(|it| it.topic_id)
            .map_err(failure)
    }

    /// Returns the next records with their offsets.
    async fn fetch(&self, offset: i64, leader_epoch: i32) -> Result<Vec<(i64, Result<Record>)>> {
        let mut topic = topic_fetch(topic_ref(SCHEMAS_TOPIC), [(0, offset)], FETCH_BYTES);
        topic.partitions[0].current_leader_epoch = leader_epoch;
        let request = fetch_request(vec![topic], Isolation::ReadUncommitted, 0, FETCH_BYTES);
        let mut records = Vec::new();
        let topics = match self.call(Request::Fetch(request)).await {
            Ok(Response::Fetch(it)) => it.topics,
            Err(ErrorCode::OffsetOutOfRange) if offset == 0 => {
                return Err(unreadable(0, "the log begins later"));
            }
            other => {
                return Err(failure(
                    other.err().unwrap_or(ErrorCode::UnknownServerError),
                ));
            }
        };
        for fetched in topics.iter().flat_map(|it| &it.partitions) {
            let read = read_records(
                &TopicPartition::new(SCHEMAS_TOPIC, 0),
                fetched,
                &mut { offset },
                |it| {
                    let record = Record::decode(it.value.unwrap_or_default());
                    records.push((it.offset, record.map_err(|why| unreadable(it.offset, &why))));
                    true
                },
            );
            read.map_err(|it| Error::store(it.message))?;
        }
        match records[..] {
            [] => Err(failure(ErrorCode::OffsetNotAvailable)),
            _ => Ok(records),
        }
    }

    fn apply(&self, offset: i64, record: Result<Record>) -> Result<()> {
        let mut replay = self.replay.borrow_mut();
        if offset != replay.next_offset {
            return Err(unreadable(replay.next_offset, "the record is missing"));
        }
        let record = record?;
        let token = record.token;
        match replay.state.apply(record) {
            Ok(true) => {
                replay.last = Some((offset, token));
                self.sent
                    .borrow_mut()
                    .entry(token)
                    .and_modify(|it| *it = true);
            }
            Ok(false) => self.skipped_at.set(Some(Instant::now())),
            Err(why) => {
                *replay = Replay::default();
                return Err(unreadable(offset, &why));
            }
        }
        replay.next_offset += 1;
        Ok(())
    }

    /// After a new leader or a new topic, the log may lack what was read. Each record that counts names the one before,
    /// so the last one stands for all.
    async fn rewind(&self, leadership: (Uuid, i32), end: i64) -> Result<()> {
        let last = self.replay.borrow().last.filter(|it| it.0 < end);
        let mut kept = None;
        if let Some((offset, token)) = last {
            let first = self.fetch(offset, leadership.1).await?.swap_remove(0);
            kept =
                (first.0 == offset && first.1.is_ok_and(|it| it.token == token)).then_some(offset);
        }
        let mut replay = self.replay.borrow_mut();
        match kept {
            Some(offset) => replay.next_offset = offset + 1,
            None => *replay = Replay::default(),
        }
        replay.leadership = leadership;
        Ok(())
    }

    async fn read_to_end(&self) -> Result<()> {
        let topic_id = self.topic_id().await?;
        let partition = [TopicPartition::new(SCHEMAS_TOPIC, 0)];
        let request = list_offsets_request(
            &partition,
            LATEST,
            Isolation::ReadUncommitted,
            REQUEST_TIMEOUT_MS,
        );
        let found = match self.call(request).await.map_err(failure)? {
            Response::ListOffsets(it) => it
                .topics
                .first()
                .and_then(|it| it.partitions.first().copied()),
            _ => None,
        };
        let end = found.ok_or_else(|| failure(ErrorCode::UnknownServerError))?;
        let (leadership, next_offset) = ((topic_id, end.leader_epoch), || {
            self.replay.borrow().next_offset
        });
        if self.replay.borrow().leadership != leadership || end.offset < next_offset() {
            self.rewind(leadership, end.offset).await?;
        }
        while next_offset() < end.offset {
            let records = self.fetch(next_offset(), end.leader_epoch).await?;
            records
                .into_iter()
                .try_for_each(|(offset, record)| self.apply(offset, record))?;
        }
        self.replay.borrow_mut().completed_at = Some(Instant::now());
        Ok(())
    }

    fn report(&self, result: &Result<()>) {
        let metrics = &self.brokers.handle().status.registry;
        metrics.bytes.store(self.state().bytes() as u64, Relaxed);
        match result {
            Ok(()) => metrics.is_unreadable.store(false, Relaxed),
            Err(error)
                if error.code == Error::STORE && !metrics.is_unreadable.swap(true, Relaxed) =>
            {
                Line::event(
                    Level::ERROR,
                    "registry_unreadable",
                    format!("the schema registry fails: {error}"),
                )
                .log()
            }
            Err(_) => {}
        }
    }

    async fn share_lookup(&self) -> Result<()> {
        let begun_before = self.lookups_begun.get();
        let mut last = self.lookup.lock().await;
        if last.0 <= begun_before {
            self.lookups_begun.set(self.lookups_begun.get() + 1);
            *last = (self.lookups_begun.get(), self.read_to_end().await);
            self.report(&last.1);
        }
        last.1.clone()
    }

    /// Reads all changes that were acknowledged before this call.
    pub async fn catch_up(&self, until: Instant) -> Result<()> {
        let mut cause = Error::timeout(format!("the leader of {SCHEMAS_TOPIC} does not respond"));
        while let Ok(result) = timeout_at(until, self.share_lookup()).await {
            match result {
                Err(error)
                    if error.code == Error::TIMEOUT && self.brokers.check_running().is_ok() =>
                {
                    cause = error
                }
                other => return other,
            }
            if Instant::now() + BACKOFF >= until {
                break;
            }
            sleep(BACKOFF).await;
        }
        Err(cause)
    }

    async fn produce(&self, value: Vec<u8>) -> std::result::Result<(), ErrorCode> {
        let record = records::Record {
            timestamp: now_ms(),
            value: Some(value.into()),
            ..Default::default()
        };
        let partition = PartitionProduce {
            index: 0,
            records: Some(records::build(&[record], None)),
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: REQUEST_TIMEOUT_MS,
            topics: vec![TopicProduce::new(topic_ref(SCHEMAS_TOPIC), vec![partition])],
            ..ProduceRequest::default()
        };
        self.call(Request::Produce(request)).await.map(drop)
    }

    /// A change that has lost tries again at once, and a new one leaves it the time.
    async fn give_way(&self) -> Result<()> {
        if self
            .skipped_at
            .get()
            .is_some_and(|it| it.elapsed() < CONTENTION)
        {
            sleep(PAUSE_MAX * u32::from(random_token()?.0 as u8) / 256).await;
        }
        Ok(())
    }

    /// Decides on the current state and appends the change, until one of its records counts.
    pub async fn change<T>(
        &self,
        until: Instant,
        mut decide: impl FnMut(&State, Moment) -> Result<Decision<T>>,
    ) -> Result<T> {
        let busy = |_| Error::timeout("the broker is busy with other changes");
        let _turn = timeout_at(until, self.writer.lock()).await.map_err(busy)?;
        let _unfinished = self.brokers.handle().http_work.subscribe();
        self.sent.take();
        let mut answers = BTreeMap::new();
        let mut cause = Error::timeout("other brokers keep changing the registry");
        self.give_way().await?;
        while Instant::now() < until {
            match self.catch_up(until).await {
                Err(error) if !answers.is_empty() => {
                    cause = error;
                    break;
                }
                other => other?,
            }
            let counted = self.sent.borrow().iter().find(|it| *it.1).map(|it| *it.0);
            if let Some(answer) = counted.and_then(|it| answers.remove(&it)) {
                return Ok(answer);
            }
            let now = Moment {
                time: now_ms(),
                leader_epoch: self.replay.borrow().leadership.1,
            };
            let Decision { change, answer } = decide(&self.state(), now)?;
            let Some(change) = change else {
                return Ok(answer);
            };
            let record = self.state().record(random_token()?, change);
            let value = record.encode()?;
            self.sent.borrow_mut().insert(record.token, false);
            answers.insert(record.token, answer);
            match timeout_at(until, self.produce(value))
                .await
                .unwrap_or(Err(ErrorCode::RequestTimedOut))
            {
                Ok(()) => {}
                Err(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                    return Err(Error::too_large("the broker's journal is too small for it"));
                }
                Err(error) => {
                    cause = failure(error);
                    sleep(5 * BACKOFF).await;
                }
            }
        }
        Err(Error::new(
            Error::TIMEOUT,
            format!("{cause}; the change may still take effect"),
        ))
    }
}
