//! Remembers the requests that allow a broker to end a lock, to finish an offset, or to replace a queue.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::ids::{CallId, ConnId, PartitionId};

use super::periods::QueueId;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::scenario::workload::QUEUE_GROUPS;

/// One member's acknowledgement of one offset.
#[derive(Clone, Debug)]
struct Acknowledgement {
    member: String,
    kind: AcknowledgeType,
    call: (ConnId, CallId),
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

impl Requests {
    /// The acknowledgements of this offset that may have taken effect since `since_us`, each with its member.
    pub(super) fn effective(
        &self,
        queue: QueueId,
        offset: i64,
        since_us: u64,
    ) -> impl Iterator<Item = (&str, AcknowledgeType)> {
        let all = self
            .acknowledgements
            .get(&(queue, offset))
            .into_iter()
            .flatten();
        let recent = all.filter(move |it| {
            self.answered_us
                .get(&it.call)
                .is_none_or(|at| *at >= since_us)
        });
        recent.map(|it| (&it.member[..], it.kind))
    }

    pub fn note_request(&mut self, call: (ConnId, CallId), request: &Request) {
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
        for (id, offset, kind) in acknowledgements_in(request) {
            let all = self
                .acknowledgements
                .entry(((group, id), offset))
                .or_default();
            all.push(Acknowledgement {
                member: member.into(),
                kind,
                call,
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
