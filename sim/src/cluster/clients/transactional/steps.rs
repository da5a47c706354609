//! The steps of a transaction, and their requests.

use seedlog_core::api::*;
use seedlog_core::batch::into_transactional;
use seedlog_net::records::{self, Record};

use super::session::ProducerSession;
use crate::cluster::clients::context::{Context, Route};
use crate::cluster::history::outcomes::{Input, Written};
use crate::cluster::history::{MARKER_KEYS, Promise, written};
use crate::cluster::report::findings::Verdict;

/// A batch for one partition. Its records are made when it is first sent.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub route: Route,
    /// For each record, the input that it is a copy of.
    inputs: Vec<Option<Input>>,
    /// Whether the producer acts as if the acknowledgement were lost, and reuses the sequence after the abort.
    pub is_response_lost: bool,
    pub sequence: i32,
    records: Vec<Record>,
}

/// An offset to commit.
#[derive(Clone, Debug)]
pub struct Offset {
    pub group: &'static str,
    /// The id of a member, and its generation or epoch.
    pub member: Option<(String, i32)>,
    pub route: Route,
    pub offset: i64,
    /// The number of the last attempt to commit this offset, among all transactional writes.
    pub number: usize,
}

#[derive(Clone, Debug)]
pub enum Step {
    Add(Vec<Route>),
    /// Batches for one leader, each in a request of its own.
    Produce(Vec<Batch>),
    AddGroup(&'static str),
    CommitOffset(Offset),
    /// A plain OffsetCommit.
    CommitOutside(Offset),
    /// An OffsetFetch for the same group and partition. The white-box checks judge the response.
    FetchOffset(Offset),
    /// The application pauses for this many microseconds.
    Stall(u64),
    /// The next request goes over a new connection.
    Reconnect,
    /// The process dies, and another starts.
    Vanish,
    /// An EndTxn, which commits if the value is true.
    End(bool),
}

/// The lowest key of a copy. The separate range keeps copiers from taking copies for inputs.
const FIRST_COPY_KEY: u8 = 8;

pub fn is_copy(record: &Record) -> bool {
    matches!(record.key.as_deref(), Some([0, key]) if *key >= FIRST_COPY_KEY)
}

impl Batch {
    pub fn new(route: &Route, inputs: Vec<Option<Input>>) -> Batch {
        Batch {
            route: route.clone(),
            inputs,
            ..Batch::default()
        }
    }

    fn fill(&mut self, transaction: usize, session: &mut ProducerSession, cx: &mut Context) {
        let next = session.sequences.entry(self.route.id).or_default();
        self.sequence = *next;
        *next += self.inputs.len() as i32;
        let time = cx.wall_ms();
        for input in &self.inputs {
            let key = cx.draw.below(8) as u8;
            let (key, size) = match input {
                Some(_) => (FIRST_COPY_KEY + key, 20),
                None if cx.draw.chance(1, 8) => (cx.draw.pick(&MARKER_KEYS), 20),
                None => (key, cx.draw.pick(&[20, 20, 100, 600])),
            };
            let record = cx.history.record(self.route.id, key, size, time);
            let write = cx.history.outcomes.write(written(&record), transaction);
            write.input = *input;
            self.records.push(record);
        }
    }

    fn request(&self, id: &str, (producer, epoch): (i64, i16)) -> Request {
        let batch = records::build(&self.records, Some((producer, epoch, self.sequence)));
        let batch = into_transactional(&batch, producer, epoch);
        let mut request = self.route.produce(batch, 1_000);
        if let Request::Produce(it) = &mut request {
            it.transactional_id = Some(id.into());
            it.topics[0].topic.name.clone_from(&self.route.name);
        }
        request
    }

    /// Records that a leader has acknowledged the batch at offset `base`.
    pub fn acknowledge(
        self,
        base: i64,
        session: &mut ProducerSession,
        cx: &mut Context,
    ) -> Verdict {
        let id = self.route.id;
        let history = &mut *cx.history;
        let end = base + self.records.len() as i64;
        history.promises.push(Promise::Committed(id, end));
        session.doubtful.remove(&id);
        if self.is_response_lost && !session.has_late_request {
            session.sequences.insert(id, self.sequence);
            session.doubtful.insert(id);
        }
        for (record, offset) in self.records.into_iter().zip(base..) {
            let write = history.outcomes.writes.entry(written(&record));
            write.and_modify(|it| it.is_acknowledged = true);
            history.acknowledged(id, &Record { offset, ..record })?;
        }
        Ok(())
    }
}

impl Offset {
    fn in_transaction(&self, id: &str, (producer_id, producer_epoch): (i64, i16)) -> Request {
        let (member_id, epoch) = self.member.clone().unwrap_or((String::new(), -1));
        let partition = TxnPartitionCommit {
            index: self.route.id.index as i32,
            offset: self.offset,
            metadata: Some(self.number.to_string()),
            ..Default::default()
        };
        Request::TxnOffsetCommit(TxnOffsetCommitRequest {
            transactional_id: id.into(),
            group_id: self.group.into(),
            producer_id,
            producer_epoch,
            epoch,
            member_id,
            topics: vec![TxnTopicCommit {
                name: self.route.name.clone(),
                partitions: vec![partition],
            }],
            ..Default::default()
        })
    }

    fn outside(&self) -> Request {
        let partition = PartitionCommit {
            index: self.route.id.index as i32,
            offset: self.offset,
            ..Default::default()
        };
        Request::OffsetCommit(OffsetCommitRequest {
            group_id: self.group.into(),
            topics: vec![TopicCommit {
                topic: self.route.by_name(),
                partitions: vec![partition],
            }],
            ..Default::default()
        })
    }
}

fn by_topic(routes: &[Route]) -> Vec<TxnTopic> {
    let mut topics: Vec<TxnTopic> = Vec::new();
    for route in routes {
        let index = route.id.index as i32;
        match topics.iter_mut().find(|it| it.name == route.name) {
            Some(topic) => topic.partitions.push(index),
            None => topics.push(TxnTopic {
                name: route.name.clone(),
                partitions: vec![index],
            }),
        }
    }
    topics
}

impl Step {
    /// Whether the step adds partitions or a group to the transaction. Only v1 needs such a step.
    pub fn is_add(&self) -> bool {
        matches!(self, Step::Add(_) | Step::AddGroup(_))
    }

    pub fn is_end(&self) -> bool {
        matches!(self, Step::End(_))
    }

    /// Returns the unacknowledged writes of the step's last attempt.
    pub fn writes(&self) -> Vec<Written> {
        match self {
            Step::Produce(batches) => {
                let records = batches.iter().flat_map(|it| &it.records);
                records.map(written).collect()
            }
            Step::CommitOffset(it) => vec![Written::Offset(it.number)],
            _ => Vec::new(),
        }
    }

    /// Returns the requests of the step's next attempt, in the transaction with this id and number.
    pub fn requests(
        &mut self,
        id: &str,
        number: usize,
        session: &mut ProducerSession,
        cx: &mut Context,
    ) -> Vec<Request> {
        let transactional_id = id.to_string();
        let (producer_id, producer_epoch) = session.pair;
        let outcomes = &mut cx.history.outcomes;
        vec![match self {
            Step::Add(routes) => Request::AddPartitionsToTxn(AddPartitionsToTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                topics: by_topic(routes),
                ..Default::default()
            }),
            Step::Produce(batches) => {
                let new = batches.iter_mut().filter(|it| it.records.is_empty());
                new.for_each(|it| it.fill(number, session, cx));
                return Vec::from_iter(batches.iter().map(|it| it.request(id, session.pair)));
            }
            Step::AddGroup(group) => Request::AddOffsetsToTxn(AddOffsetsToTxnRequest {
                transactional_id,
                producer_id,
                producer_epoch,
                group_id: group.to_string(),
                ..Default::default()
            }),
            Step::CommitOffset(offset) => {
                offset.number = outcomes.writes.len();
                outcomes.write(Written::Offset(offset.number), number);
                offset.in_transaction(id, session.pair)
            }
            Step::CommitOutside(offset) => offset.outside(),
            Step::FetchOffset(it) => it.route.fetch_offset(it.group, cx.draw.chance(2, 3)),
            Step::End(committed) => {
                outcomes.transactions[number].is_commit_sent |= *committed;
                Request::EndTxn(EndTxnRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    committed: *committed,
                    ..Default::default()
                })
            }
            Step::Stall(_) | Step::Reconnect | Step::Vanish => return Vec::new(),
        }]
    }
}

/// Returns random last steps for a transaction during the faults: mostly a commit, sometimes after a stall.
pub fn any_ending(cx: &mut Context) -> Vec<Step> {
    let mut steps = Vec::new();
    if cx.draw.chance(1, 8) {
        let most_us = cx.draw.pick(&[200_000, 1_000_000, 2_500_000]);
        steps.push(Step::Stall(cx.draw.below(most_us)));
    }
    steps.push(match cx.draw.below(25) {
        0 => Step::Vanish,
        1..=7 => Step::End(false),
        _ => Step::End(true),
    });
    steps
}
