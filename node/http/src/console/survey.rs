//! Asks the brokers for one route's data: all at once, briefly, and without retries, since the page asks again soon.
//!
//! What fails or is denied is noted under the name of its part, and the route returns the rest.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, poll_fn};
use std::ops::Range;
use std::task::Poll;
use std::time::Duration;

use seedlog_client::cluster::{CHUNK_SIZE, Disk, Partitions, TopicPartition, add_page};
use seedlog_client::error::{ClientError, ClientErrorKind};
use seedlog_client::response;
use seedlog_client::topics::{Isolation, LATEST};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::list_offsets_request;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::client::{Client, PARTITIONS_PER_REQUEST, permits};
use crate::error::{ApiError, check};

/// The longest wait for a broker.
const PATIENCE: Duration = Duration::from_secs(2);
/// The most groups or transactions that a route describes. A filter finds the others.
pub const DESCRIBED_MAX: usize = 1_000;

/// Sends a request of the API `$api` to a broker, or to this one, and unwraps the response.
macro_rules! ask {
    ($survey:expr, $api:ident, $request:expr) => {
        $crate::console::survey::ask!($survey, $survey.node(), $api, $request)
    };
    ($survey:expr, $node:expr, $api:ident, $request:expr) => {
        seedlog_client::response!($api, $survey.ask($node, Request::$api($request)).await?)
    };
}
pub(super) use ask;

/// Runs the futures concurrently, and returns their outputs in order.
pub async fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut all = Vec::from_iter(futures.into_iter().map(|it| (Box::pin(it), None)));
    poll_fn(|context| {
        for (future, output) in all.iter_mut().filter(|it| it.1.is_none()) {
            if let Poll::Ready(value) = future.as_mut().poll(context) {
                *output = Some(value);
            }
        }
        if all.iter().all(|it| it.1.is_some()) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
    all.into_iter().filter_map(|it| it.1).collect()
}

/// An offset as JSON. An unknown one is null.
pub fn offset_json(offset: Option<&i64>) -> Value {
    offset.filter(|it| **it >= 0).map(i64::to_string).into()
}

pub fn node_ids(nodes: &[NodeId]) -> Value {
    nodes.iter().map(|it| it.0).collect()
}

/// Whether a name passes the filter that the viewer has typed.
pub fn matches(name: &str, filter: &str) -> bool {
    name.to_lowercase().contains(&filter.to_lowercase())
}

pub struct Survey<'a> {
    pub client: &'a Client,
    /// The first error of each part.
    missing: RefCell<BTreeMap<&'static str, ApiError>>,
    internal_topics: RefCell<BTreeSet<String>>,
    /// The topics whose configs the viewer may read. A request for others would be logged as denied at each refresh.
    configured_topics: RefCell<BTreeSet<String>>,
    cluster: OnceCell<DescribeClusterResponse>,
}

impl Survey<'_> {
    pub fn new(client: &Client) -> Survey<'_> {
        Survey {
            client,
            missing: RefCell::default(),
            internal_topics: RefCell::default(),
            configured_topics: RefCell::default(),
            cluster: OnceCell::new(),
        }
    }

    /// The broker that serves the console.
    pub fn node(&self) -> NodeId {
        self.client.brokers.handle().status.node
    }

    pub async fn ask(&self, node: NodeId, request: Request) -> Result<Response, ApiError> {
        let response = timeout(PATIENCE, self.client.call_at(node, request)).await;
        let silent = |_| ApiError::unavailable(format!("broker {} does not respond", node.0));
        response.map_err(silent)?
    }

    /// Returns the value, or notes why `part` is incomplete.
    pub fn note<T>(&self, part: &'static str, result: Result<T, ApiError>) -> Option<T> {
        let note = |error| _ = self.missing.borrow_mut().entry(part).or_insert(error);
        result.map_err(note).ok()
    }

    /// Runs the futures concurrently. Returns the values of those that succeed, and notes the others.
    pub async fn gather<T>(
        &self,
        part: &'static str,
        futures: impl IntoIterator<Item = impl Future<Output = Result<T, ApiError>>>,
    ) -> Vec<T> {
        let results = join_all(futures).await.into_iter();
        results.filter_map(|it| self.note(part, it)).collect()
    }

    pub fn error_of(&self, part: &str) -> Option<ApiError> {
        self.missing.borrow().get(part).cloned()
    }

    /// The errors that were noted, by part.
    pub fn missing(&self) -> Value {
        let missing = self.missing.borrow();
        missing.iter().map(|it| (*it.0, it.1.to_json())).collect()
    }

    /// The cluster's id and brokers, including fenced ones.
    pub async fn cluster(&self) -> Result<&DescribeClusterResponse, ApiError> {
        let request = DescribeClusterRequest {
            include_fenced_brokers: true,
            operations: true,
            ..Default::default()
        };
        let describe = async || {
            let cluster = ask!(self, DescribeCluster, request);
            check(cluster.error, "the cluster").map(|()| cluster)
        };
        self.cluster.get_or_try_init(describe).await
    }

    /// Fails unless the viewer may describe the cluster. Without this check, each refresh would log denied requests.
    pub async fn check_describes_cluster(&self) -> Result<(), ApiError> {
        if permits(self.cluster().await?.operations, AclOperation::Describe) {
            return Ok(());
        }
        check(ErrorCode::ClusterAuthorizationFailed, "the cluster")
    }

    /// Sends a request that this broker passes to the controller, and holds while there is none.
    pub async fn ask_controller(&self, request: Request) -> Result<Response, ApiError> {
        self.check_describes_cluster().await?;
        let response = self.ask(self.node(), request).await;
        Ok(response.map_err(|_| ClientError::from(ClientErrorKind::NoController))?)
    }

    /// The brokers that are not fenced.
    pub async fn live_brokers(&self) -> Result<Vec<NodeId>, ApiError> {
        let brokers = self.cluster().await?.brokers.iter();
        Ok(brokers
            .filter(|it| !it.is_fenced)
            .map(|it| it.node)
            .collect())
    }

    /// The partitions of a topic that must exist, or of all topics that the viewer may describe.
    pub async fn partitions(&self, topic: Option<&str>) -> Result<Partitions, ApiError> {
        let (mut all, mut cursor) = (Partitions::new(), None);
        loop {
            let request = DescribeTopicPartitionsRequest {
                topics: Vec::from_iter(topic.map(|it| Named { name: it.into() })),
                cursor,
                ..Default::default()
            };
            let page = ask!(self, DescribeTopicPartitions, request);
            if let Some((name, it)) = topic.zip(page.topics.first()) {
                check(it.error, &format!("topic {name}"))?;
            }
            let internal = page.topics.iter().filter(|it| it.is_internal);
            (self.internal_topics.borrow_mut()).extend(internal.filter_map(|it| it.name.clone()));
            let configured = (page.topics.iter())
                .filter(|it| permits(it.operations, AclOperation::DescribeConfigs));
            (self.configured_topics.borrow_mut())
                .extend(configured.filter_map(|it| it.name.clone()));
            cursor = add_page(&mut all, page);
            if cursor.is_none() {
                return Ok(all);
            }
        }
    }

    /// Whether [`Survey::partitions`] has described this topic as internal.
    pub fn is_internal(&self, topic: &str) -> bool {
        self.internal_topics.borrow().contains(topic)
    }

    /// These configs of each topic that [`Survey::partitions`] has described.
    pub async fn topic_configs(&self, keys: &[&str]) -> BTreeMap<String, Vec<DescribedConfig>> {
        let names = Vec::from_iter(self.configured_topics.borrow().iter().cloned());
        let mut all = BTreeMap::new();
        for some in names.chunks(CHUNK_SIZE) {
            let resources = some.iter().map(|it| ConfigQuery {
                resource_type: RESOURCE_TOPIC,
                resource_name: it.clone(),
                keys: Some(keys.iter().map(|it| it.to_string()).collect()),
            });
            let request = Request::DescribeConfigs(DescribeConfigsRequest {
                resources: resources.collect(),
                ..Default::default()
            });
            let response = self.ask(self.node(), request).await;
            let Some(Response::DescribeConfigs(response)) = self.note("configs", response) else {
                break;
            };
            all.extend((response.results.into_iter()).map(|it| (it.resource_name, it.configs)));
        }
        all
    }

    /// Each partition's last stable offset and its end. The former is lower only if a transaction is open.
    pub async fn stable_to_end(&self, all: &Partitions) -> BTreeMap<TopicPartition, Range<i64>> {
        let ends = self.offsets(all, LATEST, Isolation::ReadUncommitted).await;
        let mut known = all.clone();
        known.retain(|key, _| ends.contains_key(key));
        let stable = self.offsets(&known, LATEST, Isolation::ReadCommitted).await;
        let each = ends.into_iter().filter_map(|(key, end)| {
            let stable = end.min(*stable.get(&key)?);
            Some((key, stable..end))
        });
        each.collect()
    }

    /// Each partition's offset at `EARLIEST` or `LATEST`, if its leader tells it.
    pub async fn offsets(
        &self,
        partitions: &Partitions,
        timestamp: i64,
        isolation: Isolation,
    ) -> BTreeMap<TopicPartition, i64> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (key, it) in partitions.iter().filter(|it| it.1.leader != NodeId::NONE) {
            by_leader.entry(it.leader).or_default().push(key);
        }
        let timeout_ms = PATIENCE.as_millis() as i32;
        let of_leader = async |(node, keys): (&NodeId, &Vec<&TopicPartition>)| {
            let mut found = Vec::new();
            for some in keys.chunks(PARTITIONS_PER_REQUEST) {
                let request =
                    list_offsets_request(some.iter().copied(), timestamp, isolation, timeout_ms);
                found.extend(response!(ListOffsets, self.ask(*node, request).await?).topics);
            }
            Ok(found)
        };
        let mut offsets = BTreeMap::new();
        let topics = self
            .gather("offsets", by_leader.iter().map(of_leader))
            .await;
        for topic in topics.iter().flatten() {
            for it in &topic.partitions {
                let key = TopicPartition::new(&topic.topic.name, it.index);
                let outcome = check(it.error, &format!("offsets of {key}"));
                offsets.extend(self.note("offsets", outcome).map(|()| (key, it.offset)));
            }
        }
        offsets
    }

    /// What each broker that responds has on its disk: of these partitions, or of all.
    pub async fn disks(&self, topics: Option<Vec<SizeQuery>>) -> BTreeMap<NodeId, Disk> {
        let request = Request::DescribeLogDirs(DescribeLogDirsRequest { topics });
        let disk = async |node| {
            Ok((
                node,
                Disk::new(node, self.ask(node, request.clone()).await?)?,
            ))
        };
        let nodes = self
            .check_describes_cluster()
            .await
            .and(self.live_brokers().await);
        let nodes = self.note("sizes", nodes);
        let disks = self.gather("sizes", nodes.into_iter().flatten().map(disk));
        BTreeMap::from_iter(disks.await)
    }
}
