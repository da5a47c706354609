//! Sends the dead letters of a share group back to their topics, each once. The command line and the HTTP API run this.
//!
//! The share group `GROUP.resend` reads the dead letter topic. So its queues remember for good which letters are back,
//! and its locks keep two resends apart. A letter that comes a second time may have been written by a resend that then
//! crashed. Each resent record names its letter in a header, so the topic is searched for it first.
//!
//! A letter that cannot go back now stays locked until the resend ends, and is then given back without an attempt.

mod letters;
mod sender;
mod transport;

use std::collections::{BTreeMap, BTreeSet};

use seedlog_base::random;
use seedlog_core::api::AcknowledgeType::{Accept, Release, Renew};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::DEAD_LETTERS_TOPIC;
use seedlog_net::consumer::{EARLIEST, LATEST, Outcomes, TopicPartition, Worker, read_acquired};

use crate::error::{ClientError, ClientErrorKind};
use crate::queues::{Queues, open_offsets_request, queues_in};
use crate::records::READ_LIMITS;
use crate::response;
use crate::topics::{configs_in, configs_request};
pub use letters::Summary;
use letters::{Fate, Job, Letters};
use sender::Sender;
pub use transport::{Destination, Transport, run_blocking};
use transport::{call, describe_topic, list_offset, read};

pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The configs of `GROUP.resend`. A lock must outlast the search for one fetch's records.
const CONFIGS: [(&str, &str); 6] = [
    ("share.auto.offset.reset", "earliest"),
    ("share.delivery.count.limit", "25"),
    ("share.isolation.level", "read_committed"),
    ("share.partition.max.record.locks", "10000"),
    ("share.record.lock.duration.ms", "300000"),
    ("share.renew.acknowledge.enable", "true"),
];
const LETTERS_PER_FETCH: i32 = 100;
const WAIT_MS: i32 = 250;
/// The empty fetches after which a queue that does not reach its end is left to a later resend.
const EMPTY_FETCHES_MAX: u32 = 40;

/// One resend of a group's dead letters.
pub struct Resend<T> {
    transport: T,
    /// The member of `GROUP.resend`.
    worker: Worker,
    /// Where each partition of the dead letter topic has ended at the start. A job that fails again waits for the next resend.
    ends: BTreeMap<TopicPartition, i64>,
    letters: Letters,
    sender: Sender,
    /// The locked letters of the present partition that wait for a later resend.
    held: BTreeSet<i64>,
    /// Those of them that keep their attempt, which tells that resend to search for their jobs.
    in_doubt: Vec<i64>,
}

async fn dead_letter_topic(
    transport: &mut impl Transport,
    group: &str,
) -> Result<String, ClientError> {
    let (request, subject) = (
        configs_request(RESOURCE_GROUP, group),
        format!("configs of group {group}"),
    );
    let response = call(
        transport,
        Destination::Any,
        Request::DescribeConfigs(request),
        &subject,
    )
    .await?;
    let mut configs = configs_in(response, &subject)?.into_iter();
    let name = configs
        .find(|it| it.name == DEAD_LETTER_TOPIC)
        .and_then(|it| it.value);
    let name = name
        .map(|it| it.trim().to_string())
        .filter(|it| !it.is_empty());
    name.ok_or_else(|| {
        ClientErrorKind::NoDeadLetters {
            group: group.into(),
        }
        .into()
    })
}

async fn queues(transport: &mut impl Transport, group: &str) -> Result<Queues, ClientError> {
    let to = Destination::Coordinator(group);
    let response = call(
        transport,
        to,
        open_offsets_request(group),
        &format!("group {group}"),
    )
    .await?;
    let described = response!(DescribeShareGroupOffsets, response).groups.pop();
    queues_in(&described.unwrap_or_default())
}

impl<T: Transport> Resend<T> {
    /// Finds the group's dead letters, and changes nothing. With `is_forced`, a copy need not equal its original.
    pub async fn new(
        mut transport: T,
        group: &str,
        is_forced: bool,
    ) -> Result<Resend<T>, ClientError> {
        let name = dead_letter_topic(&mut transport, group).await?;
        let letters = Letters::new(group, &name);
        let topic = match describe_topic(&mut transport, &name).await {
            // The first letter creates the topic.
            Err(error) if error.code() == ErrorCode::UnknownTopicOrPartition => {
                TopicMetadata::default()
            }
            other => other?,
        };
        let mut ends = BTreeMap::new();
        for partition in topic
            .partitions
            .iter()
            .map(|it| TopicPartition::new(&name, it.index))
        {
            let end = list_offset(&mut transport, &partition, LATEST).await?;
            ends.insert(partition, end.offset);
        }
        let worker = Worker {
            group: format!("{group}.resend"),
            member_id: random::uuid().map_err(ClientErrorKind::Random)?.to_base64(),
            topic: TopicRef { name, id: topic.id },
        };
        let mut sender = Sender::default();
        sender.is_forced = is_forced;
        if worker.topic.name != DEAD_LETTERS_TOPIC {
            let all = queues(&mut transport, group).await?.into_iter();
            sender.delivered = Some(all.map(|(key, it)| (key, it.end_offset)).collect());
        }
        Ok(Resend {
            transport,
            worker,
            ends,
            letters,
            sender,
            held: BTreeSet::new(),
            in_doubt: Vec::new(),
        })
    }

    /// Describes the queue of `GROUP.resend` for a partition of the dead letter topic.
    async fn queue(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<SharePartitionOffset, ClientError> {
        let mut all = queues(&mut self.transport, &self.worker.group).await?;
        Ok(all.remove(partition).unwrap_or_default())
    }

    /// Counts what [`Resend::run`] would do.
    pub async fn preview(mut self) -> Result<Summary, ClientError> {
        self.sender.is_preview = true;
        for (partition, end) in &std::mem::take(&mut self.ends) {
            let queue = self.queue(partition).await?;
            let start = list_offset(&mut self.transport, partition, EARLIEST)
                .await?
                .offset;
            let open = queue
                .open_offsets
                .iter()
                .map(|it| (it.first_offset, it.last_offset + 1, it.delivery_count > 0));
            for (first, until, is_in_doubt) in
                Vec::from_iter(open.chain([(queue.end_offset, *end, false)]))
            {
                for from in (first.max(start)..until).step_by(LETTERS_PER_FETCH as usize) {
                    let (offsets, mut jobs) = (
                        from..until.min(from + i64::from(LETTERS_PER_FETCH)),
                        Vec::new(),
                    );
                    read(&mut self.transport, partition, offsets, |letter| {
                        let job = self.letters.job_in(partition, letter);
                        jobs.extend(job.map(|it| Job { is_in_doubt, ..it }));
                    })
                    .await?;
                    for (job, fate) in self.sender.send(&mut self.transport, jobs).await {
                        self.letters.count(partition, &job, &fate);
                    }
                }
            }
        }
        Ok(self.letters.summary)
    }

    /// Resends the letters.
    pub async fn run(mut self) -> Result<Summary, ClientError> {
        for (partition, end) in std::mem::take(&mut self.ends).iter().filter(|it| *it.1 > 0) {
            self.configure(partition).await?;
            let outcome = self.resend_all(partition, *end).await;
            let in_doubt = self.in_doubt.drain(..).map(|it| (it, Release)).collect();
            self.acknowledge(partition, in_doubt).await;
            self.held.clear();
            let request = Request::ShareAcknowledge(self.worker.give_back_all());
            let _ = self
                .transport
                .send(Destination::Leader(partition), &request)
                .await;
            outcome?;
        }
        Ok(self.letters.summary)
    }

    /// Sets the configs through the partition's leader, so that it has them when it begins the queue.
    async fn configure(&mut self, partition: &TopicPartition) -> Result<(), ClientError> {
        let group = &self.worker.group;
        let configs = CONFIGS.map(|(name, value)| ConfigChange {
            name: name.into(),
            operation: OPERATION_SET,
            value: Some(value.into()),
        });
        let resources = vec![ConfigChanges {
            resource_type: RESOURCE_GROUP,
            resource_name: group.clone(),
            configs: configs.into(),
        }];
        let request = Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        });
        let subject = format!("altering the configs of group {group}");
        call(
            &mut self.transport,
            Destination::Leader(partition),
            request,
            &subject,
        )
        .await
        .map(drop)
    }

    async fn resend_all(
        &mut self,
        partition: &TopicPartition,
        end: i64,
    ) -> Result<(), ClientError> {
        let mut empty_fetches = 0;
        loop {
            if self.resend_some(partition, end).await? {
                continue;
            }
            empty_fetches += 1;
            let queue = self.queue(partition).await?;
            if queue.end_offset >= end || empty_fetches == EMPTY_FETCHES_MAX {
                let first_held = self.held.first().map_or(end, |it| end.min(*it));
                self.letters.summary.has_unreached |=
                    queue.end_offset < end || queue.start_offset < first_held;
                return Ok(());
            }
        }
    }

    async fn fetch(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<SharePartitionFetched, ClientError> {
        let (worker, transport) = (&self.worker, &mut self.transport);
        let subject = format!("{partition} in group {}", worker.group);
        call(
            transport,
            Destination::Coordinator(&worker.group),
            worker.proxy_heartbeat(),
            &subject,
        )
        .await?;
        let request =
            Request::ShareFetch(worker.fetch(&[partition.index], LETTERS_PER_FETCH, WAIT_MS));
        let response = call(transport, Destination::Leader(partition), request, &subject).await?;
        let mut parts = response!(ShareFetch, response)
            .topics
            .into_iter()
            .flat_map(|it| it.partitions);
        Ok(parts.next().unwrap_or_default())
    }

    /// Resends the letters of one fetch. Returns whether there were any below `end`.
    async fn resend_some(
        &mut self,
        partition: &TopicPartition,
        end: i64,
    ) -> Result<bool, ClientError> {
        let (fetched, mut jobs) = (self.fetch(partition).await?, Vec::new());
        let (mut outcomes, unreadable) =
            read_acquired(&fetched, READ_LIMITS, |record, plain, range| {
                // A held letter comes again if its leader has changed.
                if record.offset >= end || self.held.contains(&record.offset) {
                    self.held.insert(record.offset);
                    return None;
                }
                let Some(job) = self.letters.job_in(partition, record.into_record(plain)) else {
                    return Some(Accept);
                };
                jobs.push(Job {
                    is_in_doubt: range.delivery_count > 1,
                    ..job
                });
                None
            });
        for offset in unreadable.into_iter().flat_map(|it| it.offsets) {
            if self.held.insert(offset) {
                self.letters
                    .count_waiting(partition, offset, "their batch cannot be read");
            }
        }
        for (job, fate) in self.sender.send(&mut self.transport, jobs).await {
            self.letters.count(partition, &job, &fate);
            if matches!(fate, Fate::Written | Fate::Found | Fate::Gone) {
                outcomes.insert(job.letter_offset, Accept);
                continue;
            }
            self.held.insert(job.letter_offset);
            if matches!(fate, Fate::InDoubt(_)) && !job.is_in_doubt {
                self.in_doubt.push(job.letter_offset);
            }
        }
        self.acknowledge(partition, outcomes).await;
        self.acknowledge(partition, self.held.iter().map(|it| (*it, Renew)).collect())
            .await;
        Ok(fetched.acquired.iter().any(|it| it.first_offset < end))
    }

    /// A letter whose acknowledgement fails keeps its attempt, and comes again.
    async fn acknowledge(&mut self, partition: &TopicPartition, outcomes: Outcomes) {
        if !outcomes.is_empty() {
            let request = self
                .worker
                .acknowledge(&BTreeMap::from([(partition.index, outcomes)]));
            let (to, request) = (
                Destination::Leader(partition),
                Request::ShareAcknowledge(request),
            );
            let _ = call(&mut self.transport, to, request, "").await;
        }
    }
}
