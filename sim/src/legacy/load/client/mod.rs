//! Simulated clients: they speak encoded Kafka bytes, several operations at a time, and write history.

mod producing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use seedlog_core::api::PartitionFetched;
use seedlog_core::ids::ConnId;
use seedlog_net::client::Connection;

use super::Role;
use super::admin::Churn;
use super::batches::Sent;
use super::moment::Moment;
use super::ops::{Asked, Epoch, Op, Reading, WHOLE};
use super::script::{Scene, Script};
use super::shared::{Use, used};
use crate::draws::Draws;
use crate::legacy::check::history::History;
use crate::legacy::check::part::Part;
use crate::legacy::plan::{Choices, Feature, Plan, Topic};
use crate::wire::hello::Hello;

/// Batches an idempotent producer has in flight at most, as Kafka's clients do.
const IN_FLIGHT_MAX: usize = 5;
/// An offset beyond any end.
const FAR: i64 = 1_000_000;
/// So long into a round no Fetch waits for records any more, microseconds: most clients are done by a third of that.
const LONE_READERS_FROM_US: u64 = 30_000_000;

/// An operation whose answer has not come.
#[derive(Clone, Debug)]
pub struct Waiting {
    /// The correlation of its answer.
    pub correlation: i32,
    /// What was asked.
    pub op: Op,
    /// When it was sent, microseconds.
    pub sent_us: u64,
    /// How long its answer may take, microseconds, and what the world had stood still by then.
    pub within_us: u64,
    /// See [`crate::legacy::check::troubles::Troubles::idle_us`].
    pub idle_us: u64,
}

/// Batches that are not answered: since when, in microseconds, and whether one of them is bad. Then the
/// client waits for its connection to be closed; see [`Waiting`] for `idle_us`.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the fields are what the lines above say")]
pub struct Silent {
    pub since_us: u64,
    pub bad: bool,
    pub idle_us: u64,
}

/// A client.
#[derive(Clone, Debug)]
pub struct Client {
    /// What it is for.
    pub role: Role,
    /// Its connection, if it has one.
    pub conn: Option<ConnId>,
    /// Its codec on that connection.
    pub codec: Connection,
    /// What it waits for, in order.
    pub waiting: VecDeque<Waiting>,
    /// Produces to send again, by their order.
    pub again: BTreeMap<u64, Sent>,
    /// Operations still to do.
    pub left: u64,
    /// What the audit was given: partition, offset asked for, answer.
    pub audited: Option<(Part, i64, PartitionFetched)>,
    /// When its newest request should have been answered, and when its one timer fires, which is no later.
    pub due_us: u64,
    /// See `due_us`.
    pub timer_us: Option<u64>,
    /// When it last sent something.
    pub sent_us: u64,
    /// Batches were sent on this connection that are not answered: if one fails, the broker closes it.
    pub silent: Option<Silent>,
    /// It read nothing for so long in all, microseconds.
    pub slow_us: u64,
    /// Its connection has died in one direction.
    pub cut: bool,
    /// It closes its connection behind what it sends now.
    pub leaves: bool,
    /// Nothing fails in this run.
    pub(super) is_calm: bool,
    /// What it said first on its connection, if that is not answered yet.
    pub hello: Option<Hello>,
    /// Log ends that answers on this connection have told, or implied: a call begins when the one before it
    /// has ended, so none of those after it may tell less.
    pub told_ends: BTreeMap<Part, i64>,
    pub(super) number: u64,
    producer: Option<(i64, i16)>,
    next_order: u64,
    sequences: BTreeMap<Part, i32>,
    /// Where its sequences begin in each partition.
    first_sequence: i32,
    /// The producer id and epoch that it had before, and where the one that it has now is known.
    pub(super) before: Option<(i64, i16)>,
    /// With the last sequence that was acknowledged there.
    pub(crate) known_in: BTreeMap<Part, i32>,
    features: BTreeSet<Feature>,
    /// It has just had records of this partition deleted.
    pub(super) trimmed: Option<Part>,
    /// Where to read on; true if a read led there.
    pub(super) positions: BTreeMap<Part, (i64, bool)>,
    draws: Draws,
    pub(super) next_value: u64,
    /// What it keeps, if it is an admin client.
    pub churn: Churn,
    /// What it does, if it follows a script.
    pub script: Option<Script>,
    /// Topics whose records the broker stamps.
    pub(super) stamped: Vec<bool>,
}

impl Client {
    /// Client `number` of a plan's world.
    pub fn new(plan: &Plan, number: u64, role: Role, left: u64) -> Client {
        let seed = plan.seed;
        Client {
            role,
            conn: None,
            codec: Connection::new("sim"),
            waiting: VecDeque::new(),
            again: BTreeMap::new(),
            left,
            audited: None,
            due_us: 0,
            timer_us: None,
            sent_us: 0,
            features: plan.features.clone(),
            silent: None,
            slow_us: 0,
            cut: false,
            leaves: false,
            is_calm: plan.faults.is_empty(),
            hello: None,
            told_ends: BTreeMap::new(),
            number,
            producer: None,
            next_order: 0,
            sequences: BTreeMap::new(),
            first_sequence: 0,
            before: None,
            known_in: BTreeMap::new(),
            trimmed: None,
            positions: BTreeMap::new(),
            draws: Draws::new(seed),
            next_value: (number + 1) << 32,
            churn: Churn::new(seed, plan.features.contains(&Feature::LongNames)),
            script: None,
            stamped: plan.topics.iter().map(Topic::is_stamped).collect(),
        }
    }

    /// Time to think before the next operation, microseconds.
    pub fn think_us(&mut self, history: &History) -> u64 {
        if self.audited.is_some() {
            return 100;
        }
        // Now and then longer than its socket may take nothing.
        if self.draw("away").chance(1, 200) && !history.groups.are_drilled() {
            return 1_200_000;
        }
        self.draw("think").between(100, 16_000)
    }

    /// Its next choice at this site.
    pub(super) fn draw(&mut self, site: &'static str) -> Choices {
        self.draws.of(site, self.number)
    }

    /// It comes back after hours, for half as many operations. No log need know it any more.
    pub fn resume(&mut self, plan: &Plan) {
        if self.script.is_some() {
            return;
        }
        self.role = Role::of(self.number as usize, plan.clients);
        self.left = plan.operations.div_ceil(2);
        self.known_in.clear();
    }

    /// Let its script take a step.
    pub fn scripted<T>(
        &mut self,
        at: Moment,
        history: &mut History,
        step: impl FnOnce(&mut Script, &mut Scene) -> T,
    ) -> Option<T> {
        let (choice, is_quiet) = (self.draw("script"), self.is_calm);
        let script = self.script.as_mut()?;
        let calm_us = script.calm_us;
        Some(step(
            script,
            &mut Scene {
                history,
                at,
                choice,
                calm_us,
                is_quiet,
            },
        ))
    }

    /// True if it is done.
    pub fn is_done(&self) -> bool {
        self.left == 0 && self.waiting.is_empty() && self.again.is_empty()
    }

    /// True if it sends a batch again until it knows.
    pub fn is_idempotent(&self) -> bool {
        self.role == Role::Producer { idempotent: true }
    }

    /// The next operations, sent in one go: what has to be sent again, in its order; now and then
    /// several of any kind; else one.
    pub fn next_ops(&mut self, topics: &[u32], history: &mut History, wall_ms: i64) -> Vec<Op> {
        if !self.again.is_empty() {
            let mut ops = Vec::new();
            while ops.len() < IN_FLIGHT_MAX {
                let Some((_, one)) = self.again.pop_first() else {
                    break;
                };
                ops.push(Op::Produce {
                    acks: -1,
                    by_id: false,
                    sent: vec![one],
                });
            }
            return ops;
        }
        if let Some(op) = self.alone(history) {
            self.left -= 1;
            return vec![op];
        }
        let run = self.leave(topics, history, wall_ms);
        if let Some(ops) = run.or_else(|| self.burst(topics, history, wall_ms)) {
            self.left -= ops.len() as u64;
            return ops;
        }
        let mut choice = self.draw("at-once");
        let many = self.role != Role::Admin && choice.chance(1, 6);
        let count = match many {
            true => choice.between(2, 6).min(self.left),
            false => 1,
        };
        let (mut ops, mut batches) = (Vec::new(), 0);
        let mut reads = BTreeSet::new();
        for _ in 0..count {
            let mut op = self.next_op(topics, history, wall_ms, &mut reads);
            // The broker closes the connection for it: nothing else is under way then.
            let closes = op.is_silently_wrong();
            if let (true, false, Op::Produce { acks, .. }) = (closes, ops.is_empty(), &mut op) {
                *acks = 1;
            }
            batches += match &op {
                Op::Produce { sent, .. } => sent.len(),
                _ => 0,
            };
            ops.push(op);
            if closes || batches + 3 > IN_FLIGHT_MAX {
                break;
            }
        }
        self.left -= ops.len() as u64;
        if ops.len() > 1 {
            history.mark("pipelined");
        }
        ops
    }

    /// What a producer does while nothing else of it is under way: gets an id, or another one, or begins
    /// a new epoch of the one it has (KIP-360).
    fn alone(&mut self, history: &mut History) -> Option<Op> {
        if !self.is_idempotent() {
            return None;
        }
        let Some((id, epoch)) = self.producer else {
            return Some(Op::InitProducerId(None));
        };
        match self.draw("producer").below(120) {
            0 => Some(Op::InitProducerId(Some((id, epoch)))),
            1 => {
                self.producer = Some((id, epoch + 1));
                self.sequences.clear();
                self.first_sequence = 0;
                self.before = Some((id, epoch));
                self.known_in.clear();
                history.mark("epoch-bumped");
                None
            }
            _ => None,
        }
    }

    /// It has a producer id that no log knows yet: such a producer may begin at any sequence. Some begin where
    /// they soon come to the largest, as one does that has sent two thousand million records.
    pub(super) fn begins(&mut self, producer: (i64, i16)) {
        self.producer = Some(producer);
        self.sequences.clear();
        let mut choice = self.draw("first-sequence");
        self.first_sequence = match choice.chance(1, 3) {
            true => i32::MAX - choice.below(2_000) as i32,
            false => 0,
        };
        (self.before, self.known_in) = Default::default();
    }

    /// A partition, with its topic drawn first.
    fn some_part(&self, choice: &mut Choices, topics: &[u32]) -> Part {
        let topic = choice.below(topics.len() as u64) as usize;
        (topic, choice.below(u64::from(topics[topic])) as i32)
    }

    fn next_op(
        &mut self,
        topics: &[u32],
        history: &mut History,
        wall_ms: i64,
        reads: &mut BTreeSet<Part>,
    ) -> Op {
        if self.role == Role::Admin {
            let step = self.churn.next_step(history);
            let request = self.churn.request(&step);
            return Op::Keep(step, request);
        }
        let mut choice = self.draw("operation");
        if let Some(part) = self.trimmed.take() {
            // What is left may be on its way from memory into a segment.
            let timestamp = if choice.chance(1, 2) { 0 } else { -3 };
            return Op::Offsets(vec![question(&mut choice, part, timestamp, history)]);
        }
        if !self.is_idempotent() && choice.chance(1, 25) {
            let value = self.next_value;
            self.next_value += 1;
            let how = Use::some(&mut choice);
            let name = history.shared.name;
            return Op::Share(name, used(&mut history.shared, value, how));
        }
        let produces = matches!(self.role, Role::Producer { .. }) && choice.chance(14, 15);
        if produces {
            return self.produce(&mut choice, topics, history, wall_ms);
        }
        match choice.below(40) {
            0 => self.trim(&mut choice, topics, history),
            1..=3 => self.offsets(&mut choice, topics, history, wall_ms),
            4 => Op::Describe {
                topic: match choice.below(8) {
                    0 => None,
                    _ => Some(choice.below(topics.len() as u64) as usize),
                },
                by_id: choice.chance(1, 2),
            },
            5 => Op::EpochEnd {
                part: self.some_part(&mut choice, topics),
                asked: choice.below(history.epoch.0.max(0) as u64 + 2) as i32,
                epoch: some_epoch(&mut choice, history),
            },
            _ => self.fetch(&mut choice, topics, history, reads),
        }
    }

    fn trim(&mut self, choice: &mut Choices, topics: &[u32], history: &mut History) -> Op {
        let part = match self.some_part(choice, topics) {
            WHOLE => (0, 0),
            part => part,
        };
        let known = history.part(part);
        let known_end = known.max_end;
        // Now and then everything that was there when it asked.
        let bound = known_end.max(0) as u64;
        let (to, far) = match choice.below(8) {
            0 => (FAR, true),
            1 | 2 => (bound as i64, false),
            3 | 4 => (bound.saturating_sub(choice.below(30)) as i64, false),
            _ => (choice.below(bound / 2 + 1) as i64, false),
        };
        if !far {
            // It may take effect even if its answer is never heard.
            known.deleted_to = known.deleted_to.max(to);
        }
        Op::Trim {
            part,
            to,
            known_end,
            far,
        }
    }

    fn offsets(
        &mut self,
        choice: &mut Choices,
        topics: &[u32],
        history: &mut History,
        wall_ms: i64,
    ) -> Op {
        let count = if choice.chance(1, 4) { 3 } else { 1 };
        let mut parts: BTreeSet<Part> = BTreeSet::new();
        parts.extend((0..count).map(|_| self.some_part(choice, topics)));
        let asked = parts.into_iter().map(|part| {
            let timestamp = match choice.below(8) {
                0..=2 => -1,
                3 => -2,
                4 => -4,
                _ => some_time(choice, wall_ms),
            };
            question(choice, part, timestamp, history)
        });
        Op::Offsets(asked.collect())
    }

    fn fetch(
        &mut self,
        choice: &mut Choices,
        topics: &[u32],
        history: &mut History,
        under_way: &mut BTreeSet<Part>,
    ) -> Op {
        let count = match choice.below(4) {
            0 => choice.between(2, 4),
            _ => 1,
        };
        let mut parts: BTreeSet<Part> = BTreeSet::new();
        parts.extend((0..count).map(|_| self.some_part(choice, topics)));
        let mut reads = Vec::new();
        for part in parts {
            let epoch = some_epoch(choice, history);
            let known = history.part(part);
            let far = choice.chance(1, 200);
            if choice.chance(1, 12) {
                self.positions.insert(part, (known.deleted_to, false));
            }
            let (offset, read) = self.positions.get(&part).copied().unwrap_or_default();
            let first = under_way.insert(part);
            let last_epoch = match read && !far {
                true => known.epoch_before(offset),
                false => -1,
            };
            reads.push(Reading {
                part,
                offset: if far { FAR } else { offset },
                known_end: known.max_end,
                started: known.started.0,
                // A second read before the first is answered begins where that one did.
                sought: !read || !first,
                last_epoch,
                far,
                epoch,
            });
        }
        let ids = reads
            .iter()
            .all(|one| history.ids.contains_key(&one.part.0));
        let by_id = ids && choice.chance(1, 4);
        if by_id {
            history.mark("by-id");
        }
        if reads.len() > 1 {
            history.mark("multi-partition");
        }
        let waits = choice.pick(&[0, 200, 200, 400]);
        // Who reads when all others are done would wait in vain each time, beyond the end of the run.
        let wait_ms = match history.now_us - history.round_us < LONE_READERS_FROM_US {
            true => waits,
            false => 0,
        };
        // Most take what there is; some wait for a few batches, or for more than comes in time.
        let min_bytes = match choice.below(8) {
            0 => choice.between(2, 2_000) as i32,
            1 => choice.between(2_000, 12_000) as i32,
            _ => 1,
        };
        Op::Fetch {
            reads,
            by_id,
            min_bytes,
            wait_ms,
        }
    }
}

/// What a partition's offset at this time is asked with.
fn question(choice: &mut Choices, part: Part, timestamp: i64, history: &mut History) -> Asked {
    let epoch = some_epoch(choice, history);
    let known = history.part(part);
    Asked {
        part,
        timestamp,
        known_end: known.max_end,
        acked: known.max_acked,
        epoch,
    }
}

/// A time of the run, or one that imported records have, or the youngest (-3).
fn some_time(choice: &mut Choices, wall_ms: i64) -> i64 {
    let ago = choice.below(10_000) as i64;
    match choice.below(6) {
        0 => -3,
        1 | 2 => wall_ms - 30 * 86_400_000 - ago,
        3 => wall_ms + 60_000 - ago,
        _ => wall_ms - ago,
    }
}

/// Mostly none; else the one that was told last; now and then one before it, or one that never was.
fn some_epoch(choice: &mut Choices, history: &History) -> Epoch {
    let (told, life) = history.epoch;
    let named = match choice.below(24) {
        _ if told < 1 => -1,
        0..=4 => told,
        5 => told - 1,
        6 => told + FAR as i32,
        _ => -1,
    };
    Epoch { named, told, life }
}

/// The clients of a plan, one more that keeps topics of its own, and those that follow scripts.
pub fn all_of(plan: &Plan) -> Vec<Client> {
    let client = |number| {
        let role = Role::of(number, plan.clients);
        let operations = match role {
            Role::Admin => plan.operations / 2,
            _ => plan.operations,
        };
        Client::new(plan, number as u64, role, operations)
    };
    let scripts = Script::all_of(plan)
        .into_iter()
        .zip(plan.clients as u64 + 1..);
    let scripted = scripts.map(|(script, number)| Client {
        script: Some(script),
        ..Client::new(plan, number, Role::Scripted, 1)
    });
    (0..=plan.clients).map(client).chain(scripted).collect()
}
