//! Reads the lines `topic`, `clients`, `group`, `with` and `expect`.

use super::time;
use crate::cluster::check::rules::{REPLACED, RULES};
use crate::cluster::scenario::expect::{COMPARISONS, COUNTS, Expectation};
use crate::cluster::scenario::line::{Line, TextError};
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::{
    GroupPlan, HttpPlan, MirrorPlan, QUEUE_GROUPS, QueuesPlan, RETENTION_BYTES, RETENTION_MS,
    Setting, TRANSACTION_GROUPS, TieringPlan, TopicPlan, TransactionsPlan, Workload,
};

/// These bounds keep a run within the hundred clients that the world can distinguish.
const TOPICS_MAX: usize = 8;
const GROUPS_MAX: usize = 4;
const CLIENTS_MAX: u64 = 8;
const PARTITIONS_MAX: u64 = 16;

/// The numeric topic configs that the checkers can judge, with their ranges.
const CONFIGS: [(&str, u64, u64); 8] = [
    ("min.insync.replicas", 1, 7),
    (RETENTION_MS, 1, u32::MAX as u64),
    (RETENTION_BYTES, 1, 1 << 30),
    ("segment.ms", 1, u32::MAX as u64),
    ("internal.segment.bytes", 1_024, 1 << 30),
    ("delete.retention.ms", 0, u32::MAX as u64),
    ("min.compaction.lag.ms", 0, u32::MAX as u64),
    ("max.compaction.lag.ms", 1, u32::MAX as u64),
];
/// The other topic configs, with their allowed values.
const CHOICES: [(&str, &[&str]); 2] = [
    ("cleanup.policy", &["delete", "compact"]),
    (
        "compression.type",
        &["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"],
    ),
];
/// The groups of the standard clients.
const STANDARD_GROUPS: [&str; 4] = ["a", "b", "c", "d"];

/// The `KEY=VALUE` words of one line.
struct Pairs<'k> {
    known: Vec<&'k str>,
    seen: Vec<String>,
}

impl<'k> Pairs<'k> {
    fn of(known: &[&'k str]) -> Pairs<'k> {
        Pairs {
            known: known.to_vec(),
            seen: Vec::new(),
        }
    }

    fn next<'a>(&mut self, line: &mut Line<'a>) -> Result<Option<(&'a str, &'a str)>, TextError> {
        let Some(word) = line.next() else {
            return Ok(None);
        };
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        if !self.known.contains(&key) {
            return Err(line.unknown(key, "key of this line", &self.known));
        }
        if value.is_empty() {
            return Err(line.error(format!("write {key}=VALUE, without spaces")));
        }
        if self.seen.iter().any(|it| it == key) {
            return Err(line.error(format!("{key} is there twice")));
        }
        self.seen.push(key.into());
        Ok(Some((key, value)))
    }
}

/// Reads the name of a new topic or group. The name must be usable in a target such as `billing/2`.
fn new_name(line: &mut Line, plan: &Plan, reserved: &[&str]) -> Result<String, TextError> {
    let name = line.word("a name")?;
    let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let begins_well = name.starts_with(|it: char| it.is_ascii_alphabetic());
    if !begins_well || name.len() > 40 || !name.chars().all(is_legal) {
        return Err(line.error(
            "a name comes first: a letter, then up to 39 letters, digits, '.', '_' or '-'",
        ));
    }
    let workload = &plan.workload;
    let topics = workload.topics.iter().map(|it| &it.name);
    let mut names = topics.chain(workload.groups.iter().map(|it| &it.name));
    // Kafka refuses topics whose names differ only in '.' and '_'.
    if reserved.contains(&name) || names.any(|it| it.replace('.', "_") == name.replace('.', "_")) {
        return Err(line.error(format!("the name {name} is taken")));
    }
    Ok(name.into())
}

pub fn topic(line: &mut Line, plan: &mut Plan) -> Result<(), TextError> {
    if plan.workload.topics.len() == TOPICS_MAX {
        return Err(line.error(format!("a scenario has at most {TOPICS_MAX} topics")));
    }
    let mut topic = TopicPlan {
        name: new_name(line, plan, &["meta"])?,
        partitions: 1,
        replicas: plan.holders().min(3) as u16,
        configs: Vec::new(),
    };
    let mut pairs = Pairs::of(&["partitions", "replicas"]);
    pairs.known.extend(CONFIGS.map(|it| it.0));
    pairs.known.extend(CHOICES.map(|it| it.0));
    while let Some((key, value)) = pairs.next(line)? {
        match key {
            "partitions" => topic.partitions = line.parse(value, key, 1, PARTITIONS_MAX)? as u32,
            "replicas" => topic.replicas = line.parse(value, key, 1, plan.holders())? as u16,
            _ => topic.configs.push((key.into(), config(line, key, value)?)),
        }
    }
    let lags = ["min", "max"].map(|it| topic.number(&format!("{it}.compaction.lag.ms")));
    if matches!(lags, [Some(min), Some(max)] if min > max) {
        return Err(line.error("min.compaction.lag.ms must not exceed max.compaction.lag.ms"));
    }
    plan.workload.topics.push(topic);
    Ok(())
}

/// Checks the value of a known topic config.
fn config(line: &Line, key: &str, value: &str) -> Result<String, TextError> {
    if let Some(&(_, low, high)) = CONFIGS.iter().find(|it| it.0 == key) {
        return Ok(line.parse(value, key, low, high)?.to_string());
    }
    let choices = CHOICES
        .iter()
        .find(|it| it.0 == key)
        .map_or(&[][..], |it| it.1);
    if choices.contains(&value) {
        Ok(value.into())
    } else {
        Err(line.unknown(value, key, choices))
    }
}

pub fn clients(line: &mut Line, plan: &mut Plan) -> Result<(), TextError> {
    let mut pairs = Pairs::of(&["producers", "consumers"]);
    while let Some((key, value)) = pairs.next(line)? {
        let count = line.parse(value, key, 1, CLIENTS_MAX)?;
        match key {
            "producers" => plan.workload.producers = count,
            _ => plan.workload.consumers = count,
        }
    }
    Ok(())
}

/// Reads the rest of a `with` line.
pub fn feature(line: &mut Line, plan: &mut Plan) -> Result<(), TextError> {
    let Workload {
        transactions,
        http,
        queues,
        tiering,
        mirror,
        ..
    } = &mut plan.workload;
    match choice(
        line,
        "feature",
        &["transactions", "http", "queues", "tiering", "mirror"],
    )? {
        "transactions" if transactions.is_none() => {
            let plan = transactions.insert(TransactionsPlan::DEFAULT);
            settings(line, &mut plan.settings())
        }
        "http" if http.is_none() => settings(line, &mut http.insert(HttpPlan::DEFAULT).settings()),
        "queues" if queues.is_none() => {
            settings(line, &mut queues.insert(QueuesPlan::DEFAULT).settings())
        }
        "tiering" if tiering.is_none() => {
            settings(line, &mut tiering.insert(TieringPlan::DEFAULT).settings())
        }
        "mirror" if mirror.is_none() => {
            settings(line, &mut mirror.insert(MirrorPlan::DEFAULT).settings())
        }
        name => Err(line.error(format!("with {name} is there twice"))),
    }
}

fn settings(line: &mut Line, settings: &mut [Setting]) -> Result<(), TextError> {
    let mut pairs = Pairs::of(&Vec::from_iter(settings.iter().map(|it| it.0)));
    while let Some((key, value)) = pairs.next(line)? {
        for (_, field, low, high) in settings.iter_mut().filter(|it| it.0 == key) {
            **field = line.parse(value, key, *low, *high)?;
        }
    }
    Ok(())
}

pub fn group(line: &mut Line, plan: &mut Plan, end_ms: u64) -> Result<(), TextError> {
    if plan.workload.groups.len() == GROUPS_MAX {
        return Err(line.error(format!("a scenario has at most {GROUPS_MAX} groups")));
    }
    let of_transactions = TRANSACTION_GROUPS
        .iter()
        .filter(|_| plan.has_transactions());
    let of_queues = QUEUE_GROUPS
        .iter()
        .filter(|_| plan.workload.queues.is_some());
    let reserved = Vec::from_iter(
        STANDARD_GROUPS
            .iter()
            .chain(of_transactions)
            .chain(of_queues)
            .copied(),
    );
    let mut group = GroupPlan {
        name: new_name(line, plan, &reserved)?,
        topic: plan.workload.first_topic().into(),
        members: 1,
        start_ms: 0,
    };
    let mut pairs = Pairs::of(&["topic", "members", "start"]);
    let topics = plan.workload.topic_names();
    while let Some((key, value)) = pairs.next(line)? {
        match key {
            "topic" if topics.contains(&value) => group.topic = value.into(),
            "topic" => return Err(line.unknown(value, "topic", &topics)),
            "members" => group.members = line.parse(value, key, 1, CLIENTS_MAX)? as usize,
            _ => group.start_ms = time::parse(line, value, end_ms)?,
        }
    }
    plan.workload.groups.push(group);
    Ok(())
}

/// Reads one of the `known` words, and returns it with the `'static` lifetime.
fn choice(line: &mut Line, what: &str, known: &[&'static str]) -> Result<&'static str, TextError> {
    let word = line.word(&format!("the {what}"))?;
    let found = known.iter().copied().find(|it| *it == word);
    found.ok_or_else(|| line.unknown(word, what, known))
}

pub fn expectation(line: &mut Line) -> Result<Expectation, TextError> {
    let known = [&["holds", "fails"], &COUNTS[..]].concat();
    let expectation = match choice(line, "expectation", &known)? {
        "holds" => Expectation::Holds,
        "fails" => {
            let rules = Vec::from_iter(RULES.iter().map(|it| it.0).chain(REPLACED.iter().copied()));
            Expectation::Fails(choice(line, "rule", &rules)?)
        }
        name => Expectation::Count {
            name,
            comparison: choice(line, "comparison", &COMPARISONS)?,
            bound: line.number("a count", 0, u64::MAX)?,
        },
    };
    line.end().map(|()| expectation)
}
