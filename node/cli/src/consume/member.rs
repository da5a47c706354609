//! The blocking driver of the group member, for `seedlog consume --group` on one topic.
//!
//! There is no heartbeat thread. If the output blocks for a whole session timeout, the member loses its partitions to
//! others, and rejoins when it continues. The wait for a command of `--exec` sends heartbeats.

use std::collections::BTreeMap;

use seedlog_base::logging::writer::report_error;
use seedlog_base::random::{self, RandomError};
use seedlog_client::error::{ClientError, check_code, with_retries};
use seedlog_client::position::Position;
use seedlog_client::routing::Client;
use seedlog_client::topics::{Isolation, LATEST, check_topic_id, describe_topic, isolated_offsets};
use seedlog_client::{clock, groups, response};
use seedlog_core::api::*;
use seedlog_net::consumer::{Consumer, Member, Subscription, TopicPartition, is_fenced};

use crate::advice::with_advice;

/// The rebalance timeout: Kafka's default `max.poll.interval.ms`.
const REBALANCE_MS: i32 = 300_000;

#[derive(Debug)]
pub struct GroupMember {
    consumer: Consumer,
    /// The subscribed topic.
    topic: TopicRef,
    /// Where to start in a partition without a committed offset.
    start: Position,
    isolation: Isolation,
    /// Whether a heartbeat during a command may have brought an assignment that is not taken yet.
    may_have_offer: bool,
}

impl GroupMember {
    /// Creates a member, which joins at its first [`GroupMember::poll`].
    pub fn new(
        group: &str,
        topic: TopicRef,
        start: Position,
        isolation: Isolation,
    ) -> Result<GroupMember, RandomError> {
        let subscription = Subscription::Topics(vec![topic.name.clone()]);
        let member = Member::new(random::uuid()?.to_base64(), subscription, REBALANCE_MS);
        Ok(GroupMember {
            consumer: Consumer::new(group, Some(member)),
            topic,
            start,
            isolation,
            may_have_offer: false,
        })
    }

    /// For each assigned partition, the offset after the last record that was printed and flushed.
    pub fn positions(&self) -> BTreeMap<i32, i64> {
        let positions = self.consumer.positions.iter();
        positions.map(|(it, offset)| (it.index, *offset)).collect()
    }

    pub fn group(&self) -> &str {
        &self.consumer.group
    }

    /// Whether the member owns this partition, and has this position in it.
    pub fn is_at(&self, index: i32, offset: i64) -> bool {
        let partition = TopicPartition::new(&self.topic.name, index);
        self.consumer.positions.get(&partition) == Some(&offset)
    }

    pub fn advance(&mut self, positions: impl IntoIterator<Item = (i32, i64)>) {
        for (index, offset) in positions {
            let partition = TopicPartition::new(&self.topic.name, index);
            self.consumer.positions.insert(partition, offset);
        }
    }

    /// Commits, and then sends a heartbeat if one is due. This order ensures that no partition is revoked before its
    /// commit.
    pub fn poll(&mut self, client: &mut Client) -> Result<(), ClientError> {
        let committed = self.commit(client);
        match committed.and_then(|()| self.heartbeat_if_due(client)) {
            Err(failure) if self.consumer.rejoin_if_fenced(failure.code()) => {
                let text = with_advice(&failure);
                report_error(&format!(
                    "{text}; rejoining the group, so uncommitted records will be read again"
                ));
                Ok(())
            }
            other => other,
        }
    }

    /// Sends a heartbeat if one is due, but gives no partition up. Otherwise its next owner would run the current record too.
    pub fn keep_membership(&mut self, client: &mut Client) -> Result<(), ClientError> {
        if let Some(request) = self.consumer.due_heartbeat(clock::now()) {
            let response = self.heartbeat(client, &request)?;
            self.consumer.heartbeat_succeeded(clock::now(), response);
            self.may_have_offer = true;
        }
        Ok(())
    }

    /// Whether every member has its whole target assignment. A dead one stays behind until its session ends, and
    /// its partitions may then come to this member.
    pub fn is_settled(&self, client: &mut Client) -> Result<bool, ClientError> {
        let group = groups::describe_one(client, &self.consumer.group, false)?;
        let joined = self.consumer.member.as_ref().filter(|it| it.epoch > 0);
        let mut members = group.iter().flat_map(|it| &it.members);
        let me = joined.and_then(|me| members.clone().find(|it| it.id == me.id));
        Ok(
            me.is_some_and(|me| me.owned.len() == self.consumer.positions.len())
                && members.all(|it| !it.is_behind),
        )
    }

    /// Commits and leaves the group, so that the others need not wait for the session timeout.
    pub fn leave(mut self, client: &mut Client) -> Result<(), ClientError> {
        let committed = self.commit(client);
        if committed.as_ref().is_err_and(ClientError::is_unreachable) {
            return committed;
        }
        match self.consumer.leave().map(|it| self.heartbeat(client, &it)) {
            Some(Err(failure)) if !is_fenced(failure.code()) => committed.and(Err(failure)),
            _ => committed,
        }
    }

    fn commit(&mut self, client: &mut Client) -> Result<(), ClientError> {
        let offsets = self.consumer.uncommitted();
        if !offsets.is_empty() {
            let request = self.consumer.commit_request(&offsets, |_| None);
            groups::commit(client, request, Some(&self.topic))?;
            self.consumer.commit_succeeded(offsets);
        }
        Ok(())
    }

    fn heartbeat_if_due(&mut self, client: &mut Client) -> Result<(), ClientError> {
        if std::mem::take(&mut self.may_have_offer) {
            (self.consumer.member.iter_mut()).for_each(Member::heartbeat_at_once);
        }
        while let Some(request) = self.consumer.due_heartbeat(clock::now()) {
            let response = self.heartbeat(client, &request)?;
            let topic = &self.topic;
            let offered = self.consumer.heartbeat_succeeded(clock::now(), response);
            if offered.iter().any(|id| *id != topic.id) {
                // The topic may have been recreated, or the coordinator may not know yet that it was.
                check_topic_id(client, topic)?;
            }
            self.consumer.accept_offer(std::slice::from_ref(topic));
            self.look_up_positions(client)?;
        }
        Ok(())
    }

    /// Looks up where each newly assigned partition starts.
    fn look_up_positions(&mut self, client: &mut Client) -> Result<(), ClientError> {
        if self.consumer.without_position().is_empty() {
            return Ok(());
        }
        let committed = groups::committed_by(client, &self.consumer.group)?;
        let topic = describe_topic(client, &self.topic.name)?;
        let ends = isolated_offsets(client, &topic, LATEST, self.isolation)?;
        let starts = (self.start).isolated_offsets(client, &topic, &ends, self.isolation)?;
        self.consumer.resume_from(&committed);
        for partition in self.consumer.without_position() {
            let start = starts.get(&partition.index).copied().unwrap_or(0);
            self.consumer.positions.insert(partition, start);
        }
        Ok(())
    }

    fn heartbeat(
        &self,
        client: &mut Client,
        request: &Request,
    ) -> Result<ConsumerGroupHeartbeatResponse, ClientError> {
        let subject = format!("member of group {}", self.consumer.group);
        with_retries(|| {
            let response = response!(ConsumerGroupHeartbeat, client.call_with_reconnect(request)?);
            check_code(response.error, &subject, response.error_message.as_deref())?;
            Ok(response)
        })
    }
}
