//! `seedlog cluster`: shows the cluster's state, changes its configs, voters and feature level, and moves partitions.

pub mod config;
mod decommission;
mod findings;
mod health;
mod members;
mod model;
mod obstacles;
mod reassign;
mod rebalance;
mod stable_offset;
mod status;
mod why;

use clap::{Args, Subcommand};
use seedlog_client::cluster::{Selector, TIMEOUT_MS};
use seedlog_client::error::{ClientError, check_code};
use seedlog_client::routing::Client;
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{FEATURE, LEVEL};
use serde_json::json;

use crate::error::CommandError;
use crate::output::OutputFlags;
use crate::target::Target;
use model::member;

#[derive(Args, Debug)]
pub struct Cluster {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: OutputFlags,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the controller, the brokers, and every partition that is unhealthy or being reassigned.
    Status {
        /// Explain what holds back the high watermark and the last stable offset of a partition, or of every partition of a topic.
        #[arg(long, value_name = "TOPIC[/PARTITION]")]
        why: Option<Selector>,
    },
    /// Exit with 1 while a broker or partition is offline, an ISR is too small, or a disk is full or damaged.
    Health(health::Health),
    /// List voters and observers, with their metadata lag.
    Members,
    /// Show and change the configs of the cluster's brokers.
    #[command(subcommand)]
    Config(config::Config),
    /// Promote an observer to a voter.
    AddVoter {
        /// Node id.
        node: i32,
    },
    /// Demote a voter to an observer.
    RemoveVoter {
        /// Node id.
        node: i32,
    },
    /// Remove a stopped node from the cluster. It must not be a voter or hold replicas.
    Unregister {
        /// Node id.
        node: i32,
    },
    /// Move partitions to other brokers, or change their replication factor.
    Reassign(reassign::Reassign),
    /// Move as few replicas as it takes to even out the brokers' replicas, bytes and leaders. Shows the plan first.
    Rebalance(rebalance::Rebalance),
    /// Take a node out of the cluster for good: move its replicas away, remove its vote, and unregister it.
    Decommission(decommission::Decommission),
    /// Elect the preferred leader of each partition, if that replica is in sync.
    Elect {
        /// Topics or partitions. The default is all.
        #[arg(value_name = "TOPIC[/PARTITION]", group = "which")]
        partitions: Vec<Selector>,
        /// For partitions without a leader, elect the live replica with the longest log. Acknowledged records that it
        /// lacks are lost permanently, because all other replicas delete their logs.
        #[arg(long, requires = "which")]
        unclean: bool,
        /// All partitions. --unclean needs this said.
        #[arg(long, group = "which")]
        all: bool,
    },
    /// Raise the feature level. All nodes must run a build that supports it.
    Upgrade {
        /// Target feature level.
        #[arg(long, default_value_t = LEVEL)]
        to: i16,
    },
    /// Lower the feature level, so that an older build can run again.
    Downgrade {
        /// Target feature level.
        #[arg(long)]
        to: i16,
    },
}

/// Runs a `cluster` subcommand.
pub fn run(options: &Cluster) -> Result<(), CommandError> {
    let output = options.printing.output();
    if let Command::Health(flags) = &options.command {
        return health::health(&options.target, flags, output);
    }
    let client = &mut options.target.connect().map_err(health::closed_port)?;
    client.brokers()?;
    let of_node = |request, node, done: &str| (request, format!("node {node}"), done.to_string());
    let (request, what, done) = match &options.command {
        Command::Status { why: None } => return status::status(client, output),
        Command::Status { why: Some(named) } => return why::why(client, named, output),
        Command::Health(_) => unreachable!("it connects by itself"),
        Command::Members => return members::members(client, output),
        Command::Config(command) => return config::run(client, command, output),
        Command::Reassign(options) => return reassign::reassign(client, options, output),
        Command::Rebalance(options) => return rebalance::rebalance(client, options, output),
        Command::Decommission(options) => {
            member(client, options.node)?;
            return decommission::decommission(client, options, output);
        }
        Command::Elect {
            partitions,
            unclean,
            ..
        } => return reassign::elect(client, partitions, *unclean, output),
        Command::AddVoter { node: id } => {
            of_node(add_voter(member(client, *id)?), id, "is a voter")
        }
        Command::RemoveVoter { node: id } => of_node(
            remove_voter(member(client, *id)?),
            id,
            "is no voter any more",
        ),
        Command::Unregister { node } => of_node(
            Request::UnregisterBroker(UnregisterBrokerRequest {
                node: NodeId(*node),
            }),
            node,
            "is unregistered",
        ),
        Command::Upgrade { to } => level(*to, 1),
        Command::Downgrade { to } => level(*to, 2),
    };
    change(client, &request, &what)?;
    let text = format!("{what} {done}");
    output.print_line(&text, json!({"message": text}))
}

fn add_voter(member: QuorumReplica) -> Request {
    Request::AddRaftVoter(AddRaftVoterRequest {
        timeout_ms: TIMEOUT_MS,
        node: member.node,
        directory: member.directory,
        ..Default::default()
    })
}

fn remove_voter(member: QuorumReplica) -> Request {
    Request::RemoveRaftVoter(RemoveRaftVoterRequest {
        cluster_id: None,
        node: member.node,
        directory: member.directory,
    })
}

/// The request for a feature level, its subject, and what to say when it is done.
fn level(level: i16, upgrade_type: i8) -> (Request, String, String) {
    let update = FeatureUpdate {
        feature: FEATURE.into(),
        level,
        upgrade_type,
        allow_downgrade: upgrade_type > 1,
    };
    let request = Request::UpdateFeatures(UpdateFeaturesRequest {
        timeout_ms: TIMEOUT_MS,
        updates: vec![update],
        validate_only: false,
    });
    (request, FEATURE.to_string(), format!("is {level}"))
}

fn change(client: &mut Client, request: &Request, what: &str) -> Result<(), ClientError> {
    let (error, why) = match client.call(request)? {
        Response::AddRaftVoter(it) => (it.error, it.error_message),
        Response::RemoveRaftVoter(it) => (it.error, it.error_message),
        Response::UnregisterBroker(it) => (it.error, it.error_message),
        Response::UpdateFeatures(it) => (it.error, it.error_message),
        other => return Err(ClientError::unexpected(&other)),
    };
    check_code(error, what, why.as_deref())
}
