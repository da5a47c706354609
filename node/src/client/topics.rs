//! Requests about topics: metadata, creation, offsets and configs.

use std::collections::BTreeMap;
use std::io::{self, Write};

use seedlog_core::api::*;
use seedlog_core::ids::{NodeId, Uuid};

use crate::client::connection::{ok, patiently, unexpected, Failure, Target};
use crate::client::routing::Client;
use crate::config::units;
use crate::logging::escape;

/// The API key of CreateTopics, and its first version that lets the broker choose the replication factor (KIP-464).
const CREATE_TOPICS: i16 = 19;
const CHOOSES_REPLICAS: i16 = 4;

/// The ListOffsets timestamp for the log start offset.
pub(crate) const EARLIEST: i64 = -2;
/// The ListOffsets timestamp for the high watermark.
pub(crate) const LATEST: i64 = -1;

/// Standard output or standard error is gone.
pub(crate) fn not_written(error: io::Error) -> Failure {
    match error.kind() {
        // Who reads has seen enough: `consume clicks | head`.
        io::ErrorKind::BrokenPipe => Failure {
            code: 0,
            ..Failure::failed("")
        },
        _ => Failure::failed(format!("cannot write the output: {error}")),
    }
}

/// Prints a line. Control characters other than tabs and line ends are escaped.
pub(crate) fn say(text: &str) -> Result<(), Failure> {
    writeln!(io::stdout(), "{}", escape::lines(text)).map_err(not_written)
}

/// Formats node ids as a comma-separated list.
pub(crate) fn ids(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(|it| it.0.to_string())).join(",")
}

/// Refers to a topic by name.
pub(crate) fn topic_ref(name: &str) -> TopicRef {
    TopicRef {
        name: name.to_string(),
        id: Uuid::ZERO,
    }
}

/// Requests the metadata of one topic, or of all. It never creates a topic.
pub(crate) fn metadata(
    client: &mut Client,
    topic: Option<&str>,
) -> Result<Vec<TopicMetadata>, Failure> {
    let topics = topic.map(|name| vec![topic_ref(name).into()]);
    let request = MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    match client.call_anew(&Request::Metadata(request))? {
        Response::Metadata(response) => Ok(response.topics),
        other => unexpected(&other),
    }
}

/// Requests the metadata of a topic that must exist.
pub(crate) fn one_topic(client: &mut Client, name: &str) -> Result<TopicMetadata, Failure> {
    patiently(|| {
        let topic = metadata(client, Some(name))?.into_iter().next();
        let topic = topic.ok_or_else(|| {
            Failure::failed(format!("topic {name}: the broker returned no metadata"))
        })?;
        ok(topic.error, &format!("topic {name}"), None)?;
        Ok(topic)
    })
}

/// Checks that the topic has not been recreated under the same name, because its offsets would then be meaningless.
/// This protects fetches and commits on brokers without topic ids, and explains an unknown id to the user.
pub(crate) fn check_identity(client: &mut Client, topic: &TopicRef) -> Result<(), Failure> {
    let name = &topic.name;
    match one_topic(client, name)?.id == topic.id {
        true => Ok(()),
        false => Err(Failure::failed(format!(
            "topic {name} was deleted and recreated; run `seedlog consume {name}` to read the new topic"
        ))),
    }
}

/// Requests the metadata of a topic that must exist, limited to one partition if that is given.
pub(crate) fn only(
    client: &mut Client,
    name: &str,
    partition: Option<i32>,
) -> Result<TopicMetadata, Failure> {
    let mut topic = one_topic(client, name)?;
    if let Some(only) = partition {
        topic.partitions.retain(|partition| partition.index == only);
        if topic.partitions.is_empty() {
            return Err(Failure::failed(format!("{name}/{only}: no such partition; list the partitions with `seedlog topic describe {name}`")));
        }
    }
    Ok(topic)
}

/// The halves of what follows `--config`, the value without units.
pub(crate) fn name_and_value(config: &str) -> Result<(&str, String), Failure> {
    units::name_and_value(config).map_err(Failure::usage)
}

/// Creates a topic. Returns its number of partitions.
pub fn create_topic(
    target: &Target,
    name: &str,
    partitions: i32,
    replication_factor: Option<i16>,
    configs: &[String],
) -> Result<i32, Failure> {
    let split =
        |config: &String| name_and_value(config).map(|(key, value)| NewConfig::new(key, &value));
    let mut client = Client::connect(&target.bootstrap)?;
    let chooses = client.version_of(CREATE_TOPICS) >= CHOOSES_REPLICAS;
    let topic = NewTopic {
        name: name.to_string(),
        partitions,
        replication_factor: replication_factor.unwrap_or(if chooses { -1 } else { 1 }),
        assignments: Vec::new(),
        configs: configs.iter().map(split).collect::<Result<_, _>>()?,
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 30_000,
        validate_only: false,
    };
    match client.call(&Request::CreateTopics(request))? {
        Response::CreateTopics(response) if response.topics.len() == 1 => {
            let topic = &response.topics[0];
            ok(
                topic.error,
                &format!("topic {name}"),
                topic.error_message.as_deref(),
            )?;
            Ok(match topic.partitions {
                // Older brokers do not return the number.
                ..=0 => partitions,
                made => made,
            })
        }
        other => unexpected(&other),
    }
}

/// Looks up the offset of each partition at a timestamp, or at [`EARLIEST`] or [`LATEST`].
pub(crate) fn offsets(
    client: &mut Client,
    topic: &TopicMetadata,
    timestamp: i64,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let name = topic.name();
    let queries = topic
        .partitions
        .iter()
        .map(|partition| PartitionOffsetQuery {
            index: partition.index,
            current_leader_epoch: -1,
            timestamp,
        });
    let request = ListOffsetsRequest {
        topics: vec![TopicOffsetQuery::new(topic_ref(name), queries.collect())],
        timeout_ms: 30_000,
        isolation: 0,
    };
    let request = Request::ListOffsets(request);
    patiently(|| match client.call(&request)? {
        Response::ListOffsets(response) => {
            let mut offsets = BTreeMap::new();
            for part in response
                .topics
                .into_iter()
                .flat_map(|topic| topic.partitions)
            {
                ok(
                    part.error,
                    &format!("offsets of {name}/{}", part.index),
                    None,
                )?;
                offsets.insert(part.index, part.offset);
            }
            Ok(offsets)
        }
        other => unexpected(&other),
    })
}

/// All configs of a topic, the inherited ones too.
pub(crate) fn topic_configs(
    client: &mut Client,
    name: &str,
) -> Result<Vec<DescribedConfig>, Failure> {
    let request = DescribeConfigsRequest {
        resources: vec![ConfigQuery {
            resource_type: RESOURCE_TOPIC,
            resource_name: name.to_string(),
            keys: None,
        }],
        ..DescribeConfigsRequest::default()
    };
    let results = match client.call(&Request::DescribeConfigs(request))? {
        Response::DescribeConfigs(response) => response.results,
        other => return unexpected(&other),
    };
    let mut configs = Vec::new();
    for result in results {
        let what = format!("configs of {name}");
        ok(result.error, &what, result.error_message.as_deref())?;
        configs.extend(result.configs);
    }
    Ok(configs)
}
