//! A consumer instance's membership in its group, by the consumer protocol (KIP-848).

use std::collections::BTreeMap;
use std::time::Duration;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use tokio::time::Instant;

use crate::client::{response, Client};
use crate::error::{check, ApiError};
use crate::reader::Key;

/// The member gives a partition up as soon as it is told to, so this only has to cover a slow coordinator.
const REBALANCE_MS: i32 = 60_000;
/// The wait after a heartbeat that has failed.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Eq)]
pub enum Subscription {
    Topics(Vec<String>),
    Pattern(String),
}

pub struct Member {
    group: String,
    id: String,
    subscription: Subscription,
    /// 0 until it has joined.
    epoch: i32,
    /// The topic id of each assigned partition.
    owned: BTreeMap<Key, Uuid>,
    /// An assignment whose topics it has yet to look up. The coordinator sends an assignment only once.
    offered: Option<Vec<PartitionsById>>,
    /// The partitions that it has lost since the last [`Member::take_revoked`].
    revoked: Vec<Key>,
    due: Instant,
}

impl Member {
    pub fn new(group: &str, id: String, subscription: Subscription) -> Member {
        Member {
            group: group.into(),
            id,
            subscription,
            epoch: 0,
            owned: BTreeMap::new(),
            offered: None,
            revoked: Vec::new(),
            due: Instant::now(),
        }
    }

    pub fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    /// Returns the former subscription.
    pub fn subscribe(&mut self, subscription: Subscription) -> Subscription {
        self.due = Instant::now();
        std::mem::replace(&mut self.subscription, subscription)
    }

    pub fn id_and_epoch(&self) -> (&str, i32) {
        (&self.id, self.epoch)
    }

    pub fn owned(&self) -> impl Iterator<Item = &Key> {
        self.owned.keys()
    }

    pub fn take_revoked(&mut self) -> Vec<Key> {
        std::mem::take(&mut self.revoked)
    }

    /// Makes the next heartbeat due.
    pub fn hurry(&mut self) {
        self.due = Instant::now();
    }

    /// A full heartbeat, which is safe to resend if its response is lost.
    fn request(&self, epoch: i32) -> Request {
        let mut owned = BTreeMap::<_, Vec<_>>::new();
        self.owned
            .iter()
            .for_each(|(key, id)| owned.entry(*id).or_default().push(key.1));
        let owned = owned
            .into_iter()
            .map(|(topic_id, partitions)| PartitionsById {
                topic_id,
                partitions,
            });
        let (names, regex) = match &self.subscription {
            Subscription::Topics(names) => (names.clone(), String::new()),
            Subscription::Pattern(regex) => (Vec::new(), regex.clone()),
        };
        Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: epoch,
            rebalance_timeout_ms: REBALANCE_MS,
            topic_names: Some(names),
            topic_regex: Some(regex),
            owned: Some(owned.collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        })
    }

    /// Replaces the owned partitions. Returns whether they have changed.
    fn own(&mut self, owned: BTreeMap<Key, Uuid>) -> bool {
        let before = std::mem::replace(&mut self.owned, owned);
        let lost = before
            .iter()
            .filter(|(key, id)| self.owned.get(*key) != Some(id));
        self.revoked.extend(lost.map(|it| it.0.clone()));
        before != self.owned
    }

    async fn named(
        client: &Client,
        offered: &[PartitionsById],
    ) -> Result<BTreeMap<Key, Uuid>, ApiError> {
        let wanted = offered.iter().map(|it| WantedTopic {
            id: it.topic_id,
            name: None,
        });
        let request = Request::Metadata(MetadataRequest {
            topics: Some(wanted.collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        });
        let (topics, mut owned) = (
            response!(Metadata, client.call(request).await?).topics,
            BTreeMap::new(),
        );
        for share in offered {
            let topic = topics.iter().find(|it| it.id == share.topic_id);
            match topic.map_or(ErrorCode::UnknownTopicId, |it| it.error) {
                // This broker's metadata lags, or the coordinator will revoke a deleted topic.
                ErrorCode::UnknownTopicId => {
                    return Err(ApiError::unavailable("an assigned topic is unknown here"))
                }
                error => check(error, "an assigned topic")?,
            }
            let name = topic.map_or("", |it| it.name());
            owned.extend(
                share
                    .partitions
                    .iter()
                    .map(|index| ((name.into(), *index), share.topic_id)),
            );
        }
        Ok(owned)
    }

    /// Sends heartbeats until none is due. A change of the assignment is confirmed at once, because others wait for it.
    pub async fn heartbeat_if_due(&mut self, client: &Client) -> Result<(), ApiError> {
        while self.due <= Instant::now() {
            let result = self.heartbeat(client).await;
            self.due = Instant::now() + *result.as_ref().unwrap_or(&RETRY);
            result?;
        }
        Ok(())
    }

    /// Returns the time until the next one.
    async fn heartbeat(&mut self, client: &Client) -> Result<Duration, ApiError> {
        let told = response!(
            ConsumerGroupHeartbeat,
            client
                .call_coordinator(&self.group, self.request(self.epoch))
                .await?
        );
        match told.error {
            ErrorCode::None => self.epoch = told.member_epoch,
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound
                if self.epoch > 0 =>
            {
                (self.epoch, self.offered) = (0, None);
                self.own(BTreeMap::new());
                return Ok(Duration::ZERO);
            }
            error => {
                return Err(ApiError::kafka(
                    error,
                    &format!("group {}", self.group),
                    told.error_message.as_deref(),
                ))
            }
        }
        self.offered = told.assignment.map(|it| it.topics).or(self.offered.take());
        if let Some(offered) = &self.offered {
            let owned = Member::named(client, offered).await?;
            self.offered = None;
            if self.own(owned) {
                return Ok(Duration::ZERO);
            }
        }
        Ok(Duration::from_millis(
            told.heartbeat_interval_ms.max(1).unsigned_abs().into(),
        ))
    }

    /// Leaves the group, so that the others need not wait for the session timeout. That still holds if this fails.
    pub async fn leave(self, client: &Client) {
        if self.epoch > 0 {
            let _ = client
                .call_coordinator(&self.group, self.request(LEAVES))
                .await;
        }
    }
}
