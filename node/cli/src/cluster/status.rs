//! `seedlog cluster status`: prints the brokers, the controller and every unhealthy partition.
//!
//! Without a controller, it prints the last metadata of the broker that it is connected to.

use std::collections::BTreeMap;

use seedlog_base::logging::writer::report_error;
use seedlog_client::archives::adopting_partitions;
use seedlog_client::cluster::{self, Partitions, ReassignmentTarget, TopicPartition};
use seedlog_client::routing::Client;
use seedlog_client::trouble::{self, KINDS, Loss};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{ARCHIVE_ADOPTING, FEATURE};
use seedlog_core::metadata::DATA_LOSS;
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::output::{Output, ids, json_ids, print_json, print_line};

/// On a terminal, a list of partitions has at most this many.
const SHOWN_MAX: usize = 20;

/// A partition's leader and replicas, as text.
pub fn partition_line(key: &TopicPartition, it: &DescribedPartition) -> String {
    let elr = it.elr.as_deref().filter(|it| !it.is_empty());
    let elr = elr.map_or(String::new(), |it| format!(" elr={}", ids(it)));
    let (leader, epoch) = (it.leader.0, it.leader_epoch);
    let (replicas, isr) = (ids(&it.replicas), ids(&it.isr));
    format!("{key}  leader={leader} epoch={epoch} replicas={replicas} isr={isr}{elr}")
}

/// A partition's leader and replicas, as JSON.
pub fn partition_json(key: &TopicPartition, it: &DescribedPartition) -> Value {
    json!({
        "topic": key.topic,
        "partition": key.index,
        "leader": Some(it.leader.0).filter(|it| *it >= 0),
        "epoch": it.leader_epoch,
        "replicas": json_ids(&it.replicas),
        "isr": json_ids(&it.isr),
        "elr": json_ids(it.elr.as_deref().unwrap_or_default()),
    })
}

/// A partition that is unhealthy or being reassigned.
pub struct Unhealthy {
    pub kind: &'static str,
    pub key: TopicPartition,
    /// The target replicas of its reassignment.
    target: Option<Vec<NodeId>>,
    /// Replicas with a disk fault, and the fault.
    pub disk_faults: Vec<(NodeId, String)>,
    /// It has a leader, which must first read the remote store.
    pub is_adopting: bool,
}

struct Status {
    cluster: DescribeClusterResponse,
    level: Option<i16>,
    quorum: Option<DescribedQuorum>,
    all: Partitions,
    troubles: Vec<Unhealthy>,
    losses: Vec<Loss>,
}

/// Runs `cluster status`.
pub fn status(client: &mut Client, output: Output) -> Result<(), CommandError> {
    let (cluster, all) = (cluster::cluster(client)?, cluster::partitions(client)?);
    // A controller that has just lost its majority still describes the quorum, but handles no other request.
    let (quorum, targets, outcome) =
        match cluster::quorum(client).and_then(|it| Ok((it, cluster::targets(client)?))) {
            Ok((quorum, targets)) => (Some(quorum), targets, Ok(())),
            Err(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => {
                return Err(error.into());
            }
            Err(error) => (None, BTreeMap::new(), Err(error.into())),
        };
    let status = Status {
        cluster,
        level: client.level_of(FEATURE),
        quorum,
        troubles: troubles(client, &all, &targets)?,
        losses: trouble::losses(&cluster::config(client, &all, DATA_LOSS)?),
        all,
    };
    match output {
        Output::Json => print_json(&status.json())?,
        _ => status.print_line(output)?,
    }
    if outcome.is_ok() {
        warn_of_full_disks(client, &status.brokers(false));
    }
    outcome
}

/// A partition shows a full disk only after one of its writes has failed.
fn warn_of_full_disks(client: &mut Client, brokers: &[NodeId]) {
    for &node in brokers {
        if cluster::problems(|it| client.call_at(node, it)).is_ok_and(|it| it.is_disk_full) {
            report_error(&format!("warning: the disk of broker {} is full", node.0));
        }
    }
}

/// The partitions that are unhealthy or being reassigned, each with the worst of [`KINDS`] that applies.
pub fn troubles(
    client: &mut Client,
    all: &Partitions,
    targets: &BTreeMap<TopicPartition, ReassignmentTarget>,
) -> Result<Vec<Unhealthy>, CommandError> {
    let min_isrs = cluster::config(client, all, "min.insync.replicas")?;
    let adopting = adopting_partitions(&cluster::config(client, all, ARCHIVE_ADOPTING)?);
    let mut disk_faults = cluster::disk_faults(client, all);
    let troubles = all.iter().filter_map(|(key, it)| {
        let target = targets.get(key);
        let is_adopting = it.leader != NodeId::NONE && adopting.contains(key);
        let kind = trouble::kind(
            it,
            min_isrs.get(&key.topic),
            target,
            disk_faults.contains_key(key),
            is_adopting,
        )?;
        Some(Unhealthy {
            kind,
            key: key.clone(),
            target: target.map(|it| it.replicas.clone()),
            disk_faults: disk_faults.remove(key).unwrap_or_default(),
            is_adopting,
        })
    });
    Ok(troubles.collect())
}

fn voters(quorum: &DescribedQuorum) -> Vec<NodeId> {
    quorum.voters.iter().map(|it| it.node).collect()
}

impl Status {
    fn brokers(&self, is_fenced: bool) -> Vec<NodeId> {
        let brokers = self.cluster.brokers.iter();
        brokers
            .filter(|it| it.is_fenced == is_fenced)
            .map(|it| it.node)
            .collect()
    }

    fn print_line(&self, output: Output) -> Result<(), CommandError> {
        if self.quorum.is_none() {
            print_line("There is no controller. What follows is what one broker last knew.")?;
        }
        let level = self
            .level
            .map_or(String::new(), |it| format!("  {FEATURE}={it}"));
        print_line(&format!("cluster     {}{level}", self.cluster.cluster_id))?;
        let (up, fenced) = (self.brokers(false), self.brokers(true));
        let brokers = if output == Output::Terminal {
            let named = |nodes: &[NodeId]| match nodes {
                [] => String::new(),
                [one] => format!(" (id {})", one.0),
                _ => format!(" (ids {})", ids(nodes)),
            };
            let mut text = format!(
                "{} of {} up{}",
                up.len(),
                up.len() + fenced.len(),
                named(&up)
            );
            if !fenced.is_empty() {
                text += &format!(", {} fenced{}", fenced.len(), named(&fenced));
            }
            text
        } else {
            format!("up={} fenced={}", ids(&up), ids(&fenced))
        };
        print_line(&format!("brokers     {brokers}"))?;
        if let Some(it) = &self.quorum {
            let (leader, epoch, voters) = (it.leader.0, it.leader_epoch, ids(&voters(it)));
            let word = if output == Output::Terminal {
                "node "
            } else {
                ""
            };
            print_line(&format!(
                "controller  {word}{leader}  epoch={epoch} committed={} voters={voters}",
                it.high_watermark
            ))?;
        }
        self.print_partitions(output)
    }

    fn print_partitions(&self, output: Output) -> Result<(), CommandError> {
        let (count, troubled) = (self.all.len(), self.troubles.len());
        let mut totals = format!("{} of {count} are as they should be", count - troubled);
        let (mut troubles, mut most) = (Vec::from_iter(&self.troubles), usize::MAX);
        if output == Output::Terminal {
            for kind in KINDS {
                if let of_kind @ 1.. = troubles.iter().filter(|it| it.kind == kind).count() {
                    totals += &format!(", {of_kind} {kind}");
                }
            }
            troubles.sort_by_key(|it| KINDS.iter().position(|kind| *kind == it.kind));
            most = SHOWN_MAX;
        }
        let print_rest = |count: usize| match count.saturating_sub(most) {
            0 => Ok(()),
            more => print_line(&format!(
                "  and {more} more; a pipe or -o json gets them all"
            )),
        };
        print_line(&format!("partitions  {totals}"))?;
        for it in troubles.iter().take(most) {
            let target =
                (it.target.as_ref()).map_or(String::new(), |it| format!(" target={}", ids(it)));
            print_line(&format!(
                "  {:16}  {}{target}",
                it.kind,
                partition_line(&it.key, &self.all[&it.key])
            ))?;
            for (node, why) in &it.disk_faults {
                print_line(&format!("{:20}broker {} {why}", "", node.0))?;
            }
        }
        print_rest(troubled)?;
        for Loss { key, broker, epoch } in self.losses.iter().take(most) {
            print_line(&format!(
                "data loss   {key}: broker {broker} was elected uncleanly, in epoch {epoch}"
            ))?;
        }
        print_rest(self.losses.len())
    }

    fn json(&self) -> Value {
        let controller = self.quorum.as_ref().map(|it| {
            json!({"id": it.leader.0, "epoch": it.leader_epoch, "committed": it.high_watermark, "voters": json_ids(&voters(it))})
        });
        let troubles = self.troubles.iter().map(|it| {
            let mut object = partition_json(&it.key, &self.all[&it.key]);
            object["trouble"] = it.kind.into();
            object["target"] = it.target.as_deref().map(json_ids).into();
            object["disk_troubles"] = (it.disk_faults.iter())
                .map(|(node, why)| json!({"broker": node.0, "why": why}))
                .collect();
            object
        });
        let losses = self.losses.iter().map(|it| {
            json!({"topic": it.key.topic, "partition": it.key.index, "broker": it.broker, "epoch": it.epoch})
        });
        json!({
            "cluster_id": self.cluster.cluster_id,
            "feature_level": self.level,
            "brokers": {"up": json_ids(&self.brokers(false)), "fenced": json_ids(&self.brokers(true))},
            "controller": controller,
            "partitions": self.all.len(),
            "troubles": Value::from_iter(troubles),
            "data_losses": Value::from_iter(losses),
        })
    }
}
