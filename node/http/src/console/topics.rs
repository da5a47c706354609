//! The list of topics, and one topic with its partitions and configs. The browser derives rates from the end offsets.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::archives::TopicArchive;
use seedlog_client::cluster::{Disk, TopicPartition};
use seedlog_client::mirrors::mark_in;
use seedlog_client::topics::Isolation::ReadUncommitted;
use seedlog_client::topics::{
    EARLIEST, LATEST, config_source, configs_in, configs_request, topic_ref,
};
use seedlog_client::trouble;
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{ARCHIVE_ADOPTING, ARCHIVE_NAME, ARCHIVE_PARTITIONS, MIRROR_SOURCE};
use serde_json::{Value, json};

use super::map::{partition_json, troubles};
use super::survey::{Survey, offset_json};
use crate::error::ApiError;

const MIN_ISR: &str = "min.insync.replicas";
/// The configs that describe a topic's state. A broker tells most of them only to a client that names them.
const STATE_CONFIGS: [&str; 5] = [
    MIN_ISR,
    MIRROR_SOURCE,
    ARCHIVE_NAME,
    ARCHIVE_PARTITIONS,
    ARCHIVE_ADOPTING,
];

/// The size of a partition's largest replica.
fn size(disks: &BTreeMap<NodeId, Disk>, key: &TopicPartition) -> Option<u64> {
    disks
        .values()
        .filter_map(|it| it.sizes.get(key))
        .max()
        .copied()
}

pub async fn list(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let all = survey.partitions(None).await?;
    let (starts, ends, disks, states) = tokio::join!(
        survey.offsets(&all, EARLIEST, ReadUncommitted),
        survey.offsets(&all, LATEST, ReadUncommitted),
        survey.disks(None),
        survey.topic_configs(&STATE_CONFIGS),
    );
    let all = Vec::from_iter(&all);
    let topics = all
        .chunk_by(|a, b| a.0.topic == b.0.topic)
        .map(|partitions| {
            // A sum that lacked a partition would show as a wrong rate.
            let sum = |offsets: &BTreeMap<_, i64>| {
                let each = partitions
                    .iter()
                    .map(|it| offsets.get(it.0).map(|it| i128::from(*it)));
                each.sum::<Option<i128>>().map(|it| it.to_string())
            };
            let (first, partition) = partitions[0];
            let state = states.get(&first.topic).map_or(&[][..], Vec::as_slice);
            let archive = TopicArchive::of(state);
            let min_isr = state.iter().find(|it| it.name == MIN_ISR).and_then(|it| it.value.as_ref());
            let mut troubles = BTreeMap::<_, usize>::new();
            for (key, it) in partitions {
                let is_adopting = archive.as_ref().is_some_and(|it| it.adopting.contains(&key.index));
                if let Some(kind) = trouble::kind(it, min_isr, None, false, is_adopting) {
                    *troubles.entry(kind).or_default() += 1;
                }
            }
            json!({
                "name": first.topic,
                "is_internal": survey.is_internal(&first.topic),
                "mirror_of": mark_in(state).map(|it| it.to_string()),
                "partitions": partitions.len(),
                "replicas": partition.replicas.len(),
                "brokers": BTreeSet::from_iter(partitions.iter().flat_map(|(_, it)| &it.replicas).map(|it| it.0)),
                "troubles": troubles,
                "archived_bytes": archive.as_ref().map(TopicArchive::bytes),
                "start": sum(&starts),
                "end": sum(&ends),
                "bytes": partitions.iter().map(|it| size(&disks, it.0)).sum::<Option<u64>>(),
            })
        });
    Ok(json!({"topics": Value::from_iter(topics)}))
}

pub fn config_json(config: &DescribedConfig) -> Value {
    json!({
        "name": config.name,
        "value": config.value,
        "source": config_source(config),
        "is_read_only": config.read_only,
        "documentation": config.documentation,
    })
}

pub async fn configs(
    survey: &Survey<'_>,
    resource_type: i8,
    name: &str,
) -> Result<Vec<DescribedConfig>, ApiError> {
    let request = Request::DescribeConfigs(DescribeConfigsRequest {
        include_documentation: true,
        ..configs_request(resource_type, name)
    });
    Ok(configs_in(survey.ask(survey.node(), request).await?, name)?)
}

pub async fn one(survey: &Survey<'_>, name: &str) -> Result<Value, ApiError> {
    let all = survey.partitions(Some(name)).await?;
    let sizes = SizeQuery::new(topic_ref(name), all.keys().map(|it| it.index).collect());
    let (starts, held, disks, troubles, configs, states) = tokio::join!(
        survey.offsets(&all, EARLIEST, ReadUncommitted),
        survey.stable_to_end(&all),
        survey.disks(Some(vec![sizes])),
        troubles(survey, &all),
        async {
            configs(survey, RESOURCE_TOPIC, name)
                .await
                .map(|all| Value::from_iter(all.iter().map(config_json)))
        },
        survey.topic_configs(&STATE_CONFIGS),
    );
    let state = states.get(name).map_or(&[][..], Vec::as_slice);
    let archive = TopicArchive::of(state);
    let partitions = all.iter().map(|(key, it)| {
        let mut object = partition_json(it, troubles.get(key).copied());
        object["start"] = offset_json(starts.get(key));
        object["stable"] = offset_json(held.get(key).map(|it| &it.start));
        object["end"] = offset_json(held.get(key).map(|it| &it.end));
        object["bytes"] = size(&disks, key).into();
        if let Some((end, bytes)) = archive
            .as_ref()
            .and_then(|it| it.partitions.get(&key.index))
        {
            (object["archived_end"], object["archived_bytes"]) =
                (offset_json(Some(end)), (*bytes).into());
        }
        object
    });
    Ok(json!({
        "is_internal": survey.is_internal(name),
        "id": survey.client.brokers.leaders(name).await.ok().map(|it| it.topic_id.to_base64()),
        "mirror_of": mark_in(state).map(|it| it.to_string()),
        "partitions": Value::from_iter(partitions),
        "archive": archive.as_ref().map(|it| json!({"name": it.name, "bytes": it.bytes()})),
        "configs": survey.note("configs", configs),
    }))
}
