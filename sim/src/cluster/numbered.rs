//! The history of the numbered topics. Their clients are in `load/`, and their judges in `check/`.

use seedlog_core::ids::PartitionId;

use super::findings::{Findings, Verdict};
use super::history::History;
use super::plan::{Kind, Plan};
use super::troubles::Troubles;
use crate::check::part::Part;
use crate::load::batches::BATCH_MAX;
use crate::load::ops::topic_name;
use crate::load::script::group_name;
use crate::plan::{self, Choices, FaultKind};

/// A wall clock is off by at most so many ms: by skew and drift, or after a jump.
const SKEW_MS: i64 = 10_000 + 2_000_000;
const JUMP_MS: i64 = 42_000_000;

/// The topic whose batches the broker may compress anew, so that clients do not know their sizes.
const RECOMPRESSED: usize = 2;

/// The topics and habits of a plan's mixed clients.
pub fn load_plan(plan: &Plan) -> plan::Plan {
    let mut load = plan::Plan::of(plan.seed);
    load.clients = plan.mixed_clients as usize;
    // With one replica `flush.messages` gives up durability, which every rule of replication counts on.
    load.topics.truncate(match plan.holders() {
        _ if plan.mixed_clients == 0 => 0,
        1 => 2,
        _ => 3,
    });
    for topic in &mut load.topics {
        topic.partitions -= 2;
        topic
            .configs
            .push(("max.message.bytes".into(), BATCH_MAX.to_string()));
    }
    let mut draw = Choices::new(plan.seed, "topic-configs", 0);
    let mut set = |topic: usize, name: &str, values: &[&str]| {
        let config = (name.to_string(), draw.pick(values).to_string());
        load.topics
            .get_mut(topic)
            .into_iter()
            .for_each(|it| it.configs.push(config.clone()));
    };
    // Clients' timestamps are up to 30 days old, and their wrong ones 10 days ahead.
    set(
        1,
        "message.timestamp.before.max.ms",
        &["2764800000", "9223372036854775807"],
    );
    set(
        1,
        "message.timestamp.after.max.ms",
        &["3600000", "432000000"],
    );
    set(1, "segment.ms", &["2000", "604800000"]);
    set(
        RECOMPRESSED,
        "compression.type",
        &["producer", "uncompressed", "lz4", "snappy"],
    );
    load
}

/// The number of a numbered topic.
pub fn topic_number(name: &str) -> Option<usize> {
    name.strip_prefix("topic-")?.parse().ok()
}

impl History {
    pub fn of(plan: &Plan) -> History {
        let mut history = History::default();
        history.troubles = Troubles::new(
            plan.brokers as usize,
            plan.observers + plan.operator + plan.balancer > 0,
        );
        history.has_drills = true;
        let load = &mut history.load;
        load.is_replicated = true;
        load.expect_topics(&load_plan(plan).topics);
        load.recompressed = Some(RECOMPRESSED);
        if !plan.has_right_time() {
            let has_jumps = plan.faults.iter().any(|it| it.kind == Kind::ClockJump);
            load.clock
                .may_differ_by(if has_jumps { JUMP_MS } else { SKEW_MS });
            load.partitions
                .values_mut()
                .for_each(|it| it.kept_ms = None);
        }
        history
    }

    pub fn id_of(&self, (topic, index): Part) -> PartitionId {
        self.troubles.partition(&topic_name(topic), index as u32)
    }

    /// Takes over what the judges of the numbered topics have counted, and returns the first rule that is broken.
    pub fn judge_load(&mut self, findings: &mut Findings) -> Verdict {
        for (name, count) in std::mem::take(&mut self.load.marks) {
            findings.count_many(name, count);
        }
        self.load.violations.pop().map_or(Ok(()), |last| {
            Err(self.load.violations.drain(..).next().unwrap_or(last))
        })
    }

    /// The fault that a drill wants now, and the partition whose leader it is to strike.
    pub fn take_blow(&mut self) -> Option<(PartitionId, Kind)> {
        let drill = self.load.groups.drill.as_mut()?;
        let kind = match drill.take_blow()? {
            FaultKind::Crash => Kind::Crash,
            FaultKind::PowerLoss => Kind::PowerLoss,
            // A paused coordinator would hold the members' requests while its successor lets them expire.
            _ => Kind::HandOver,
        };
        let group = group_name(drill.group);
        Some((self.troubles.home_of(&group), kind))
    }

    /// A drill's time limits do not run while the cluster has trouble.
    pub fn note_unrest(&mut self, now_us: u64, until_us: u64) {
        if self.calm_us.is_some() && !self.troubles.is_calm(now_us) {
            self.load_troubles.stands_still(now_us, until_us);
        }
    }

    /// This partition has a new leader epoch.
    pub fn note_election(&mut self, id: PartitionId) {
        self.load.life += 1;
        self.outcomes.note_load(id);
        let named = self.troubles.topics.iter().find(|it| *it.1 == id.topic);
        if let Some(topic) = named.and_then(|it| topic_number(it.0)) {
            self.load.leader_changed((topic, id.index as i32));
        }
    }
}
