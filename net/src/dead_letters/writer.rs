//! The state machine that moves one broker's dead letters from their queues to their topics.
//!
//! The driver passes it the groups' configs, carries out [`Writer::poll`]'s actions as the principal of brokers, and
//! reports the result of each. The driver also finds the partitions' leaders.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use seedlog_core::api::AcknowledgeType::{Accept, Release};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::{DEAD_LETTERS_TOPIC, DeadLetterConfig, DeadLetterConfigs};
use seedlog_core::message;
use seedlog_core::planted::{Bug, Knobs};
use seedlog_core::principal::Identity;
use seedlog_core::time::{Instant, Now};

use super::letter::Origin;
use crate::consumer::{Outcomes, ReadLimits, TopicPartition, Worker, read_acquired};
use crate::proxy::{self, Attempt, Outcome, Producer, Submission, Ticket};
use crate::records::{Borrowed, Record};

/// How often the writer looks for dead letters, once the cluster has had a share group.
const INTERVAL_MS: u64 = 500;
/// The most queues whose letters are in memory.
const QUEUES_MAX: usize = 4;
/// The most letters of one fetch. It takes no further copy once it has so many bytes of them.
const LETTERS_MAX: i32 = 100;
const COPIED_BYTES_MAX: usize = 8 << 20;
/// A letter must last as long as its job, whose topic may keep records for ever. So only a size bounds the default topic.
const DEFAULT_TOPIC_CONFIGS: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.bytes", "4294967296"),
    ("retention.ms", "-1"),
];
/// The errors by which a topic refuses a record, however often it is sent.
const REFUSALS: [ErrorCode; 4] = [
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
    ErrorCode::InvalidRecord,
    ErrorCode::CorruptMessage,
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Queue {
    group: String,
    topic: TopicRef,
    index: i32,
}

#[derive(Clone, Debug)]
enum Step {
    Look,
    CreateTopic(Queue),
    Fetch(Queue),
    Produce(Attempt),
    InitProducerId,
    /// After a failure the queue does not go on, but waits until the writer looks again.
    Acknowledge {
        queue: Queue,
        goes_on: bool,
    },
}

/// Names a request until [`Writer::responded`] gets its result.
#[derive(Clone, Debug)]
pub struct Token(Step);

/// Something that an operator must know about a group's dead letters.
#[derive(Clone, Debug)]
pub struct Warning {
    pub group: String,
    /// The dead letter topic.
    pub topic: String,
    /// Whether letters are written without their copies. Otherwise they wait.
    pub lacks_copies: bool,
    pub why: String,
}

/// An action that the driver must carry out.
#[derive(Clone, Debug)]
pub enum Action {
    /// Send this request, and call [`Writer::responded`] exactly once.
    Send {
        token: Token,
        /// The partition whose leader gets the request. Without one, the writer's own broker does.
        leader_of: Option<TopicPartition>,
        request: Box<Request>,
    },
    Warn(Warning),
}

/// The letters of one fetch, while the producer writes them.
#[derive(Clone, Debug)]
struct Letters {
    queue: Queue,
    config: DeadLetterConfig,
    acquired: Vec<AcquiredRecords>,
    /// An offset is released until its letter is written.
    outcomes: Outcomes,
    /// The offset of each submitted letter, and whether it has a copy.
    submitted: Vec<(i64, bool)>,
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct Writer {
    member_id: String,
    limits: ReadLimits,
    knobs: Knobs,
    configs: DeadLetterConfigs,
    /// When the writer next looks for letters, and whether that request is in flight.
    look_at: Instant,
    is_looking: bool,
    /// The queues that have letters. Those in `waiting` have not begun their turn.
    queues: BTreeSet<Queue>,
    waiting: VecDeque<Queue>,
    producer: Producer,
    writing: BTreeMap<Ticket, Letters>,
    actions: Vec<Action>,
}

fn first_error(response: &Result<Response, ErrorCode>) -> ErrorCode {
    let mut errors = Vec::new();
    match response {
        Ok(it) => it.for_each_error(|it| errors.push(it)),
        Err(error) => errors.push(*error),
    }
    errors.first().copied().unwrap_or_default()
}

/// Copies a record. One that shared its batch's memory could keep 128 MiB alive.
fn copy_of(record: Borrowed) -> (Record, usize) {
    let mut bytes = 0;
    let mut copy = |field: &[u8]| {
        bytes += field.len() + size_of::<Bytes>();
        Bytes::copy_from_slice(field)
    };
    let (key, value) = (record.key.map(&mut copy), record.value.map(&mut copy));
    let headers = record.headers.into_iter();
    let headers = headers.map(|(name, value)| {
        (
            String::from_utf8_lossy(&copy(name)).into(),
            value.map(&mut copy),
        )
    });
    let record = Record {
        key,
        value,
        headers: headers.collect(),
        ..Record::default()
    };
    (record, bytes)
}

impl Writer {
    /// Creates a writer. No other process may use its `member_id`. A letter that is not written within `timeout_ms` waits
    /// for a later turn of its queue.
    pub fn new(member_id: String, limits: ReadLimits, timeout_ms: u64, knobs: Knobs) -> Writer {
        Writer {
            member_id,
            limits,
            knobs,
            configs: DeadLetterConfigs::default(),
            look_at: Instant(0),
            is_looking: false,
            queues: BTreeSet::new(),
            waiting: VecDeque::new(),
            producer: Producer::new(timeout_ms, knobs),
            writing: BTreeMap::new(),
            actions: Vec::new(),
        }
    }

    /// Takes the configs of the newest metadata. Without configs, the writer begins no more work.
    pub fn set_configs(&mut self, configs: DeadLetterConfigs) {
        self.configs = configs;
    }

    /// Whether the writer may hold locks. A clean stop waits for those, or their letters would be written again.
    pub fn is_busy(&self) -> bool {
        self.queues.len() > self.waiting.len()
    }

    fn next_look(&self) -> Option<Instant> {
        (!self.is_looking && !self.configs.is_empty()).then_some(self.look_at)
    }

    /// Returns when [`Writer::poll`] next has work, if no other method is called before.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_look()
            .into_iter()
            .chain(self.producer.next_deadline())
            .min()
    }

    /// Returns the actions that are due. Call it after any other method, and at [`Writer::next_deadline`].
    pub fn poll(&mut self, now: Now) -> Vec<Action> {
        if self.next_look().is_some_and(|it| it <= now.mono) {
            self.look(now.mono);
        }
        while self.queues.len() - self.waiting.len() < QUEUES_MAX {
            let Some(queue) = self.waiting.pop_front() else {
                break;
            };
            self.begin_turn(queue);
        }
        // A letter that is refused is submitted again.
        while self.poll_producer(now) {}
        std::mem::take(&mut self.actions)
    }

    /// Takes the result of [`Action::Send`]. Without a response, the error is LEADER_NOT_AVAILABLE if the request was not
    /// sent, and REQUEST_TIMED_OUT if it may have been.
    pub fn responded(
        &mut self,
        now: Now,
        Token(step): Token,
        response: Result<Response, ErrorCode>,
    ) {
        let error = first_error(&response);
        match (step, response) {
            (Step::Look, response) => {
                self.is_looking = false;
                if let Ok(Response::DescribeShareGroupOffsets(it)) = response {
                    it.groups.iter().for_each(|it| self.found(it));
                }
            }
            (Step::Fetch(queue), Ok(Response::ShareFetch(it))) if error == ErrorCode::None => {
                let mut partitions = it.topics.into_iter().flat_map(|it| it.partitions);
                self.fetched(now, queue, partitions.next().unwrap_or_default());
            }
            (Step::Produce(attempt), response) => {
                self.producer.responded(now.mono, attempt, response)
            }
            (Step::InitProducerId, response) => {
                let id = match response {
                    Ok(Response::InitProducerId(it)) if error == ErrorCode::None => {
                        Some(it.producer_id)
                    }
                    _ => None,
                };
                self.producer.add_producer_id(now.mono, id);
            }
            (Step::Acknowledge { queue, goes_on }, _) if goes_on && error == ErrorCode::None => {
                self.waiting.push_back(queue)
            }
            (
                Step::CreateTopic(queue) | Step::Fetch(queue) | Step::Acknowledge { queue, .. },
                _,
            ) => {
                if ![ErrorCode::None, ErrorCode::TopicAlreadyExists].contains(&error) {
                    self.warn(&queue, false, error.name());
                }
                self.queues.remove(&queue);
            }
        }
    }

    fn send(&mut self, step: Step, leader_of: Option<TopicPartition>, request: Request) {
        self.actions.push(Action::Send {
            token: Token(step),
            leader_of,
            request: request.into(),
        });
    }

    fn warn(&mut self, queue: &Queue, lacks_copies: bool, why: &str) {
        let warning = self.configs.get(&queue.group).map(|config| Warning {
            group: queue.group.clone(),
            topic: config.topic.clone(),
            lacks_copies,
            why: format!("{}/{}: {why}", queue.topic.name, queue.index),
        });
        self.actions.extend(warning.map(Action::Warn));
    }

    /// Asks the writer's own broker for the queues with letters, among the groups that it coordinates.
    fn look(&mut self, now: Instant) {
        self.look_at = now.plus_millis(INTERVAL_MS);
        self.is_looking = true;
        let request = message!(DescribeShareGroupOffsetsRequest {
            wants_dead_letters: true
        });
        self.send(
            Step::Look,
            None,
            Request::DescribeShareGroupOffsets(request),
        );
    }

    fn found(&mut self, group: &ShareGroupOffsets) {
        for topic in &group.topics {
            for it in &topic.partitions {
                let queue = Queue {
                    group: group.group_id.clone(),
                    topic: TopicRef {
                        name: topic.name.clone(),
                        id: topic.topic_id,
                    },
                    index: it.index,
                };
                if self.queues.insert(queue.clone()) {
                    self.waiting.push_back(queue);
                }
            }
        }
    }

    fn worker(&self, queue: &Queue) -> (Worker, Option<TopicPartition>) {
        let worker = Worker {
            group: queue.group.clone(),
            member_id: self.member_id.clone(),
            topic: queue.topic.clone(),
        };
        (
            worker,
            Some(TopicPartition::new(&queue.topic.name, queue.index)),
        )
    }

    fn begin_turn(&mut self, queue: Queue) {
        match self.configs.get(&queue.group) {
            None => drop(self.queues.remove(&queue)),
            Some(DeadLetterConfig {
                refusal: Some(why), ..
            }) => {
                self.warn(&queue, false, &why.clone());
                self.queues.remove(&queue);
            }
            Some(config) if config.partitions == 0 => {
                let configs = DEFAULT_TOPIC_CONFIGS
                    .iter()
                    .filter(|_| config.topic == DEAD_LETTERS_TOPIC);
                let topic = NewTopic {
                    configs: configs
                        .map(|(name, value)| NewConfig::new(name, value))
                        .collect(),
                    name: config.topic.clone(),
                    partitions: -1,
                    replication_factor: -1,
                    ..NewTopic::default()
                };
                let request = CreateTopicsRequest {
                    topics: vec![topic],
                    ..CreateTopicsRequest::default()
                };
                self.send(
                    Step::CreateTopic(queue),
                    None,
                    Request::CreateTopics(request),
                );
            }
            Some(_) => {
                let (worker, leader_of) = self.worker(&queue);
                let mut request = worker.fetch(&[queue.index], LETTERS_MAX, 0);
                request.takes_dead_letters = true;
                self.send(Step::Fetch(queue), leader_of, Request::ShareFetch(request));
            }
        }
    }

    fn fetched(&mut self, now: Now, queue: Queue, fetched: SharePartitionFetched) {
        let config = self
            .configs
            .get(&queue.group)
            .filter(|it| it.partitions > 0);
        let Some(config) = config.filter(|_| !fetched.acquired.is_empty()).cloned() else {
            self.queues.remove(&queue);
            return;
        };
        let offsets = fetched
            .acquired
            .iter()
            .flat_map(|it| it.first_offset..=it.last_offset);
        let outcomes = Outcomes::from_iter(offsets.map(|it| (it, Release)));
        let mut copies = BTreeMap::from_iter(outcomes.keys().map(|it| (*it, None)));
        if config.copies_records {
            let mut copied_bytes = 0;
            let (_, unreadable) = read_acquired(&fetched, self.limits, |record, _, _| {
                let offset = record.offset;
                if copied_bytes < COPIED_BYTES_MAX {
                    let (copy, bytes) = copy_of(record);
                    copied_bytes += bytes;
                    copies.insert(offset, Some(copy));
                } else {
                    copies.remove(&offset);
                }
                None
            });
            let unreadable = unreadable
                .map(|it| format!("the batch at offset {} cannot be read", it.offsets[0]));
            if let Some(why) = fetched.error_message.as_ref().or(unreadable.as_ref()) {
                self.warn(&queue, true, why);
            }
        }
        let letters = Letters {
            queue,
            config,
            acquired: fetched.acquired,
            outcomes,
            submitted: Vec::new(),
        };
        self.submit(now, letters, copies);
    }

    /// Submits the letters of these offsets to the producer.
    fn submit(&mut self, now: Now, mut letters: Letters, copies: BTreeMap<i64, Option<Record>>) {
        let Letters {
            queue,
            config,
            acquired,
            ..
        } = &letters;
        let submitted = copies
            .iter()
            .map(|(offset, it)| (*offset, it.is_some()))
            .collect();
        let records = copies.into_iter().map(|(offset, copy)| {
            let origin = Origin {
                group: queue.group.clone(),
                partition: TopicPartition::new(&queue.topic.name, queue.index),
                offset,
                // Without a copy, only the id tells the record from one in a later topic of the same name.
                topic_id: copy.is_none().then(|| queue.topic.id.to_base64()),
            };
            let range = &acquired[acquired.partition_point(|it| it.last_offset < offset)];
            let letter = origin.letter(range, copy.unwrap_or_default(), now.wall_ms);
            (queue.index % config.partitions as i32, letter)
        });
        let submission = Submission {
            identity: Identity::BROKER,
            topic: config.topic[..].into(),
            records: records.collect(),
            producer: None,
        };
        letters.submitted = submitted;
        let ticket = self.producer.submit(now.mono, submission);
        self.writing.insert(ticket, letters);
    }

    /// Carries out the producer's actions. Returns whether any has finished a submission.
    fn poll_producer(&mut self, now: Now) -> bool {
        let mut has_finished = false;
        for action in self.producer.poll(now.mono) {
            match action {
                proxy::Action::Send {
                    attempt,
                    target: (topic, index),
                    request,
                    ..
                } => self.send(
                    Step::Produce(attempt),
                    Some(TopicPartition::new(&topic, index)),
                    request,
                ),
                proxy::Action::RequestProducerId => self.send(
                    Step::InitProducerId,
                    None,
                    Request::InitProducerId(Default::default()),
                ),
                proxy::Action::Finish(ticket, outcomes) => {
                    has_finished = true;
                    let letters = self.writing.remove(&ticket);
                    self.written(now, letters.expect("each ticket has letters"), outcomes);
                }
            }
        }
        has_finished
    }

    /// Accepts the records whose letters are written, and releases the others.
    fn written(&mut self, now: Now, mut letters: Letters, outcomes: Vec<Outcome>) {
        let (mut refused, mut last_failure) = (BTreeMap::new(), None);
        for ((offset, has_copy), outcome) in letters.submitted.iter().zip(outcomes) {
            match outcome {
                // The record would otherwise stay open for ever.
                Err(failure) if *has_copy && REFUSALS.contains(&failure.error) => {
                    self.warn(
                        &letters.queue,
                        true,
                        &format!("offset {offset}: {}", failure.error.name()),
                    );
                    refused.insert(*offset, None);
                }
                Err(failure) if !self.knobs.plants(Bug::UnwrittenLetterAccepted) => {
                    last_failure = Some(failure)
                }
                _ => drop(letters.outcomes.insert(*offset, Accept)),
            }
        }
        if let Some(failure) = &last_failure {
            let why = failure.message.as_deref().unwrap_or(failure.error.name());
            self.warn(&letters.queue, false, why);
        } else if !refused.is_empty() {
            return self.submit(now, letters, refused);
        }
        let (worker, leader_of) = self.worker(&letters.queue);
        let request =
            worker.acknowledge(&BTreeMap::from([(letters.queue.index, letters.outcomes)]));
        let step = Step::Acknowledge {
            queue: letters.queue,
            goes_on: last_failure.is_none(),
        };
        self.send(step, leader_of, Request::ShareAcknowledge(request));
    }
}
