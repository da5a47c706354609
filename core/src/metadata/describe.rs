//! Responds to DescribeConfigs and ListConfigResources from the metadata image and the broker's settings (Kafka's
//! `ConfigHelper.scala`).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::setting_values::MIN_ISR;
use super::space::{Refusal, check_name, invalid_request};
use crate::api::*;
use crate::codec::Wire;
use crate::config::{ClientListener, Config, DEFAULT_LISTENER, TRANSACTION_CONNECTION_CHECK};
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::image::balancing;
use crate::image::cluster_configs::QUEUE_KEYS;
use crate::image::config_keys::{KEYS, Key, Kind};
use crate::image::data_loss::DATA_LOSS;
use crate::image::dead_letters;
use crate::image::group_config::GROUP_KEYS;
use crate::image::numeric_configs;
use crate::image::quote::Quote;
use crate::image::record::{ConfigEntry, QUEUE_DEFAULTS_SINCE, TopicRecord, value_of};
use crate::image::share_config::{self, SHARE_KEYS, SHARE_NUMBERS};
use crate::image::state::Image;
use crate::image::throttles::is_rate;
use crate::image::topic_config::TopicConfig;
use crate::image::{ARCHIVE_ADOPTING, ARCHIVE_NAME, ARCHIVE_PARTITIONS, ArchiveName};
use crate::image::{AUTHORIZER_MODE, MIRROR_SOURCE, SUPER_USERS};

/// The approximate bytes of memory that the configs of one resource take in a response.
pub const DESCRIBED_BYTES: u64 = 8 << 10;
/// The most bytes of memory for one response, in addition to `GROWTH` times the configs in the metadata.
const RESPONSE_BYTES_MAX: u64 = 32 << 20;
/// The approximate factor by which a config takes more memory in a response than in the metadata.
const GROWTH: u64 = 8;
/// The most bytes that the inherited configs of one response may expand to, so that its length fits a frame.
const INHERITED_BYTES_MAX: u64 = 1 << 30;

/// Returns `replicas` if the cluster's `min.insync.replicas` is higher, because the effective value is capped there.
fn capped_min_isr(image: &Image, replicas: usize) -> Option<String> {
    let value = value_of(image.cluster_configs(), MIN_ISR)?;
    let for_all: usize = value.trim().parse().ok()?;
    (for_all > replicas).then(|| replicas.to_string())
}

/// Describes the `wanted` configs of a topic that has the configs `set` and the replication factor `replicas`.
pub(super) fn of_topic(
    image: &Image,
    set: &[ConfigEntry],
    replicas: usize,
    wanted: impl Fn(&str) -> bool,
) -> Vec<DescribedConfig> {
    let known = KEYS.iter().filter(|key| wanted(key.name)).map(|key| {
        let capped = (key.name == MIN_ISR)
            .then(|| capped_min_isr(image, replicas))
            .flatten();
        let for_all = capped
            .as_deref()
            .or(value_of(image.cluster_configs(), key.on_broker));
        let own = (key.name, value_of(set, key.name), SOURCE_TOPIC);
        key.described(key.name, [own, (key.on_broker, for_all, SOURCE_CLUSTER)])
    });
    let internal = set
        .iter()
        .filter(|it| wanted(&it.key) && Key::of_topic(&it.key).is_none());
    let internal = internal.map(|it| {
        let value = (it.value.clone(), SOURCE_TOPIC);
        match &it.key[..] {
            dead_letters::TOPIC_ENABLED => plain(
                &it.key,
                Kind::Boolean,
                value,
                "With false, no share group writes dead letters to the topic.",
            ),
            MIRROR_SOURCE => plain(&it.key, Kind::Text, value, "What this mirror topic copies."),
            _ => plain(&it.key, Kind::Int, value, "For tests."),
        }
    });
    known.chain(internal).collect()
}

fn data_loss(image: &Image, topic: Uuid) -> Option<DescribedConfig> {
    let losses = image.data_losses(topic);
    let all = Vec::from_iter(
        losses.map(|(index, it)| format!("{index}:{}:{}", it.leader.0, it.leader_epoch)),
    );
    let what = "partition:broker:leader epoch of each partition's last unclean election, which may have lost records. Delete it to acknowledge that.";
    (!all.is_empty()).then(|| plain(DATA_LOSS, Kind::List, (all.join(","), SOURCE_STATIC), what))
}

/// Describes a tiered topic's archive. A mirror would copy these entries if they came unasked.
fn of_archive(image: &Image, config: &Config, topic: Uuid) -> Option<[DescribedConfig; 3]> {
    let archive = image.archives().of_topic(topic)?;
    let name = ArchiveName::new(config.cluster_id, archive.id()).to_string();
    let each = archive
        .pointers()
        .map(|(index, it)| format!("{index}:{}:{}", it.end, it.bytes));
    let each = Vec::from_iter(each).join(",");
    let adopting =
        (0..image.topics().get(&topic)?.partitions()).filter(|it| archive.awaits_adoption(*it));
    let adopting = Vec::from_iter(adopting.map(|it| it.to_string())).join(",");
    Some([
        plain(
            ARCHIVE_NAME,
            Kind::Text,
            (name, SOURCE_STATIC),
            "The topic's archive in the remote store.",
        ),
        plain(
            ARCHIVE_PARTITIONS,
            Kind::List,
            (each, SOURCE_STATIC),
            "partition:end offset:bytes of each partition in that archive.",
        ),
        plain(
            ARCHIVE_ADOPTING,
            Kind::List,
            (adopting, SOURCE_STATIC),
            "The partitions that serve nobody until their leaders have read the remote store.",
        ),
    ])
}

/// Describes the brokers that are being decommissioned, if there are any.
fn decommissioning(image: &Image) -> Option<DescribedConfig> {
    let all = Vec::from_iter(image.decommissioning().map(|it| it.0.to_string()));
    let name = balancing::DECOMMISSIONING_BROKERS;
    let what = "The brokers that the controller is draining, in order to remove them.";
    (!all.is_empty()).then(|| plain(name, Kind::List, (all.join(","), SOURCE_STATIC), what))
}

/// The authorizer's mode and its superusers.
fn of_authorizer(image: &Image) -> impl Iterator<Item = DescribedConfig> + use<> {
    let security = image.security();
    let mode = security.mode().name();
    let users = security.authorizer().super_users.join(";");
    let all = [
        (
            AUTHORIZER_MODE,
            mode.into(),
            "off",
            "What the brokers do with ACLs: off, log or enforce.",
        ),
        (
            SUPER_USERS,
            users,
            "",
            "The principals that have every right, separated by semicolons.",
        ),
    ];
    all.into_iter().map(|(name, value, default, what)| {
        let source = if value == default {
            SOURCE_DEFAULT
        } else {
            SOURCE_CLUSTER
        };
        DescribedConfig {
            read_only: false,
            ..plain(name, Kind::Text, (value, source), what)
        }
    })
}

/// Describes the configs that only the whole cluster has.
fn of_cluster(image: &Image) -> impl Iterator<Item = DescribedConfig> + '_ {
    let of_queues = QUEUE_KEYS.iter();
    let of_queues = of_queues.filter(|_| image.level() >= QUEUE_DEFAULTS_SINCE);
    let others = of_queues.chain(&dead_letters::CLUSTER_KEYS).map(|key| {
        let value = value_of(image.cluster_configs(), key.name);
        key.described(key.name, [(key.name, value, SOURCE_CLUSTER)])
    });
    let numbers = numeric_configs::ALL.iter().map(|it| {
        let configs = image.cluster_configs();
        let source = value_of(configs, it.name).map_or(SOURCE_DEFAULT, |_| SOURCE_CLUSTER);
        let value = (it.value(configs).to_string(), source);
        DescribedConfig {
            read_only: false,
            ..plain(it.name, Kind::Long, value, it.documentation)
        }
    });
    numbers.chain(others)
}

/// The kind and the documentation of a throttle's rate, or of a config of `image/balancing.rs`.
fn meaning_of(key: &str) -> (Kind, &'static str) {
    match key {
        balancing::DECOMMISSIONING => (
            Kind::Boolean,
            "Whether the controller drains this broker and then removes it.",
        ),
        balancing::AUTO_REBALANCE => (
            Kind::Boolean,
            "Whether the controller keeps replicas and preferred leaders balanced.",
        ),
        balancing::REBALANCE_DELAY_MS => (
            Kind::Long,
            "How long a broker must be fenced before the controller replaces its replicas.",
        ),
        _ => (
            Kind::Long,
            "The rate of throttled replication, in bytes per second.",
        ),
    }
}

/// Describes the throttles and balancing configs that are set for the broker with this id, or for all brokers.
fn of_moves<'a>(image: &'a Image, id: &str) -> impl Iterator<Item = DescribedConfig> + use<'a> {
    let own = image.broker_configs(id);
    let for_all = image
        .cluster_configs()
        .iter()
        .filter(|it| is_rate(&it.key) || balancing::is_of_cluster(&it.key))
        .filter(move |it| value_of(own, &it.key).is_none());
    let all = own
        .iter()
        .map(|it| (it, SOURCE_BROKER))
        .chain(for_all.map(|it| (it, SOURCE_CLUSTER)));
    all.map(|(it, source)| {
        let (kind, what) = meaning_of(&it.key);
        DescribedConfig {
            read_only: false,
            ..plain(&it.key, kind, (it.value.clone(), source), what)
        }
    })
}

/// Describes a config that has one value, from one source.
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
    let keys = KEYS.iter().filter(|key| !key.on_broker.is_empty());
    keys.map(|key| {
        let value = value_of(image.cluster_configs(), key.on_broker);
        key.described(key.on_broker, [(key.on_broker, value, SOURCE_CLUSTER)])
    })
}

/// A config that no request changes: its name, kind, value with its source, and documentation.
type Fixed = (&'static str, Kind, (String, i8), &'static str);

/// Pairs a value with its source: the default if it equals `default`, and else the broker's static config.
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
    let what = "log.retention.ms in this unit, rounded up.";
    (name, Kind::Int, value, what)
}

/// Returns the read-only configs that clients read from a broker, and that are the same on all brokers.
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

/// Returns the read-only configs from this broker's start that are not part of `config.settings`.
fn of_start(config: &Config) -> [Fixed; 8] {
    let limits = &config.limits;
    [
        (
            "auto.create.topics.enable",
            Kind::Boolean,
            from(&config.auto_create_topics, "true"),
            "Whether a Metadata request creates a topic that does not exist.",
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
            "The data directory.",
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
            "The largest Fetch response.",
        ),
        (
            "connections.max.idle.ms",
            Kind::Long,
            from(&i64::try_from(limits.idle_ms).unwrap_or(-1), "600000"),
            "An idle connection is closed after so long.",
        ),
    ]
}

/// Describes this broker's listeners and rack. The default listener is named by its protocol, as Kafka's tools expect.
fn of_place(config: &Config, listeners: &[ClientListener]) -> [DescribedConfig; 3] {
    let list = |address: fn(&ClientListener) -> &(String, u16)| {
        let each = listeners.iter().map(|it| {
            let name = if it.name == DEFAULT_LISTENER {
                it.protocol()
            } else {
                &it.name
            };
            match address(it) {
                (host, port) if host.contains(':') => format!("{name}://[{host}]:{port}"),
                (host, port) => format!("{name}://{host}:{port}"),
            }
        });
        each.reduce(|all, next| all + "," + &next)
    };
    [
        (
            "listeners",
            Kind::List,
            list(|it| &it.bound),
            "Where the broker accepts clients.",
        ),
        (
            "advertised.listeners",
            Kind::List,
            list(|it| &it.advertised),
            "The addresses that clients are told.",
        ),
        (
            "broker.rack",
            Kind::Text,
            config.rack.clone(),
            "The broker's rack.",
        ),
    ]
    .map(|(name, kind, value, what)| match value {
        Some(value) => plain(name, kind, (value, SOURCE_STATIC), what),
        None => DescribedConfig {
            value: None,
            synonyms: Vec::new(),
            ..plain(name, kind, (String::new(), SOURCE_DEFAULT), what)
        },
    })
}

/// The configs of transactions that are not among the numeric settings.
fn of_transactions(image: &Image, config: &Config) -> [Fixed; 3] {
    let (check, meaning) = TRANSACTION_CONNECTION_CHECK;
    [
        (
            check,
            Kind::Boolean,
            from(&config.settings.checks_transaction_connections, "true"),
            meaning,
        ),
        (
            "transaction.partition.verification.enable",
            Kind::Boolean,
            from(&true, "true"),
            "A partition always asks the coordinator before it opens a transaction.",
        ),
        (
            "transaction.state.log.replication.factor",
            Kind::Int,
            from(&image.default_replicas(config), "3"),
            "Replicas of __transaction_state.",
        ),
    ]
}

fn of_broker(image: &Image, config: &Config, listeners: &[ClientListener]) -> Vec<DescribedConfig> {
    let settings = config.settings.list().into_iter().map(|it| {
        let kind = if it.is_long { Kind::Long } else { Kind::Int };
        let value = from(&it.value, &it.default.to_string());
        (it.name, kind, value, it.documentation)
    });
    let read_only = of_every_broker(image, config)
        .into_iter()
        .chain(of_start(config))
        .chain(settings)
        .chain(of_transactions(image, config))
        .map(|(name, kind, value, what)| plain(name, kind, value, what));
    let mut all = Vec::from_iter(read_only.chain(topic_defaults(image)));
    all.extend(of_place(config, listeners));
    all.extend(of_authorizer(image).chain(of_cluster(image)));
    all.extend(of_moves(image, &config.node.0.to_string()));
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

fn of_group(image: &Image, config: &Config, id: &str) -> Vec<DescribedConfig> {
    let set = image.group_configs().get(id);
    let settings = config.settings.list();
    let each = GROUP_KEYS.iter().map(|key| {
        let started = settings
            .iter()
            .find(|it| it.name == key.on_broker && it.value != it.default);
        let own = set.and_then(|it| value_of(it, key.name));
        let started = started.map(|it| it.value.to_string());
        let of_broker = (key.on_broker, started.as_deref(), SOURCE_STATIC);
        key.described(key.name, [(key.name, own, SOURCE_GROUP), of_broker])
    });
    let mut all = Vec::from_iter(each.chain(of_share_group(image, set.map_or(&[], |it| it))));
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}

fn of_share_group<'a>(
    image: &'a Image,
    set: &'a [ConfigEntry],
) -> impl Iterator<Item = DescribedConfig> + 'a {
    let own = |name| (name, value_of(set, name), SOURCE_GROUP);
    let numbers = SHARE_NUMBERS.iter().map(move |it| {
        let key = Key::new(it.name_in_group(), Kind::Int, "", it.documentation);
        let for_all = (
            it.name,
            value_of(image.cluster_configs(), it.name),
            SOURCE_CLUSTER,
        );
        let default = it.default.to_string();
        key.described(
            key.name,
            [
                own(key.name),
                for_all,
                (it.name, Some(&default), SOURCE_DEFAULT),
            ],
        )
    });
    numbers.chain(SHARE_KEYS.iter().map(move |key| {
        let inherited = share_config::inherited(image, key.name);
        key.described(key.name, [own(key.name)].into_iter().chain(inherited))
    }))
}

/// Describes one resource. With `inherits`, a topic lists only the configs that override the cluster's defaults.
fn of_resource(
    image: &Image,
    config: &Config,
    listeners: &[ClientListener],
    query: &ConfigQuery,
    inherits: bool,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let name = &query.resource_name;
    let invalid = |text| Err(invalid_request(text));
    match query.resource_type {
        RESOURCE_TOPIC => {
            check_name(name).map_err(|text| (ErrorCode::InvalidTopic, text))?;
            let (id, topic) = image
                .named(name)
                .ok_or((ErrorCode::UnknownTopicOrPartition, "no such topic".into()))?;
            let ranges = topic.ranges().iter();
            let each = ranges.map(|it| it.state.former_replicas().len());
            let replicas = each.max().unwrap_or(0).max(1);
            let wanted = |key: &str| match inherits {
                _ if key == MIRROR_SOURCE && asks_for_all(query) => false,
                true if key == MIN_ISR && capped_min_isr(image, replicas).is_some() => true,
                true => value_of(topic.configs(), key).is_some(),
                false => is_asked(query, key),
            };
            let mut all = of_topic(image, topic.configs(), replicas, wanted);
            all.extend(data_loss(image, id));
            if !asks_for_all(query) {
                all.extend(of_archive(image, config, id).into_iter().flatten());
            }
            Ok(all)
        }
        RESOURCE_BROKER if name.is_empty() => Ok(topic_defaults(image)
            .filter(|it| it.source == SOURCE_CLUSTER)
            .chain(of_moves(image, ""))
            .chain(decommissioning(image))
            .chain(
                of_authorizer(image)
                    .chain(of_cluster(image))
                    .filter(|it| it.source == SOURCE_CLUSTER),
            )
            .collect()),
        RESOURCE_BROKER | RESOURCE_LOGGER if name.parse() != Ok(config.node.0) => invalid(format!(
            "this is broker {}, not '{}'",
            config.node.0,
            Quote(name)
        )),
        RESOURCE_BROKER => Ok(of_broker(image, config, listeners)),
        RESOURCE_GROUP | RESOURCE_CLIENT_METRICS if name.is_empty() => {
            invalid("the name is empty".into())
        }
        RESOURCE_GROUP => Ok(of_group(image, config, name)),
        RESOURCE_LOGGER | RESOURCE_CLIENT_METRICS => Ok(Vec::new()),
        other => invalid(format!("no resource is of type {other}")),
    }
}

fn asks_for_all(query: &ConfigQuery) -> bool {
    query.keys.as_ref().is_none_or(Vec::is_empty)
}

fn is_asked(query: &ConfigQuery, key: &str) -> bool {
    asks_for_all(query) || query.keys.iter().flatten().any(|it| it == key)
}

/// Responds to DescribeConfigs. An unknown key is left out, and an empty list of keys means all keys.
///
/// If the configs of all resources would exceed the response's memory limit, topics share one list of defaults
/// ([`ResourceConfigs::inherited`]).
pub fn describe_configs(
    image: &Image,
    config: &Config,
    listeners: &[ClientListener],
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let strip = |mut configs: Vec<DescribedConfig>| {
        for one in &mut configs {
            one.documentation
                .take_if(|_| !request.include_documentation);
            if !request.include_synonyms {
                one.synonyms = Vec::new();
            }
        }
        configs.shrink_to_fit();
        configs
    };
    let is_large = request.resources.len() as u64 * DESCRIBED_BYTES > RESPONSE_BYTES_MAX;
    let defaults = Arc::new(strip(of_topic(image, &[], usize::MAX, |_| is_large)));
    let fitting = INHERITED_BYTES_MAX
        .checked_div(defaults.heap_bytes())
        .unwrap_or(0);
    let mut heirs = fitting.min(image.topics().len() as u64);
    let mut budget = RESPONSE_BYTES_MAX + GROWTH * image.topic_bytes();
    let results = request.resources.into_iter().map(|query| {
        let inherits = heirs > 0 && query.resource_type == RESOURCE_TOPIC && asks_for_all(&query);
        let all = match budget {
            0 => Err((
                ErrorCode::PolicyViolation,
                "the request is too large: split it into smaller ones".into(),
            )),
            _ => of_resource(image, config, listeners, &query, inherits),
        };
        let inherited = (inherits && all.is_ok()).then(|| defaults.clone());
        heirs -= u64::from(inherited.is_some());
        let ((error, error_message), mut configs) = match all {
            Ok(configs) => ((ErrorCode::None, None), strip(configs)),
            Err((error, text)) => ((error, Some(text)), Vec::new()),
        };
        // The configs that are filtered out below count too, because building them took time.
        budget = budget.saturating_sub(configs.heap_bytes());
        configs.retain(|it| is_asked(&query, &it.name));
        configs.shrink_to_fit();
        ResourceConfigs {
            error,
            error_message,
            resource_type: query.resource_type,
            resource_name: query.resource_name,
            configs,
            inherited,
        }
    });
    DescribeConfigsResponse {
        results: results.collect(),
    }
}

/// Responds to ListConfigResources. Lists only those groups that have a config set.
pub fn list_config_resources(
    image: &Image,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let asked = &request.resource_types;
    let mut told = ListConfigResourcesResponse::default();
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
        // A request may repeat a type many times, so it is not searched for each resource.
        let wanted = BTreeSet::from_iter(asked);
        let mut list = |resource_type, resource_name| {
            if wanted.is_empty() || wanted.contains(&resource_type) {
                told.resources.push(ConfigResource {
                    resource_name,
                    resource_type,
                });
            }
        };
        for name in image.names().keys() {
            list(RESOURCE_TOPIC, name.clone());
        }
        for node in image.brokers().keys() {
            list(RESOURCE_BROKER, node.0.to_string());
        }
        for id in image.group_configs().keys() {
            list(RESOURCE_GROUP, id.clone());
        }
    }
    told
}

#[cfg(test)]
mod tests;
