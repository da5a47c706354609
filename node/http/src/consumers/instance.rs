//! One consumer instance: its partitions, its positions and its commits.
//!
//! Delivery is at least once. An automatic commit covers only records whose reader has asked again since.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_base::random;
use seedlog_client::error::first_error;
use seedlog_core::api::Request;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::{
    Consumer, EARLIEST, LATEST, Member, Offsets, Subscription, TopicPartition,
};

use super::bodies::Reset;
use super::coordinator;
use crate::client::Client;
use crate::error::{ApiError, check};
use crate::page::Page;
use crate::reader::Reader;
use crate::registry::RecordDecoder;

/// The member gives a partition up as soon as it is revoked, so this only has to cover a slow coordinator.
const REBALANCE_MS: i32 = 60_000;

pub struct Instance {
    pub consumer: Consumer,
    reset: Reset,
    auto_commit: bool,
}

fn wrong_state(why: &str) -> ApiError {
    ApiError::new(ApiError::WRONG_STATE, why)
}

/// Looks up where each of these partitions starts for `EARLIEST` or `LATEST`.
pub async fn positions_at(
    client: &Client,
    keys: &[TopicPartition],
    time: i64,
) -> Result<Offsets, ApiError> {
    let mut topics = BTreeMap::<_, BTreeSet<_>>::new();
    for key in keys {
        topics.entry(&key.topic).or_default().insert(key.index);
    }
    let mut found = Offsets::new();
    for (topic, indexes) in topics {
        let indexes = Vec::from_iter(indexes);
        for (index, offset) in client.offsets(topic, &indexes, time).await? {
            found.insert(TopicPartition::new(topic, index), offset);
        }
    }
    Ok(found)
}

impl Instance {
    pub fn new(group: &str, reset: Reset, auto_commit: bool) -> Instance {
        Instance {
            consumer: Consumer::new(group, None),
            reset,
            auto_commit,
        }
    }

    /// Joins the group before it returns, so that a missing right or a bad pattern is this request's error.
    pub async fn subscribe(
        &mut self,
        client: &Client,
        subscription: Subscription,
    ) -> Result<(), ApiError> {
        let is_assigned = !self.consumer.assignment().is_empty();
        let former = match &mut self.consumer.member {
            Some(member) => Some(member.subscribe(subscription)),
            None if is_assigned => {
                return Err(wrong_state(
                    "the instance has assigned partitions, so it cannot subscribe",
                ));
            }
            None => {
                let id = random::uuid().map_err(|it| ApiError::unavailable(it.to_string()))?;
                let member = Member::new(id.to_base64(), subscription, REBALANCE_MS);
                self.consumer.member = Some(member);
                None
            }
        };
        let joined = self.heartbeat(client).await;
        match (&joined, former, &mut self.consumer.member) {
            (Err(_), Some(former), Some(member)) => drop(member.subscribe(former)),
            (Err(_), ..) => self.leave(client).await,
            _ => {}
        }
        joined
    }

    pub async fn assign(
        &mut self,
        client: &Client,
        keys: BTreeSet<TopicPartition>,
    ) -> Result<(), ApiError> {
        if self.consumer.member.is_some() {
            return Err(wrong_state(
                "the instance has a subscription, so it cannot be assigned partitions",
            ));
        }
        self.commit_automatically(client).await?;
        let by_name = keys.into_iter().map(|it| (it, Uuid::ZERO));
        self.consumer.assign(by_name.collect());
        Ok(())
    }

    /// Gives up all partitions, without a commit. If the heartbeat fails, the others wait for the session timeout.
    pub async fn leave(&mut self, client: &Client) {
        if let Some(request) = self.consumer.leave() {
            let _ = client.call_coordinator(&self.consumer.group, request).await;
        }
    }

    pub async fn heartbeat(&mut self, client: &Client) -> Result<(), ApiError> {
        coordinator::heartbeat_if_due(client, &mut self.consumer).await
    }

    pub fn check_assigned(&self, keys: &[TopicPartition]) -> Result<(), ApiError> {
        let assigned = self.consumer.assignment();
        match keys.iter().find(|it| !assigned.contains_key(it)) {
            Some(key) => Err(wrong_state(&format!(
                "{key} is not assigned to this instance"
            ))),
            None => Ok(()),
        }
    }

    pub fn seek(&mut self, positions: Offsets) {
        self.consumer.positions.extend(positions);
    }

    pub async fn commit(
        &mut self,
        client: &Client,
        offsets: Offsets,
        metadata: impl Fn(&TopicPartition) -> Option<String>,
    ) -> Result<(), ApiError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let consumer = &mut self.consumer;
        let request = Request::OffsetCommit(consumer.commit_request(&offsets, metadata));
        let error = first_error(&client.call_coordinator(&consumer.group, request).await?);
        if error == ErrorCode::None {
            consumer.commit_succeeded(offsets);
        } else if let Some(member) = &mut consumer.member {
            member.heartbeat_at_once();
        }
        check(error, &format!("commit in group {}", consumer.group))
    }

    /// Commits the position of each partition that it still has.
    pub async fn commit_delivered(&mut self, client: &Client) -> Result<(), ApiError> {
        let offsets = self.consumer.uncommitted();
        self.commit(client, offsets, |_| None).await
    }

    /// As in Kafka's clients, a refusal for the group's state or a deleted topic is no error. Those records come again.
    pub async fn commit_automatically(&mut self, client: &Client) -> Result<(), ApiError> {
        if !self.auto_commit {
            return Ok(());
        }
        match self.commit_delivered(client).await {
            Err(error) if [ApiError::WRONG_STATE, ApiError::NO_TOPIC].contains(&error.code) => {
                Ok(())
            }
            other => other,
        }
    }

    async fn reset(&mut self, client: &Client, keys: &[TopicPartition]) -> Result<(), ApiError> {
        let time = match (self.reset, keys.first()) {
            (_, None) => return Ok(()),
            (Reset::Earliest, _) => EARLIEST,
            (Reset::Latest, _) => LATEST,
            (Reset::None, Some(key)) => {
                return Err(wrong_state(&format!(
                    "{key} has no valid offset, and auto.offset.reset is none"
                )));
            }
        };
        self.seek(positions_at(client, keys, time).await?);
        Ok(())
    }

    /// Finds the position of each new partition.
    pub async fn look_up_positions(&mut self, client: &Client) -> Result<(), ApiError> {
        let new = self.consumer.without_position();
        if new.is_empty() {
            return Ok(());
        }
        let committed = coordinator::committed(client, &self.consumer.group, &new, |it| it.offset);
        let committed = committed.await?;
        self.consumer.resume_from(&committed);
        let uncommitted = self.consumer.without_position();
        self.reset(client, &uncommitted).await?;
        // Otherwise the next owner would start at a later end, and skip what this one has not processed.
        self.commit_automatically(client).await
    }

    /// Fills the page with what is there now. Returns the positions after it, which hold once it is delivered.
    pub async fn read(
        &mut self,
        client: &Client,
        reader: &Reader,
        page: &mut Page,
        decoder: Option<&RecordDecoder>,
    ) -> Result<Offsets, ApiError> {
        if self.consumer.member.is_none() && self.consumer.assignment().is_empty() {
            return Err(wrong_state(
                "the instance has no subscription and no assigned partitions",
            ));
        }
        self.heartbeat(client).await?;
        self.look_up_positions(client).await?;
        let mut after = self.consumer.positions.clone();
        let obstacles = reader.read(client, &mut after, page, decoder).await?;
        self.reset(client, &obstacles.out_of_range).await?;
        after.retain(|key, _| !obstacles.out_of_range.contains(key));
        match obstacles.lasting.or(obstacles.unreadable) {
            Some(error) if page.is_empty() => Err(error),
            _ => Ok(after),
        }
    }
}
