//! Writes the records that share groups have given up to their dead letter topics (KIP-1191).
//!
//! Such a record stays open in its queue, and only a broker can acquire it. The broker that coordinates the group does so,
//! writes the letter, and then accepts the record. A letter is therefore written at least once, whoever crashes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use seedlog_base::logging::line::{shortened, Line};
use seedlog_base::logging::rate_limit::RateLimited;
use seedlog_base::random;
use seedlog_client::queues::{queues_request, read_acquired, Outcomes, Worker};
use seedlog_client::response;
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::DeadLetterConfig;
use seedlog_core::principal::Identity;
use seedlog_handle::event::{Event, Query};
use seedlog_handle::Handle;
use seedlog_net::proxy::Submission;
use seedlog_net::records::Record;
use tokio::sync::{oneshot, Semaphore};
use tokio::task::{spawn_local, LocalSet};
use tokio::time::sleep;
use tracing::Level;

use super::worker::{new_worker, send_outcomes};
use crate::brokers::Brokers;
use crate::client::Client;
use crate::error::{check, ApiError};
use crate::memory::Charge;
use crate::produce::{now_ms, Producer};
use crate::reader::READ_LIMITS;

/// How often the broker looks for dead letters, while any group names a topic for them.
const INTERVAL: Duration = Duration::from_millis(500);
const GROUPS_AT_ONCE: usize = 100;
/// The most letters of one fetch, and the most fetches whose letters are in memory.
const LETTERS_MAX: i32 = 100;
const FETCHES_MAX: usize = 4;

/// A queue that has dead letters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Queue {
    group: String,
    topic: TopicRef,
    index: i32,
}

struct Writer {
    client: Client,
    producer: Producer,
    fetches: Semaphore,
    /// The queues for which a task runs.
    busy: RefCell<BTreeSet<Queue>>,
    warnings: RefCell<RateLimited>,
    label: Option<NodeId>,
}

/// Builds the letter for an offset, with the key, the value and the headers of `copied`.
fn letter(queue: &Queue, offset: i64, range: &AcquiredRecords, copied: Record) -> Record {
    let why = if range.is_rejected {
        "rejected by a member"
    } else {
        "the delivery limit is reached"
    };
    let facts = [
        ("topic", queue.topic.name.clone()),
        ("partition", queue.index.to_string()),
        ("offset", offset.to_string()),
        ("group", queue.group.clone()),
        ("delivery.count", range.delivery_count.to_string()),
        ("message", why.into()),
    ];
    let mut letter = Record {
        offset: 0,
        timestamp: now_ms(),
        ..copied
    };
    letter
        .headers
        .extend(facts.map(|(name, value)| (format!("__dlq.errors.{name}"), Some(value.into()))));
    letter
}

impl Writer {
    /// Writes the letters of these offsets, with those of their records that `copies` has. Moves each offset from
    /// `outcomes`'s Release to Accept once its letter is written.
    async fn write(
        &self,
        queue: &Queue,
        to: &TopicMetadata,
        acquired: &[AcquiredRecords],
        mut copies: BTreeMap<i64, Record>,
        outcomes: &mut Outcomes,
    ) -> Result<(), ApiError> {
        let index = queue.index % to.partitions.len().max(1) as i32;
        let each = acquired
            .iter()
            .flat_map(|range| (range.first_offset..=range.last_offset).map(move |it| (it, range)));
        let wanted = Vec::from_iter(
            each.filter(|(offset, _)| outcomes.get(offset) == Some(&AcknowledgeType::Release)),
        );
        let letters = wanted.iter().map(|(offset, range)| {
            (
                index,
                letter(
                    queue,
                    *offset,
                    range,
                    copies.remove(offset).unwrap_or_default(),
                ),
            )
        });
        let submission = Submission {
            identity: Identity::BROKER,
            topic: to.name().into(),
            records: letters.collect(),
            producer: None,
        };
        let (written, _) = self.producer.produce(submission, Charge::default()).await;
        let mut outcome = Ok(());
        for ((offset, _), written) in wanted.iter().zip(written) {
            match written {
                Ok(_) => drop(outcomes.insert(*offset, AcknowledgeType::Accept)),
                Err(failure) => outcome = Err(ApiError::of_record(&failure, to.name(), index)),
            }
        }
        outcome
    }

    /// Moves the dead letters of one fetch. Returns whether there were any.
    async fn move_some(
        &self,
        queue: &Queue,
        worker: &Worker,
        config: &DeadLetterConfig,
    ) -> Result<bool, ApiError> {
        let (client, name) = (&self.client, &queue.topic.name);
        let to = client.topic(&config.topic, true).await?;
        let _permit = self.fetches.acquire().await;
        let mut request = worker.fetch(&[queue.index], LETTERS_MAX, 0);
        request.takes_dead_letters = true;
        let subject = format!("{name}/{}", queue.index);
        let response = client
            .brokers
            .call_leader(
                name,
                queue.index,
                &client.identity,
                Request::ShareFetch(request),
            )
            .await;
        let response = response!(
            ShareFetch,
            response.map_err(|it| ApiError::kafka(it, &subject, None))?
        );
        check(response.error, &subject)?;
        let part = response
            .topics
            .into_iter()
            .flat_map(|it| it.partitions)
            .next()
            .unwrap_or_default();
        check(part.error, &subject)?;
        if part.acquired.is_empty() {
            return Ok(false);
        }
        let mut copies = BTreeMap::new();
        if config.copies_records {
            // A record that cannot be decoded gets a letter without a copy.
            let _ = read_acquired(&part, READ_LIMITS, |record, plain, _| {
                copies.insert(record.offset, record.into_record(plain));
                None
            });
        }
        let offsets = part
            .acquired
            .iter()
            .flat_map(|it| it.first_offset..=it.last_offset);
        let mut outcomes = Outcomes::from_iter(offsets.map(|it| (it, AcknowledgeType::Release)));
        let mut written = self
            .write(queue, &to, &part.acquired, copies, &mut outcomes)
            .await;
        // So does a record that the topic refuses, for its size for example. It would otherwise stay open for ever.
        if config.copies_records
            && written
                .as_ref()
                .is_err_and(|it| it.code != ApiError::RETRIABLE)
        {
            written = self
                .write(queue, &to, &part.acquired, BTreeMap::new(), &mut outcomes)
                .await;
        }
        written
            .and(send_outcomes(client, worker, queue.index, outcomes).await)
            .map(|()| true)
    }

    async fn drain(self: Rc<Self>, queue: Queue, config: DeadLetterConfig) {
        let moved = async {
            let worker = new_worker(&queue.group, queue.topic.clone())?;
            while self.client.brokers.check_running().is_ok()
                && self.move_some(&queue, &worker, &config).await?
            {}
            Ok::<_, ApiError>(())
        };
        if let Err(error) = moved.await {
            let (group, topic) = (shortened(&queue.group), shortened(&config.topic));
            let text = format!("cannot move the dead letters of group {group} to {topic} yet, so they stay open: {}", error.message);
            let line = Line::event(Level::WARN, "dead_letters_wait", text)
                .with("group", group)
                .with("topic", topic);
            self.warnings.borrow_mut().log_line(line.of(self.label));
        }
        self.busy.borrow_mut().remove(&queue);
    }

    /// Starts a task for each queue with dead letters, in those of the groups that this broker coordinates.
    async fn look(self: &Rc<Self>, configs: &BTreeMap<String, DeadLetterConfig>) {
        let node = self.client.brokers.handle().status.node;
        for ids in Vec::from_iter(configs.keys()).chunks(GROUPS_AT_ONCE) {
            let request = queues_request(ids.iter().copied(), false);
            let Ok(Response::DescribeShareGroupOffsets(response)) =
                self.client.call_at(node, request).await
            else {
                return;
            };
            for (group, topic) in response
                .groups
                .iter()
                .flat_map(|group| group.topics.iter().map(move |it| (&group.group_id, it)))
            {
                for it in topic.partitions.iter().filter(|it| it.has_dead_letters) {
                    let topic = TopicRef {
                        name: topic.name.clone(),
                        id: topic.topic_id,
                    };
                    let queue = Queue {
                        group: group.clone(),
                        topic,
                        index: it.index,
                    };
                    if let Some(config) = configs
                        .get(group)
                        .filter(|_| self.busy.borrow_mut().insert(queue.clone()))
                    {
                        spawn_local(self.clone().drain(queue, config.clone()));
                    }
                }
            }
        }
    }

    async fn configs(&self) -> Option<BTreeMap<String, DeadLetterConfig>> {
        let (sender, configs) = oneshot::channel();
        // The last shard hosts the metadata, so it has each change first.
        let shard = self
            .client
            .brokers
            .handle()
            .shards
            .borrow()
            .last()
            .cloned()?;
        shard
            .send(Event::Query(Query::DeadLetterConfigs(sender)))
            .ok()?;
        configs.await.ok()
    }

    async fn run(self: Rc<Self>) {
        let mut changes = self.client.brokers.handle().status.changed_at.subscribe();
        let mut configs = None;
        while self.client.brokers.check_running().is_ok() {
            if configs.is_none() || changes.has_changed().is_ok_and(|has| has) {
                changes.mark_unchanged();
                configs = self.configs().await;
            }
            match &configs {
                Some(all) if all.is_empty() => {
                    let _ = changes.changed().await;
                    configs = None;
                }
                Some(all) => self.look(all).await,
                None => {}
            }
            sleep(INTERVAL).await;
        }
        // A clean stop waits for the letters that are being written.
        std::future::pending().await
    }
}

/// Starts the thread, which runs until the process ends. See [`Line::of`] for `label`.
pub fn start(handle: Arc<Handle>, label: Option<NodeId>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let mut first_token = [0; 8];
    random::fill(&mut first_token).map_err(io::Error::other)?;
    let run = async move || {
        let brokers = Rc::new(Brokers::new(handle, u64::from_be_bytes(first_token)));
        let writer = Writer {
            client: Client::new(brokers.clone(), Identity::BROKER),
            producer: Producer::start(brokers),
            fetches: Semaphore::new(FETCHES_MAX),
            busy: RefCell::default(),
            warnings: RateLimited::every(Duration::from_secs(60)).into(),
            label,
        };
        Rc::new(writer).run().await
    };
    thread::Builder::new()
        .name("dead-letters".into())
        .spawn(move || LocalSet::new().block_on(&runtime, run()))
        .map(drop)
}
