//! Prints a plan as text that the reader reads back.

use std::fmt;

use super::{faults, read, time};
use crate::cluster::scenario::line::Line;
use crate::cluster::scenario::plan::{Fault, Kind, Plan, Target, UNTIL_END};
use crate::cluster::scenario::workload::{
    HttpPlan, MirrorPlan, QueuesPlan, Setting, TieringPlan, TransactionsPlan, Workload,
};

/// Prints a plan in the form that it was read in. A seed's plan is a `.plan` with every key, unless it needs `sim 3`.
impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_sim_3 {
            return out.write_str(&self.to_scenario());
        }
        for (key, value) in self.header() {
            writeln!(out, "{key} {value}")?;
        }
        let mut faults = self.faults.iter();
        faults.try_for_each(|it| writeln!(out, "{}", self.fault_text(it)))
    }
}

impl Plan {
    /// Returns the plan as a `sim 3` scenario, without the header keys that have their defaults.
    pub fn to_scenario(&self) -> String {
        let mut lines = vec!["sim 3".to_string()];
        for ((key, value), default) in self.header().into_iter().zip(Plan::default().header()) {
            if key == "brokers" || (key != "chaos_ms" && value != default.1) {
                lines.push(format!("{key} {value}"));
            }
        }
        lines.push(format!("duration {}", time::text(self.chaos_ms)));
        lines.extend(declarations(&self.workload));
        lines.extend(self.faults.iter().map(|it| self.fault_line(it)));
        lines.extend(self.expected.iter().map(ToString::to_string));
        lines.join("\n") + "\n"
    }

    /// Formats a fault in the plan's own syntax: `sim 3` or `.plan`.
    pub(in crate::cluster) fn fault_text(&self, fault: &Fault) -> String {
        if self.is_sim_3 {
            return self.fault_line(fault);
        }
        let kind = fault.kind.name();
        let target = self.target_text(fault.target);
        let at = fault.at_ms;
        let lasts = fault.for_ms;
        let value = fault.value;
        format!("at {at} {kind} {target} for {lasts} value {value}")
    }

    fn fault_line(&self, fault: &Fault) -> String {
        let what = match (fault.kind, fault.target) {
            (Kind::Blackout, Target::Node(0)) => "power-loss all".into(),
            (kind, target) => format!("{} {}", kind.name(), self.target_text(target)),
        };
        let mut words = vec![format!("at {} {what}", time::text(fault.at_ms))];
        words.extend(fault.peer.map(|it| self.target_text(it)));
        if fault.for_ms != UNTIL_END {
            words.push(format!("for {}", time::text(fault.for_ms)));
        }
        words.extend((fault.value != 0).then(|| format!("value {}", fault.value)));
        words.join(" ")
    }

    fn target_text(&self, target: Target) -> String {
        let topics = self.workload.topic_names();
        match target {
            Target::Node(node) => format!("n{node}"),
            Target::Controller => "controller".into(),
            Target::Leader => "leader".into(),
            Target::Follower => "follower".into(),
            Target::LeaderOf { topic, index } => format!("leader of {}/{index}", topics[topic]),
            Target::FollowerOf { topic, index } => format!("follower of {}/{index}", topics[topic]),
            Target::Member { group, index } => {
                format!("{}/{index}", self.workload.groups[group].name)
            }
            Target::CoordinatorOf(key) => format!(
                "coordinator of {}",
                self.workload.coordinator_keys()[key].name()
            ),
            Target::Same => "same".into(),
            Target::Next(cue) => cue.name().into(),
        }
    }
}

/// Formats a `with` line, without the keys that have their defaults.
fn feature(name: &str, settings: &[Setting], defaults: &[Setting]) -> String {
    let settings = settings.iter().zip(defaults);
    let set = settings.filter(|(it, default)| *it.1 != *default.1);
    let pairs = String::from_iter(set.map(|(it, _)| format!(" {}={}", it.0, it.1)));
    format!("with {name}{pairs}")
}

fn declarations(workload: &Workload) -> Vec<String> {
    let mut lines = Vec::new();
    for topic in &workload.topics {
        let name = &topic.name;
        let partitions = topic.partitions;
        let replicas = topic.replicas;
        let configs = topic.configs.iter().map(|it| format!(" {}={}", it.0, it.1));
        let configs = String::from_iter(configs);
        lines.push(format!(
            "topic {name} partitions={partitions} replicas={replicas}{configs}"
        ));
    }
    let clients = (workload.producers, workload.consumers);
    let default = Workload::default();
    if clients != (default.producers, default.consumers) {
        let (producers, consumers) = clients;
        lines.push(format!(
            "clients producers={producers} consumers={consumers}"
        ));
    }
    if let Some(mut transactions) = workload.transactions {
        let mut defaults = TransactionsPlan::DEFAULT;
        let settings = transactions.settings();
        lines.push(feature("transactions", &settings, &defaults.settings()));
    }
    if let Some(mut http) = workload.http {
        let mut defaults = HttpPlan::DEFAULT;
        lines.push(feature("http", &http.settings(), &defaults.settings()));
    }
    if let Some(mut queues) = workload.queues {
        let mut defaults = QueuesPlan::DEFAULT;
        lines.push(feature("queues", &queues.settings(), &defaults.settings()));
    }
    if let Some(mut mirror) = workload.mirror {
        let mut defaults = MirrorPlan::DEFAULT;
        lines.push(feature("mirror", &mirror.settings(), &defaults.settings()));
    }
    if let Some(mut tiering) = workload.tiering {
        let mut defaults = TieringPlan::DEFAULT;
        lines.push(feature(
            "tiering",
            &tiering.settings(),
            &defaults.settings(),
        ));
    }
    for group in &workload.groups {
        let name = &group.name;
        let topic = &group.topic;
        let members = group.members;
        let start = (group.start_ms > 0).then(|| format!(" start={}", time::text(group.start_ms)));
        let start = start.unwrap_or_default();
        lines.push(format!(
            "group {name} topic={topic} members={members}{start}"
        ));
    }
    lines
}

/// Rewrites a scenario with single spaces, and translates a `.plan` to `sim 3`. Comments and the order of lines stay.
pub fn format_scenario(text: &str) -> Result<String, String> {
    let plan = read::read(text).map_err(|error| error.to_string())?;
    let mut lines = Vec::new();
    let mut has_version = plan.is_sim_3;
    for whole in text.lines() {
        let (code, comment) = whole.split_at(whole.find('#').unwrap_or(whole.len()));
        let mut words = Vec::from_iter(code.split_whitespace().map(String::from));
        if !has_version && !words.is_empty() {
            has_version = true;
            lines.push("sim 3".into());
            lines.push(format!("duration {}", time::text(plan.chaos_ms)));
        }
        let mut line = Line::new(0, code);
        if line.take("chaos_ms") {
            words.clear();
            if comment.is_empty() {
                continue;
            }
        } else if !plan.is_sim_3 && line.take("at") {
            let faults = faults::read(&mut line, &plan, plan.chaos_ms);
            let faults = faults.map_err(|error| error.to_string())?;
            words = faults.iter().map(|it| plan.fault_line(it)).collect();
        }
        words.extend((!comment.is_empty()).then(|| comment.trim_end().into()));
        lines.push(words.join(" "));
    }
    Ok(lines.join("\n") + "\n")
}
