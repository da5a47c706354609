//! The group membership of `seedlog consume --group`, using the consumer protocol (KIP-848) for one topic.
//!
//! There is no heartbeat thread. If the output blocks for a whole session timeout, the member loses its partitions to
//! others, and rejoins when it continues.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use seedlog_base::logging::writer::report_error;
use seedlog_base::random::{self, RandomError};
use seedlog_client::error::{check_code, with_retries, ClientError};
use seedlog_client::groups::{self, MemberEpoch, Offsets};
use seedlog_client::routing::Client;
use seedlog_client::topics::{check_topic_id, describe_topic, isolated_offsets, Isolation, LATEST};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use crate::advice::with_advice;
use crate::position::Position;

/// The rebalance timeout: Kafka's default `max.poll.interval.ms`.
const REBALANCE_MS: i32 = 300_000;

/// A group member and its positions.
#[derive(Debug)]
pub struct Member {
    /// For each assigned partition, the offset after the last record that was printed and flushed.
    pub next: BTreeMap<i32, i64>,
    group: String,
    /// The subscribed topic.
    topic: TopicRef,
    /// Where to start in a partition without a committed offset.
    position: Position,
    isolation: Isolation,
    id: String,
    /// 0 until it has joined.
    epoch: i32,
    committed: BTreeMap<i32, i64>,
    next_heartbeat_at: Instant,
}

/// Whether the error means that the group no longer includes this member.
fn is_fenced(failure: &ClientError) -> bool {
    matches!(
        failure.code(),
        ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::GroupIdNotFound
    )
}

impl Member {
    /// Creates a member, which joins at its first [`Member::poll`].
    pub fn new(
        group: &str,
        topic: TopicRef,
        position: Position,
        isolation: Isolation,
    ) -> Result<Member, RandomError> {
        Ok(Member {
            next: BTreeMap::new(),
            group: group.to_string(),
            topic,
            position,
            isolation,
            id: random::uuid()?.to_base64(),
            epoch: 0,
            committed: BTreeMap::new(),
            next_heartbeat_at: Instant::now(),
        })
    }

    /// Commits, and then sends a heartbeat if one is due. This order ensures that no partition is revoked before its
    /// commit.
    pub fn poll(&mut self, client: &mut Client) -> Result<(), ClientError> {
        match self
            .commit(client)
            .and_then(|()| self.heartbeat_if_due(client))
        {
            Err(failure) if self.epoch > 0 && is_fenced(&failure) => {
                let text = with_advice(&failure);
                report_error(&format!(
                    "{text}; rejoining the group, so uncommitted records will be read again"
                ));
                self.next.clear();
                self.committed.clear();
                (self.epoch, self.next_heartbeat_at) = (0, Instant::now());
                Ok(())
            }
            other => other,
        }
    }

    /// Whether the member has its whole target assignment.
    pub fn is_settled(&self, client: &mut Client) -> Result<bool, ClientError> {
        let group = groups::describe_one(client, &self.group, false)?;
        let me = (group.iter().flat_map(|it| &it.members)).find(|it| it.id == self.id);
        Ok(self.epoch > 0
            && me.is_some_and(|me| !me.is_behind && me.owned.len() == self.next.len()))
    }

    /// Commits and leaves the group, so that the others need not wait for the session timeout.
    pub fn leave(mut self, client: &mut Client) -> Result<(), ClientError> {
        if self.epoch == 0 {
            return Ok(());
        }
        let committed = self.commit(client);
        if committed.as_ref().is_err_and(ClientError::is_unreachable) {
            return committed;
        }
        self.epoch = LEAVES;
        match self.heartbeat(client) {
            Err(failure) if !is_fenced(&failure) => committed.and(Err(failure)),
            _ => committed,
        }
    }

    fn commit(&mut self, client: &mut Client) -> Result<(), ClientError> {
        let moved = (self.next.iter()).filter(|(index, at)| self.committed.get(index) != Some(at));
        let moved: Offsets = moved
            .map(|(index, at)| ((self.topic.name.clone(), *index), *at))
            .collect();
        if !moved.is_empty() {
            let me = Some(MemberEpoch {
                id: &self.id,
                epoch: self.epoch,
            });
            groups::commit(client, &self.group, me, &moved, Some(&self.topic))?;
            self.committed.clone_from(&self.next);
        }
        Ok(())
    }

    fn heartbeat_if_due(&mut self, client: &mut Client) -> Result<(), ClientError> {
        while self.next_heartbeat_at <= Instant::now() {
            let response = self.heartbeat(client)?;
            self.epoch = response.member_epoch;
            let topics = response.assignment.map(|it| it.topics);
            if topics
                .iter()
                .flatten()
                .any(|it| it.topic_id != self.topic.id)
            {
                // The topic may have been recreated, or the coordinator may not know yet that it was.
                check_topic_id(client, &self.topic)?;
            }
            let given = topics.map(|topics| {
                let mine = topics.into_iter().filter(|it| it.topic_id == self.topic.id);
                Vec::from_iter(mine.flat_map(|it| it.partitions))
            });
            let is_held = |index| self.next.contains_key(index);
            match &given {
                // Send the next heartbeat at once: other members may be waiting for the revoked partitions.
                Some(given) if given.len() != self.next.len() || !given.iter().all(is_held) => {
                    self.take(client, given)?;
                }
                _ => {
                    let pause = response.heartbeat_interval_ms.max(1).unsigned_abs();
                    self.next_heartbeat_at = Instant::now() + Duration::from_millis(pause.into());
                    break;
                }
            }
        }
        Ok(())
    }

    /// Applies a new assignment, and looks up where each added partition starts.
    fn take(&mut self, client: &mut Client, given: &[i32]) -> Result<(), ClientError> {
        self.next.retain(|index, _| given.contains(index));
        self.committed.retain(|index, _| given.contains(index));
        if self.next.len() == given.len() {
            return Ok(());
        }
        let committed = groups::committed_by(client, &self.group)?;
        let topic = describe_topic(client, &self.topic.name)?;
        let ends = isolated_offsets(client, &topic, LATEST, self.isolation)?;
        let mut begins = self
            .position
            .isolated_offsets(client, &topic, &ends, self.isolation)?;
        for index in given {
            if let Some(at) = committed.get(&(self.topic.name.clone(), *index)) {
                begins.insert(*index, *at);
                self.committed.insert(*index, *at);
            }
            let begin = begins.get(index).copied().unwrap_or(0);
            self.next.entry(*index).or_insert(begin);
        }
        Ok(())
    }

    /// Sends a full heartbeat, which is safe to resend if its response is lost.
    fn heartbeat(
        &self,
        client: &mut Client,
    ) -> Result<ConsumerGroupHeartbeatResponse, ClientError> {
        let owned = (!self.next.is_empty()).then(|| PartitionsById {
            topic_id: self.topic.id,
            partitions: self.next.keys().copied().collect(),
        });
        let request = Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: REBALANCE_MS,
            topic_names: Some(vec![self.topic.name.clone()]),
            owned: Some(owned.into_iter().collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        });
        let what = format!("member of group {}", self.group);
        with_retries(|| match client.call_with_reconnect(&request)? {
            Response::ConsumerGroupHeartbeat(response) => {
                check_code(response.error, &what, response.error_message.as_deref())
                    .map(|()| response)
            }
            other => Err(ClientError::unexpected(&other)),
        })
    }
}
