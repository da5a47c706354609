//! Makes Kafka requests with the rights of one HTTP client, and retries them while leaders and coordinators move.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use seedlog_client::position::Position;
use seedlog_client::response;
use seedlog_client::routing::{GROUP_KEY, TRANSACTION_KEY};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::QuotaKind;
use seedlog_core::principal::Identity;
use seedlog_net::consumer::{
    Isolation, LATEST, TopicPartition, list_offsets_request, metadata_request,
};
use tokio::time::{Instant, sleep};

use super::error::{ApiError, check};
use seedlog_handle::brokers::{Brokers, CLIENT_ID};

/// How long a temporary error is retried.
const RETRY_WINDOW: Duration = Duration::from_secs(10);
/// The most partitions in one request.
pub const PARTITIONS_PER_REQUEST: usize = 2_000;
pub const BACKOFF: Duration = Duration::from_millis(50);

/// Repeats `attempt` while it fails with a temporary error.
pub async fn with_retries<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let until = Instant::now() + RETRY_WINDOW;
    loop {
        match attempt().await {
            Err(error) if error.code == ApiError::RETRIABLE && Instant::now() < until => {
                sleep(BACKOFF).await
            }
            other => return other,
        }
    }
}

/// Whether the authorized operations of a response include this one (KIP-430).
pub fn permits(operations: i32, operation: AclOperation) -> bool {
    operations & (1 << operation.code()) != 0
}

#[derive(Clone)]
pub struct Client {
    pub brokers: Rc<Brokers>,
    pub identity: Identity,
    /// The client id of [`Client::call_at`], which sends every request that the audit log records.
    pub id: &'static str,
    /// The isolation level of fetches and of offset lookups.
    pub isolation: Isolation,
}

impl Client {
    pub fn new(brokers: Rc<Brokers>, identity: Identity) -> Client {
        Client {
            brokers,
            identity,
            id: CLIENT_ID,
            isolation: Isolation::ReadCommitted,
        }
    }

    /// Fails with 429 while this client must pause.
    pub fn check_quota(&self, quota: QuotaKind) -> Result<(), ApiError> {
        let principal = &self.identity.principal;
        let Some(pause) = self.brokers.pause(quota, principal) else {
            return Ok(());
        };
        let why = format!("{} has exceeded its {}", principal.as_str(), quota.key());
        Err(ApiError {
            retry_after: Some(pause.as_secs() + 1),
            ..ApiError::new(429, why)
        })
    }

    /// Sends a request to a broker, once.
    pub async fn call_at(&self, node: NodeId, request: Request) -> Result<Response, ApiError> {
        let response = self
            .brokers
            .call(node, &self.identity, self.id, request)
            .await;
        response.map_err(|_| {
            ApiError::unavailable(format!("broker {} is busy or does not respond", node.0))
        })
    }

    /// Sends a request that may be repeated to this broker.
    pub async fn call(&self, request: Request) -> Result<Response, ApiError> {
        with_retries(async || {
            self.call_at(self.brokers.handle().status.node, request.clone())
                .await
        })
        .await
    }

    pub async fn metadata(&self, request: MetadataRequest) -> Result<MetadataResponse, ApiError> {
        let response = self.call(Request::Metadata(request)).await?;
        Ok(response!(Metadata, response))
    }

    /// Describes a topic. With `creates`, the broker's `auto.create.topics.enable` and the ACLs decide as for any client.
    pub async fn topic(&self, name: &str, creates: bool) -> Result<TopicMetadata, ApiError> {
        let mut request = metadata_request([name]);
        request.allow_auto_topic_creation = creates;
        self.describe(name, request).await
    }

    /// Describes a topic that must exist, with the client's rights on it.
    pub async fn topic_with_operations(&self, name: &str) -> Result<TopicMetadata, ApiError> {
        let mut request = metadata_request([name]);
        request.topic_operations = true;
        self.describe(name, request).await
    }

    async fn describe(
        &self,
        name: &str,
        request: MetadataRequest,
    ) -> Result<TopicMetadata, ApiError> {
        with_retries(async || {
            let topics = self.metadata(request.clone()).await?.topics;
            let topic = topics.into_iter().next().unwrap_or_default();
            check(topic.error, &format!("topic {name}")).map(|()| topic)
        })
        .await
    }

    /// Describes a partition that must exist.
    pub async fn partition(&self, topic: &str, index: i32) -> Result<PartitionMetadata, ApiError> {
        let mut all = self.topic(topic, false).await?.partitions.into_iter();
        all.find(|it| it.index == index)
            .ok_or_else(|| ApiError::no_partition(topic, index))
    }

    /// Looks up the offset of each partition at a timestamp. After the last record, that is -1.
    async fn list_offsets(
        &self,
        topic: &str,
        indexes: &[i32],
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, ApiError> {
        let subject = format!("offsets of {topic}");
        let leaders = self.brokers.leaders(topic).await;
        let leaders = leaders.map_err(|it| ApiError::kafka(it, &subject, None))?;
        let (mut shares, mut found) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for &index in indexes {
            let share = shares.entry(leaders.of(index)).or_default();
            share.push(TopicPartition::new(topic, index));
        }
        for share in shares
            .values()
            .flat_map(|it| it.chunks(PARTITIONS_PER_REQUEST))
        {
            let request = list_offsets_request(share, timestamp, self.isolation, 5_000);
            let sent = (self.brokers).call_leader(topic, share[0].index, &self.identity, request);
            let response = (sent.await).map_err(|it| ApiError::kafka(it, &subject, None))?;
            let topics = response!(ListOffsets, response).topics;
            for it in topics.into_iter().flat_map(|it| it.partitions) {
                check(it.error, &subject)?;
                found.insert(it.index, it.offset);
            }
        }
        Ok(found)
    }

    /// Where a reader of each partition starts for `EARLIEST`, `LATEST` or a timestamp.
    pub async fn offsets(
        &self,
        topic: &str,
        indexes: &[i32],
        timestamp: i64,
    ) -> Result<BTreeMap<i32, i64>, ApiError> {
        with_retries(async || {
            // The ends come first, so that no record falls between the two lookups.
            let mut offsets = match timestamp {
                0.. => self.list_offsets(topic, indexes, LATEST).await?,
                _ => BTreeMap::new(),
            };
            let found = self.list_offsets(topic, indexes, timestamp).await?;
            offsets.extend(found.into_iter().filter(|it| it.1 >= 0));
            Ok(offsets)
        })
        .await
    }

    /// The offset of a position in each of the partitions that end at `ends`.
    pub async fn resolve(
        &self,
        topic: &str,
        position: Position,
        ends: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, i64>, ApiError> {
        if position == Position::End {
            return Ok(ends.clone());
        }
        let indexes = Vec::from_iter(ends.keys().copied());
        let found = self.offsets(topic, &indexes, position.timestamp()).await?;
        let each = found.into_iter().filter_map(|(index, found)| {
            Some((index, position.resolve(found, *ends.get(&index)?)))
        });
        Ok(each.collect())
    }

    /// [`Client::offsets`] for one partition.
    pub async fn offset(
        &self,
        topic: &str,
        index: i32,
        time: i64,
    ) -> Result<Option<i64>, ApiError> {
        Ok(self.offsets(topic, &[index], time).await?.remove(&index))
    }

    /// The broker that coordinates a group.
    pub async fn coordinator(&self, group: &str) -> Result<NodeId, ApiError> {
        self.find_coordinator(GROUP_KEY, group, &format!("group {group}"))
            .await
    }

    pub async fn transaction_coordinator(&self, id: &str) -> Result<NodeId, ApiError> {
        self.find_coordinator(TRANSACTION_KEY, id, &format!("transactional id {id}"))
            .await
    }

    async fn find_coordinator(
        &self,
        key_type: i8,
        key: &str,
        subject: &str,
    ) -> Result<NodeId, ApiError> {
        let request = Request::FindCoordinator(FindCoordinatorRequest {
            key_type,
            keys: vec![key.into()],
            ..FindCoordinatorRequest::default()
        });
        let mut found = response!(FindCoordinator, self.call(request).await?).coordinators;
        let found = found.pop().unwrap_or_default();
        check(found.error, subject).map(|()| found.node)
    }

    /// Sends a request that may be repeated to a group's coordinator, wherever that is.
    pub async fn call_coordinator(
        &self,
        group: &str,
        request: Request,
    ) -> Result<Response, ApiError> {
        with_retries(async || {
            let response = self
                .call_at(self.coordinator(group).await?, request.clone())
                .await?;
            let mut moved = ErrorCode::None;
            response.for_each_error(|it| {
                use ErrorCode::*;
                if matches!(
                    it,
                    NotCoordinator
                        | CoordinatorNotAvailable
                        | CoordinatorLoadInProgress
                        | RequestTimedOut
                ) {
                    moved = it;
                }
            });
            check(moved, &format!("group {group}")).map(|()| response)
        })
        .await
    }
}
