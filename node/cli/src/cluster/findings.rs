//! Finds what is wrong with a cluster, through its client ports or through one node's metrics port.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_base::logging::quorum::NO_CONTROLLER;
use seedlog_client::cluster::{self, CHUNK_SIZE, Partitions, is_unreadable};
use seedlog_client::error::{ClientError, ClientErrorKind};
use seedlog_client::queues;
use seedlog_client::routing::Client;
use seedlog_client::{groups, http};
use seedlog_core::api::{DescribedBroker, DescribedQuorum};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{DEFAULT_REPLICAS, OFFSETS_TOPIC};
use seedlog_net::consumer::Offsets;

use super::status::{Unhealthy, troubles};
use crate::error::CommandError;

/// A voter counts as down if the controller has not heard it for this long.
const SILENT_MS: i64 = 3_000;

/// The kinds of problems, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    NotReady,
    NoController,
    BrokerDown,
    Offline,
    UnderMinIsr,
    DiskFull,
    Damaged,
    UnderReplicated,
    OneReplica,
    RemoteStore,
    GroupLag,
}

impl Kind {
    /// The name that scripts see.
    pub fn name(self) -> &'static str {
        match self {
            Kind::NotReady => "not-ready",
            Kind::NoController => "no-controller",
            Kind::BrokerDown => "broker-down",
            Kind::Offline => "offline",
            Kind::UnderMinIsr => "under-min-isr",
            Kind::DiskFull => "disk-full",
            Kind::Damaged => "damaged",
            Kind::UnderReplicated => "under-replicated",
            Kind::OneReplica => "one-replica",
            Kind::RemoteStore => "remote-store",
            Kind::GroupLag => "group-lag",
        }
    }
}

/// One problem.
#[derive(Debug)]
pub struct Finding {
    pub kind: Kind,
    pub message: String,
    /// The partitions or groups that it affects, if they are known.
    pub subjects: Vec<String>,
}

impl Finding {
    fn new(kind: Kind, message: impl Into<String>) -> Finding {
        Finding {
            kind,
            message: message.into(),
            subjects: Vec::new(),
        }
    }

    /// A finding about these subjects, if there are any.
    fn about(kind: Kind, message: &str, subjects: Vec<String>) -> Option<Finding> {
        let message = format!("{message} ({})", subjects.len());
        (!subjects.is_empty()).then_some(Finding {
            kind,
            message,
            subjects,
        })
    }
}

/// The states of a partition: the kind, the metric that counts them, and their description.
const PARTITION_STATES: [(Kind, &str, &str); 3] = [
    (
        Kind::Offline,
        "seedlog_cluster_offline_partitions",
        "partitions without a leader",
    ),
    (
        Kind::UnderMinIsr,
        "seedlog_cluster_under_min_isr_partitions",
        "partitions below min.insync.replicas",
    ),
    (
        Kind::UnderReplicated,
        "seedlog_cluster_under_replicated_partitions",
        "partitions with a replica out of sync",
    ),
];

/// The other problems that a node's metrics count, in the form of [`PARTITION_STATES`].
const NODE_STATES: [(Kind, &str, &str); 5] = [
    (
        Kind::NotReady,
        "seedlog_broker_unresponsive_shards",
        "shards that do not respond",
    ),
    (
        Kind::BrokerDown,
        "seedlog_cluster_fenced_nodes",
        "fenced nodes",
    ),
    (
        Kind::DiskFull,
        "seedlog_disk_full",
        "full disks on this node",
    ),
    (
        Kind::Damaged,
        "seedlog_broker_faulty_replicas",
        "replicas with records that this node cannot read",
    ),
    (
        Kind::RemoteStore,
        "seedlog_remote_stalled_partitions",
        "partitions that this node cannot upload",
    ),
];

/// Asks every broker. Groups count from a lag of `least_lag` records on.
pub fn of_cluster(client: &mut Client, least_lag: i64) -> Result<Vec<Finding>, CommandError> {
    let outage = |client: &mut Client| cluster::problems(|it| client.call(it)).map(|it| it.outage);
    // Without a controller the metadata is stale, and anything else that it says may be false.
    if let Some(outage) = outage(client)? {
        return Ok(vec![Finding::new(Kind::NoController, outage)]);
    }
    client.brokers()?;
    let (quorum, targets) =
        match cluster::quorum(client).and_then(|it| Ok((it, cluster::targets(client)?))) {
            Err(error)
                if matches!(error.kind, ClientErrorKind::NoController)
                    || error.code() == ErrorCode::RequestTimedOut =>
            {
                let message = outage(client)?.unwrap_or_else(|| error.to_string());
                return Ok(vec![Finding::new(Kind::NoController, message)]);
            }
            other => other?,
        };
    let brokers = cluster::cluster(client)?.brokers;
    let (mut found, full) = of_nodes(client, &brokers, &quorum);
    let all = cluster::partitions(client)?;
    found.extend(of_partitions(&troubles(client, &all, &targets)?, &full));
    found.extend(one_replica(&all, brokers.len()));
    if quorum.voters.len() == 1 && brokers.len() >= DEFAULT_REPLICAS {
        let message = "the metadata has one voter; `seedlog cluster add-voter NODE` adds another";
        found.push(Finding::new(Kind::OneReplica, message.to_string()));
    }
    let lagging = if found.iter().any(|it| it.kind == Kind::NoController) {
        Err(NO_CONTROLLER.into())
    } else {
        lagging_groups(client, &all, least_lag)
    };
    found.extend(match lagging {
        Ok(groups) => Finding::about(
            Kind::GroupLag,
            &format!("groups that lag by {least_lag} records or more"),
            groups,
        ),
        Err(why) => Some(Finding::new(
            Kind::GroupLag,
            format!("the lag of groups is unknown: {why}"),
        )),
    });
    Ok(found)
}

/// Returns the problems of whole nodes, and the brokers whose disks are full.
fn of_nodes(
    client: &mut Client,
    brokers: &[DescribedBroker],
    quorum: &DescribedQuorum,
) -> (Vec<Finding>, BTreeSet<NodeId>) {
    let mut found = Vec::new();
    let mut full = BTreeSet::new();
    for broker in brokers {
        let name = format!(
            "broker {} ({}:{})",
            broker.node.0,
            broker.host.as_deref().unwrap_or_default(),
            broker.port
        );
        if broker.is_fenced {
            found.push(Finding::new(Kind::BrokerDown, format!("{name} is fenced")));
            continue;
        }
        match cluster::problems(|it| client.call_at(broker.node, it)) {
            Ok(problems) => {
                found.extend(
                    problems
                        .outage
                        .map(|it| Finding::new(Kind::NoController, it)),
                );
                found.extend(problems.has_remote_failure.then(|| {
                    let message = format!("{name} has failed to use the remote store within the last minute; its log says why");
                    Finding::new(Kind::RemoteStore, message)
                }));
                if problems.is_disk_full {
                    found.push(Finding::new(
                        Kind::DiskFull,
                        format!("the disk of {name} is full"),
                    ));
                    full.insert(broker.node);
                }
            }
            Err(error) => found.push(Finding::new(
                Kind::BrokerDown,
                format!("{name} does not respond: {error}"),
            )),
        }
    }
    let now = quorum
        .voters
        .iter()
        .map(|it| it.last_fetch_timestamp)
        .max()
        .unwrap_or(0);
    for voter in quorum
        .voters
        .iter()
        .filter(|it| now - it.last_fetch_timestamp > SILENT_MS)
    {
        if brokers.iter().all(|it| it.node != voter.node) {
            found.push(Finding::new(
                Kind::BrokerDown,
                format!("the controller does not hear voter {}", voter.node.0),
            ));
        }
    }
    (found, full)
}

/// Names the topics that one lost disk would destroy, although the cluster has other brokers.
fn one_replica(all: &Partitions, brokers: usize) -> Option<Finding> {
    let single = all
        .iter()
        .filter(|(_, it)| brokers > 1 && it.replicas.len() == 1);
    let topics = BTreeSet::from_iter(single.map(|(key, _)| key.topic.clone()));
    let factor = brokers.min(DEFAULT_REPLICAS);
    let message = format!(
        "topics with one replica; `seedlog cluster reassign TOPIC --replication-factor {factor}` adds more"
    );
    Finding::about(Kind::OneReplica, &message, Vec::from_iter(topics))
}

fn of_partitions(troubles: &[Unhealthy], full: &BTreeSet<NodeId>) -> Vec<Finding> {
    let named = |is_wanted: &dyn Fn(&Unhealthy) -> bool| {
        let partitions = troubles.iter().filter(|it| is_wanted(it));
        partitions.map(|it| it.key.to_string()).collect()
    };
    let states = PARTITION_STATES.iter().filter_map(|(kind, _, message)| {
        let partitions = named(&|it| it.kind == kind.name() && !it.is_adopting);
        Finding::about(*kind, message, partitions)
    });
    let states = states.chain(Finding::about(
        Kind::Offline,
        "partitions whose leaders must first read the remote store",
        named(&|it| it.is_adopting),
    ));
    let mut faults = BTreeMap::<_, Vec<String>>::new();
    for it in troubles {
        for (node, why) in &it.disk_faults {
            if is_unreadable(why) || !full.contains(node) {
                faults
                    .entry((*node, is_unreadable(why)))
                    .or_default()
                    .push(it.key.to_string());
            }
        }
    }
    let faults = faults
        .into_iter()
        .filter_map(|((NodeId(id), is_damaged), partitions)| {
            if is_damaged {
                Finding::about(
                    Kind::Damaged,
                    &format!("replicas with records that broker {id} cannot read"),
                    partitions,
                )
            } else {
                Finding::about(
                    Kind::DiskFull,
                    &format!(
                        "replicas that broker {id} cannot write, because its disk is full or fails"
                    ),
                    partitions,
                )
            }
        });
    states.chain(faults).collect()
}

/// Describes the groups with at least this lag, largest first. Topics with an offline partition do not count.
fn lagging_groups(
    client: &mut Client,
    all: &Partitions,
    least: i64,
) -> Result<Vec<String>, String> {
    let offline = all.iter().filter(|(_, it)| it.leader == NodeId::NONE);
    let offline = BTreeSet::from_iter(offline.map(|(key, _)| key.topic.as_str()));
    if offline.contains(OFFSETS_TOPIC) {
        return Err(format!("a partition of {OFFSETS_TOPIC} is offline"));
    }
    let committed = committed_offsets(client).map_err(|it| it.to_string())?;
    let topics = committed
        .values()
        .flat_map(|it| it.keys())
        .map(|it| it.topic.as_str());
    let ends = groups::ends(client, topics.filter(|it| !offline.contains(it)))
        .map_err(|it| it.to_string())?;
    let mut lags = Vec::from_iter(committed.iter().map(|(group, offsets)| {
        let lags = offsets
            .iter()
            .filter_map(|(key, offset)| Some(groups::lag(*offset, *ends.get(key)?)));
        (lags.fold(0, i64::saturating_add), group)
    }));
    lags.retain(|it| it.0 >= least);
    lags.sort_by_key(|it| std::cmp::Reverse(it.0));
    Ok(lags
        .iter()
        .map(|(lag, group)| format!("{group} ({lag})"))
        .collect())
}

/// The committed offsets of all groups. Each coordinator knows only its own.
fn committed_offsets(client: &mut Client) -> Result<BTreeMap<String, Offsets>, ClientError> {
    let (addresses, mut committed) = (client.brokers()?, BTreeMap::new());
    let mut ask = |coordinator: &mut Client| {
        let listed = groups::list(coordinator)?;
        let ids = |is_share| {
            let of_type = listed
                .iter()
                .filter(|it| (it.group_type == queues::SHARE) == is_share);
            Vec::from_iter(of_type.map(|it| it.group_id.clone()))
        };
        for some in ids(true).chunks(CHUNK_SIZE) {
            for (id, all) in queues::queues(coordinator, some, false)? {
                committed.insert(id, queues::progress(&all));
            }
        }
        ids(false).chunks(CHUNK_SIZE).try_for_each(|some| {
            groups::committed(coordinator, some).map(|it| committed.extend(it))
        })
    };
    match addresses[..] {
        [] => ask(client)?,
        _ => addresses
            .iter()
            .try_for_each(|it| ask(&mut Client::connect_quickly(it, client.security())?))?,
    }
    Ok(committed)
}

/// Asks one node at its metrics port. It knows the cluster's metadata, but only its own disk.
pub fn of_node(address: &str) -> Result<Vec<Finding>, ClientError> {
    let failed = |page: &str, kind| {
        let checks = page
            .lines()
            .filter_map(|it| it.strip_prefix("[-]")?.split_once(" failed: "));
        Vec::from_iter(checks.map(|(_, why)| Finding::new(kind, why)))
    };
    let mut found = failed(&http::get(address, "/readyz?verbose")?, Kind::NotReady);
    if !found.is_empty() {
        return Ok(found);
    }
    let page = http::get(address, "/metrics?detail=broker")?;
    let value = |name: &str| {
        page.lines().find_map(|it| {
            it.strip_prefix(name)?
                .strip_prefix(' ')?
                .parse::<i64>()
                .ok()
        })
    };
    match value("seedlog_quorum_leader") {
        Some(0..) => {}
        Some(_) => {
            let reason = failed(&http::get(address, "/readyz/in-sync")?, Kind::NoController).pop();
            found.push(reason.unwrap_or(Finding::new(Kind::NoController, NO_CONTROLLER)));
        }
        None => found.push(Finding::new(
            Kind::NotReady,
            format!("{address} serves none of Seedlog's metrics"),
        )),
    }
    for (kind, metric, message) in PARTITION_STATES.into_iter().chain(NODE_STATES) {
        let count = value(metric).filter(|it| *it > 0);
        found.extend(count.map(|count| Finding::new(kind, format!("{message} ({count})"))));
    }
    let has_peers = value("seedlog_cluster_nodes").is_some_and(|it| it > 1);
    let single = value("seedlog_cluster_one_replica_partitions").filter(|it| has_peers && *it > 0);
    found.extend(single.map(|count| {
        Finding::new(
            Kind::OneReplica,
            format!("partitions with one replica ({count})"),
        )
    }));
    Ok(found)
}
