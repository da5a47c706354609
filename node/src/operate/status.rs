//! `cluster status` and `cluster members`. Without a controller `status` tells what the broker that it asks last knew.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::metadata::{DATA_LOSS, FEATURE};

use super::asking::{self, Key, Named, Partitions, Target};
use crate::blocking::Failure;
use crate::commands::{ids, say};
use crate::routing::Client;

fn line(key: &Key, it: &DescribedPartition) -> String {
    let elr = it
        .elr
        .as_deref()
        .filter(|it| !it.is_empty())
        .map(|it| format!(" elr={}", ids(it)));
    let (leader, epoch, replicas, isr) = (
        it.leader.0,
        it.leader_epoch,
        ids(&it.replicas),
        ids(&it.isr),
    );
    format!(
        "{key}  leader={leader} epoch={epoch} replicas={replicas} isr={isr}{}",
        elr.unwrap_or_default()
    )
}

/// `cluster status`
pub fn status(client: &mut Client) -> Result<(), Failure> {
    let (cluster, all) = (asking::cluster(client)?, asking::partitions(client)?);
    // A controller that has only just lost its majority still describes the quorum, and answers nothing else.
    let quorum = asking::quorum(client).and_then(|it| Ok((it, asking::targets(client)?)));
    if quorum.is_err() {
        say("There is no controller. What follows is what one broker last knew.")?;
    }
    let level = client
        .level_of(FEATURE)
        .map(|it| format!("  {FEATURE}={it}"));
    say(&format!(
        "cluster     {}{}",
        cluster.cluster_id,
        level.unwrap_or_default()
    ))?;
    let brokers = |is_fenced| {
        ids(&Vec::from_iter(
            cluster
                .brokers
                .iter()
                .filter(|it| it.is_fenced == is_fenced)
                .map(|it| it.node),
        ))
    };
    say(&format!(
        "brokers     up={} fenced={}",
        brokers(false),
        brokers(true)
    ))?;
    if let Ok((it, _)) = &quorum {
        let voters = ids(&Vec::from_iter(it.voters.iter().map(|it| it.node)));
        say(&format!(
            "controller  {}  epoch={} committed={} voters={voters}",
            it.leader.0, it.leader_epoch, it.high_watermark
        ))?;
    }
    tell_troubles(
        client,
        &all,
        quorum.as_ref().map_or(&BTreeMap::new(), |it| &it.1),
    )?;
    tell_losses(client, &all)?;
    quorum.map(drop)
}

fn tell_troubles(
    client: &mut Client,
    all: &Partitions,
    targets: &BTreeMap<Key, Target>,
) -> Result<(), Failure> {
    let min_isrs = asking::config(client, all, "min.insync.replicas")?;
    let unfit = asking::unfit(client, all);
    let trouble = |key: &Key, it: &DescribedPartition| {
        let min_isr = min_isrs
            .get(&key.topic)
            .and_then(|it| it.parse().ok())
            .unwrap_or(1);
        let replicas = it
            .replicas
            .len()
            .saturating_sub(targets.get(key).map_or(0, |it| it.adding));
        match it.isr.len() {
            _ if it.leader == NodeId::NONE => Some("offline"),
            isr if isr < replicas.min(min_isr) => Some("under-min-isr"),
            isr if isr < replicas => Some("under-replicated"),
            _ if unfit.contains_key(key) => Some("disk-trouble"),
            _ => targets.get(key).map(|_| "reassigning"),
        }
    };
    let troubled = Vec::from_iter(
        all.iter()
            .filter_map(|(key, it)| Some((trouble(key, it)?, key, it))),
    );
    say(&format!(
        "partitions  {} of {} are as they should be",
        all.len() - troubled.len(),
        all.len()
    ))?;
    for (trouble, key, it) in troubled {
        let target = targets
            .get(key)
            .map(|it| format!(" target={}", ids(&it.replicas)));
        say(&format!(
            "  {trouble:16}  {}{}",
            line(key, it),
            target.unwrap_or_default()
        ))?;
        for (node, why) in unfit.get(key).into_iter().flatten() {
            say(&format!("{:20}broker {} {why}", "", node.0))?;
        }
    }
    Ok(())
}

fn tell_losses(client: &mut Client, all: &Partitions) -> Result<(), Failure> {
    for (topic, losses) in asking::config(client, all, DATA_LOSS)? {
        for loss in losses.split(',') {
            if let [index, node, epoch] = Vec::from_iter(loss.split(':'))[..] {
                say(&format!("data loss   {topic}/{index}: broker {node} was elected uncleanly, in epoch {epoch}"))?;
            }
        }
    }
    Ok(())
}

/// `cluster status --why`
pub fn why(client: &mut Client, named: &Named) -> Result<(), Failure> {
    for (key, partition) in
        &asking::chosen(asking::partitions(client)?, std::slice::from_ref(named))?
    {
        say(&line(key, partition))?;
        let mut reasons = match (partition.leader.0, partition.elr.as_deref().unwrap_or_default()) {
            (..0, []) => "no replica is sure to hold all that was committed; see `seedlog cluster elect --unclean`".into(),
            (..0, elr) => format!("no broker is up that holds all that was committed: start one of {}", ids(elr)),
            (leader, _) => format!("broker {leader} does not answer as the leader"),
        };
        for node in &partition.replicas {
            let is_up = !partition.offline_replicas.contains(node);
            let told = match is_up.then(|| asking::standing(client, *node, key)) {
                None => "fenced".into(),
                Some(Err(failure)) => failure.text,
                Some(Ok(it)) => {
                    reasons = it
                        .held_back_by
                        .filter(|_| *node == partition.leader)
                        .unwrap_or(reasons);
                    let unfit = it
                        .unfit
                        .map(|why| format!(", and {why}"))
                        .unwrap_or_default();
                    format!(
                        "high-watermark={} synced={} end={}{unfit}",
                        it.high_watermark, it.synced, it.end
                    )
                }
            };
            say(&format!("  broker {}  {told}", node.0))?;
        }
        if reasons.is_empty() {
            say("  all that was appended is committed")?;
        }
        reasons
            .lines()
            .try_for_each(|it| say(&format!("  held back: {it}")))?;
    }
    Ok(())
}

/// `cluster members`
pub fn members(client: &mut Client) -> Result<(), Failure> {
    let (quorum, brokers, all) = (
        asking::quorum(client)?,
        asking::cluster(client)?.brokers,
        asking::partitions(client)?,
    );
    let voters = quorum.voters.iter().map(|it| {
        (
            it,
            if it.node == quorum.leader {
                "controller"
            } else {
                "voter"
            },
        )
    });
    for (member, role) in voters.chain(quorum.observers.iter().map(|it| (it, "observer"))) {
        let node = member.node;
        let lag = match member.log_end_offset {
            ..0 => "?".into(),
            end => (quorum.high_watermark - end).max(0).to_string(),
        };
        let broker = brokers.iter().find(|it| it.node == node).map(|it| {
            let replicas = all
                .values()
                .filter(|it| it.replicas.contains(&node))
                .count();
            let leads = all.values().filter(|it| it.leader == node).count();
            let (state, host) = (
                if it.is_fenced { "fenced" } else { "up" },
                it.host.as_deref().unwrap_or_default(),
            );
            let rack = it
                .rack
                .as_ref()
                .map(|it| format!(" rack={it}"))
                .unwrap_or_default();
            format!(
                "\t{state}\t{host}:{}\treplicas={replicas} leads={leads}{rack}",
                it.port
            )
        });
        say(&format!(
            "{}\t{role:10}\tlag={lag}{}",
            node.0,
            broker.unwrap_or_default()
        ))?;
    }
    Ok(())
}
