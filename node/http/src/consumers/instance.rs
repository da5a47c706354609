//! One consumer instance: its partitions, its positions and its commits.
//!
//! Delivery is at least once. An automatic commit covers only records whose reader has asked again since.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_base::random;
use seedlog_client::topics::{EARLIEST, LATEST};
use seedlog_core::error_code::ErrorCode;

use super::bodies::Reset;
use super::member::{Member, Subscription};
use super::offsets::{self, Committed};
use crate::client::Client;
use crate::error::{check, ApiError};
use crate::page::Page;
use crate::reader::{Key, Positions, Reader};

/// Where its partitions come from.
enum Source {
    None,
    Group(Member),
    Assigned(BTreeSet<Key>),
}

pub struct Instance {
    group: String,
    reset: Reset,
    auto_commit: bool,
    source: Source,
    /// A partition has no position until it is first read or sought.
    positions: Positions,
    /// The positions as of the last commit or lookup.
    committed: Positions,
}

fn wrong_state(why: &str) -> ApiError {
    ApiError::new(ApiError::WRONG_STATE, why)
}

/// Looks up where each of these partitions starts for `EARLIEST` or `LATEST`.
pub async fn positions_at(client: &Client, keys: &[Key], time: i64) -> Result<Positions, ApiError> {
    let (mut topics, mut found) = (BTreeMap::<_, BTreeSet<_>>::new(), Positions::new());
    keys.iter()
        .for_each(|(topic, index)| _ = topics.entry(topic).or_default().insert(*index));
    for (topic, indexes) in topics {
        let offsets = client
            .offsets(topic, &Vec::from_iter(indexes), time)
            .await?;
        found.extend(
            offsets
                .into_iter()
                .map(|(index, offset)| ((topic.clone(), index), offset)),
        );
    }
    Ok(found)
}

impl Instance {
    pub fn new(group: &str, reset: Reset, auto_commit: bool) -> Instance {
        Instance {
            group: group.into(),
            reset,
            auto_commit,
            source: Source::None,
            positions: Positions::new(),
            committed: Positions::new(),
        }
    }

    pub fn group(&self) -> &str {
        &self.group
    }

    pub fn positions(&self) -> &Positions {
        &self.positions
    }

    pub fn subscription(&self) -> Option<&Subscription> {
        match &self.source {
            Source::Group(member) => Some(member.subscription()),
            _ => None,
        }
    }

    pub fn assignment(&self) -> Vec<Key> {
        match &self.source {
            Source::None => Vec::new(),
            Source::Group(member) => member.owned().cloned().collect(),
            Source::Assigned(keys) => keys.iter().cloned().collect(),
        }
    }

    /// Joins the group before it returns, so that a missing right or a bad pattern is this request's error.
    pub async fn subscribe(
        &mut self,
        client: &Client,
        subscription: Subscription,
    ) -> Result<(), ApiError> {
        let former = match &mut self.source {
            Source::Assigned(_) => {
                return Err(wrong_state(
                    "the instance has assigned partitions, so it cannot subscribe",
                ))
            }
            Source::Group(member) => Some(member.subscribe(subscription)),
            Source::None => {
                let id = random::uuid()
                    .map_err(|it| ApiError::unavailable(it.to_string()))?
                    .to_base64();
                self.source = Source::Group(Member::new(&self.group, id, subscription));
                None
            }
        };
        let joined = self.heartbeat(client).await;
        match (&joined, former, &mut self.source) {
            (Err(_), Some(former), Source::Group(member)) => drop(member.subscribe(former)),
            (Err(_), ..) => self.leave(client).await,
            _ => {}
        }
        joined
    }

    pub async fn assign(&mut self, client: &Client, keys: BTreeSet<Key>) -> Result<(), ApiError> {
        if let Source::Group(_) = self.source {
            return Err(wrong_state(
                "the instance has a subscription, so it cannot be assigned partitions",
            ));
        }
        self.commit_automatically(client).await?;
        self.positions.retain(|key, _| keys.contains(key));
        self.committed.retain(|key, _| keys.contains(key));
        self.source = if keys.is_empty() {
            Source::None
        } else {
            Source::Assigned(keys)
        };
        Ok(())
    }

    /// Gives up all partitions, without a commit.
    pub async fn leave(&mut self, client: &Client) {
        (self.positions, self.committed) = Default::default();
        if let Source::Group(member) = std::mem::replace(&mut self.source, Source::None) {
            member.leave(client).await;
        }
    }

    pub async fn heartbeat(&mut self, client: &Client) -> Result<(), ApiError> {
        let Source::Group(member) = &mut self.source else {
            return Ok(());
        };
        let result = member.heartbeat_if_due(client).await;
        for key in member.take_revoked() {
            self.positions.remove(&key);
            self.committed.remove(&key);
        }
        result
    }

    pub fn check_assigned(&self, keys: &[Key]) -> Result<(), ApiError> {
        let assigned = self.assignment();
        match keys.iter().find(|it| assigned.binary_search(it).is_err()) {
            Some((topic, index)) => Err(wrong_state(&format!(
                "{topic}/{index} is not assigned to this instance"
            ))),
            None => Ok(()),
        }
    }

    pub fn seek(&mut self, positions: Positions) {
        self.positions.extend(positions);
    }

    pub async fn commit(&mut self, client: &Client, offsets: Committed) -> Result<(), ApiError> {
        let member = match &self.source {
            Source::Group(member) => Some(member.id_and_epoch()),
            _ => None,
        };
        let mut committed =
            Positions::from_iter(offsets.iter().map(|(key, it)| (key.clone(), it.0)));
        let error = if offsets.is_empty() {
            ErrorCode::None
        } else {
            offsets::commit(client, &self.group, member, offsets).await?
        };
        if let (Source::Group(member), true) = (&mut self.source, error != ErrorCode::None) {
            member.hurry();
        }
        check(error, &format!("commit in group {}", self.group))?;
        committed.retain(|key, _| self.positions.contains_key(key));
        self.committed.extend(committed);
        Ok(())
    }

    /// Commits the position of each partition that it still has.
    pub async fn commit_delivered(&mut self, client: &Client) -> Result<(), ApiError> {
        let moved = self
            .positions
            .iter()
            .filter(|(key, at)| self.committed.get(*key) != Some(at));
        let moved = moved.map(|(key, at)| (key.clone(), (*at, None))).collect();
        self.commit(client, moved).await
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

    async fn reset(&mut self, client: &Client, keys: &[Key]) -> Result<(), ApiError> {
        let time = match (self.reset, keys.first()) {
            (_, None) => return Ok(()),
            (Reset::Earliest, _) => EARLIEST,
            (Reset::Latest, _) => LATEST,
            (Reset::None, Some((topic, index))) => {
                return Err(wrong_state(&format!(
                    "{topic}/{index} has no valid offset, and auto.offset.reset is none"
                )))
            }
        };
        self.positions
            .extend(positions_at(client, keys, time).await?);
        Ok(())
    }

    /// Finds the position of each new partition.
    pub async fn look_up_positions(&mut self, client: &Client) -> Result<(), ApiError> {
        let mut new = self.assignment();
        new.retain(|it| !self.positions.contains_key(it));
        if new.is_empty() {
            return Ok(());
        }
        for (key, (offset, _)) in offsets::fetch(client, &self.group, &new).await? {
            self.committed.insert(key.clone(), offset);
            self.positions.insert(key, offset);
        }
        new.retain(|it| !self.positions.contains_key(it));
        self.reset(client, &new).await?;
        // Otherwise the next owner would start at a later end, and skip what this one has not processed.
        self.commit_automatically(client).await
    }

    /// Fills the page with what is there now. Returns the positions after it, which hold once it is delivered.
    pub async fn read(
        &mut self,
        client: &Client,
        reader: &Reader,
        page: &mut Page,
    ) -> Result<Positions, ApiError> {
        if let Source::None = self.source {
            return Err(wrong_state(
                "the instance has no subscription and no assigned partitions",
            ));
        }
        self.heartbeat(client).await?;
        self.look_up_positions(client).await?;
        let mut after = self.positions.clone();
        let obstacles = reader.read(client, &mut after, page).await?;
        self.reset(client, &obstacles.out_of_range).await?;
        after.retain(|key, _| !obstacles.out_of_range.contains(key));
        match obstacles.lasting {
            Some(error) if page.is_empty() => Err(error),
            _ => Ok(after),
        }
    }
}
