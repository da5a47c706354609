//! Puts a client's request and its response into words, with the facts that the response establishes.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{PartitionId, Uuid};

use super::event::{Event, Kind, METADATA_NAME, name_of};
use super::transactions;
use crate::cluster::check::queues::acknowledgements_in;
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::metadata::{partition_id, rows};
use crate::cluster::history::records_of;
use crate::cluster::report::facts::Fact;

/// Builds the event of one request or response.
struct Words<'a> {
    names: &'a BTreeMap<Uuid, String>,
    phrases: Vec<String>,
    event: Event,
}

fn group_of(request: &Request) -> Option<&str> {
    match request {
        Request::FindCoordinator(it) if it.key_type == 0 => it.keys.first().map(|it| &it[..]),
        Request::AddOffsetsToTxn(it) => Some(&it.group_id),
        Request::ShareFetch(it) => it.group_id.as_deref(),
        Request::ShareAcknowledge(it) => it.group_id.as_deref(),
        _ => crate::cluster::check::responses::group_of(request),
    }
}

/// Returns the topic that an admin request changes.
fn admin_topic(request: &Request) -> Option<&str> {
    match request {
        Request::CreateTopics(it) => it.topics.first().map(|it| &it.name[..]),
        Request::CreatePartitions(it) => it.topics.first().map(|it| &it.name[..]),
        Request::DeleteTopics(_) => Some(""),
        Request::IncrementalAlterConfigs(it) => {
            it.resources.first().map(|it| &it.resource_name[..])
        }
        _ => None,
    }
}

fn record_count(part: &PartitionProduce) -> i64 {
    records_of(part.records.as_slice()).map_or(0, |it| it.0.len() as i64)
}

fn offsets(from: i64, to: i64) -> String {
    match to - from {
        1 => format!("offset {from}"),
        _ => format!("offsets {from} to {}", to - 1),
    }
}

impl<'a> Words<'a> {
    fn new(request: &Request, names: &'a BTreeMap<Uuid, String>) -> Words<'a> {
        let of_admin = admin_topic(request).map(|_| METADATA_NAME);
        let mut subjects = Vec::from_iter(group_of(request).or(of_admin).map(String::from));
        subjects.extend(transactions::subjects(request));
        let event = Event {
            kind: Kind::Call,
            subjects,
            is_routine: true,
            ..Event::default()
        };
        let phrases = Vec::from_iter(transactions::describe_request(request));
        Words {
            names,
            phrases,
            event,
        }
    }

    fn id(&self, topic: &TopicRef, index: i32) -> PartitionId {
        let named = self.names.iter().find(|(_, name)| **name == topic.name);
        partition_id(named.map_or(topic.id, |(id, _)| *id), index)
    }

    fn about(&mut self, id: PartitionId, phrase: String) {
        let name = name_of(id, self.names);
        self.phrases.push(format!("{name} {phrase}"));
        self.event.subjects.push(name);
    }

    /// Adds a phrase for a partition's error. Returns true if there is no error.
    fn succeeded(&mut self, id: PartitionId, error: ErrorCode) -> bool {
        if error != ErrorCode::None {
            self.about(id, error.name().into());
            self.event.is_routine = false;
        }
        error == ErrorCode::None
    }

    fn outcome(&mut self, error: ErrorCode, success: String) {
        self.event.is_routine &= error == ErrorCode::None;
        self.phrases.push(match error {
            ErrorCode::None => success,
            error => error.name().into(),
        });
    }

    fn finish(mut self, request: &Request) -> Event {
        let group = group_of(request).map(|it| format!(" of group {it}"));
        let api = request.api().name;
        let colon = if self.phrases.is_empty() { "" } else { ": " };
        let phrases = self.phrases.join("; ");
        self.event.text = format!("{api}{}{colon}{phrases}", group.unwrap_or_default());
        self.event
    }

    fn produced(&mut self, request: &ProduceRequest, response: &ProduceResponse) {
        let counts = rows(&request.topics).map(|(_, it)| record_count(it));
        for ((topic, part), count) in rows(&response.topics).zip(counts) {
            let id = self.id(topic, part.index);
            let from = part.base_offset;
            if self.succeeded(id, part.error) {
                self.about(id, format!("{} acknowledged", offsets(from, from + count)));
                self.event.facts.push(Fact::Records(id, from..from + count));
            }
        }
    }

    fn fetched(&mut self, id: PartitionId, response: &PartitionFetched) {
        if !self.succeeded(id, response.error) {
            return;
        }
        let (records, end) = records_of(&response.records).unwrap_or_default();
        let read = records
            .first()
            .map_or("no record".into(), |it| offsets(it.offset, end));
        let start = response.log_start_offset;
        let watermark = response.high_watermark;
        let isolation = transactions::isolation(response);
        let phrase = format!("{read}, log start {start}, high watermark {watermark}{isolation}");
        self.about(id, phrase);
        if let Some(first) = records.first() {
            self.event.facts.push(Fact::Records(id, first.offset..end));
        }
    }

    fn assigned(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        response: &ConsumerGroupHeartbeatResponse,
    ) {
        let success = format!("{} has epoch {}", request.member_id, response.member_epoch);
        self.outcome(response.error, success);
        let Some(assignment) = &response.assignment else {
            return;
        };
        let mut names = Vec::new();
        for assigned in &assignment.topics {
            for index in &assigned.partitions {
                let id = partition_id(assigned.topic_id, *index);
                names.push(name_of(id, self.names));
                self.event
                    .facts
                    .push(Fact::Assignment(request.group_id.clone(), id));
            }
        }
        self.event.is_routine &=
            request.member_epoch > 0 && request.owned.as_ref() == Some(&assignment.topics);
        self.phrases.push(if names.is_empty() {
            "assigned nothing".into()
        } else {
            format!("assigned {}", names.join(" "))
        });
    }

    fn acknowledgements(&mut self, request: &Request) {
        let all = acknowledgements_in(request);
        for run in all.chunk_by(|one, next| (one.0, one.1 + 1, one.2) == *next) {
            let (id, from, kind) = run[0];
            let kind = format!("{kind:?}").to_lowercase();
            self.about(
                id,
                format!("{kind} {}", offsets(from, from + run.len() as i64)),
            );
        }
    }

    fn acquired(&mut self, id: PartitionId, response: &SharePartitionFetched) {
        if self.succeeded(id, response.error) {
            self.succeeded(id, response.acknowledge_error);
        }
        for it in &response.acquired {
            let (from, to) = (it.first_offset, it.last_offset + 1);
            self.about(
                id,
                format!("{}, delivery {}", offsets(from, to), it.delivery_count),
            );
            self.event.facts.push(Fact::Records(id, from..to));
            self.event.is_routine &= it.delivery_count == 1;
        }
    }

    fn committed(&mut self, request: &OffsetCommitRequest, response: &OffsetCommitResponse) {
        let results = response.topics.iter().flat_map(|it| &it.partitions);
        let parts = request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        for ((topic, part), error) in parts.zip(results.map(|it| it.error)) {
            let id = self.id(&topic.topic, part.index);
            let success = format!("{} committed at {}", name_of(id, self.names), part.offset);
            self.outcome(error, success);
            if error == ErrorCode::None {
                self.event
                    .facts
                    .push(Fact::GroupOffset(request.group_id.clone(), id));
            }
        }
    }

    fn of_partitions(&mut self, response: &Response) {
        match response {
            Response::Fetch(response) => {
                for (topic, part) in rows(&response.topics) {
                    self.fetched(self.id(topic, part.index), part);
                }
            }
            Response::ListOffsets(response) => {
                for (topic, part) in rows(&response.topics) {
                    let id = self.id(topic, part.index);
                    if self.succeeded(id, part.error) {
                        self.about(id, format!("offset {}", part.offset));
                    }
                }
            }
            Response::ShareFetch(response) => {
                for topic in &response.topics {
                    topic
                        .partitions
                        .iter()
                        .for_each(|it| self.acquired(partition_id(topic.topic_id, it.index), it));
                }
            }
            Response::ShareAcknowledge(response) => {
                for (topic, part) in response
                    .topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
                {
                    let id = partition_id(topic.topic_id, part.index);
                    if self.succeeded(id, part.error) {
                        self.about(id, "confirmed".into());
                    }
                }
            }
            Response::DeleteRecords(response) => {
                for (topic, part) in rows(&response.topics) {
                    let id = self.id(topic, part.index);
                    if self.succeeded(id, part.error) {
                        self.about(id, format!("now starts at {}", part.low_watermark));
                        self.event.facts.push(Fact::LogStart(id));
                    }
                }
            }
            _ => {}
        }
    }

    fn of_whole(&mut self, response: &Response) -> Option<()> {
        let done = || "done".to_string();
        let (error, success) = match response {
            Response::FindCoordinator(it) => {
                let it = it.coordinators.first()?;
                (it.error, format!("n{}", it.node.0))
            }
            Response::OffsetFetch(it) => {
                let group = it.groups.first()?;
                let part = group.topics.first().and_then(|it| it.partitions.first());
                let offset = part.map_or(-1, |it| it.offset);
                (group.error, format!("offset {offset}"))
            }
            Response::JoinGroup(it) => (it.error, format!("generation {}", it.generation_id)),
            Response::SyncGroup(it) => (it.error, done()),
            Response::ShareGroupHeartbeat(it) => (it.error, format!("epoch {}", it.member_epoch)),
            Response::AlterShareGroupOffsets(_) | Response::DeleteShareGroupOffsets(_) => {
                (first_error(response), done())
            }
            Response::Heartbeat(it) => (it.error, done()),
            Response::InitProducerId(it) if it.producer_epoch == 0 => {
                (it.error, format!("producer id {}", it.producer_id))
            }
            Response::CreateTopics(it) => (it.topics.first()?.error, done()),
            Response::CreatePartitions(it) => (it.topics.first()?.error, done()),
            Response::DeleteTopics(it) => (it.topics.first()?.error, done()),
            Response::IncrementalAlterConfigs(it) => (it.results.first()?.error, done()),
            Response::DeleteGroups(_) | Response::OffsetDelete(_) => {
                (first_error(response), done())
            }
            _ => transactions::describe_response(response)?,
        };
        self.outcome(error, success);
        Some(())
    }
}

/// Returns the event of sending `request`, without its time, sender and receiver.
pub fn describe_request(request: &Request, names: &BTreeMap<Uuid, String>) -> Event {
    let mut words = Words::new(request, names);
    match request {
        Request::Produce(request) => {
            for (topic, part) in rows(&request.topics) {
                let count = record_count(part);
                let plural = if count == 1 { "" } else { "s" };
                let id = words.id(topic, part.index);
                words.about(id, format!("{count} record{plural}"));
            }
        }
        Request::Fetch(request) => {
            for (topic, part) in rows(&request.topics) {
                let id = words.id(topic, part.index);
                words.about(id, format!("from {}", part.fetch_offset));
            }
        }
        Request::ConsumerGroupHeartbeat(it) => {
            words
                .phrases
                .push(format!("{} in epoch {}", it.member_id, it.member_epoch));
        }
        Request::ShareFetch(_) | Request::ShareAcknowledge(_) => words.acknowledgements(request),
        _ => {
            let topic = admin_topic(request).filter(|it| !it.is_empty());
            words.phrases.extend(topic.map(|it| format!("topic {it}")));
        }
    }
    words.finish(request)
}

/// Returns the event of sending `response` to `request`, without its time, sender and receiver.
pub fn describe_response(
    request: &Request,
    response: &Response,
    names: &BTreeMap<Uuid, String>,
) -> Event {
    let mut words = Words::new(request, names);
    match (request, response) {
        (Request::Produce(request), Response::Produce(response)) => {
            words.produced(request, response)
        }
        (Request::OffsetCommit(request), Response::OffsetCommit(response)) => {
            words.committed(request, response)
        }
        (Request::ConsumerGroupHeartbeat(request), Response::ConsumerGroupHeartbeat(response)) => {
            words.assigned(request, response)
        }
        _ => {
            words.of_whole(response);
            words.of_partitions(response);
        }
    }
    words.finish(request)
}

/// Describes a request and its response as a timeline shows them.
pub fn exchange(request: &Request, response: &Response) -> String {
    let names = BTreeMap::new();
    format!(
        "\"{}\" gets \"{}\"",
        describe_request(request, &names).text,
        describe_response(request, response, &names).text
    )
}
