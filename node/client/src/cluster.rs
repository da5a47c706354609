//! Requests about the cluster as a whole: brokers, the metadata quorum, replica status and reassignments.

use std::collections::BTreeMap;
use std::str::FromStr;

use seedlog_base::logging::quorum::NO_CONTROLLER;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
pub use seedlog_net::consumer::TopicPartition;

use crate::error::{ClientError, ClientErrorKind, check_code};
use crate::routing::{Client, join_host_port};
use crate::topics::topic_ref;

/// A broker's address, as `--bootstrap` takes it.
pub fn address_of(broker: &DescribedBroker) -> String {
    join_host_port(broker.host.as_deref().unwrap_or_default(), broker.port)
}

/// The timeout of requests that the controller handles.
pub const TIMEOUT_MS: i32 = 15_000;
/// The maximum number of topics or partitions in one request.
pub const CHUNK_SIZE: usize = 200;

/// The line with which a broker reports a full disk, in the error message of a successful DescribeCluster.
pub const DISK_FULL: &str = "the disk is full";
pub const REMOTE_STORE_FAILED: &str = "the remote store has failed";

/// Unwraps a response of the API `$api`, or returns an error.
#[macro_export]
macro_rules! response {
    ($api:ident, $response:expr) => {
        match $response {
            seedlog_core::api::Response::$api(it) => it,
            other => return Err($crate::error::ClientError::unexpected(&other).into()),
        }
    };
}

/// Sends a request of the API `$api`, and unwraps the response of the same API.
#[macro_export]
macro_rules! call {
    ($client:expr, $api:ident, $request:expr) => {
        $crate::response!($api, $client.call(&Request::$api($request))?)
    };
}

/// `TOPIC` or `TOPIC/PARTITION`, as given on the command line.
#[derive(Clone, Debug)]
pub struct Selector(String, Option<i32>);

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Selector, Self::Err> {
        Ok(match text.split_once('/') {
            Some((topic, index)) => {
                let index = index
                    .parse()
                    .or(Err("the partition must be a number, as in clicks/0"))?;
                Selector(topic.into(), Some(index))
            }
            None => Selector(text.into(), None),
        })
    }
}

pub type Partitions = BTreeMap<TopicPartition, DescribedPartition>;

/// Adds a page of partitions to `all`. Returns where the next page starts.
pub fn add_page(all: &mut Partitions, page: DescribeTopicPartitionsResponse) -> Option<Cursor> {
    for topic in page.topics {
        let name = topic.name.unwrap_or_default();
        let each = topic.partitions.into_iter();
        all.extend(each.map(|it| (TopicPartition::new(&name, it.index), it)));
    }
    page.next_cursor
}

/// Describes all partitions of all topics.
pub fn partitions(client: &mut Client) -> Result<Partitions, ClientError> {
    let (mut all, mut cursor) = (Partitions::new(), None);
    loop {
        let request = DescribeTopicPartitionsRequest {
            cursor,
            ..Default::default()
        };
        cursor = add_page(&mut all, call!(client, DescribeTopicPartitions, request));
        if cursor.is_none() {
            return Ok(all);
        }
    }
}

/// Keeps the selected partitions, or all of them if there is no selector.
pub fn select(mut all: Partitions, named: &[Selector]) -> Result<Partitions, ClientError> {
    let means = |Selector(topic, index): &Selector, key: &TopicPartition| {
        *topic == key.topic && index.is_none_or(|it| it == key.index)
    };
    if let Some(Selector(topic, _)) = named
        .iter()
        .find(|it| !all.keys().any(|key| means(it, key)))
    {
        return Err(ClientErrorKind::NothingSelected {
            topic: topic.clone(),
        }
        .into());
    }
    all.retain(|key, _| named.is_empty() || named.iter().any(|it| means(it, key)));
    Ok(all)
}

/// Requests the cluster's id and brokers, including fenced ones.
pub fn cluster(client: &mut Client) -> Result<DescribeClusterResponse, ClientError> {
    let response = call!(
        client,
        DescribeCluster,
        DescribeClusterRequest {
            include_fenced_brokers: true,
            ..Default::default()
        }
    );
    check_code(
        response.error,
        "the cluster",
        response.error_message.as_deref(),
    )?;
    Ok(response)
}

/// What one broker says of itself. Kafka and older builds say nothing.
#[derive(Debug, Default)]
pub struct BrokerProblems {
    /// While the broker has no controller: a sentence that names the missing voters.
    pub outage: Option<String>,
    pub is_disk_full: bool,
    /// The broker has failed to use the remote store within about a minute.
    pub has_remote_failure: bool,
}

impl BrokerProblems {
    /// Reads the error message of a successful DescribeCluster.
    pub fn in_message(message: &str) -> BrokerProblems {
        let line = |start| message.lines().find(|it| it.starts_with(start));
        BrokerProblems {
            outage: line(NO_CONTROLLER).map(String::from),
            is_disk_full: line(DISK_FULL).is_some(),
            has_remote_failure: line(REMOTE_STORE_FAILED).is_some(),
        }
    }
}

/// Asks for the problems of the broker that `call` reaches. The broker responds at once, also without a controller.
pub fn problems(
    call: impl FnOnce(&Request) -> Result<Response, ClientError>,
) -> Result<BrokerProblems, ClientError> {
    let message = match call(&Request::DescribeCluster(DescribeClusterRequest::default())) {
        Ok(Response::DescribeCluster(it)) => it.error_message.unwrap_or_default(),
        Err(error) if error.is_unreachable() => return Err(error),
        // An old Kafka broker lacks the API.
        _ => String::new(),
    };
    Ok(BrokerProblems::in_message(&message))
}

/// The one quorum that a DescribeQuorum has asked for. `what` is the subject of an error.
pub fn only_quorum(response: Response, what: &str) -> Result<DescribedQuorum, ClientError> {
    let response = response!(DescribeQuorum, response);
    let quorum = response
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .next();
    match quorum.as_ref().map_or(response.error, |it| it.error) {
        ErrorCode::RequestTimedOut => Err(ClientErrorKind::NoController.into()),
        error => quorum
            .filter(|_| error == ErrorCode::None)
            .ok_or_else(|| ClientError::broker(error, what, None)),
    }
}

/// The metadata quorum, as the controller sees it.
pub fn quorum(client: &mut Client) -> Result<DescribedQuorum, ClientError> {
    only_quorum(
        client.call(&Request::DescribeQuorum(
            DescribeQuorumRequest::of_metadata(),
        ))?,
        "the quorum",
    )
}

/// A replica's offsets and health, as its own broker reports them.
pub struct ReplicaStatus {
    pub high_watermark: i64,
    pub synced: i64,
    pub end: i64,
    /// While the partition has no leader, the epoch of the replica's last batch.
    pub epoch: i32,
    /// Set by a leader: one line for each thing that its high watermark waits for.
    pub held_back_by: Option<String>,
    /// The replica's disk fault, phrased to follow "broker N".
    pub disk_faults: Option<String>,
}

/// Splits a replica's status message into the line about its disk fault and the remaining lines.
fn split_disk_fault(message: Option<String>) -> (Option<String>, Option<String>) {
    let Some(text) = message
        .as_ref()
        .and_then(|it| it.strip_prefix(UNHEALTHY_PREFIX))
    else {
        return (None, message);
    };
    let mut parts = text.splitn(2, '\n').map(String::from);
    (parts.next(), parts.next())
}

/// Whether a disk fault means damaged records, as opposed to a full disk. The response carries only this text, and no
/// code.
pub fn is_unreadable(why: &str) -> bool {
    why.starts_with("cannot read")
}

/// Asks a broker for the status of its replicas of these partitions.
pub fn status_request<'a>(keys: impl Iterator<Item = &'a TopicPartition>) -> Request {
    let topic = |key: &TopicPartition| {
        QuorumTopic::new(
            topic_ref(&key.topic),
            vec![QuorumPartition { index: key.index }],
        )
    };
    Request::DescribeQuorum(DescribeQuorumRequest {
        topics: keys.map(topic).collect(),
    })
}

/// The partitions of which each broker that is not fenced has a replica.
pub fn by_live_broker(partitions: &Partitions) -> BTreeMap<NodeId, Vec<&TopicPartition>> {
    let mut by_broker = BTreeMap::<_, Vec<_>>::new();
    for (key, it) in partitions {
        for node in it
            .replicas
            .iter()
            .filter(|node| !it.offline_replicas.contains(node))
        {
            by_broker.entry(*node).or_default().push(key);
        }
    }
    by_broker
}

/// The replicas with a disk fault, and the fault, by partition.
pub type DiskFaults = BTreeMap<TopicPartition, Vec<(NodeId, String)>>;

/// Adds the disk faults in a broker's response to [`status_request`].
pub fn add_disk_faults(found: &mut DiskFaults, node: NodeId, response: DescribeQuorumResponse) {
    // The results need not be in the order of the request.
    for topic in response.topics {
        for it in topic.partitions {
            if let (Some(why), _) = split_disk_fault(it.error_message) {
                let key = TopicPartition::new(&topic.topic.name, it.index);
                found.entry(key).or_default().push((node, why));
            }
        }
    }
}

/// Collects the disk faults of these partitions' replicas, from the brokers that are up and respond.
pub fn disk_faults(client: &mut Client, partitions: &Partitions) -> DiskFaults {
    let mut found = DiskFaults::new();
    for (node, keys) in by_live_broker(partitions) {
        for some in keys.chunks(CHUNK_SIZE) {
            let Ok(Response::DescribeQuorum(response)) =
                client.call_at(node, &status_request(some.iter().copied()))
            else {
                break;
            };
            add_disk_faults(&mut found, node, response);
        }
    }
    found
}

/// Requests the status of one replica from its broker.
pub fn replica_status(
    client: &mut Client,
    node: NodeId,
    key: &TopicPartition,
) -> Result<ReplicaStatus, ClientError> {
    replica_status_in(
        client.call_at(node, &status_request([key].into_iter()))?,
        node,
    )
}

/// Reads a broker's response to a [`status_request`] for one partition.
pub fn replica_status_in(response: Response, node: NodeId) -> Result<ReplicaStatus, ClientError> {
    let response = only_quorum(response, "it has no log")?;
    let (disk_faults, held_back_by) = split_disk_fault(response.error_message);
    let own = |all: &[QuorumReplica]| {
        all.iter()
            .find(|it| it.node == node)
            .map_or(-1, |it| it.log_end_offset)
    };
    Ok(ReplicaStatus {
        high_watermark: response.high_watermark,
        synced: own(&response.voters),
        epoch: response.leader_epoch,
        end: own(&response.observers),
        held_back_by,
        disk_faults,
    })
}

/// The target of a reassignment.
pub struct ReassignmentTarget {
    pub replicas: Vec<NodeId>,
    /// The number of replicas that are being added.
    pub adding: usize,
}

/// Lists the reassignments that are in progress.
pub fn targets(
    client: &mut Client,
) -> Result<BTreeMap<TopicPartition, ReassignmentTarget>, ClientError> {
    let request = ListPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: None,
    };
    targets_in(&call!(client, ListPartitionReassignments, request))
}

/// The reassignments that a response lists.
pub fn targets_in(
    response: &ListPartitionReassignmentsResponse,
) -> Result<BTreeMap<TopicPartition, ReassignmentTarget>, ClientError> {
    let no_controller = ClientErrorKind::NoController.to_string();
    check_code(
        response.error,
        "reassignments",
        (response.error == ErrorCode::RequestTimedOut).then_some(&no_controller),
    )?;
    let target = |it: &Reassignment| ReassignmentTarget {
        replicas: it
            .replicas
            .iter()
            .copied()
            .filter(|node| !it.removing.contains(node))
            .collect(),
        adding: it.adding.len(),
    };
    Ok(response
        .topics
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| (TopicPartition::new(&topic.name, it.index), target(it)))
        })
        .collect())
}

/// The requests for one config of these partitions' topics.
pub fn config_requests(partitions: &Partitions, name: &str) -> Vec<DescribeConfigsRequest> {
    let query = |it: &TopicPartition| ConfigQuery {
        resource_type: RESOURCE_TOPIC,
        resource_name: it.topic.clone(),
        keys: Some(vec![name.into()]),
    };
    let mut all = Vec::from_iter(partitions.keys().map(query));
    all.dedup();
    let request = |some: &[ConfigQuery]| DescribeConfigsRequest {
        resources: some.to_vec(),
        ..Default::default()
    };
    all.chunks(CHUNK_SIZE).map(request).collect()
}

/// Adds the values in a response to one of [`config_requests`], by topic. Fails if a topic's configs are denied, but
/// still adds the others.
pub fn add_configs(
    values: &mut BTreeMap<String, String>,
    response: DescribeConfigsResponse,
) -> Result<(), ClientError> {
    let mut outcome = Ok(());
    for mut it in response.results {
        // A topic may be gone by now. One that the user may not see must not pass for one without the config.
        if it.error == ErrorCode::TopicAuthorizationFailed && outcome.is_ok() {
            let subject = format!("configs of {}", it.resource_name);
            outcome = Err(ClientError::broker(it.error, &subject, None));
        }
        let value = it.configs.pop().and_then(|it| it.value);
        values.extend(value.map(|value| (it.resource_name, value)));
    }
    outcome
}

/// Returns the value of one config for each of these partitions' topics that has it.
pub fn config(
    client: &mut Client,
    partitions: &Partitions,
    name: &str,
) -> Result<BTreeMap<String, String>, ClientError> {
    let mut values = BTreeMap::new();
    for request in config_requests(partitions, name) {
        add_configs(&mut values, call!(client, DescribeConfigs, request))?;
    }
    Ok(values)
}

/// What one broker has on its disk.
#[derive(Default)]
pub struct Disk {
    pub sizes: BTreeMap<TopicPartition, u64>,
    pub free_bytes: Option<u64>,
    /// The size of the file system.
    pub total_bytes: Option<u64>,
    pub directory: String,
}

impl Disk {
    /// Reads a broker's response to DescribeLogDirs.
    pub fn new(node: NodeId, response: Response) -> Result<Disk, ClientError> {
        let response = response!(DescribeLogDirs, response);
        let (what, mut disk) = (format!("the disk of broker {}", node.0), Disk::default());
        check_code(response.error, &what, None)?;
        for dir in response.dirs {
            check_code(dir.error, &what, None)?;
            disk.free_bytes = dir.usable_bytes.try_into().ok();
            disk.total_bytes = dir.total_bytes.try_into().ok();
            disk.directory = dir.log_dir;
            for topic in dir.topics {
                let each = topic.partitions.iter().map(|it| {
                    let key = TopicPartition::new(&topic.topic.name, it.index);
                    (key, it.size.max(0) as u64)
                });
                disk.sizes.extend(each);
            }
        }
        Ok(disk)
    }
}
