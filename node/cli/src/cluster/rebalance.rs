//! `seedlog cluster rebalance`: plans the moves that even out the brokers, shows them, and carries them out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, ValueEnum};
use seedlog_base::config::units;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::{self, Disk, Partitions, TopicPartition};
use seedlog_client::error::{check_code, with_retries};
use seedlog_client::reassign::{Moves, request_elections, request_moves};
use seedlog_client::routing::Client;
use seedlog_client::topics::{alter_configs, set_config};
use seedlog_core::api::{ConfigChange, ELECTION_PREFERRED, OPERATION_DELETE};
use seedlog_core::balance::{Broker, BrokerState, Load};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::balancing::*;
use serde_json::{Value, json};

use super::model::{self, Model, rate};
use super::obstacles::{Obstacles, awaited_broker};
use super::reassign;
use crate::error::CommandError;
use crate::output::{Output, bar_of, ids, json_ids, print_json, print_line, print_table};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A terminal shows this many moves. A pipe gets all.
const SHOWN_MAX: usize = 20;

#[derive(Args, Debug)]
pub struct Rebalance {
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Limit the traffic of each broker for moves, in bytes per second. The cluster keeps the value. Without one, this
    /// command uses 100MiB.
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    throttle: Option<u64>,
    /// Let the controller keep the cluster balanced by itself, or stop that and delete the delay and the throttle. The
    /// command then moves nothing itself.
    #[arg(long, conflicts_with = "dry_run")]
    auto: Option<Switch>,
    /// With --auto: how long a broker must be down before its replicas are replaced, such as 30m. The default is 15m.
    #[arg(long, value_name = "TIME", requires = "auto")]
    auto_delay: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

/// The change that deletes a config.
pub fn delete(name: &str) -> ConfigChange {
    ConfigChange {
        name: name.into(),
        operation: OPERATION_DELETE,
        value: None,
    }
}

/// One partition's part of a plan.
struct Move {
    key: TopicPartition,
    from: Vec<NodeId>,
    to: Vec<NodeId>,
    /// The size of one replica.
    bytes: u64,
}

impl Move {
    fn added(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.to.iter().copied().filter(|it| !self.from.contains(it))
    }

    fn copied_bytes(&self) -> u64 {
        self.bytes * self.added().count() as u64
    }
}

struct Plan {
    brokers: Vec<Broker>,
    before: BTreeMap<NodeId, Load>,
    after: BTreeMap<NodeId, Load>,
    moves: Vec<Move>,
    /// The partitions that stay where they are, because a replica is out of sync or they are moving already.
    unsettled: usize,
    disks: BTreeMap<NodeId, Disk>,
}

/// Runs `cluster rebalance`.
pub fn rebalance(
    client: &mut Client,
    options: &Rebalance,
    output: Output,
) -> Result<(), CommandError> {
    let say = |text: &str| output.print_line(text, json!({"message": text}));
    if let Some(switch) = options.auto {
        return say(set_auto(client, options, switch)?);
    }
    let all = cluster::partitions(client)?;
    let plan = Plan::new(client, &all)?;
    plan.print(output)?;
    warn_of_missing_racks(&plan.brokers);
    plan.check_space()?;
    if options.dry_run {
        return Ok(());
    }
    // An interrupted run may have left some.
    let mut moving = BTreeSet::from_iter(cluster::targets(client)?.into_keys());
    moving.extend(plan.moves.iter().map(|it| it.key.clone()));
    let is_unset = model::cluster_config(client, REBALANCE_RATE)?.is_none();
    let default = (is_unset && plan.copied_bytes() > 0).then_some(REBALANCE_RATE_DEFAULT);
    if let Some(rate) = options.throttle.or(default) {
        alter_configs(client, &[None], &[set_config(REBALANCE_RATE, rate)])?;
    }
    let moves = plan.moves.iter();
    let moves = Moves::from_iter(moves.map(|it| (it.key.clone(), Some(it.to.clone()))));
    let mut refusal = None;
    request_moves::<CommandError>(client, &moves, |_, result| {
        refusal = refusal.take().or(result.err());
        Ok(())
    })?;
    plan.wait(client, &moving)?;
    if default.is_some() && options.throttle.is_none() {
        with_retries(|| alter_configs(client, &[None], &[delete(REBALANCE_RATE)]))?;
    }
    refusal.map_or(Ok(()), Err)?;
    let now = reassign::arrived(client, &moves)?;
    elect_preferred(client, now)?;
    say(match plan.unsettled {
        0 => "the cluster is balanced",
        _ => "the plan is carried out; run the command again once all partitions are in sync",
    })
}

fn warn_of_missing_racks(brokers: &[Broker]) {
    let without = brokers
        .iter()
        .filter(|it| it.state == BrokerState::Up && it.rack.is_none());
    let without = Vec::from_iter(without.map(|it| it.node));
    if !without.is_empty() && brokers.iter().any(|it| it.rack.is_some()) {
        report_error(&format!(
            "warning: no replica is moved for the sake of racks while these brokers have no --rack: {}",
            ids(&without)
        ));
    }
}

fn set_auto(
    client: &mut Client,
    options: &Rebalance,
    switch: Switch,
) -> Result<&'static str, CommandError> {
    let mut changes = vec![set_config(AUTO_REBALANCE, true)];
    changes.extend(options.throttle.map(|it| set_config(REBALANCE_RATE, it)));
    if let Some(delay) = &options.auto_delay {
        let config = format!("{REBALANCE_DELAY_MS}={delay}");
        let (name, value) = units::name_and_value(&config)?;
        changes.push(set_config(name, value));
    }
    if switch == Switch::Off {
        if changes.len() > 1 {
            return Err(CommandError::failed(
                "--auto off takes neither --throttle nor --auto-delay",
            ));
        }
        // Any value would stand in the way of a downgrade.
        changes = [AUTO_REBALANCE, REBALANCE_DELAY_MS, REBALANCE_RATE]
            .map(delete)
            .into();
    }
    alter_configs(client, &[None], &changes)?;
    Ok(match switch {
        Switch::On => "the controller keeps the cluster balanced from now on",
        Switch::Off => "automatic rebalancing is off; the moves that have begun go on",
    })
}

/// Reordering replicas moves no leader by itself. A preferred replica that is out of sync leads when it is back.
fn elect_preferred(client: &mut Client, mut all: Partitions) -> Result<(), CommandError> {
    all.retain(|_, it| it.replicas.first() != Some(&it.leader));
    request_elections(
        client,
        &Vec::from_iter(all.keys()),
        ELECTION_PREFERRED,
        |key, error, why| match error {
            ErrorCode::ElectionNotNeeded | ErrorCode::PreferredLeaderNotAvailable => Ok(()),
            error => Ok(check_code(error, &key.to_string(), why)?),
        },
    )
}

impl Plan {
    fn new(client: &mut Client, all: &Partitions) -> Result<Plan, CommandError> {
        let brokers = model::brokers(client, &[])?;
        let disks = model::disks(client, &brokers)?;
        let mut model = Model::new(client, brokers.clone(), all, &disks)?;
        let before = model.planner.loads();
        model.planner.balance_replicas();
        model.planner.balance_leaders();
        let moves = model.planner.changes().map(|(index, to)| {
            let (key, partition) = &model.partitions[index];
            Move {
                key: key.clone(),
                from: partition.replicas.clone(),
                to: to.to_vec(),
                bytes: partition.bytes,
            }
        });
        let unsettled = model.partitions.iter().filter(|it| !it.1.is_settled);
        Ok(Plan {
            brokers,
            before,
            after: model.planner.loads(),
            moves: moves.collect(),
            unsettled: unsettled.count(),
            disks,
        })
    }

    /// A broker may get all its new replicas before it loses any.
    fn check_space(&self) -> Result<(), CommandError> {
        for (node, disk) in &self.disks {
            let incoming = self
                .moves
                .iter()
                .filter(|it| it.added().any(|it| it == *node));
            let needed: u64 = incoming.map(|it| it.bytes).sum();
            if let Some(free) = disk.free_bytes.filter(|it| *it < needed) {
                return Err(CommandError::failed(format!(
                    "broker {} would get {}, and has only {} free; nothing was changed",
                    node.0,
                    ByteSize(needed),
                    ByteSize(free)
                )));
            }
        }
        Ok(())
    }

    fn copied_bytes(&self) -> u64 {
        self.moves.iter().map(Move::copied_bytes).sum()
    }

    /// Waits until none of these partitions is being reassigned.
    fn wait(
        &self,
        client: &mut Client,
        moving: &BTreeSet<TopicPartition>,
    ) -> Result<(), CommandError> {
        let template = "{wide_bar} {bytes} of {total_bytes}, {msg} partitions and {eta} left";
        let bar = bar_of(self.copied_bytes(), template);
        let mut obstacles = Obstacles::default();
        loop {
            let mut left = with_retries(|| cluster::targets(client))?;
            left.retain(|key, _| moving.contains(key));
            if left.is_empty() {
                return Ok(());
            }
            // Another look follows, so a failed one costs nothing.
            let brokers = model::brokers(client, &[]).unwrap_or_default();
            obstacles.report(&bar, awaited_broker(&left, &brokers));
            if !bar.is_hidden() {
                let open = self.moves.iter().filter(|it| left.contains_key(&it.key));
                let (mut disks, mut missing) = (BTreeMap::new(), 0);
                for (it, node) in open.flat_map(|it| it.added().map(move |node| (it, node))) {
                    // A broker that does not answer only holds the bar still.
                    let ask = || model::disk(client, node).unwrap_or_default();
                    let disk: &Disk = disks.entry(node).or_insert_with(ask);
                    missing += it
                        .bytes
                        .saturating_sub(*disk.sizes.get(&it.key).unwrap_or(&0));
                }
                bar.set_message(left.len().to_string());
                bar.set_position(bar.position().max(self.copied_bytes() - missing));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn print(&self, output: Output) -> Result<(), CommandError> {
        match output {
            Output::Json => return print_json(&self.json()),
            Output::Terminal => self.print_tables()?,
            Output::Piped => self.print_lines()?,
        }
        let copies: usize = self.moves.iter().map(|it| it.added().count()).sum();
        let leaders = self
            .moves
            .iter()
            .filter(|it| it.from[0] != it.to[0])
            .count();
        print_line(&match self.moves.len() {
            0 => "no move would improve the balance".into(),
            count => format!(
                "{count} partitions change: {copies} replicas with {} are copied, and {leaders} preferred leaders change",
                ByteSize(self.copied_bytes())
            ),
        })?;
        match self.unsettled {
            0 => Ok(()),
            count => print_line(&format!(
                "{count} partitions are left as they are, because they are moving or have a replica out of sync"
            )),
        }
    }

    fn print_tables(&self) -> Result<(), CommandError> {
        let brokers = self.brokers.iter().map(|it| {
            let [before, after] = [&self.before, &self.after].map(|all| all[&it.node]);
            [
                it.node.0.to_string(),
                state_name(it.state).into(),
                format!("{} -> {}", before.replicas, after.replicas),
                format!("{} -> {}", before.leaders, after.leaders),
                format!("{} -> {}", ByteSize(before.bytes), ByteSize(after.bytes)),
            ]
        });
        print_table(["BROKER", "STATE", "REPLICAS", "LEADERS", "BYTES"], brokers)?;
        if self.moves.is_empty() {
            return Ok(());
        }
        let mut largest = Vec::from_iter(&self.moves);
        largest.sort_by_key(|it| std::cmp::Reverse(it.copied_bytes()));
        let moves = largest.iter().take(SHOWN_MAX).map(|it| {
            let copied = ByteSize(it.copied_bytes()).to_string();
            [it.key.to_string(), ids(&it.from), ids(&it.to), copied]
        });
        print_line("")?;
        print_table(["PARTITION", "FROM", "TO", "COPIES"], moves)?;
        print_line(&match self.moves.len().saturating_sub(SHOWN_MAX) {
            0 => String::new(),
            more => format!("and {more} smaller ones, which a pipe or `-o json` gets too\n"),
        })
    }

    fn print_lines(&self) -> Result<(), CommandError> {
        for it in &self.brokers {
            let [before, after] = [&self.before, &self.after].map(|all| all[&it.node]);
            let (node, state) = (it.node.0, state_name(it.state));
            print_line(&format!(
                "broker {node}\t{state}\treplicas={}->{} leaders={}->{} bytes={}->{}",
                before.replicas,
                after.replicas,
                before.leaders,
                after.leaders,
                before.bytes,
                after.bytes
            ))?;
        }
        self.moves.iter().try_for_each(|it| {
            let (from, to, bytes) = (ids(&it.from), ids(&it.to), it.copied_bytes());
            print_line(&format!("{}\tfrom={from} to={to} copies={bytes}", it.key))
        })
    }

    fn json(&self) -> Value {
        let load =
            |it: &Load| json!({"replicas": it.replicas, "leaders": it.leaders, "bytes": it.bytes});
        let brokers = self.brokers.iter().map(|it| {
            json!({
                "id": it.node.0,
                "state": state_name(it.state),
                "before": load(&self.before[&it.node]),
                "after": load(&self.after[&it.node]),
            })
        });
        let moves = self.moves.iter().map(|it| {
            json!({
                "topic": it.key.topic,
                "partition": it.key.index,
                "from": json_ids(&it.from),
                "to": json_ids(&it.to),
                "copied_bytes": it.copied_bytes(),
            })
        });
        json!({
            "brokers": Value::from_iter(brokers),
            "moves": Value::from_iter(moves),
            "unsettled_partitions": self.unsettled,
        })
    }
}

fn state_name(state: BrokerState) -> &'static str {
    match state {
        BrokerState::Up => "up",
        BrokerState::Down => "fenced",
        BrokerState::Draining => "decommissioning",
    }
}
