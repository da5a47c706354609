//! A member of a group of the consumer protocol (KIP-848) that reads one topic.
//!
//! It has no thread of its own. One whose output is held up for a whole session loses its partitions to others, as
//! it should, and joins again when it goes on.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

use crate::cli::position::Place;
use crate::client::connection::{ok, patiently, unexpected, Failure};
use crate::client::groups::{self, Offsets};
use crate::client::routing::Client;
use crate::client::topics::{check_identity, offsets, one_topic, LATEST};
use crate::logging::writer::tell;

/// How long it may take to give partitions up: Kafka's `max.poll.interval.ms`.
const REBALANCE_MS: i32 = 300_000;

/// A member, and how far it has come.
#[derive(Debug)]
pub struct Member {
    /// The partitions that it has, and the offset after what is printed and flushed of each.
    pub next: BTreeMap<i32, i64>,
    group: String,
    /// What it reads.
    topic: TopicRef,
    /// Where a partition begins in which the group has committed nothing.
    place: Place,
    id: String,
    /// 0 until it has joined.
    epoch: i32,
    committed: BTreeMap<i32, i64>,
    beat_at: Instant,
}

/// The group has gone on without the member.
fn is_fenced(failure: &Failure) -> bool {
    matches!(
        failure.error,
        ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::GroupIdNotFound
    )
}

impl Member {
    /// One that joins with its first [`Member::keep_up`].
    pub fn new(group: &str, topic: TopicRef, place: Place) -> Result<Member, Failure> {
        let mut id = [0; 16];
        getrandom::fill(&mut id)
            .map_err(|e| Failure::failed(format!("cannot get random bytes: {e}")))?;
        Ok(Member {
            next: BTreeMap::new(),
            group: group.to_string(),
            topic,
            place,
            id: Uuid(id).to_base64(),
            epoch: 0,
            committed: BTreeMap::new(),
            beat_at: Instant::now(),
        })
    }

    /// Commit, and then send a heartbeat if one is due: so no partition is given up before its commit.
    pub fn keep_up(&mut self, client: &mut Client) -> Result<(), Failure> {
        match self.commit(client).and_then(|()| self.beat(client)) {
            Err(failure) if self.epoch > 0 && is_fenced(&failure) => {
                let text = failure.text;
                tell(&format!(
                    "{text}; rejoining the group, so uncommitted records will be read again"
                ));
                self.next.clear();
                self.committed.clear();
                (self.epoch, self.beat_at) = (0, Instant::now());
                Ok(())
            }
            other => other,
        }
    }

    /// It has all that it is to have: no partition is on its way from another member.
    pub fn is_settled(&self, client: &mut Client) -> Result<bool, Failure> {
        let group = groups::describe_one(client, &self.group, false)?;
        let me = (group.iter().flat_map(|it| &it.members)).find(|it| it.id == self.id);
        Ok(self.epoch > 0
            && me.is_some_and(|me| !me.is_behind && me.owned.len() == self.next.len()))
    }

    /// Commit and leave, so that others need not wait for its session to end.
    pub fn leave(mut self, client: &mut Client) -> Result<(), Failure> {
        if self.epoch == 0 {
            return Ok(());
        }
        let committed = self.commit(client);
        if committed.as_ref().is_err_and(Failure::is_unreachable) {
            return committed;
        }
        self.epoch = LEAVES;
        match self.heartbeat(client) {
            Err(failure) if !is_fenced(&failure) => committed.and(Err(failure)),
            _ => committed,
        }
    }

    fn commit(&mut self, client: &mut Client) -> Result<(), Failure> {
        let moved = (self.next.iter()).filter(|(index, at)| self.committed.get(index) != Some(at));
        let moved: Offsets = moved
            .map(|(index, at)| ((self.topic.name.clone(), *index), *at))
            .collect();
        if !moved.is_empty() {
            let me = (&self.id[..], self.epoch);
            groups::commit(client, &self.group, me, &moved, Some(&self.topic))?;
            self.committed.clone_from(&self.next);
        }
        Ok(())
    }

    fn beat(&mut self, client: &mut Client) -> Result<(), Failure> {
        while self.beat_at <= Instant::now() {
            let told = self.heartbeat(client)?;
            self.epoch = told.member_epoch;
            let topics = told.assignment.map(|it| it.topics);
            if topics
                .iter()
                .flatten()
                .any(|it| it.topic_id != self.topic.id)
            {
                // The coordinator may not have heard yet that this one has taken the place of another.
                check_identity(client, &self.topic)?;
            }
            let given = topics.map(|topics| {
                let mine = topics.into_iter().filter(|it| it.topic_id == self.topic.id);
                Vec::from_iter(mine.flat_map(|it| it.partitions))
            });
            let is_held = |index| self.next.contains_key(index);
            match &given {
                // The next heartbeat follows at once: others may be waiting for what it gives up.
                Some(given) if given.len() != self.next.len() || !given.iter().all(is_held) => {
                    self.take(client, given)?;
                }
                _ => {
                    let pause = told.heartbeat_interval_ms.max(1).unsigned_abs();
                    self.beat_at = Instant::now() + Duration::from_millis(pause.into());
                    break;
                }
            }
        }
        Ok(())
    }

    /// It has these partitions from now on.
    fn take(&mut self, client: &mut Client, given: &[i32]) -> Result<(), Failure> {
        self.next.retain(|index, _| given.contains(index));
        self.committed.retain(|index, _| given.contains(index));
        if self.next.len() == given.len() {
            return Ok(());
        }
        let committed = groups::committed_by(client, &self.group)?;
        let topic = one_topic(client, &self.topic.name)?;
        let ends = offsets(client, &topic, LATEST)?;
        let mut begins = self.place.offsets(client, &topic, &ends)?;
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

    /// Each one says everything, so that it may be sent again when its answer is lost.
    fn heartbeat(&self, client: &mut Client) -> Result<ConsumerGroupHeartbeatResponse, Failure> {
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
        patiently(|| match client.call_anew(&request)? {
            Response::ConsumerGroupHeartbeat(told) => {
                ok(told.error, &what, told.error_message.as_deref()).map(|()| told)
            }
            other => unexpected(&other),
        })
    }
}
