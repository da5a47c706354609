//! Requests about topics: metadata, creation, offsets and configs.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
pub use seedlog_net::consumer::{EARLIEST, Isolation, LATEST, topic_ref};
use seedlog_net::consumer::{TopicPartition, list_offsets_request, metadata_request};

use crate::error::{ClientError, ClientErrorKind, check_code, check_response, with_retries};
use crate::routing::Client;
use crate::{call, response};

/// The API key of CreateTopics, and its first version that lets the broker choose the partitions and replicas (KIP-464).
const CREATE_TOPICS: i16 = 19;
const CHOOSES_REPLICAS: i16 = 4;

/// Requests the metadata of one topic, or of all. It never creates a topic.
pub fn metadata(
    client: &mut Client,
    topic: Option<&str>,
) -> Result<Vec<TopicMetadata>, ClientError> {
    let request = Request::Metadata(MetadataRequest {
        topics: topic.map(|name| vec![topic_ref(name).into()]),
        topic_operations: topic.is_some(),
        ..metadata_request(None)
    });
    Ok(response!(Metadata, client.call_with_reconnect(&request)?).topics)
}

/// Requests the metadata of a topic that must exist.
pub fn describe_topic(client: &mut Client, name: &str) -> Result<TopicMetadata, ClientError> {
    with_retries(|| {
        let topic = metadata(client, Some(name))?.into_iter().next();
        let topic = topic.ok_or_else(|| ClientErrorKind::NoMetadata { topic: name.into() })?;
        check_code(topic.error, &format!("topic {name}"), None)?;
        Ok(topic)
    })
}

/// Whether the metadata of one topic says that the client lacks this right (KIP-430). Old brokers do not say.
pub fn is_denied(topic: &TopicMetadata, operation: AclOperation) -> bool {
    topic.operations != OPERATIONS_OMITTED && topic.operations & (1 << operation.code()) == 0
}

/// Checks that the topic has not been recreated under the same name, because its offsets would then be meaningless.
/// This protects fetches and commits on brokers without topic ids, and explains an unknown id to the user.
pub fn check_topic_id(client: &mut Client, topic: &TopicRef) -> Result<(), ClientError> {
    let name = &topic.name;
    if describe_topic(client, name)?.id == topic.id {
        return Ok(());
    }
    let topic = name.clone();
    Err(ClientErrorKind::TopicRecreated { topic }.into())
}

/// Requests the metadata of a topic that must exist, limited to one partition if that is given.
pub fn describe_partitions(
    client: &mut Client,
    name: &str,
    partition: Option<i32>,
) -> Result<TopicMetadata, ClientError> {
    let mut topic = describe_topic(client, name)?;
    if let Some(only) = partition {
        topic.partitions.retain(|partition| partition.index == only);
        if topic.partitions.is_empty() {
            return Err(ClientErrorKind::NoSuchPartition {
                topic: name.into(),
                index: only,
            }
            .into());
        }
    }
    Ok(topic)
}

/// Creates a topic. Returns its number of partitions.
pub fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    replication_factor: Option<i16>,
    configs: Vec<NewConfig>,
) -> Result<i32, ClientError> {
    let chooses = client.version_of(CREATE_TOPICS) >= CHOOSES_REPLICAS;
    let topic = NewTopic {
        name: name.to_string(),
        partitions: if partitions == -1 && !chooses {
            1
        } else {
            partitions
        },
        replication_factor: replication_factor.unwrap_or(if chooses { -1 } else { 1 }),
        assignments: Vec::new(),
        configs,
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 30_000,
        validate_only: false,
    };
    match client.call(&Request::CreateTopics(request))? {
        Response::CreateTopics(response) if response.topics.len() == 1 => {
            let topic = &response.topics[0];
            check_code(
                topic.error,
                &format!("topic {name}"),
                topic.error_message.as_deref(),
            )?;
            Ok(match topic.partitions {
                // Older brokers do not return the number.
                ..=0 if partitions == -1 => describe_topic(client, name)?.partitions.len() as i32,
                ..=0 => partitions,
                made => made,
            })
        }
        other => Err(ClientError::unexpected(&other)),
    }
}

/// Looks up the offset of each partition at a timestamp, or at [`EARLIEST`] or [`LATEST`].
pub fn offsets(
    client: &mut Client,
    topic: &TopicMetadata,
    timestamp: i64,
) -> Result<BTreeMap<i32, i64>, ClientError> {
    isolated_offsets(client, topic, timestamp, Isolation::ReadUncommitted)
}

/// [`offsets`] as a reader with this isolation level sees them.
pub fn isolated_offsets(
    client: &mut Client,
    topic: &TopicMetadata,
    timestamp: i64,
    isolation: Isolation,
) -> Result<BTreeMap<i32, i64>, ClientError> {
    let name = topic.name();
    let indexes = topic.partitions.iter().map(|it| it.index);
    let partitions = Vec::from_iter(indexes.map(|index| TopicPartition::new(name, index)));
    let request = list_offsets_request(&partitions, timestamp, isolation, 30_000);
    with_retries(|| {
        let topics = response!(ListOffsets, client.call(&request)?).topics;
        let mut offsets = BTreeMap::new();
        for it in topics.into_iter().flat_map(|topic| topic.partitions) {
            match check_code(it.error, &format!("offsets of {name}/{}", it.index), None) {
                // A search by time may have met a slow remote store.
                Err(error) if it.error == ErrorCode::KafkaStorageError => {
                    return Err(error.retriable());
                }
                checked => checked?,
            }
            offsets.insert(it.index, it.offset);
        }
        Ok(offsets)
    })
}

/// Builds a request for all configs of a topic or a broker, the inherited ones too.
pub fn configs_request(resource_type: i8, name: &str) -> DescribeConfigsRequest {
    DescribeConfigsRequest {
        resources: vec![ConfigQuery {
            resource_type,
            resource_name: name.to_string(),
            keys: None,
        }],
        ..DescribeConfigsRequest::default()
    }
}

/// Reads the response to a [`configs_request`]. `owner` names the resource in an error.
pub fn configs_in(response: Response, owner: &str) -> Result<Vec<DescribedConfig>, ClientError> {
    check_response(&response, &format!("configs of {owner}"))?;
    let results = response!(DescribeConfigs, response).results;
    Ok(results.into_iter().flat_map(|it| it.configs).collect())
}

pub fn topic_configs(client: &mut Client, name: &str) -> Result<Vec<DescribedConfig>, ClientError> {
    let request = Request::DescribeConfigs(configs_request(RESOURCE_TOPIC, name));
    configs_in(client.call(&request)?, name)
}

/// The change that sets a config.
pub fn set_config(name: &str, value: impl ToString) -> ConfigChange {
    ConfigChange {
        name: name.into(),
        operation: OPERATION_SET,
        value: Some(value.to_string()),
    }
}

/// Applies the same config changes to each of these topics. `None` stands for the cluster-wide broker config.
pub fn alter_configs(
    client: &mut Client,
    topics: &[Option<&str>],
    configs: &[ConfigChange],
) -> Result<(), ClientError> {
    let resources = topics.iter().map(|topic| ConfigChanges {
        resource_type: topic.map_or(RESOURCE_BROKER, |_| RESOURCE_TOPIC),
        resource_name: topic.unwrap_or_default().into(),
        configs: configs.to_vec(),
    });
    alter_resources(client, resources.collect(), false)
}

/// Changes the configs of one node or group.
pub fn alter_resource(
    client: &mut Client,
    resource_type: i8,
    name: &str,
    configs: Vec<ConfigChange>,
) -> Result<(), ClientError> {
    alter_resources(client, changes_of(resource_type, name, configs), false)
}

/// Fails as [`alter_resource`] would, but changes nothing.
pub fn validate_resource(
    client: &mut Client,
    resource_type: i8,
    name: &str,
    configs: Vec<ConfigChange>,
) -> Result<(), ClientError> {
    alter_resources(client, changes_of(resource_type, name, configs), true)
}

fn changes_of(resource_type: i8, name: &str, configs: Vec<ConfigChange>) -> Vec<ConfigChanges> {
    vec![ConfigChanges {
        resource_type,
        resource_name: name.into(),
        configs,
    }]
}

fn alter_resources(
    client: &mut Client,
    resources: Vec<ConfigChanges>,
    validate_only: bool,
) -> Result<(), ClientError> {
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only,
    };
    let results = call!(client, IncrementalAlterConfigs, request).results;
    results.iter().try_for_each(|it| {
        let what = match it.resource_type {
            RESOURCE_TOPIC => &format!("topic {}", it.resource_name),
            RESOURCE_GROUP => &format!("group {}", it.resource_name),
            _ if it.resource_name.is_empty() => "all brokers",
            _ => &format!("node {}", it.resource_name),
        };
        check_code(it.error, what, it.error_message.as_deref())
    })
}

/// Builds a request that increases the number of partitions of a topic to `total`.
pub fn create_partitions_request(
    name: &str,
    total: i32,
    timeout_ms: i32,
) -> CreatePartitionsRequest {
    CreatePartitionsRequest {
        topics: vec![TopicGrowth {
            name: name.to_string(),
            total,
            assignments: None,
        }],
        timeout_ms,
        validate_only: false,
    }
}

pub fn create_partitions(
    client: &mut Client,
    name: &str,
    total: i32,
    validate_only: bool,
) -> Result<(), ClientError> {
    let request = Request::CreatePartitions(CreatePartitionsRequest {
        validate_only,
        ..create_partitions_request(name, total, 30_000)
    });
    check_response(&client.call(&request)?, &format!("topic {name}"))
}

pub fn delete_topic_request(name: &str, timeout_ms: i32) -> Request {
    Request::DeleteTopics(DeleteTopicsRequest {
        topics: vec![topic_ref(name).into()],
        topic_names: Vec::new(),
        timeout_ms,
    })
}

/// Refuses to trim an internal topic. The broker's own refusal calls the name invalid.
pub fn check_trimmable(topic: &TopicMetadata) -> Result<(), String> {
    if topic.is_internal {
        return Err(format!(
            "topic {} is internal, so it cannot be trimmed",
            topic.name()
        ));
    }
    Ok(())
}

/// Builds a DeleteRecords for each leader. `starts` has the first offset to keep in each partition of the topic with the id
/// `planned`. Those offsets mean nothing in a new topic of the same name.
pub fn delete_records_requests(
    topic: &TopicMetadata,
    planned: Uuid,
    starts: &BTreeMap<i32, i64>,
    timeout_ms: i32,
) -> Result<Vec<(NodeId, Request)>, ClientError> {
    if topic.id != planned {
        let topic = topic.name().into();
        return Err(ClientErrorKind::TopicRecreated { topic }.into());
    }
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for partition in &topic.partitions {
        let index = partition.index;
        let Some(&offset) = starts.get(&index) else {
            continue;
        };
        if partition.leader == NodeId::NONE {
            let subject = format!("{}/{index}", topic.name());
            return Err(ClientError::broker(
                ErrorCode::LeaderNotAvailable,
                &subject,
                None,
            ));
        }
        by_leader
            .entry(partition.leader)
            .or_default()
            .push(NewLogStart { index, offset });
    }
    let each = by_leader.into_iter().map(|(leader, partitions)| {
        let topics = vec![TopicLogStarts::new(topic_ref(topic.name()), partitions)];
        (
            leader,
            Request::DeleteRecords(DeleteRecordsRequest { topics, timeout_ms }),
        )
    });
    Ok(each.collect())
}

/// Where a config's value is set.
pub fn config_source(config: &DescribedConfig) -> &'static str {
    match config.source {
        SOURCE_TOPIC => "topic",
        SOURCE_GROUP => "group",
        SOURCE_CLUSTER => "cluster",
        SOURCE_BROKER | SOURCE_STATIC => "broker",
        SOURCE_DEFAULT => "default",
        _ => "unknown",
    }
}
