//! `seedlog cluster reassign` and `seedlog cluster elect`.
//!
//! Both refuse a change that would leave only damaged copies of a partition, which the controller cannot detect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::{ArgGroup, Args};
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::{self, CHUNK_SIZE, Partitions, Selector, TopicPartition};
use seedlog_client::error::{ClientError, check_code, with_retries};
use seedlog_client::reassign::{Moves, request_elections, request_moves};
use seedlog_client::routing::Client;
use seedlog_client::topics::alter_configs;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::ThrottleKeys;
use serde_json::json;

use super::model::{self, Model, rate};
use crate::error::CommandError;
use crate::output::{Output, ids, print_json, print_line};

const NO_ELECTION: &str = "no election is needed";
/// The interval at which `--wait` polls.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("which").required(true).args(["partitions", "all"])))]
#[command(group(ArgGroup::new("where").required(true).multiple(true).args(["replicas", "replication_factor", "without", "cancel"])))]
pub struct Reassign {
    /// The topics or partitions to move.
    #[arg(value_name = "TOPIC[/PARTITION]")]
    partitions: Vec<Selector>,
    /// Move the partitions of all topics, including the internal ones.
    #[arg(long)]
    all: bool,
    /// Target brokers, preferred leader first, such as 3,1,2.
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["replication_factor", "without"])]
    replicas: Vec<i32>,
    /// Target number of replicas. Brokers are chosen by rack and load.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Move replicas off these brokers.
    #[arg(long, value_delimiter = ',', value_name = "BROKERS")]
    without: Vec<i32>,
    /// Cancel reassignments that are in progress. Also removes the throttle, unless other partitions are still moving.
    #[arg(long, conflicts_with_all = ["replicas", "replication_factor", "without", "throttle"])]
    cancel: bool,
    /// Limit the reassignment traffic of each broker, in bytes per second, such as 50MiB. The command waits for
    /// completion and then removes the throttle; run it again if it is interrupted.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    throttle: Option<u64>,
    /// Wait until the reassignment is complete.
    #[arg(long)]
    wait: bool,
}

/// Runs `cluster reassign`.
pub fn reassign(
    client: &mut Client,
    options: &Reassign,
    output: Output,
) -> Result<(), CommandError> {
    let print_line = |text: &str| output.print_line(text, json!({"message": text}));
    let all = cluster::partitions(client)?;
    let selected = cluster::select(all.clone(), &options.partitions)?;
    let moves = plan(client, options, &all, &selected)?;
    check_undamaged_replica_remains(client, &selected, &moves)?;
    if let Some(rate) = options.throttle {
        throttle(client, &selected, Some(rate))?;
    }
    if let Err(refusal) = begin(client, &moves, output) {
        match options.throttle {
            Some(_) if cluster::targets(client)?.is_empty() => throttle(client, &selected, None)?,
            Some(_) => print_line(
                "the throttle stays for those that move, until a reassign --throttle ends",
            )?,
            None => {}
        }
        return Err(refusal);
    }
    warn_of_single_replica(&options.replicas, &selected);
    // A throttle left by an interrupted command would slow down every replica that catches up. Kafka's tool removes it
    // too.
    if options.cancel && cluster::targets(client)?.is_empty() {
        throttle(client, &selected, None)?;
        print_line(
            "nothing moves, so any throttle of these topics and of all brokers is taken away",
        )?;
    }
    if !options.wait && options.throttle.is_none() {
        return print_line(&format!(
            "{} partitions are changed; `seedlog cluster status` lists those on their way",
            moves.len()
        ));
    }
    while with_retries(|| cluster::targets(client))?
        .keys()
        .any(|it| selected.contains_key(it))
    {
        std::thread::sleep(POLL_INTERVAL);
    }
    if options.throttle.is_some() {
        throttle(client, &selected, None)?;
    }
    arrived(client, &moves)?;
    print_line(match moves.len() {
        0 => "no partition had to be changed; all have arrived",
        _ => "all have arrived",
    })
}

/// `--replicas 3` is easily taken for three replicas.
fn warn_of_single_replica(replicas: &[i32], selected: &Partitions) {
    if let ([node], true) = (replicas, selected.values().any(|it| it.replicas.len() > 1)) {
        report_error(&format!(
            "warning: --replicas {node} leaves a single replica, on broker {node}; --replication-factor sets their number"
        ));
    }
}

/// Refuses a mistyped id, because the command would otherwise report a broker as empty that it has not drained.
fn check_known(client: &mut Client, nodes: &[i32], all: &Partitions) -> Result<(), CommandError> {
    let brokers = cluster::cluster(client)?.brokers;
    let holders = all.values().flat_map(|it| it.replicas.iter().copied());
    let known = BTreeSet::from_iter(brokers.iter().map(|it| it.node).chain(holders));
    // A node that is only a controller is no broker.
    let mut others = nodes.iter().filter(|it| !known.contains(&NodeId(**it)));
    others.try_for_each(|it| model::member(client, *it).map(drop))
}

/// Returns all partitions, or fails if one that has stopped moving is not at its target.
pub fn arrived(client: &mut Client, moves: &Moves) -> Result<Partitions, CommandError> {
    let now = cluster::partitions(client)?;
    match moves.iter().find(|(key, target)| {
        target.is_some() && now.get(key).map(|it| &it.replicas) != target.as_ref()
    }) {
        Some((key, _)) => Err(CommandError::failed(format!(
            "{key}: another command changed or cancelled the reassignment"
        ))),
        None => Ok(now),
    }
}

/// Refuses a move that would leave only damaged replicas. The controller knows which replicas are in sync, but not
/// which are readable.
fn check_undamaged_replica_remains(
    client: &mut Client,
    selected: &Partitions,
    moves: &Moves,
) -> Result<(), CommandError> {
    let mut shrinking = selected.clone();
    shrinking.retain(
        |key, it| matches!(moves.get(key), Some(Some(target)) if target.len() < it.replicas.len()),
    );
    for (key, disk_faults) in cluster::disk_faults(client, &shrinking) {
        let Some(Some(target)) = moves.get(&key) else {
            continue;
        };
        let it = &selected[&key];
        let is_damaged = |node: &NodeId| {
            disk_faults
                .iter()
                .any(|it| it.0 == *node && cluster::is_unreadable(&it.1))
        };
        // An added replica must copy the whole log before the move completes.
        let is_valid = |node: &NodeId| {
            !is_damaged(node) && (it.isr.contains(node) || !it.replicas.contains(node))
        };
        let is_at_stake = !target.iter().any(is_valid);
        if let Some((NodeId(node), why)) = disk_faults
            .iter()
            .find(|it| is_at_stake && target.contains(&it.0) && is_damaged(&it.0))
        {
            return Err(CommandError::failed(format!(
                "{key} would be left without an undamaged replica: broker {node} {why}; nothing \
                 was changed"
            )));
        }
    }
    Ok(())
}

fn plan(
    client: &mut Client,
    options: &Reassign,
    all: &Partitions,
    selected: &Partitions,
) -> Result<Moves, CommandError> {
    if options.cancel {
        return Ok(cluster::targets(client)?
            .into_keys()
            .filter(|it| selected.contains_key(it))
            .map(|it| (it, None))
            .collect());
    }
    check_known(client, &options.without, all)?;
    let brokers = model::brokers(client, &options.without)?;
    let mut model = Model::new(client, brokers, all, &BTreeMap::new())?;
    let partitions = model.partitions.iter().enumerate();
    let partitions = partitions.filter(|(_, it)| selected.contains_key(&it.0));
    let named = Vec::from_iter(options.replicas.iter().copied().map(NodeId));
    if !named.is_empty() {
        let changed = partitions.filter(|(_, it)| it.1.replicas != named);
        return Ok(changed
            .map(|(_, it)| (it.0.clone(), Some(named.clone())))
            .collect());
    }
    for (index, (key, it)) in partitions {
        let factor = options.replication_factor;
        let factor = factor.map_or(it.replicas.len(), usize::from);
        if !model.planner.place(index, factor) {
            return Err(CommandError::failed(format!(
                "{key}: too few brokers are up for {factor} replicas"
            )));
        }
    }
    let changes = model.planner.changes();
    let named =
        |(index, to): (usize, &[NodeId])| (model.partitions[index].0.clone(), Some(to.to_vec()));
    Ok(changes.map(named).collect())
}

/// Prints the result for one partition. An error becomes the command's `outcome`, and the other partitions continue.
fn print_result(
    outcome: &mut Result<(), CommandError>,
    key: &TopicPartition,
    result: Result<&str, ClientError>,
    output: Output,
) -> Result<(), CommandError> {
    let json =
        |field: &str, text: &str| json!({"topic": key.topic, "partition": key.index, field: text});
    match result.map_err(CommandError::from) {
        Ok(done) => output.print_line(&format!("{key}: {done}"), json("message", done)),
        Err(failure) if output == Output::Json => {
            let response = print_json(&json("error", &failure.to_string()));
            *outcome = Err(failure);
            response
        }
        Err(failure) => std::mem::replace(outcome, Err(failure))
            .or_else(|earlier| print_line(&earlier.to_string())),
    }
}

fn begin(client: &mut Client, moves: &Moves, output: Output) -> Result<(), CommandError> {
    let mut outcome = Ok(());
    request_moves(client, moves, |key, result| {
        let target = moves[key].as_ref();
        let done = target.map_or("cancelled".into(), |it| format!("to {}", ids(it)));
        print_result(&mut outcome, key, result.map(|()| &done[..]), output)
    })?;
    outcome
}

/// Sets the throttle rate for all brokers and for these partitions' topics, or removes it.
fn throttle(
    client: &mut Client,
    partitions: &Partitions,
    rate: Option<u64>,
) -> Result<(), ClientError> {
    let operation = rate.map_or(OPERATION_DELETE, |_| OPERATION_SET);
    let change = |name: &str, value| ConfigChange {
        name: name.into(),
        operation,
        value,
    };
    let rates = ThrottleKeys::BOTH.map(|it| change(it.rate, rate.map(|it| it.to_string())));
    alter_configs(client, &[None], &rates)?;
    let lists = ThrottleKeys::BOTH.map(|it| change(it.replicas, rate.map(|_| "*".into())));
    let topics = BTreeSet::from_iter(partitions.keys().map(|it| Some(&it.topic[..])));
    Vec::from_iter(topics)
        .chunks(CHUNK_SIZE)
        .try_for_each(|some| alter_configs(client, some, &lists))
}

/// Runs `cluster elect`.
pub fn elect(
    client: &mut Client,
    named: &[Selector],
    unclean: bool,
    output: Output,
) -> Result<(), CommandError> {
    let mut selected = cluster::select(cluster::partitions(client)?, named)?;
    let (election_type, done) = if unclean {
        selected.retain(|_, it| it.leader == NodeId::NONE);
        prefer_longest(client, &selected, output)?;
        (ELECTION_UNCLEAN, "it has a leader, and records may be lost")
    } else {
        selected.retain(|_, it| it.replicas.first() != Some(&it.leader));
        (ELECTION_PREFERRED, "its first replica leads")
    };
    let mut outcome = if selected.is_empty() {
        output.print_line(NO_ELECTION, json!({"message": NO_ELECTION}))
    } else {
        Ok(())
    };
    request_elections(
        client,
        &Vec::from_iter(selected.keys()),
        election_type,
        |key, error, why| {
            let result = match error {
                ErrorCode::ElectionNotNeeded => Ok(NO_ELECTION),
                error => check_code(error, &key.to_string(), why).map(|()| done),
            };
            print_result(&mut outcome, key, result, output)
        },
    )?;
    outcome
}

/// Reorders the replicas so that an unclean election picks the best log.
///
/// The controller elects the first replica that is up. That should be the one with the latest epoch and then the
/// longest log (KIP-966). A former leader's log may be longer, but its extra records were never acknowledged.
fn prefer_longest(
    client: &mut Client,
    partitions: &Partitions,
    output: Output,
) -> Result<(), CommandError> {
    let (targets, mut moves) = (cluster::targets(client)?, Moves::new());
    for (key, it) in partitions {
        let mut ends = Vec::new();
        for node in it
            .replicas
            .iter()
            .filter(|node| !it.offline_replicas.contains(node))
        {
            let response = with_retries(|| cluster::replica_status(client, *node, key))?;
            ends.push((
                *node,
                (response.epoch, response.end),
                response.disk_faults.filter(|it| cluster::is_unreadable(it)),
            ));
        }
        // In a tie, the first replica wins.
        let Some((longest, _, damage)) = ends.iter().rev().max_by_key(|it| (it.1, it.2.is_none()))
        else {
            // Otherwise a replica that starts meanwhile would be elected, whatever it holds.
            return Err(CommandError::failed(format!(
                "{key}: no replica is up; start one, or name only the other partitions"
            )));
        };
        if let Some(why) = damage.as_ref().filter(|_| ends.len() > 1) {
            return Err(CommandError::failed(format!(
                "{key}: broker {} has the longest log but {why}, and the other replicas would \
                 delete their copies; wait for its repair, or stop it",
                longest.0
            )));
        }
        if targets.contains_key(key) {
            let (first, longest) = (ends[0].0.0, longest.0);
            if first != longest {
                return Err(CommandError::failed(format!(
                    "{key} is being reassigned, so broker {first} would be elected although \
                     broker {longest} has a longer log; stop broker {first} first"
                )));
            }
        } else if it.replicas[0] != *longest {
            // It also goes before replicas that are down, because one of them may be about to start with an empty log.
            let mut replicas = it.replicas.clone();
            replicas.sort_by_key(|it| it != longest);
            moves.insert(key.clone(), Some(replicas));
        }
    }
    begin(client, &moves, output)
}
