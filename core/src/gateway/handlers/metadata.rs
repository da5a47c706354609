//! Answers Metadata from the image, finds the topics that it must auto-create, and estimates the size of responses.

use std::collections::BTreeSet;

use crate::api::*;
use crate::codec::Wire;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::image::{
    Image, LISTED_CONFIGS, OFFSETS_TOPIC, TRANSACTIONS_SINCE, TRANSACTIONS_TOPIC, is_internal,
    is_reserved,
};
use crate::metadata::{ADDED_MAX, DESCRIBED_BYTES, decide_name};
use crate::turn::Turn;

/// The authorized operations on a topic and on the cluster without an authorizer: every bit that Kafka 4.3 has for them
/// (`AclEntry.supportedOperations`).
pub const TOPIC_OPERATIONS: i32 = READ_AND_WRITE | ON_BOTH | 1 << 6;
pub const CLUSTER_OPERATIONS: i32 = ON_BOTH | 1 << 9 | 1 << 12;
const READ_AND_WRITE: i32 = 1 << 3 | 1 << 4;
/// Create, Alter, Describe, DescribeConfigs and AlterConfigs.
const ON_BOTH: i32 = 1 << 5 | 1 << 7 | 1 << 8 | 1 << 10 | 1 << 11;

/// The most partitions that one Metadata request may create.
pub const AUTO_CREATED_PARTITIONS: usize = 1_000;

/// The size assumed for a response, or a group in it, that only another shard can measure. It counts as large.
const UNKNOWN_BYTES: u64 = 256 << 10;

/// The key by which topics are deduplicated: the id if there is one, else the name.
fn one_name(topic: &TopicRef) -> TopicRef {
    let name = if topic.id.is_zero() {
        topic.name.clone()
    } else {
        String::new()
    };
    TopicRef { name, id: topic.id }
}

/// The cluster as this broker knows it.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    pub config: &'a Config,
    pub image: &'a Image,
}

impl<'a> Cluster<'a> {
    pub fn of(turn: &Turn<'a>) -> Cluster<'a> {
        Cluster {
            config: turn.config,
            image: turn.image,
        }
    }

    /// The topics that a Metadata request would create.
    pub fn topics_to_create(&self, request: &MetadataRequest) -> Vec<String> {
        let Some(topics) = &request.topics else {
            return Vec::new();
        };
        let allowed =
            request.allow_auto_topic_creation || planted!(self.config, MetadataAlwaysCreatesTopics);
        let may = allowed && self.config.auto_create_topics;
        if !may || request.badly_named || request.is_by_id() {
            return Vec::new();
        }
        let mut names: Vec<String> = topics
            .iter()
            .map(WantedTopic::name)
            .filter(|name| !self.image.names().contains_key(*name) && decide_name(name).is_ok())
            .filter(|name| !is_reserved(name))
            .map(str::to_string)
            .collect();
        names.sort();
        names.dedup();
        // The others get UNKNOWN_TOPIC_OR_PARTITION, and the client asks again.
        let partitions = self.config.default_partitions.max(1) as usize;
        names.truncate((AUTO_CREATED_PARTITIONS / partitions).max(1));
        names
    }

    /// The topic that must be created before FindCoordinator can name a coordinator.
    pub fn missing_coordinator_topic(
        &self,
        request: &FindCoordinatorRequest,
    ) -> Option<&'static str> {
        let name = match request.key_type {
            0 => OFFSETS_TOPIC,
            1 if self.image.level() >= TRANSACTIONS_SINCE => TRANSACTIONS_TOPIC,
            _ => return None,
        };
        (!request.keys.is_empty() && !self.image.names().contains_key(name)).then_some(name)
    }

    /// The request that creates these topics with the broker's defaults.
    pub fn creation(&self, names: impl IntoIterator<Item = String>) -> Request {
        let settings = &self.config.settings;
        let topics = names.into_iter().map(|name| {
            let mut topic = NewTopic {
                name,
                partitions: -1,
                replication_factor: -1,
                ..NewTopic::default()
            };
            let layout = match &topic.name[..] {
                OFFSETS_TOPIC => {
                    Some((settings.offsets_partitions, settings.offsets_segment_bytes))
                }
                TRANSACTIONS_TOPIC => Some((
                    settings.transaction_partitions,
                    settings.transaction_segment_bytes,
                )),
                _ => None,
            };
            if let Some((partitions, bytes)) = layout {
                let size = if bytes < 1 << 20 {
                    "internal.segment.bytes"
                } else {
                    "segment.bytes"
                };
                topic.partitions = partitions as i32;
                topic.configs = vec![NewConfig::new(size, &bytes.to_string())];
            }
            topic
        });
        Request::CreateTopics(CreateTopicsRequest {
            topics: topics.collect(),
            timeout_ms: 0,
            validate_only: false,
        })
    }

    /// The address of an unfenced broker. This broker always has one, because some clients give up on an empty list.
    pub fn endpoint(&self, node: NodeId) -> Option<Endpoint> {
        let is_reachable = node == self.config.node || self.image.unfenced(node).is_some();
        is_reachable.then(|| self.address_of(node))
    }

    fn address_of(&self, node: NodeId) -> Endpoint {
        let member = self.image.members().get(&node);
        let address = if node == self.config.node {
            self.config.advertised.clone()
        } else {
            member.map(|it| (it.host.clone(), it.port))
        };
        let (host, port) = address.unzip();
        Endpoint {
            node,
            host,
            port: port.map_or(0, i32::from),
            rack: member.and_then(|it| it.rack.clone()),
        }
    }

    /// The fenced brokers among `nodes`.
    pub fn offline(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let is_fenced = |node: &NodeId| !self.image.is_up(*node);
        nodes.iter().copied().filter(is_fenced).collect()
    }

    /// The addresses of all brokers that are unfenced or stopping.
    pub fn endpoints(&self) -> impl Iterator<Item = Endpoint> + '_ {
        let brokers = self.image.broker_ids(self.config);
        let of_stopping = |node| self.image.stopping(node).map(|_| self.address_of(node));
        brokers
            .into_iter()
            .filter_map(move |it| self.endpoint(it).or_else(|| of_stopping(it)))
    }

    /// The broker that admin clients are sent to. Any broker would do.
    pub fn controller(&self) -> NodeId {
        let controller = self.image.controller().map(|it| it.node);
        let mut all = controller
            .into_iter()
            .chain([self.config.node])
            .chain(self.image.members().keys().copied());
        all.find(|it| self.image.unfenced(*it).is_some_and(|it| it.is_broker))
            .unwrap_or(self.config.node)
    }

    /// Answers Metadata from the image.
    pub fn describe(&self, request: &MetadataRequest) -> MetadataResponse {
        let as_requested = |topic: &WantedTopic| TopicRef {
            name: topic.name().to_string(),
            id: topic.id,
        };
        let wanted: Vec<TopicRef> = match &request.topics {
            Some(topics) => topics.iter().map(as_requested).collect(),
            None => {
                let refs = self.image.names().iter();
                refs.map(|(name, id)| TopicRef {
                    name: name.clone(),
                    id: *id,
                })
                .collect()
            }
        };
        // A topic is listed once, even if its id comes with different names.
        let mut reported = BTreeSet::new();
        let by_id = request.is_by_id();
        let allowed = |requested: bool, all| {
            if requested && !request.badly_named {
                all
            } else {
                OPERATIONS_OMITTED
            }
        };
        let topics = wanted
            .into_iter()
            .filter(|topic| !by_id || !topic.id.is_zero())
            .filter(|topic| reported.insert(one_name(topic)))
            .map(|topic| {
                if request.badly_named {
                    // Kafka also omits the brokers here, but there is no reason to.
                    TopicMetadata {
                        error: ErrorCode::InvalidRequest,
                        name: Some(topic.name),
                        id: topic.id,
                        ..TopicMetadata::default()
                    }
                } else {
                    self.describe_topic(topic)
                }
            })
            .map(|topic| TopicMetadata {
                // An unknown id gets no authorized operations.
                operations: allowed(
                    request.topic_operations && topic.error != ErrorCode::UnknownTopicId,
                    TOPIC_OPERATIONS,
                ),
                ..topic
            })
            .collect();
        MetadataResponse {
            brokers: self.endpoints().collect(),
            cluster_id: Some(self.config.cluster_id.to_base64()),
            controller: self.controller(),
            topics,
            operations: allowed(request.cluster_operations, CLUSTER_OPERATIONS),
        }
    }

    fn describe_topic(&self, topic: TopicRef) -> TopicMetadata {
        let image = self.image;
        let by_id = !topic.id.is_zero();
        let id = if by_id {
            Some(topic.id)
        } else {
            image.names().get(&topic.name).copied()
        };
        let Some((id, known)) = id.and_then(|id| Some((id, image.topics().get(&id)?))) else {
            let error = match decide_name(&topic.name) {
                _ if by_id => ErrorCode::UnknownTopicId,
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopic,
            };
            // An unknown id is answered without a name.
            let name = (!by_id).then_some(topic.name);
            return TopicMetadata {
                error,
                is_internal: name.as_deref().is_some_and(is_internal),
                name,
                id: topic.id,
                ..TopicMetadata::default()
            };
        };
        let mut partitions = Vec::with_capacity(known.partitions() as usize);
        // A fenced broker is about to lose its leaderships.
        let reachable = |leader| {
            if image.is_up(leader) {
                leader
            } else {
                NodeId::NONE
            }
        };
        partitions.extend(known.states().map(|(index, state)| PartitionMetadata {
            error: match reachable(state.leader) {
                NodeId::NONE => ErrorCode::LeaderNotAvailable,
                _ => ErrorCode::None,
            },
            index: index as i32,
            leader: reachable(state.leader),
            leader_epoch: state.leader_epoch,
            replicas: state.replicas.clone(),
            isr: state.isr.clone(),
            offline_replicas: self.offline(&state.replicas),
        }));
        TopicMetadata {
            is_internal: is_internal(known.name()),
            name: Some(known.name().to_string()),
            id,
            partitions,
            ..TopicMetadata::default()
        }
    }

    /// Whether the request creates topics, which makes its response much larger than itself.
    pub fn creates(&self, request: &Request) -> bool {
        match request {
            Request::CreateTopics(_) => true,
            Request::Metadata(request) => !self.topics_to_create(request).is_empty(),
            _ => false,
        }
    }

    /// An estimate of the response's size in memory ([`crate::api::Response::held_bytes`]), meant as an upper bound.
    pub fn response_bytes(&self, request: &Request) -> u64 {
        let each =
            |name: &str, elements: usize| name.len() as u64 + ELEMENT_BYTES * elements as u64;
        match request {
            Request::Metadata(request) => self.metadata_bytes(request),
            Request::CreateTopics(request) => {
                let topics = request.topics.iter();
                // The response repeats the configs that the request sets.
                let set = |topic: &NewTopic| {
                    let values = topic.configs.iter().flat_map(|it| &it.value);
                    values.map(|value| value.len() as u64).sum::<u64>()
                };
                let names: u64 = topics.map(|it| each(&it.name, 1) + set(it)).sum();
                // Only the created topics are answered with their configs.
                let created = request.topics.len().min(ADDED_MAX as usize);
                names + ELEMENT_BYTES * (created * LISTED_CONFIGS) as u64
            }
            Request::DeleteTopics(request) => {
                let topics = request.topics.iter();
                let names = topics.map(|topic| topic.name.as_deref().unwrap_or_default());
                names.map(|name| each(name, 1)).sum()
            }
            Request::CreatePartitions(request) => {
                let topics = request.topics.iter();
                topics.map(|topic| each(&topic.name, 1)).sum()
            }
            Request::Produce(request) => elements(&request.topics),
            Request::ListOffsets(request) => elements(&request.topics),
            Request::OffsetForLeaderEpoch(request) => elements(&request.topics),
            Request::DeleteRecords(request) => elements(&request.topics),
            Request::FindCoordinator(request) => request.keys.iter().map(|key| each(key, 2)).sum(),
            // A fetch reserves memory in its own pool.
            Request::Fetch(_) | Request::InitProducerId(_) => 0,
            Request::DescribeConfigs(request) => request.resources.len() as u64 * DESCRIBED_BYTES,
            Request::OffsetFetch(request) => self.offsets_bytes(request),
            Request::DescribeGroups(request) => UNKNOWN_BYTES * request.groups.len() as u64,
            Request::ConsumerGroupDescribe(request) => UNKNOWN_BYTES * request.groups.len() as u64,
            Request::ShareGroupDescribe(request) => UNKNOWN_BYTES * request.groups.len() as u64,
            Request::DescribeShareGroupOffsets(request) => {
                UNKNOWN_BYTES * request.groups.len() as u64 + 16 * request.heap_bytes()
            }
            Request::DescribeTransactions(request) => {
                UNKNOWN_BYTES * request.transactional_ids.len() as u64
            }
            Request::DescribeAcls(_) | Request::DescribeClientQuotas(_) => {
                2 * self.image.security().bytes()
            }
            Request::DescribeUserScramCredentials(it) => {
                4 * it.heap_bytes() + self.image.security().bytes()
            }
            Request::ListGroups(_)
            | Request::ListTransactions(_)
            | Request::DeleteAcls(_)
            | Request::DescribeLogDirs(_)
            | Request::DescribeProducers(_)
            | Request::DescribeQuorum(_)
            | Request::ListPartitionReassignments(_)
            | Request::ElectLeaders(_)
            | Request::DescribeTopicPartitions(_)
            | Request::ListConfigResources(_) => UNKNOWN_BYTES,
            // No larger than the request, except for a group leader's member list, which the members' requests have
            // paid for.
            other => 2 * other.heap_bytes(),
        }
    }

    /// [`Cluster::response_bytes`] of an OffsetFetch, where four bytes can ask for kilobytes of offset metadata.
    fn offsets_bytes(&self, request: &OffsetFetchRequest) -> u64 {
        let offset = ELEMENT_BYTES + self.config.settings.metadata_max_bytes;
        let groups = request.groups.iter().map(|group| match &group.topics {
            Some(topics) => {
                let partitions = topics.iter().map(|it| it.partitions.len() as u64);
                offset * partitions.sum::<u64>()
            }
            None => UNKNOWN_BYTES,
        });
        2 * request.heap_bytes() + groups.sum::<u64>()
    }

    /// [`Cluster::response_bytes`] of a Metadata request.
    pub fn metadata_bytes(&self, request: &MetadataRequest) -> u64 {
        let image = self.image;
        let Some(topics) = &request.topics else {
            let elements = image.topics().len() as u64 + image.partitions();
            return image.topic_bytes() + ELEMENT_BYTES * elements;
        };
        let bytes = topics.iter().map(|topic| {
            let id = image.names().get(topic.name()).unwrap_or(&topic.id);
            let known = image.topics().get(id);
            let name = known.map_or(topic.name().len(), |known| known.name().len());
            // An unknown topic may be created.
            let created = self.config.default_partitions.max(1);
            let partitions = known.map_or(created, |known| known.partitions());
            name as u64 + ELEMENT_BYTES * (1 + u64::from(partitions))
        });
        bytes.sum()
    }
}
