//! `seedlog cluster decommission`: marks a node, and watches while the controller drains and removes it.

use std::io::{self, IsTerminal};
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use seedlog_client::cluster::{self, Partitions, address_of};
use seedlog_client::error::{ClientError, with_retries};
use seedlog_client::routing::Client;
use seedlog_client::topics::{alter_configs, alter_resource, set_config, validate_resource};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::balancing::{DECOMMISSIONING, REBALANCE_RATE};
use serde_json::json;

use super::model::{self, rate};
use super::obstacles::{Obstacles, awaited_broker, awaited_voter, of_drain};
use super::rebalance::delete;
use crate::confirmation::confirm;
use crate::error::CommandError;
use crate::output::{Output, bar_of, ids};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A vote moves within this many polls, unless the controller has nobody to promote.
const VOTE_POLLS: u32 = 10;

#[derive(Args, Debug)]
pub struct Decommission {
    /// Node id.
    pub node: i32,
    /// Limit the traffic of each broker for moves, in bytes per second. The cluster keeps the value. Without one, the
    /// controller uses 100MiB.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    throttle: Option<u64>,
    /// Return at once. The controller goes on without the command.
    #[arg(long)]
    no_wait: bool,
    /// Keep the node after all. The moves that have begun go on.
    #[arg(long, conflicts_with_all = ["throttle", "no_wait"])]
    cancel: bool,
    /// Do not ask for confirmation. The command asks only on a terminal.
    #[arg(long)]
    yes: bool,
}

/// Runs `cluster decommission` for a node that the controller knows.
pub fn decommission(
    client: &mut Client,
    options: &Decommission,
    output: Output,
) -> Result<(), CommandError> {
    let (node, id) = (NodeId(options.node), options.node);
    let say = |text: &str| output.print_line(text, json!({"message": text}));
    if options.cancel {
        alter_resource(
            client,
            RESOURCE_BROKER,
            &node.0.to_string(),
            vec![delete(DECOMMISSIONING)],
        )?;
        return say(&format!("node {id} stays in the cluster"));
    }
    check_space(client, node)?;
    if !options.yes
        && output == Output::Terminal
        && io::stdin().is_terminal()
        && io::stderr().is_terminal()
    {
        let question = format!(
            "Node {id} loses its replicas, and its data directory can never join again. Type its id to go on: "
        );
        confirm(&question, &id.to_string())?;
    }
    let mark = vec![set_config(DECOMMISSIONING, true)];
    if let Some(rate) = options.throttle {
        // The cluster keeps the rate, so it must not be set for a node that may not go.
        validate_resource(client, RESOURCE_BROKER, &id.to_string(), mark.clone())?;
        alter_configs(client, &[None], &[set_config(REBALANCE_RATE, rate)])?;
    }
    alter_resource(client, RESOURCE_BROKER, &node.0.to_string(), mark)?;
    say(&format!(
        "node {id} is being decommissioned; the controller goes on if this command ends"
    ))?;
    if options.no_wait {
        return Ok(());
    }
    let voters = wait(client, node)?;
    say(&format!(
        "node {id} is decommissioned, and its process ends; the voters are {}",
        ids(&voters)
    ))
}

/// Refuses a drain for which the other brokers together have too little space.
fn check_space(client: &mut Client, node: NodeId) -> Result<(), CommandError> {
    let others = model::brokers(client, &[node.0])?;
    let disks = model::disks(client, &others)?;
    let all = cluster::partitions(client)?;
    let own = model::disk(client, node).unwrap_or_default();
    let held = all.iter().filter(|it| it.1.replicas.contains(&node));
    let size = |key| {
        disks
            .values()
            .chain([&own])
            .filter_map(|it| it.sizes.get(key))
            .max()
    };
    let needed: u64 = held.filter_map(|it| size(it.0)).sum();
    let free: Option<u64> = disks.values().map(|it| it.free_bytes).sum();
    match free.filter(|it| *it < needed && !disks.is_empty()) {
        Some(free) => Err(CommandError::failed(format!(
            "node {} holds {}, and the other brokers have only {} free; nothing was changed",
            node.0,
            ByteSize(needed),
            ByteSize(free)
        ))),
        None => Ok(()),
    }
}

/// Whether the node is marked, and then the quorum and all partitions. In this order, a node that has lost its mark and is
/// still in the quorum has been kept.
fn look(
    client: &mut Client,
    node: NodeId,
) -> Result<(bool, DescribedQuorum, Partitions), ClientError> {
    let is_marked = model::decommissioning(client)?.contains(&node);
    Ok((
        is_marked,
        cluster::quorum(client)?,
        cluster::partitions(client)?,
    ))
}

/// Waits until the controller no longer knows the node. Returns the voters then.
fn wait(client: &mut Client, node: NodeId) -> Result<Vec<NodeId>, CommandError> {
    let bar = bar_of(0, "{wide_bar} {pos} of {len} replicas moved, {eta} left");
    let (mut was_marked, mut drained_polls, mut obstacles) = (false, 0, Obstacles::default());
    let brokers = cluster::cluster(client)?.brokers.into_iter();
    let others = Vec::from_iter(
        brokers
            .filter(|it| it.node != node)
            .map(|it| address_of(&it)),
    );
    loop {
        // The controller may change, and the broker that this command asks may be the one that goes.
        let (is_marked, quorum, mut left) = with_retries(|| {
            look(client, node).map_err(|error| {
                if let Some(Ok(other)) = error
                    .is_unreachable()
                    .then(|| Client::connect(&others.join(","), client.security()))
                {
                    *client = other;
                }
                error.retriable()
            })
        })?;
        let mut nodes = quorum.voters.iter().chain(&quorum.observers);
        if nodes.all(|it| it.node != node) {
            return Ok(quorum.voters.iter().map(|it| it.node).collect());
        }
        if was_marked && !is_marked {
            return Err(CommandError::failed(
                "another command has cancelled the decommissioning",
            ));
        }
        was_marked = is_marked;
        left.retain(|_, it| it.replicas.contains(&node));
        let total = bar.length().unwrap_or(0).max(left.len() as u64);
        bar.set_length(total);
        bar.set_position(total - left.len() as u64);
        // Another look follows, so a failed one costs nothing.
        let brokers = model::brokers(client, &[]).unwrap_or_default();
        let targets = cluster::targets(client).unwrap_or_default();
        let obstacle = of_drain(&left, &brokers).or_else(|| awaited_broker(&targets, &brokers));
        drained_polls = if left.is_empty() {
            drained_polls + 1
        } else {
            0
        };
        let needs_voter = awaited_voter(&quorum, node).filter(|_| drained_polls > VOTE_POLLS);
        obstacles.report(&bar, obstacle.or(needs_voter));
        std::thread::sleep(POLL_INTERVAL);
    }
}
