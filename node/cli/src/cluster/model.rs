//! Describes a running cluster to the core's planner, for `cluster reassign` and `cluster rebalance`.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use seedlog_client::call;
use seedlog_client::cluster::{self, Disk, Partitions, TopicPartition};
use seedlog_client::error::{ClientError, with_retries};
use seedlog_client::routing::Client;
use seedlog_core::api::*;
use seedlog_core::balance::{Broker, BrokerState, Partition, Planner};
use seedlog_core::ids::NodeId;
use seedlog_core::image::balancing::DECOMMISSIONING_BROKERS;

use crate::error::CommandError;

/// Asks a broker for the sizes of its replicas.
pub fn disk(client: &mut Client, node: NodeId) -> Result<Disk, ClientError> {
    let request = Request::DescribeLogDirs(DescribeLogDirsRequest { topics: None });
    Disk::new(node, client.call_at(node, &request)?)
}

/// Asks every broker that is up.
pub fn disks(
    client: &mut Client,
    brokers: &[Broker],
) -> Result<BTreeMap<NodeId, Disk>, ClientError> {
    let up = brokers.iter().filter(|it| it.state == BrokerState::Up);
    up.map(|it| Ok((it.node, with_retries(|| disk(client, it.node))?)))
        .collect()
}

/// The value of a config of the cluster, if it is set.
pub fn cluster_config(client: &mut Client, name: &str) -> Result<Option<String>, ClientError> {
    let query = ConfigQuery {
        resource_type: RESOURCE_BROKER,
        resource_name: String::new(),
        keys: Some(vec![name.into()]),
    };
    let request = DescribeConfigsRequest {
        resources: vec![query],
        ..Default::default()
    };
    let results = call!(client, DescribeConfigs, request).results.into_iter();
    Ok(results.flat_map(|it| it.configs).find_map(|it| it.value))
}

/// The nodes that the controller is decommissioning.
pub fn decommissioning(client: &mut Client) -> Result<Vec<NodeId>, ClientError> {
    let list = cluster_config(client, DECOMMISSIONING_BROKERS)?;
    let ids = list.iter().flat_map(|it| it.split(','));
    Ok(ids.filter_map(|it| it.parse().ok().map(NodeId)).collect())
}

/// The cluster's brokers. Those that are being decommissioned are draining, and so are those in `without`.
pub fn brokers(client: &mut Client, without: &[i32]) -> Result<Vec<Broker>, ClientError> {
    let leaving = decommissioning(client)?;
    let each = cluster::cluster(client)?.brokers.into_iter().map(|it| {
        let state = if leaving.contains(&it.node) || without.contains(&it.node.0) {
            BrokerState::Draining
        } else if it.is_fenced {
            BrokerState::Down
        } else {
            BrokerState::Up
        };
        Broker {
            node: it.node,
            rack: it.rack,
            state,
        }
    });
    Ok(each.collect())
}

/// A planner, with the names and the first state of its partitions.
pub struct Model {
    pub planner: Planner,
    pub partitions: Vec<(TopicPartition, Partition)>,
}

impl Model {
    /// Counts a partition that is being reassigned where it is going. Its size is that of its largest replica on `disks`.
    pub fn new(
        client: &mut Client,
        brokers: Vec<Broker>,
        all: &Partitions,
        disks: &BTreeMap<NodeId, Disk>,
    ) -> Result<Model, ClientError> {
        let (targets, mut topics) = (cluster::targets(client)?, BTreeMap::new());
        let partitions = Vec::from_iter(all.iter().map(|(key, it)| {
            let (target, next_topic) = (targets.get(key), topics.len());
            let sizes = disks.values().filter_map(|it| it.sizes.get(key).copied());
            let partition = Partition {
                topic: *topics.entry(&key.topic).or_insert(next_topic),
                replicas: target.map_or(&it.replicas, |it| &it.replicas).clone(),
                bytes: sizes.max().unwrap_or(0),
                is_settled: target.is_none() && it.isr.len() == it.replicas.len(),
            };
            (key.clone(), partition)
        }));
        let modelled = partitions.iter().map(|it| it.1.clone()).collect();
        Ok(Model {
            planner: Planner::new(brokers, modelled, usize::MAX),
            partitions,
        })
    }
}

/// Parses the value of a `--throttle`.
pub fn rate(text: &str) -> Result<u64, String> {
    let rate = text.parse().ok().map(|ByteSize(it)| it);
    rate.filter(|it| *it > 0)
        .ok_or("expected bytes per second above 0, such as 50MiB".into())
}

/// A voter or an observer that must exist.
pub fn member(client: &mut Client, id: i32) -> Result<QuorumReplica, CommandError> {
    let quorum = cluster::quorum(client)?;
    let found = quorum
        .voters
        .into_iter()
        .chain(quorum.observers)
        .find(|it| it.node.0 == id);
    found.ok_or_else(|| {
        CommandError::failed(format!(
            "node {id} is unknown to the controller; list the nodes with `seedlog cluster members`"
        ))
    })
}
