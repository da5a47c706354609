//! Runs a plan with a timeline, and finds the partition or group that its failure concerns.

use std::collections::BTreeSet;

use seedlog_core::group::partition_of;
use seedlog_core::metadata::OFFSETS_TOPIC;

use super::disputed::Disputed;
use super::event::{Event, Lane, METADATA_NAME, Timeline, seconds};
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::Findings;
use crate::cluster::scenario::plan::{Plan, Target};
use crate::cluster::scenario::workload::OFFSETS_PARTITIONS;
use crate::cluster::world::driver::run_until;
use crate::cluster::world::{Options, World};

/// A run with all its events in words.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// The findings, which equal those of [`run`](crate::cluster::run).
    pub findings: Findings,
    pub(super) seed: u64,
    pub(super) nodes: usize,
    pub(super) clients: Vec<String>,
    /// The events in time order.
    pub(super) events: Vec<Event>,
    /// The index of the event whose observation the failure contradicts.
    pub(super) earlier: Option<usize>,
    /// The transactional records that the failure is about.
    pub(super) disputed: Vec<Disputed>,
    /// The partition or group in focus.
    pub(super) subject: String,
    /// The queue that the failure is about.
    pub(super) queue: Option<Fact>,
}

/// Runs a plan and keeps its events.
pub fn explain(plan: &Plan, options: Options) -> Explanation {
    let mut world = World::new(plan, options);
    world.timeline = Some(Timeline::default());
    let mut world = run_until(world, u64::MAX);
    let mut events = world.timeline.take().unwrap_or_default().events;
    events.sort_by_key(|it| it.at_us);
    let inside = world.monitor.contradicted.0.take();
    let inside = inside.filter(|_| !options.clients_only);
    let fact = world.history.contradicted.0.take().or(inside);
    let fact = fact.filter(|_| world.findings.violation.is_some());
    let disputed = world.history.outcomes.disputed.iter();
    let disputed =
        Vec::from_iter(disputed.filter_map(|&(id, offset)| Disputed::at(&world, id, offset)));
    let marker = disputed
        .first()
        .and_then(|it| origin(&events, it.marker.as_ref()?));
    // A marker that has itself failed the check is not an earlier observation.
    let marker = marker.filter(|it| events[*it].at_us < world.findings.now_us);
    let earlier = marker.or_else(|| origin(&events, fact.as_ref()?));
    let mut explanation = Explanation {
        seed: plan.seed,
        nodes: world.nodes.len(),
        clients: world.clients.into_iter().map(|it| it.name).collect(),
        findings: world.findings,
        events,
        earlier,
        disputed,
        subject: first_partition(plan),
        queue: fact.clone().filter(|it| matches!(it, Fact::Queue(..))),
    };
    let group = match fact {
        Some(Fact::GroupOffset(group, _) | Fact::Assignment(group, _) | Fact::Queue(group, _)) => {
            Some(group)
        }
        _ => None,
    };
    if let Some(subject) = group.or(explanation.subject_of_failure()) {
        explanation.subject = subject;
    }
    explanation
}

/// Returns the first partition that a fault names, or else partition 0 of the first topic.
fn first_partition(plan: &Plan) -> String {
    let named = plan.faults.iter().find_map(|it| match it.target {
        Target::LeaderOf { topic, index } | Target::FollowerOf { topic, index } => {
            Some((topic, index))
        }
        _ => None,
    });
    let (topic, index) = named.unwrap_or_default();
    format!("{}/{index}", plan.workload.topic_names()[topic])
}

/// Finds the event that established `fact`: the first, or the last before the failure if the fact is replaceable.
fn origin(events: &[Event], fact: &Fact) -> Option<usize> {
    let establishes = |event: &Event| event.facts.iter().any(|it| it.includes(fact));
    if !fact.is_replaceable() {
        return events.iter().position(establishes);
    }
    // The response or the vote that failed the check is an event too, and is skipped.
    let is_itself_one = matches!(fact, Fact::Assignment(..) | Fact::Vote(_) | Fact::Queue(..));
    let mut all = (0..events.len())
        .rev()
        .filter(|it| establishes(&events[*it]));
    all.nth(usize::from(is_itself_one))
}

impl Explanation {
    /// Returns every partition and group of the run.
    pub(super) fn subjects(&self) -> BTreeSet<&str> {
        let all = self.events.iter().flat_map(|it| &it.subjects);
        all.map(|it| &it[..]).collect()
    }

    /// Returns the first partition or group that the failure names, or else the metadata log.
    fn subject_of_failure(&self) -> Option<String> {
        let (_, text) = self.findings.violation.as_ref()?;
        let subjects = self.subjects();
        let words = Vec::from_iter(text.split([' ', ':', ',']));
        let is_named = |at: &usize| {
            let is_group = *at > 0 && words[at - 1] == "group";
            subjects.contains(words[*at]) && (words[*at].contains('/') || is_group)
        };
        let named = (0..words.len()).find(is_named).map(|at| words[at]);
        Some(named.unwrap_or(METADATA_NAME).into())
    }

    /// Sets the focus to a group, or to a partition such as `orders/0`.
    pub fn focus(&mut self, subject: &str) -> Result<(), String> {
        let subjects = self.subjects();
        if !subjects.contains(subject) {
            let subject = subject.escape_debug();
            let all = Vec::from_iter(subjects).join(", ");
            return Err(format!(
                "'{subject}' is no partition or group of this run: one of {all}"
            ));
        }
        self.subject = subject.into();
        Ok(())
    }

    /// Returns the log whose replicas show the state of `subject`. For a group, that log's leader is the coordinator.
    pub(super) fn log_of(subject: &str) -> String {
        if subject.contains('/') {
            subject.into()
        } else {
            let index = partition_of(subject, OFFSETS_PARTITIONS);
            format!("{OFFSETS_TOPIC}/{index}")
        }
    }

    pub(super) fn lane_name(&self, lane: Lane) -> String {
        match lane {
            Lane::World => "cluster".into(),
            Lane::Node(node) => format!("n{node}"),
            Lane::Client(client) => self.clients[client].clone(),
        }
    }

    /// Formats an event as a sentence that names its actor.
    pub(super) fn sentence(&self, event: &Event) -> String {
        let who = self.lane_name(event.lane);
        let text = &event.text;
        match (event.to, event.until_us) {
            (Some(to), _) => {
                let lost = if to.at_us.is_none() { " (lost)" } else { "" };
                format!("{who} -> {}{lost}: {text}", self.lane_name(to.lane))
            }
            (_, Some(until_us)) if until_us > self.findings.now_us => {
                format!("FAULT on {who}: {text}")
            }
            (_, Some(until_us)) => format!("FAULT on {who}: {text}, until {}", seconds(until_us)),
            _ if event.lane == Lane::World => text.clone(),
            _ => format!("{who} {text}"),
        }
    }

    /// Returns one line for each event.
    pub fn lines(&self) -> impl Iterator<Item = String> + '_ {
        let all = self.events.iter();
        all.map(|it| format!("{} {}", seconds(it.at_us), self.sentence(it)))
    }
}
