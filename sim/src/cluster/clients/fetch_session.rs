//! A consumer's side of a fetch session with one broker (KIP-227), as in Java's `FetchSessionHandler`.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, PartitionId};

use super::context::Context;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, require};

#[derive(Clone, Debug, Default)]
pub struct FetchSession {
    /// The limits, the isolation level and the rack that stay the same in all its requests, and its id and epoch.
    template: FetchRequest,
    partition_max_bytes: i32,
    conn: Option<ConnId>,
    /// What the broker has been told of each partition.
    told: BTreeMap<PartitionId, PartitionFetch>,
}

fn topic_of(id: &PartitionId) -> TopicRef {
    TopicRef {
        id: id.topic,
        ..TopicRef::default()
    }
}

impl FetchSession {
    /// During the faults, a session may have small limits, `read_committed` and a rack.
    pub fn new(cx: &mut Context) -> FetchSession {
        let mut session = FetchSession {
            template: FetchRequest {
                by_id: true,
                session_epoch: 0,
                min_bytes: 1,
                max_bytes: 200_000,
                ..FetchRequest::default()
            },
            partition_max_bytes: 20_000,
            ..FetchSession::default()
        };
        if cx.history.phase == Phase::Chaos {
            let request = &mut session.template;
            request.max_bytes = cx.draw.pick(&[1, 3_000, 60_000, 60_000]);
            request.min_bytes = cx.draw.pick(&[1, 1, 1, 1_000]);
            request.isolation = cx.draw.below(2) as i8;
            if cx.plan.racks > 0 {
                request.rack_id = cx.draw.below(cx.plan.racks).to_string();
            }
            session.partition_max_bytes = cx.draw.pick(&[1, 2_000, 2_000, 20_000]);
        }
        session
    }

    /// Builds the request for these partitions, each with its offset and its leader epoch. It names only the changes.
    pub fn request(
        &mut self,
        wanted: &BTreeMap<PartitionId, (i64, i32)>,
        max_wait_ms: i32,
    ) -> FetchRequest {
        let mut request = FetchRequest {
            max_wait_ms,
            ..self.template.clone()
        };
        for id in self.told.keys().filter(|it| !wanted.contains_key(it)) {
            let (topic, partitions) = (topic_of(id), vec![id.index as i32]);
            request.forgotten.push(ForgottenTopic { topic, partitions });
        }
        self.told.retain(|id, _| wanted.contains_key(id));
        for (id, &(fetch_offset, current_leader_epoch)) in wanted {
            let partition = PartitionFetch {
                index: id.index as i32,
                current_leader_epoch,
                fetch_offset,
                max_bytes: self.partition_max_bytes,
                ..PartitionFetch::default()
            };
            if self.told.insert(*id, partition) != Some(partition) {
                request
                    .topics
                    .push(TopicFetch::new(topic_of(id), vec![partition]));
            }
        }
        request
    }

    /// Checks the error of a whole response. The session goes on only if [`FetchSession::is_open`] afterwards.
    pub fn on_response(&mut self, response: &FetchResponse, cx: &Context) -> Verdict {
        let has_reconnected = std::mem::replace(&mut self.conn, cx.call.conn) != self.conn;
        let is_lost = has_reconnected
            && self.is_open()
            && response.error == ErrorCode::FetchSessionIdNotFound;
        require!(
            is_lost || (response.error == ErrorCode::None && response.session_id != 0),
            "session",
            "a fetch in a session gets {} and the id {}",
            response.error.name(),
            response.session_id
        );
        self.template.session_id = if is_lost { 0 } else { response.session_id };
        self.template.session_epoch += 1;
        Ok(())
    }

    pub fn is_open(&self) -> bool {
        self.template.session_id != 0
    }
}
