//! Answers DescribeQuorum, UnregisterBroker and UpdateFeatures on the controller. They need the brokers' heartbeats as
//! well as the metadata.

use super::view::View;
use crate::api::*;
use crate::config::LISTENERS_SINCE;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::image::balancing::{BALANCING_SINCE, is_balancing};
use crate::image::mirror::{MIRROR_FEATURE, MIRROR_SINCE};
use crate::image::numeric_configs::NumericConfig;
use crate::image::record::{BACKOFF_SINCE, QUEUE_DEFAULTS_SINCE, TIERING_SINCE};
use crate::image::{
    FEATURE, LEVEL, LevelRecord, MemberRecord, Record, SHARE_FEATURE, SHARE_GROUPS_SINCE, Security,
    ShareConfig, TRANSACTION_FEATURE, TRANSACTIONS_SINCE, TRANSACTIONS_TOPIC, UnregisterRecord,
};
use crate::image::{Image, cluster_configs, dead_letters};
use crate::metadata::brokers;

type Outcome = Result<Vec<Record>, (ErrorCode, String)>;

/// Returns the records to append and the response, or `None` for another API. `next_voters` is a pending voter set.
pub fn decide(
    view: &View,
    request: &Request,
    next_voters: Option<&[NodeId]>,
) -> Option<(Vec<Record>, Response)> {
    let next_voters = next_voters.unwrap_or(view.voters());
    let outcome = match request {
        Request::DescribeQuorum(it) => {
            return Some((Vec::new(), Response::DescribeQuorum(describe(view, it))));
        }
        Request::UnregisterBroker(it) => unregister(view, it.node, next_voters),
        Request::UpdateFeatures(it) => update(view, it, next_voters).map(|records| {
            if it.validate_only {
                Vec::new()
            } else {
                records
            }
        }),
        _ => return None,
    };
    Some(match outcome {
        Ok(records) => (records, request.outcome(ErrorCode::None, "")),
        Err((code, why)) => (Vec::new(), request.outcome(code, &why)),
    })
}

fn describe(view: &View, request: &DescribeQuorumRequest) -> DescribeQuorumResponse {
    let View { turn, image, .. } = *view;
    let now = view.turn.now;
    let replica = |node: NodeId| {
        let (log_end_offset, at) = match view.election.statuses().find(|(it, ..)| *it == node) {
            Some((_, status, at)) => (status.end, at),
            None if node == turn.config.node => (image.offset(), Some(now.mono)),
            None => (-1, None),
        };
        let heard = at.map_or(-1, |at| now.wall_ms - now.mono.millis_since(at) as i64);
        QuorumReplica {
            node,
            directory: image.directory_of(node),
            log_end_offset,
            last_fetch_timestamp: heard,
            last_caught_up_timestamp: if log_end_offset >= view.committed {
                heard
            } else {
                -1
            },
        }
    };
    let replicas = view.nodes().into_iter().map(replica);
    let (voters, observers) = replicas.partition(|it| view.voters().contains(&it.node));
    let listener = |node: &NodeId| {
        let (host, port) = image.members().get(node)?.peer_address.rsplit_once(':')?;
        let listener = Listener {
            name: "CONTROLLER".into(),
            host: host.trim_matches(['[', ']']).into(),
            port: port.parse().ok()?,
        };
        Some(QuorumNode {
            node: *node,
            listeners: vec![listener],
        })
    };
    let quorum = DescribedQuorum {
        leader: turn.config.node,
        leader_epoch: view.election.vote().epoch,
        high_watermark: view.committed,
        voters,
        observers,
        ..DescribedQuorum::default()
    };
    request.answer(quorum, view.voters().iter().filter_map(listener).collect())
}

/// Refuses a broker that still has replicas. Kafka accepts that, and leaves the partitions with an unknown replica.
fn unregister(view: &View, node: NodeId, next_voters: &[NodeId]) -> Outcome {
    let image = view.image;
    let refuse = |why: &str| Err((ErrorCode::InvalidRequest, why.into()));
    if !image.members().contains_key(&node) {
        return Err((
            ErrorCode::BrokerIdNotRegistered,
            "there is no such broker".into(),
        ));
    }
    if view.is_only_node() {
        return refuse("the only broker cannot be removed");
    }
    if view.voters().contains(&node) || next_voters.contains(&node) {
        return refuse("the node is a voter: remove it from the voters first");
    }
    if let Some(topic) = image.topic_with_replica_on(node) {
        return refuse(&format!(
            "the broker has replicas of topic '{}': reassign them first",
            topic.name()
        ));
    }
    match image.unfenced(node) {
        Some(_) => refuse("the broker is running: stop it first"),
        None => Ok(vec![Record::Unregister(UnregisterRecord { node })]),
    }
}

/// Returns the request's only update, or the reason for refusing the request.
fn only_update(request: &UpdateFeaturesRequest) -> Result<&FeatureUpdate, String> {
    match &request.updates[..] {
        [it] if it.feature == FEATURE && (1..=LEVEL).contains(&it.level) => Ok(it),
        all if all.iter().any(|it| it.feature == TRANSACTION_FEATURE) => Err(format!(
            "{TRANSACTION_FEATURE} cannot be set: it is 2 from {FEATURE} {TRANSACTIONS_SINCE} on, and clients of the older protocol are always served"
        )),
        all if all.iter().any(|it| it.feature == SHARE_FEATURE) => Err(format!(
            "{SHARE_FEATURE} cannot be set: it is 1 at {FEATURE} {SHARE_GROUPS_SINCE}, and 2 from {BACKOFF_SINCE} on"
        )),
        _ => Err(format!(
            "only {FEATURE} can be set, to a level from 1 to {LEVEL}"
        )),
    }
}

fn update(view: &View, request: &UpdateFeaturesRequest, next_voters: &[NodeId]) -> Outcome {
    let image = view.image;
    let refuse = |why| Err((ErrorCode::InvalidUpdateVersion, why));
    let is_share = |it: &FeatureUpdate| match (&it.feature[..], it.level) {
        (SHARE_FEATURE, 1) => image.level() >= SHARE_GROUPS_SINCE,
        (SHARE_FEATURE, 2) => image.level() >= BACKOFF_SINCE,
        _ => false,
    };
    if matches!(&request.updates[..], [it] if is_share(it)) {
        // This precedes the first share group, and keeps the cluster from going below their level.
        let first_use = (!image.has_share_groups()).then(|| image.using(SHARE_FEATURE));
        return Ok(Vec::from_iter(first_use));
    }
    let update = match only_update(request) {
        Ok(update) => update,
        Err(why) => return refuse(why),
    };
    let level = update.level;
    if level < image.level() && !update.may_lower() {
        return refuse(format!(
            "the level is {}, and no downgrade was asked for",
            image.level()
        ));
    }
    // A node that is down may return with any build.
    let lacks = |node: &NodeId| {
        view.process(*node)
            .is_none_or(|it| it.registration.level < level)
    };
    let lacking = view.nodes().into_iter().find(lacks);
    if let Some(node) = lacking.filter(|_| level != image.level()) {
        return refuse(format!(
            "node {} is down, or its build lacks level {level}",
            node.0
        ));
    }
    if let Some(why) = unsupported_feature(view, level, next_voters) {
        return refuse(format!("level {level} has no {why}"));
    }
    let has_listeners = |it: &&MemberRecord| level < LISTENERS_SINCE && !it.listeners.is_empty();
    if let Some(it) = image.members().values().find(has_listeners) {
        return refuse(format!(
            "level {level} has no named listeners: start broker {} without them first",
            it.node.0
        ));
    }
    if level < image.level() && loses_configs(image, level) {
        return refuse(format!(
            "level {level} takes only the defaults of segment.jitter.ms, preallocate, local.retention.* and remote.log.*: delete those configs first"
        ));
    }
    let rewritten = |it: &MemberRecord| Record::Member(brokers::at_level(level, it.clone()));
    let mut records = Vec::from_iter(image.members().values().map(rewritten));
    records.push(Record::Level(LevelRecord { level }));
    Ok(records)
}

/// Whether the metadata would still have configs that a build of this level cannot read, after a downgrade to it.
fn loses_configs(image: &Image, level: i16) -> bool {
    let mut lowered = image.clone();
    lowered.apply(&[Record::Level(LevelRecord { level })], image.offset());
    let is_lost =
        |it: &Record| matches!(it, Record::Topic(_) | Record::Configs(_)) && it.level() > level;
    lowered.records().iter().any(is_lost)
}

/// A config of share groups or a timeout that is set, and that this level lacks.
fn newer_config(image: &Image, level: i16) -> Option<&str> {
    let since = |name: &str| match NumericConfig::named(name) {
        Some(it) => it.since,
        None if ShareConfig::has(name) => ShareConfig::since(name),
        None if cluster_configs::queue_key(name).is_some() => QUEUE_DEFAULTS_SINCE,
        None if dead_letters::is_outside_groups(name) => BACKOFF_SINCE,
        None => 0,
    };
    let of_topics = image.topics().values().flat_map(|it| it.configs());
    let of_groups = image.group_configs().values().flatten();
    let mut all = image
        .cluster_configs()
        .iter()
        .chain(of_groups)
        .chain(of_topics);
    all.find(|it| since(&it.key) > level)
        .map(|it| dead_letters::in_words(&it.key))
}

/// A feature that the cluster uses, and that this level lacks.
fn unsupported_feature(view: &View, level: i16, next_voters: &[NodeId]) -> Option<String> {
    let image = view.image;
    let newer = newer_config(image, level);
    let lost = match level {
        ..TRANSACTIONS_SINCE if image.transactions_topic().is_some() => Some(format!(
            "transactions, and this cluster has created {TRANSACTIONS_TOPIC} for them"
        )),
        ..SHARE_GROUPS_SINCE if image.has_share_groups() => {
            Some("share groups, and this cluster has had one".into())
        }
        ..TIERING_SINCE if image.archives().iter().next().is_some() => {
            Some("tiered topics, and this cluster has an archive".into())
        }
        ..MIRROR_SINCE if image.has_used(MIRROR_FEATURE) => {
            Some("mirror topics, and this cluster has had one".into())
        }
        _ if newer.is_some() => newer.map(|it| format!("{it}: delete that config first")),
        1 => needs_level_2(view, next_voters).map(String::from),
        _ => None,
    };
    lost.or_else(|| needs_level_4(view).filter(|_| level < BALANCING_SINCE))
}

/// The feature in use that a level below 4 lacks: security, decommissioning, automatic rebalancing or recovery.
fn needs_level_4(view: &View) -> Option<String> {
    if view.recovery.epoch > 0 {
        return Some("recoveries, and this cluster has had one".into());
    }
    let image = view.image;
    let members = view.image.members().keys();
    if *image.security() != Security::NONE {
        return Some(
            "users, ACLs, quotas, superusers or authorizer mode: delete those first".into(),
        );
    }
    let of_brokers = members.flat_map(|it| image.broker_configs(&it.0.to_string()));
    let mut configs = of_brokers.chain(image.cluster_configs());
    let set = configs.find(|it| is_balancing(&it.key))?;
    Some(format!("{}: delete that config first", set.key))
}

/// The feature that a downgrade to level 1 would lose. The newer fields of registrations do not count.
fn needs_level_2(view: &View, next_voters: &[NodeId]) -> Option<&'static str> {
    let members = view.image.members();
    let voters = &view.election.vote().voters;
    let has_them = |node: &NodeId| {
        view.election
            .status_of(*node)
            .is_none_or(|it| it.sent_at == 0 || it.voters.nodes == voters.nodes)
    };
    if !members.keys().eq(&voters.nodes) || members.values().any(|it| !it.is_broker) {
        return Some("observers, and no nodes that are only controllers");
    }
    if [next_voters, view.turn.config.initial_voters()] != [view.voters(); 2]
        || !voters.nodes.iter().all(has_them)
    {
        return Some("voters but those of --voters");
    }
    let is_lost =
        |it: &Record| !matches!(it, Record::Member(_) | Record::Level(_)) && it.level() == 2;
    let loses_records = view.image.records().iter().any(is_lost);
    loses_records.then_some("reassignments, throttles or records of data loss")
}
