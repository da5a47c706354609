//! Remembers the requests that allow a broker to end a lock, to finish an offset, or to replace a queue.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId, PartitionId};

use super::periods::{Delivery, QueueId};
use crate::cluster::history::metadata::partition_id;
use crate::cluster::scenario::workload::QUEUE_GROUPS;

/// One member's acknowledgement of one offset.
#[derive(Clone, Debug)]
pub struct Acknowledgement {
    member: String,
    pub kind: AcknowledgeType,
    /// It releases a record that no worker has got, so the attempt does not count.
    pub is_undelivered: bool,
    call: (ConnId, CallId),
    pub since_us: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Requests {
    acknowledgements: BTreeMap<(QueueId, i64), Vec<Acknowledgement>>,
    /// The time of each response. A request without one may take effect at any later time.
    answered_us: BTreeMap<(ConnId, CallId), u64>,
    /// The member of each connection's last fetch.
    pub(super) sessions: BTreeMap<ConnId, String>,
    /// The members that have closed a session. They never fetch again.
    pub(super) closed: BTreeSet<(&'static str, String)>,
    /// Each requested start, by group, topic name and partition index.
    pub(super) resets: BTreeSet<(String, String, u32, i64)>,
    /// The groups that were to lose queues.
    pub(super) deletions: BTreeSet<String>,
}

/// Returns the group and the member of a worker's fetch or acknowledgement.
pub fn sender_of(request: &Request) -> Option<(&'static str, &str)> {
    let (group, member) = match request {
        Request::ShareFetch(it) => (&it.group_id, &it.member_id),
        Request::ShareAcknowledge(it) => (&it.group_id, &it.member_id),
        _ => return None,
    };
    let group = QUEUE_GROUPS
        .into_iter()
        .find(|it| Some(*it) == group.as_deref())?;
    Some((group, member.as_deref()?))
}

/// Returns each offset that a request acknowledges.
pub fn acknowledgements_in(request: &Request) -> Vec<(PartitionId, i64, AcknowledgeType)> {
    let topics = match request {
        Request::ShareFetch(it) => &it.topics[..],
        Request::ShareAcknowledge(it) => &it.topics,
        _ => &[],
    };
    let mut all = Vec::new();
    for (topic, partition) in topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
    {
        let id = partition_id(topic.topic_id, partition.index);
        for batch in &partition.acknowledgements {
            let each = (batch.first_offset..=batch.last_offset).zip(batch.types.iter().cycle());
            all.extend(each.filter_map(|(offset, code)| {
                Some((id, offset, AcknowledgeType::from_code(*code)?))
            }));
        }
    }
    all
}

/// Returns the outcome of each partition's acknowledgements.
pub fn outcomes_in(response: &Response) -> Vec<(PartitionId, ErrorCode)> {
    let mut all = Vec::new();
    match response {
        Response::ShareFetch(it) => it.topics.iter().for_each(|topic| {
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| (partition_id(topic.topic_id, it.index), it.acknowledge_error)),
            );
        }),
        Response::ShareAcknowledge(it) => it.topics.iter().for_each(|topic| {
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| (partition_id(topic.topic_id, it.index), it.error)),
            );
        }),
        _ => {}
    }
    all
}

impl Requests {
    fn of(&self, queue: QueueId, offset: i64) -> impl Iterator<Item = &Acknowledgement> {
        self.acknowledgements
            .get(&(queue, offset))
            .into_iter()
            .flatten()
    }

    /// The acknowledgements of this offset that may have applied to this delivery.
    pub(super) fn effective<'a>(
        &'a self,
        queue: QueueId,
        offset: i64,
        delivery: &'a Delivery,
    ) -> impl Iterator<Item = &'a Acknowledgement> {
        self.of(queue, offset).filter(|it| {
            let is_answered = self
                .answered_us
                .get(&it.call)
                .is_some_and(|at| *at < delivery.since_us);
            !is_answered && it.member == delivery.member
        })
    }

    /// When the first such acknowledgement of a member has arrived.
    pub(super) fn first_us(
        &self,
        queue: QueueId,
        offset: i64,
        member: &str,
        kind: AcknowledgeType,
    ) -> u64 {
        let mut all = self.of(queue, offset);
        all.find(|it| it.member == member && it.kind == kind)
            .map_or(0, |it| it.since_us)
    }

    pub fn note_request(&mut self, call: (ConnId, CallId), request: &Request, now_us: u64) {
        match request {
            Request::DeleteGroups(it) => self.deletions.extend(it.groups.iter().cloned()),
            Request::DeleteShareGroupOffsets(it) => self.deletions.extend([it.group_id.clone()]),
            Request::AlterShareGroupOffsets(it) => {
                let (topic, partition) = (&it.topics[0], &it.topics[0].partitions[0]);
                let reset = (
                    it.group_id.clone(),
                    topic.name.clone(),
                    partition.index as u32,
                    partition.start_offset,
                );
                self.resets.insert(reset);
            }
            _ => {}
        }
        let Some((group, member)) = sender_of(request) else {
            return;
        };
        match request {
            Request::ShareFetch(_) => drop(self.sessions.insert(call.0, member.into())),
            Request::ShareAcknowledge(it) if it.session_epoch < 0 => {
                self.closed.extend([(group, member.into())])
            }
            _ => {}
        }
        let gives_back =
            matches!(request, Request::ShareAcknowledge(it) if it.undelivered_delay_ms >= 0);
        for (id, offset, kind) in acknowledgements_in(request) {
            let all = self
                .acknowledgements
                .entry(((group, id), offset))
                .or_default();
            all.push(Acknowledgement {
                member: member.into(),
                kind,
                is_undelivered: gives_back && kind == AcknowledgeType::Release,
                call,
                since_us: now_us,
            });
        }
    }

    pub fn note_response(&mut self, call: (ConnId, CallId), response: &Response, now_us: u64) {
        if matches!(
            response,
            Response::ShareFetch(_) | Response::ShareAcknowledge(_)
        ) {
            self.answered_us.insert(call, now_us);
        }
    }
}
