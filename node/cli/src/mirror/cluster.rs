//! The source or the target, with the requests that cover many topics at once.
//!
//! Nothing here retries. A partition without a leader is left out of a result, so that it delays no other.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use seedlog_client::cluster::CHUNK_SIZE;
use seedlog_client::error::{ClientError, ClientErrorKind, check_code};
use seedlog_client::response;
use seedlog_client::routing::{Client, join_host_port};
use seedlog_client::security::Security;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::image::{FEATURE, MIRROR_SINCE, OFFSETS_TOPIC};
use seedlog_net::consumer::{
    Isolation, Offsets, TopicPartition, list_offsets_request, metadata_request,
};

use super::flags::Source;
use crate::command_config::CommandConfig;
use crate::error::CommandError;
use crate::target::Target;

pub const TIMEOUT_MS: i32 = 15_000;
const THROTTLE_MS_MAX: i32 = 30_000;

/// Where a cluster's brokers are, and how to log in.
#[derive(Clone, Debug)]
pub struct Brokers {
    bootstrap: String,
    pub security: Security,
    /// The id of the cluster that has answered first.
    pub id: Option<String>,
    /// It stays empty until the metadata lists more than one broker. A single one may be behind a tunnel.
    addresses: BTreeMap<NodeId, String>,
}

impl Brokers {
    /// Fails for another cluster's metadata. A name that points elsewhere must not pass for a source that has diverged.
    pub fn learn(&mut self, metadata: &MetadataResponse) -> Result<(), ClientError> {
        let found = metadata.cluster_id.clone().unwrap_or_default();
        let id = self.id.get_or_insert_with(|| found.clone());
        if *id != found {
            let why = format!("the cluster {found} answers in place of {id}");
            return Err(ClientErrorKind::Malformed(why).into());
        }
        if metadata.brokers.len() > usize::from(self.addresses.is_empty()) {
            let address =
                |it: &Endpoint| join_host_port(it.host.as_deref().unwrap_or_default(), it.port);
            self.addresses = metadata
                .brokers
                .iter()
                .map(|it| (it.node, address(it)))
                .collect();
        }
        Ok(())
    }

    /// The address of this broker, or else all addresses.
    pub fn addresses_of(&self, node: NodeId) -> Vec<String> {
        let all = self.bootstrap.split(',').map(String::from);
        let all = all.chain(self.addresses.values().cloned());
        self.addresses
            .get(&node)
            .map_or_else(|| all.collect(), |it| vec![it.clone()])
    }
}

/// Waits for the time that a quota imposes on a Fetch. A request that Kafka holds for that long could time out.
pub fn await_quota(response: &Response) {
    if let Response::Fetch(it) = response {
        sleep(Duration::from_millis(
            it.throttle_time_ms.clamp(0, THROTTLE_MS_MAX) as u64,
        ));
    }
}

/// The configs of some resources by their names, or why they cannot be read.
pub type Configs = BTreeMap<String, Result<Vec<DescribedConfig>, ClientError>>;

#[derive(Debug)]
pub struct Cluster {
    pub brokers: Brokers,
    client: Option<Client>,
    /// The cluster's id, brokers and topics, as of the last [`Cluster::refresh`].
    pub id: String,
    pub nodes: Vec<NodeId>,
    pub topics: BTreeMap<String, TopicMetadata>,
    /// Whether it shows `__consumer_offsets`, which the first lookup of a group's coordinator creates.
    pub has_groups: bool,
}

impl Cluster {
    /// Connects at the first request.
    pub fn new(brokers: Brokers) -> Cluster {
        Cluster {
            brokers,
            client: None,
            id: String::new(),
            nodes: Vec::new(),
            topics: BTreeMap::new(),
            has_groups: false,
        }
    }

    fn open(bootstrap: &str, security: Security) -> Result<Cluster, ClientError> {
        let mut cluster = Cluster::new(Brokers {
            bootstrap: bootstrap.into(),
            security,
            id: None,
            addresses: BTreeMap::new(),
        });
        cluster.refresh().map(|()| cluster)
    }

    pub fn source(from: &Source, file: Option<&CommandConfig>) -> Result<Cluster, CommandError> {
        let security = file.unwrap_or(&from.config).security.clone();
        Cluster::open(&from.addresses, security).map_err(|source| CommandError::Unreachable {
            source,
            advice: "that is the source: check --from, and its profile or --from-command-config",
        })
    }

    pub fn target(target: &Target) -> Result<Cluster, CommandError> {
        let mut cluster = Cluster::open(&target.bootstrap, target.security())?;
        match cluster.client()?.level_of(FEATURE) {
            Some(MIRROR_SINCE..) => Ok(cluster),
            Some(_) => Err(CommandError::failed(
                "mirror topics need a higher feature level: upgrade the target's brokers, and run `seedlog cluster upgrade`",
            )),
            None => Err(CommandError::failed(format!(
                "{} is no Seedlog cluster of this release; -b or --profile names the target, and --from the source",
                target.bootstrap
            ))),
        }
    }

    pub fn client(&mut self) -> Result<&mut Client, ClientError> {
        let client = match self.client.take() {
            Some(client) => client,
            None => {
                let addresses = self.brokers.addresses_of(NodeId::NONE).join(",");
                let mut client = Client::connect_quickly(&addresses, &self.brokers.security)?;
                // From the metadata it learns the brokers' addresses.
                client.brokers().map(|_| client)?
            }
        };
        Ok(self.client.insert(client))
    }

    /// Uses the client, and connects anew the next time if a broker was unreachable.
    pub fn with<T>(
        &mut self,
        act: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let result = act(self.client()?);
        self.client
            .take_if(|_| result.as_ref().is_err_and(ClientError::is_unreachable));
        result
    }

    pub fn call(&mut self, request: &Request) -> Result<Response, ClientError> {
        self.with(|it| it.call(request))
    }

    pub fn call_at(&mut self, node: NodeId, request: &Request) -> Result<Response, ClientError> {
        self.with(|it| it.call_at(node, request))
    }

    pub fn refresh(&mut self) -> Result<(), ClientError> {
        let request = Request::Metadata(MetadataRequest {
            topics: None,
            ..metadata_request(None)
        });
        let metadata = response!(Metadata, self.with(|it| it.call_with_reconnect(&request))?);
        self.brokers
            .learn(&metadata)
            .inspect_err(|_| self.client = None)?;
        self.id = metadata.cluster_id.unwrap_or_default();
        self.nodes = Vec::from_iter(metadata.brokers.iter().map(|it| it.node));
        self.has_groups = metadata.topics.iter().any(|it| it.name() == OFFSETS_TOPIC);
        let topics = metadata.topics.into_iter().filter(|it| !it.is_internal);
        self.topics = topics.map(|it| (it.name().into(), it)).collect();
        Ok(())
    }

    pub fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.topics.get(name).map(|it| it.id)
    }

    /// The partitions of these topics, each with its leader.
    pub fn partitions<'a>(
        &self,
        names: impl IntoIterator<Item = &'a String>,
    ) -> BTreeMap<TopicPartition, NodeId> {
        let topics = names.into_iter().filter_map(|it| self.topics.get(it));
        let each = topics.flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|it| (TopicPartition::new(topic.name(), it.index), it.leader))
        });
        each.collect()
    }

    /// Looks up the offsets of these topics' partitions, as far as their leaders answer.
    pub fn offsets<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a String>,
        timestamp: i64,
        isolation: Isolation,
    ) -> Offsets {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (partition, leader) in self.partitions(names) {
            by_leader.entry(leader).or_default().push(partition);
        }
        let mut offsets = Offsets::new();
        for (leader, partitions) in by_leader.split_off(&NodeId(0)) {
            let request = list_offsets_request(&partitions, timestamp, isolation, TIMEOUT_MS);
            let Ok(Response::ListOffsets(response)) = self.call_at(leader, &request) else {
                continue;
            };
            for TopicOffsets { topic, partitions } in response.topics {
                let found = partitions
                    .iter()
                    .filter(|it| it.error == ErrorCode::None && it.offset >= 0);
                offsets.extend(
                    found.map(|it| (TopicPartition::new(&topic.name, it.index), it.offset)),
                );
            }
        }
        offsets
    }

    /// Describes these `keys` of topics or groups, or all keys. `node` chooses the broker that answers.
    pub fn configs(
        &mut self,
        node: Option<NodeId>,
        resource_type: i8,
        names: &[&String],
        keys: Option<Vec<String>>,
    ) -> Result<Configs, ClientError> {
        let mut all = Configs::new();
        for some in names.chunks(CHUNK_SIZE) {
            let query = |name: &&String| ConfigQuery {
                resource_type,
                resource_name: name.to_string(),
                keys: keys.clone(),
            };
            let request = Request::DescribeConfigs(DescribeConfigsRequest {
                resources: some.iter().map(query).collect(),
                ..DescribeConfigsRequest::default()
            });
            let response = match node {
                Some(node) => self.call_at(node, &request),
                None => self.call(&request),
            };
            for it in response!(DescribeConfigs, response?).results {
                let checked = check_code(it.error, "its configs", it.error_message.as_deref());
                all.insert(it.resource_name, checked.map(|()| it.configs));
            }
        }
        Ok(all)
    }
}

/// Returns the value of one config.
pub fn value_of<'a>(configs: &'a [DescribedConfig], name: &str) -> Option<&'a str> {
    configs.iter().find(|it| it.name == name)?.value.as_deref()
}
