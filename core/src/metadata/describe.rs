//! DescribeConfigs and ListConfigResources: functions of the metadata in force and of how the broker was started
//! (Kafka's `ConfigHelper.scala`).

use super::configs::TopicConfig;
use super::group_config::GROUP_KEYS;
use super::image::{Image, Topic};
use super::keys::{Key, Kind, KEYS};
use super::quote::Quote;
use super::record::{value_of, ConfigEntry, TopicRecord};
use super::space::{check_name, Refusal};
use super::throttles::is_rate;
use crate::api::*;
use crate::codec::Wire;
use crate::config::Config;
use crate::error_code::ErrorCode;

/// Bytes of memory that the configs of one resource take in an answer, nearly.
pub const DESCRIBED_BYTES: u64 = 8 << 10;
/// One answer holds no more: the configs of 6,000 topics.
const ANSWER_BYTES_MAX: u64 = 32 << 20;

/// All configs of a topic on which these are set.
pub(super) fn of_topic(image: &Image, set: &[ConfigEntry]) -> Vec<DescribedConfig> {
    let known = KEYS.iter().map(|key| {
        let for_all = value_of(image.cluster_configs(), key.on_broker);
        key.described(
            key.name,
            [
                (key.name, value_of(set, key.name), SOURCE_TOPIC),
                (key.on_broker, for_all, SOURCE_CLUSTER),
            ],
        )
    });
    let internal = set.iter().filter(|it| Key::of_topic(&it.key).is_none());
    known
        .chain(internal.map(|it| {
            plain(
                &it.key,
                Kind::Int,
                (it.value.clone(), SOURCE_TOPIC),
                "For tests.",
            )
        }))
        .collect()
}

/// The read-only config that a topic has once a partition of it has had an unclean election.
pub const DATA_LOSS: &str = "seedlog.data.loss";

fn data_loss(topic: &Topic) -> Option<DescribedConfig> {
    let losses = topic
        .states()
        .filter_map(|(index, state)| Some((index, state.loss?)));
    let all = Vec::from_iter(
        losses.map(|(index, it)| format!("{index}:{}:{}", it.leader.0, it.leader_epoch)),
    );
    let what = "partition:broker:leader epoch of each partition's last unclean election, which may have lost records.";
    (!all.is_empty()).then(|| plain(DATA_LOSS, Kind::List, (all.join(","), SOURCE_STATIC), what))
}

/// The throttles that hold for the broker of this id, or for all.
fn rates<'a>(image: &'a Image, id: &str) -> impl Iterator<Item = DescribedConfig> + 'a {
    let own = image.broker_configs(id);
    let for_all = image
        .cluster_configs()
        .iter()
        .filter(move |it| is_rate(&it.key) && value_of(own, &it.key).is_none());
    let all = own
        .iter()
        .map(|it| (it, SOURCE_BROKER))
        .chain(for_all.map(|it| (it, SOURCE_CLUSTER)));
    all.map(|(it, source)| DescribedConfig {
        read_only: false,
        ..plain(
            &it.key,
            Kind::Long,
            (it.value.clone(), source),
            "Bytes a second of throttled replicas.",
        )
    })
}

/// A config that has one value, from one source.
fn plain(
    name: &str,
    kind: Kind,
    (value, source): (String, i8),
    documentation: &str,
) -> DescribedConfig {
    DescribedConfig {
        name: name.into(),
        synonyms: vec![ConfigSynonym {
            name: name.into(),
            value: Some(value.clone()),
            source,
        }],
        value: Some(value),
        read_only: source != SOURCE_TOPIC,
        source,
        config_type: kind as i8,
        documentation: Some(documentation.into()),
        ..DescribedConfig::default()
    }
}

/// The defaults that a broker gives to topics.
fn topic_defaults(image: &Image) -> impl Iterator<Item = DescribedConfig> + '_ {
    KEYS.iter()
        .filter(|key| !key.on_broker.is_empty())
        .map(|key| {
            key.described(
                key.on_broker,
                [(
                    key.on_broker,
                    value_of(image.cluster_configs(), key.on_broker),
                    SOURCE_CLUSTER,
                )],
            )
        })
}

/// A config that no request changes: its name, kind, value with its source, and documentation.
type Fixed = (&'static str, Kind, (String, i8), &'static str);

/// A value, and whether it is the default or comes from the broker's start.
fn from(value: &dyn ToString, default: &str) -> (String, i8) {
    let value = value.to_string();
    let source = if value == default {
        SOURCE_DEFAULT
    } else {
        SOURCE_STATIC
    };
    (value, source)
}

/// The cluster's `log.retention.ms` under the name of a coarser unit, rounded up.
fn retention_in(image: &Image, name: &'static str, unit_ms: u64) -> Fixed {
    let in_units = |config: TopicConfig| match u64::try_from(config.retention_ms) {
        Ok(ms) => ms.div_ceil(unit_ms).min(i32::MAX as u64).to_string(),
        Err(_) => "-1".into(),
    };
    let in_force = TopicConfig::of(&TopicRecord::default(), image.cluster_configs());
    let value = from(&in_units(in_force), &in_units(TopicConfig::default()));
    (
        name,
        Kind::Int,
        value,
        "log.retention.ms in this unit, rounded up.",
    )
}

/// What clients read of a broker, and is the same in all.
fn of_every_broker(image: &Image, config: &Config) -> [Fixed; 8] {
    let set = config.settings.topic_defaults.replication_factor();
    let factor = set.unwrap_or(image.default_replicas(config));
    [
        (
            "process.roles",
            Kind::List,
            from(&"broker,controller", ""),
            "Every broker can be made a voter.",
        ),
        (
            "default.replication.factor",
            Kind::Int,
            from(&factor, "1"),
            "Replicas of a topic that names no number.",
        ),
        retention_in(image, "log.retention.minutes", 60_000),
        retention_in(image, "log.retention.hours", 3_600_000),
        (
            "offsets.topic.replication.factor",
            Kind::Int,
            from(&image.default_replicas(config), "1"),
            "Replicas of __consumer_offsets.",
        ),
        (
            "delete.topic.enable",
            Kind::Boolean,
            from(&true, "true"),
            "Topics can be deleted.",
        ),
        (
            "group.coordinator.rebalance.protocols",
            Kind::List,
            from(&"classic,consumer", "classic,consumer"),
            "The protocols of groups.",
        ),
        (
            "group.consumer.assignors",
            Kind::List,
            from(&"uniform,range", "uniform,range"),
            "The assignors of consumer groups, the default first.",
        ),
    ]
}

/// What this broker was started with, beside its settings.
fn of_start(config: &Config) -> [Fixed; 8] {
    let limits = &config.limits;
    [
        (
            "auto.create.topics.enable",
            Kind::Boolean,
            from(&config.auto_create_topics, "true"),
            "Topics are made when they are first named.",
        ),
        (
            "num.partitions",
            Kind::Int,
            from(&config.default_partitions, "1"),
            "Partitions of a topic that names no number.",
        ),
        (
            "node.id",
            Kind::Int,
            from(&config.node.0, ""),
            "This broker.",
        ),
        (
            "broker.id",
            Kind::Int,
            from(&config.node.0, ""),
            "This broker.",
        ),
        (
            "log.dirs",
            Kind::List,
            from(&config.data_dir, ""),
            "The data folder.",
        ),
        (
            "socket.request.max.bytes",
            Kind::Int,
            from(&limits.request_max_bytes, "104857600"),
            "The largest request.",
        ),
        (
            "fetch.max.bytes",
            Kind::Int,
            from(&limits.fetch_max_bytes, "57671680"),
            "The largest answer to a Fetch.",
        ),
        (
            "connections.max.idle.ms",
            Kind::Long,
            from(&i64::try_from(limits.idle_ms).unwrap_or(-1), "600000"),
            "An idle connection is closed after so long.",
        ),
    ]
}

fn of_broker(image: &Image, config: &Config) -> Vec<DescribedConfig> {
    let settings = config.settings.list().into_iter().map(|it| {
        let kind = if it.is_long { Kind::Long } else { Kind::Int };
        (
            it.name,
            kind,
            from(&it.value, &it.default.to_string()),
            it.documentation,
        )
    });
    let read_only = of_every_broker(image, config)
        .into_iter()
        .chain(of_start(config))
        .chain(settings)
        .map(|(name, kind, value, what)| plain(name, kind, value, what));
    let mut all = Vec::from_iter(read_only.chain(topic_defaults(image)));
    all.extend(rates(image, &config.node.0.to_string()));
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

fn of_group(image: &Image, config: &Config, id: &str) -> Vec<DescribedConfig> {
    let (set, settings) = (image.group_configs().get(id), config.settings.list());
    let each = GROUP_KEYS.iter().map(|key| {
        let started = settings
            .iter()
            .find(|it| it.name == key.on_broker && it.value != it.default);
        let (own, started) = (
            set.and_then(|it| value_of(it, key.name)),
            started.map(|it| it.value.to_string()),
        );
        key.described(
            key.name,
            [
                (key.name, own, SOURCE_GROUP),
                (key.on_broker, started.as_deref(), SOURCE_STATIC),
            ],
        )
    });
    each.collect()
}

fn of_resource(
    image: &Image,
    config: &Config,
    query: &ConfigQuery,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let (name, invalid) = (&query.resource_name, |text| {
        Err((ErrorCode::InvalidRequest, text))
    });
    match query.resource_type {
        RESOURCE_TOPIC => {
            check_name(name).map_err(|text| (ErrorCode::InvalidTopic, text))?;
            let (_, topic) = image
                .named(name)
                .ok_or((ErrorCode::UnknownTopicOrPartition, "no such topic".into()))?;
            let mut all = of_topic(image, topic.configs());
            all.extend(data_loss(topic));
            Ok(all)
        }
        RESOURCE_BROKER if name.is_empty() => Ok(topic_defaults(image)
            .filter(|it| it.source == SOURCE_CLUSTER)
            .chain(rates(image, ""))
            .collect()),
        RESOURCE_BROKER | RESOURCE_LOGGER if name.parse() != Ok(config.node.0) => invalid(format!(
            "this is broker {}, not '{}'",
            config.node.0,
            Quote(name)
        )),
        RESOURCE_BROKER => Ok(of_broker(image, config)),
        RESOURCE_GROUP | RESOURCE_CLIENT_METRICS if name.is_empty() => {
            invalid("the name is empty".into())
        }
        RESOURCE_GROUP => Ok(of_group(image, config, name)),
        RESOURCE_LOGGER | RESOURCE_CLIENT_METRICS => Ok(Vec::new()),
        other => invalid(format!("no resource is of type {other}")),
    }
}

/// Answer DescribeConfigs. A key that is not known is left out, and an empty list of keys is all of them.
pub fn describe_configs(
    image: &Image,
    config: &Config,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let mut room = ANSWER_BYTES_MAX;
    let results = request.resources.into_iter().map(|query| {
        let all = match room {
            0 => Err((ErrorCode::PolicyViolation, "ask for fewer at once".into())),
            _ => of_resource(image, config, &query),
        };
        let ((error, error_message), mut configs) = match all {
            Ok(configs) => ((ErrorCode::None, None), configs),
            Err((error, text)) => ((error, Some(text)), Vec::new()),
        };
        for one in &mut configs {
            one.documentation
                .take_if(|_| !request.include_documentation);
            if !request.include_synonyms {
                one.synonyms = Vec::new();
            }
        }
        // What is left out has cost its time too.
        room = room.saturating_sub(configs.heap_bytes());
        let keys = query.keys.unwrap_or_default();
        configs.retain(|it| keys.is_empty() || keys.contains(&it.name));
        configs.shrink_to_fit();
        ResourceConfigs {
            error,
            error_message,
            resource_type: query.resource_type,
            resource_name: query.resource_name,
            configs,
        }
    });
    DescribeConfigsResponse {
        results: results.collect(),
    }
}

/// Answer ListConfigResources. Of groups those are listed that have a config set.
pub fn list_config_resources(
    image: &Image,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let (asked, mut told) = (
        &request.resource_types,
        ListConfigResourcesResponse::default(),
    );
    let known = [
        RESOURCE_TOPIC,
        RESOURCE_BROKER,
        RESOURCE_LOGGER,
        RESOURCE_CLIENT_METRICS,
        RESOURCE_GROUP,
    ];
    if asked.iter().any(|it| !known.contains(it)) {
        told.error = ErrorCode::UnsupportedVersion;
    } else if request.of_any_type {
        let topics = image
            .names()
            .keys()
            .map(|name| (RESOURCE_TOPIC, name.clone()));
        let brokers = image
            .brokers()
            .keys()
            .map(|node| (RESOURCE_BROKER, node.0.to_string()));
        let groups = image
            .group_configs()
            .keys()
            .map(|id| (RESOURCE_GROUP, id.clone()));
        let types = Vec::from_iter(
            known
                .into_iter()
                .filter(|it| asked.is_empty() || asked.contains(it)),
        );
        let all = topics
            .chain(brokers)
            .chain(groups)
            .filter(|(of, _)| types.contains(of));
        told.resources
            .extend(all.map(|(resource_type, resource_name)| ConfigResource {
                resource_name,
                resource_type,
            }));
    }
    told
}
