//! Reads a scenario's lines in the order in which they depend on each other: header, topics, groups, faults.
//!
//! A line that could not take effect as written is an error, reported with its position and cause.

use std::collections::BTreeSet;
use std::str::FromStr;

use super::{declarations, faults, time};
use crate::cluster::scenario::line::{Line, TextError};
use crate::cluster::scenario::plan::{DURATION_MAX_MS, Plan, UNTIL_END};
use crate::cluster::scenario::workload::RETENTION_MS;

/// The words that can begin a line in `sim 3`, besides the header keys and `at`.
const WORDS: [&str; 6] = ["duration", "topic", "clients", "group", "with", "expect"];
/// The header keys that add clients of the standard topics.
const STANDARD_CLIENTS: [&str; 7] = [
    "pipeliners",
    "members",
    "classic_members",
    "abuser",
    "mixed_clients",
    "tombstones",
    "unclean",
];
/// The time that clients keep running after the last fault, if the scenario has no `duration`.
const AFTERMATH_MS: u64 = 2_000;

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Plan, String> {
        read(text).map_err(|error| error.to_string())
    }
}

/// Returns the lines that are not blank, without their comments.
fn lines(text: &str) -> impl Iterator<Item = Line<'_>> {
    let lines = text.lines().zip(1..).map(|(text, number)| {
        let before_comment = text.split('#').next().unwrap_or_default();
        Line::new(number, before_comment)
    });
    lines.filter(|it| !it.is_over())
}

/// Returns the rest of each line that begins with `word`.
fn lines_of<'a>(text: &'a str, word: &'a str) -> impl Iterator<Item = Line<'a>> {
    lines(text).filter_map(move |mut line| line.take(word).then_some(line))
}

pub fn read(text: &str) -> Result<Plan, TextError> {
    let mut plan = read_header(text)?;
    let is_open_ended = plan.is_sim_3 && lines_of(text, "duration").next().is_none();
    let end_ms = if is_open_ended {
        DURATION_MAX_MS - AFTERMATH_MS
    } else {
        plan.chaos_ms
    };
    for mut line in lines_of(text, "topic") {
        declarations::topic(&mut line, &mut plan)?;
    }
    for mut line in lines_of(text, "group") {
        declarations::group(&mut line, &mut plan, end_ms)?;
    }
    check_header(text, &plan)?;
    for mut line in lines_of(text, "at") {
        let faults = faults::read(&mut line, &plan, end_ms)?;
        plan.faults.extend(faults);
    }
    if plan.loses_directories() {
        let why =
            "unclean does not go with a lost data directory, which may hold its topic's only copy";
        refuse_above_zero(text, "unclean", why)?;
    }
    if plan.balancer > 0 {
        let why = "unclean does not go with a balancer, which would move its topic";
        refuse_above_zero(text, "unclean", why)?;
    }
    set_clocks_for_retention(text, &mut plan)?;
    if is_open_ended {
        let fault_ends = plan.faults.iter().map(|it| match it.for_ms {
            UNTIL_END => it.at_ms,
            for_ms => it.at_ms + for_ms,
        });
        let starts = plan.workload.groups.iter().map(|it| it.start_ms);
        let last_ms = fault_ends.chain(starts).max().unwrap_or(0);
        plan.chaos_ms = (last_ms + AFTERMATH_MS).clamp(plan.chaos_ms, DURATION_MAX_MS);
    }
    Ok(plan)
}

/// Reads the lines that depend on no other, and refuses each line that begins with an unknown word.
fn read_header(text: &str) -> Result<Plan, TextError> {
    let mut plan = Plan::default();
    let mut seen = BTreeSet::new();
    for (nth, mut line) in lines(text).enumerate() {
        let key = line.word("a key")?;
        if !["sim", "at", "topic", "group", "with", "expect"].contains(&key) && !seen.insert(key) {
            return Err(line.error(format!("{key} is there twice")));
        }
        match key {
            "sim" if nth > 0 => return Err(line.error("`sim 3` must be the first line")),
            "sim" => plan.is_sim_3 = read_version(&mut line)?,
            _ if WORDS.contains(&key) && !plan.is_sim_3 => {
                return Err(line.error(format!("to use `{key}`, begin the file with `sim 3`")));
            }
            "at" | "topic" | "group" => continue,
            "chaos_ms" if plan.is_sim_3 => {
                return Err(line.error("in `sim 3` this is a line such as `duration 9s`"));
            }
            "duration" => plan.chaos_ms = time::read(&mut line, DURATION_MAX_MS)?,
            "clients" => declarations::clients(&mut line, &mut plan)?,
            "with" => declarations::feature(&mut line, &mut plan)?,
            "expect" => plan.expected.push(declarations::expectation(&mut line)?),
            _ => match plan.setting(key) {
                Some((field, range)) => *field = line.number(key, *range.start(), *range.end())?,
                None => {
                    let words = [&["sim"], Plan::KEYS, &WORDS, &["at"]].concat();
                    return Err(line.unknown(key, "key", &words));
                }
            },
        }
        line.end()?;
    }
    for (key, count) in [
        ("observers", plan.observers),
        ("controllers", plan.controllers),
    ] {
        let brokers = plan.brokers;
        if count >= brokers {
            let why = format!("{key} must be fewer than the {brokers} brokers");
            refuse_above_zero(text, key, &why)?;
        }
    }
    Ok(plan)
}

fn read_version(line: &mut Line) -> Result<bool, TextError> {
    match line.word("the language's version")? {
        "3" => Ok(true),
        "2" => Err(line.error("this is a scenario of one broker: `seedlog-sim replay` runs it")),
        _ => Err(line.error("this build reads `sim 3`, and `sim 2` for one broker")),
    }
}

/// Refuses header keys that conflict with the declared topics and groups.
fn check_header(text: &str, plan: &Plan) -> Result<(), TextError> {
    if !plan.workload.is_standard() {
        for key in STANDARD_CLIENTS {
            let why = format!("{key} needs the standard topics: remove it or the topic lines");
            refuse_above_zero(text, key, &why)?;
        }
    }
    if !plan.workload.groups.is_empty() {
        for key in ["members", "classic_members"] {
            let why = format!("{key} does not go with a group line, which needs longer sessions");
            refuse_above_zero(text, key, &why)?;
        }
    }
    if plan.mixed_clients == 0 {
        let why = "sessions needs mixed_clients, whose topics it reads";
        refuse_above_zero(text, "sessions", why)?;
    }
    Ok(())
}

/// Turns on `exact_clocks` if a topic sets `retention.ms`, which clients can judge only if all clocks are right.
fn set_clocks_for_retention(text: &str, plan: &mut Plan) -> Result<(), TextError> {
    let mut topics = plan.workload.topics.iter();
    if topics.all(|it| it.number(RETENTION_MS).is_none()) {
        return Ok(());
    }
    if lines_of(text, "exact_clocks").next().is_none() {
        plan.exact_clocks = 1;
    }
    for mut line in lines_of(text, "topic").filter(|_| !plan.has_right_time()) {
        while let Some(word) = line.next() {
            if word.starts_with("retention.ms=") {
                return Err(line.error(
                    "retention.ms needs the right time: remove clock-jump and `exact_clocks 0`",
                ));
            }
        }
    }
    Ok(())
}

fn refuse_above_zero(text: &str, key: &str, why: &str) -> Result<(), TextError> {
    for mut line in lines_of(text, key) {
        if line.number(key, 0, u64::MAX)? > 0 {
            return Err(line.error(why));
        }
    }
    Ok(())
}
