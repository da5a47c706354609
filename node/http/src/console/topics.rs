//! The list of topics, and one topic with its partitions and configs. The browser derives rates from the end offsets.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::archives::TopicArchive;
use seedlog_client::cluster::{Disk, TopicPartition};
use seedlog_client::queues::is_share_config;
use seedlog_client::topics::Isolation::{ReadCommitted, ReadUncommitted};
use seedlog_client::topics::{
    EARLIEST, LATEST, config_source, configs_in, configs_request, topic_ref,
};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use serde_json::{Value, json};

use super::map::{partition_json, troubles};
use super::survey::{Survey, offset_json};
use crate::error::ApiError;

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
    let (starts, ends, disks, mirrors) = tokio::join!(
        survey.offsets(&all, EARLIEST, ReadUncommitted),
        survey.offsets(&all, LATEST, ReadUncommitted),
        survey.disks(None),
        survey.mirrors(),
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
            let count = |applies: fn(&DescribedPartition) -> bool| {
                partitions.iter().filter(|it| applies(it.1)).count()
            };
            let (first, partition) = partitions[0];
            json!({
                "name": first.topic,
                "is_internal": survey.is_internal(&first.topic),
                "mirror_of": mirrors.get(&first.topic),
                "partitions": partitions.len(),
                "replicas": partition.replicas.len(),
                "brokers": BTreeSet::from_iter(partitions.iter().flat_map(|(_, it)| &it.replicas).map(|it| it.0)),
                "offline": count(|it| it.leader == NodeId::NONE),
                "out_of_sync": count(|it| it.isr.len() < it.replicas.len()),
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
) -> Result<Value, ApiError> {
    let request = Request::DescribeConfigs(DescribeConfigsRequest {
        include_documentation: true,
        ..configs_request(resource_type, name)
    });
    let configs = configs_in(survey.ask(survey.node(), request).await?, name)?;
    let shown = configs
        .iter()
        .filter(|it| resource_type != RESOURCE_GROUP || is_share_config(&it.name));
    Ok(shown.map(config_json).collect())
}

async fn archive(survey: &Survey<'_>, name: &str) -> Result<Option<TopicArchive>, ApiError> {
    let response = survey
        .ask(survey.node(), TopicArchive::request(name))
        .await?;
    Ok(TopicArchive::of(&configs_in(response, name)?))
}

pub async fn one(survey: &Survey<'_>, name: &str) -> Result<Value, ApiError> {
    let all = survey.partitions(Some(name)).await?;
    let sizes = SizeQuery::new(topic_ref(name), all.keys().map(|it| it.index).collect());
    // The last stable offsets come second, so that one is behind its end only if a transaction is open.
    let ends_and_stable = async {
        let ends = survey.offsets(&all, LATEST, ReadUncommitted).await;
        let mut known = all.clone();
        known.retain(|key, _| ends.contains_key(key));
        (ends, survey.offsets(&known, LATEST, ReadCommitted).await)
    };
    let (starts, (ends, stable), disks, troubles, configs, archive, mirrors) = tokio::join!(
        survey.offsets(&all, EARLIEST, ReadUncommitted),
        ends_and_stable,
        survey.disks(Some(vec![sizes])),
        troubles(survey, &all),
        configs(survey, RESOURCE_TOPIC, name),
        archive(survey, name),
        survey.mirrors(),
    );
    let archive = survey.note("configs", archive).flatten();
    let partitions = all.iter().map(|(key, it)| {
        let mut object = partition_json(it, troubles.get(key).copied());
        object["start"] = offset_json(starts.get(key));
        object["stable"] = offset_json(stable.get(key).min(ends.get(key)));
        object["end"] = offset_json(ends.get(key));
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
        "mirror_of": mirrors.get(name),
        "partitions": Value::from_iter(partitions),
        "archive": archive.as_ref().map(|it| json!({"name": it.name, "bytes": it.bytes()})),
        "configs": survey.note("configs", configs),
    }))
}
