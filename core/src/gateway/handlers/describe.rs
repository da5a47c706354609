//! Answers FindCoordinator and the Describe APIs from the metadata image.

use std::collections::BTreeSet;

use super::metadata::{CLUSTER_OPERATIONS, Cluster, TOPIC_OPERATIONS};
use crate::api::*;
use crate::config::ClientListener;
use crate::error_code::ErrorCode;
use crate::group::partition_of;
use crate::ids::{NodeId, PartitionId};
use crate::image::{
    OFFSETS_TOPIC, PartitionState, TRANSACTIONS_SINCE, TRANSACTIONS_TOPIC, is_internal,
};
use crate::metadata::{
    TRANSACTIONS_NEED_UPGRADE, decide_name, describe_configs, list_config_resources, security,
};

impl Cluster<'_> {
    /// Answers a request that needs only the image and the broker's settings.
    pub fn respond(&self, listeners: &[ClientListener], request: Request) -> Response {
        let Cluster { image, config } = *self;
        match request {
            Request::DescribeConfigs(it) => {
                Response::DescribeConfigs(describe_configs(image, config, listeners, it))
            }
            Request::ListConfigResources(it) => {
                Response::ListConfigResources(list_config_resources(image, &it))
            }
            Request::DescribeCluster(it) => Response::DescribeCluster(self.describe_cluster(&it)),
            Request::DescribeTopicPartitions(it) => {
                Response::DescribeTopicPartitions(self.describe_partitions(&it))
            }
            Request::AlterReplicaLogDirs(it) => {
                Response::AlterReplicaLogDirs(self.alter_log_dirs(&it))
            }
            other => security::describe(image, &other).unwrap_or(Response::Nothing),
        }
    }

    /// Answers FindCoordinator with the leader of each key's partition.
    pub fn coordinators(&self, request: &FindCoordinatorRequest) -> FindCoordinatorResponse {
        let each = request.keys.iter().cloned().map(|key| {
            match self.coordinator(request.key_type, &key) {
                Ok(Endpoint {
                    node, host, port, ..
                }) => Coordinator {
                    key,
                    node,
                    host,
                    port,
                    ..Default::default()
                },
                Err((error, why)) => Coordinator {
                    key,
                    node: NodeId(-1),
                    port: -1,
                    error,
                    error_message: Some(why.into()),
                    ..Default::default()
                },
            }
        });
        FindCoordinatorResponse {
            coordinators: each.collect(),
            ..FindCoordinatorResponse::default()
        }
    }

    /// The coordinator of a group (type 0) or a transactional id (type 1), or why there is none.
    fn coordinator(&self, key_type: i8, key: &str) -> Result<Endpoint, (ErrorCode, &'static str)> {
        let image = self.image;
        let (topic, leaderless) = match key_type {
            0 => (
                image
                    .named(OFFSETS_TOPIC)
                    .ok_or("__consumer_offsets does not exist yet"),
                "the group's partition has no leader",
            ),
            1 => (
                image
                    .transactions_topic()
                    .ok_or_else(|| self.why_no_transactions()),
                "the transactional id's partition has no leader",
            ),
            _ => {
                return Err((
                    ErrorCode::InvalidRequest,
                    "there are no coordinators of this type",
                ));
            }
        };
        let found = topic.and_then(|(topic, known)| {
            let index = partition_of(key, known.partitions());
            let state = image.partition(PartitionId { topic, index });
            state
                .and_then(|it| self.endpoint(it.leader))
                .ok_or(leaderless)
        });
        found.map_err(|why| (ErrorCode::CoordinatorNotAvailable, why))
    }

    /// Why the transaction coordinators have no topic.
    fn why_no_transactions(&self) -> &'static str {
        if self.image.level() < TRANSACTIONS_SINCE {
            TRANSACTIONS_NEED_UPGRADE
        } else if self.image.folded().contains_key(TRANSACTIONS_TOPIC) {
            "a user's topic has taken the name __transaction_state, or one that looks alike: delete that topic first"
        } else {
            "__transaction_state does not exist yet"
        }
    }

    /// Answers DescribeCluster.
    pub fn describe_cluster(&self, request: &DescribeClusterRequest) -> DescribeClusterResponse {
        let described = |node| match (self.endpoint(node), self.image.members().get(&node)) {
            (_, Some(it)) if it.fenced_at >= 0 && request.include_fenced_brokers => {
                Some(DescribedBroker {
                    node,
                    host: Some(it.host.clone()),
                    port: it.port.into(),
                    rack: it.rack.clone(),
                    is_fenced: true,
                })
            }
            (endpoint, _) => endpoint.map(|it| DescribedBroker {
                node,
                host: it.host,
                port: it.port,
                rack: it.rack,
                is_fenced: false,
            }),
        };
        let (error, why) = match request.endpoint_type {
            1 => {
                let brokers = self.image.broker_ids(self.config);
                return DescribeClusterResponse {
                    cluster_id: self.config.cluster_id.to_base64(),
                    controller: self.controller(),
                    brokers: brokers.into_iter().filter_map(described).collect(),
                    operations: if request.operations {
                        CLUSTER_OPERATIONS
                    } else {
                        OPERATIONS_OMITTED
                    },
                    ..DescribeClusterResponse::default()
                };
            }
            2 => (
                ErrorCode::MismatchedEndpointType,
                "this is a broker's listener, not a controller's",
            ),
            _ => (
                ErrorCode::UnsupportedEndpointType,
                "there are no endpoints of this type",
            ),
        };
        DescribeClusterResponse {
            error,
            error_message: Some(why.into()),
            ..DescribeClusterResponse::default()
        }
    }

    /// Answers DescribeTopicPartitions (`DescribeTopicPartitionsRequestHandler.java`).
    pub fn describe_partitions(
        &self,
        request: &DescribeTopicPartitionsRequest,
    ) -> DescribeTopicPartitionsResponse {
        let Cursor {
            topic_name: first,
            partition_index,
        } = request.cursor.clone().unwrap_or_default();
        let named: BTreeSet<&String> = request.topics.iter().map(|it| &it.name).collect();
        let refused = |name: &String, error| DescribedTopic {
            error,
            name: Some(name.clone()),
            ..DescribedTopic::default()
        };
        let mut reported = DescribeTopicPartitionsResponse::default();
        if !request.has_valid_cursor() {
            let invalid = |name| refused(name, ErrorCode::InvalidRequest);
            reported.topics = named.into_iter().map(invalid).collect();
            return reported;
        }
        let rest = self.image.names().range(first.clone()..);
        let all = rest.map(|(name, _)| name).take_while(|_| named.is_empty());
        let mut left = request.page_size();
        for name in all.chain(named.range::<&String, _>(&first..).copied()) {
            let Some((id, topic)) = self.image.named(name) else {
                let error = decide_name(name).map_or(ErrorCode::InvalidTopic, |()| {
                    ErrorCode::UnknownTopicOrPartition
                });
                reported.topics.push(refused(name, error));
                continue;
            };
            let from = usize::from(*name == first) * partition_index as usize;
            let states = topic.states().skip(from).take(left);
            let partitions =
                Vec::from_iter(states.map(|(index, it)| described(self, index as i32, it)));
            let next = from + partitions.len();
            if left > 0 {
                left -= partitions.len();
                reported.topics.push(DescribedTopic {
                    id,
                    is_internal: is_internal(name),
                    partitions,
                    operations: TOPIC_OPERATIONS,
                    ..refused(name, ErrorCode::None)
                });
            }
            if next < topic.partitions() as usize {
                reported.next_cursor = Some(Cursor {
                    topic_name: name.clone(),
                    partition_index: next as i32,
                });
                break;
            }
        }
        reported
    }

    /// The partitions that a DescribeLogDirs without a topic list asks for.
    pub fn all_partitions(&self) -> Vec<SizeQuery> {
        let each = self.image.topics().values().map(|topic| {
            let name = TopicRef {
                name: topic.name().into(),
                ..TopicRef::default()
            };
            let here = topic
                .states()
                .filter(|(_, it)| it.replicas.contains(&self.config.node));
            SizeQuery::new(name, here.map(|(index, _)| index as i32).collect())
        });
        each.collect()
    }
}

fn described(cluster: &Cluster, index: i32, state: &PartitionState) -> DescribedPartition {
    DescribedPartition {
        error: ErrorCode::None,
        index,
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        replicas: state.replicas.clone(),
        isr: state.isr.clone(),
        elr: Some(state.elr.clone()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: cluster.offline(&state.replicas),
    }
}
