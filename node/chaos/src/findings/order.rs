//! Checks `expect order`: the outputs of each key's inputs come in the order of those inputs.
//!
//! Only the first output of an input counts. An application that delivers at least once repeats older ones.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::routing::Client;
use seedlog_net::consumer::TopicPartition;

use super::finding::{Cause, Finding, Findings, records};
use super::side::{Entry, Place, Side, hash, quote};
use crate::error::ChaosError;
use crate::history::{History, Operation};
use crate::kind::Kind;
use crate::scripts::Printed;
use crate::story::Expectation;

/// The most inputs that are checked.
const INPUTS_MAX: usize = 1_000_000;
const REMEDY: &str = "Handle the records of a key one after another, in one thread. Set enable.idempotence=true, so that \
                      a retry cannot be overtaken, and do not put a failed record behind later ones.";
const FOR_QUERY: &str = "Handle the records of a key one after another, in one thread. Let the query print its rows in \
                         the order in which they were written.";

struct Input {
    place: Place,
    key: Option<u64>,
    has_output: bool,
}

/// The latest input of one key and one input partition that has had its output.
#[derive(Clone, Copy)]
struct Latest {
    offset: i64,
    output_partition: i32,
}

/// Outputs that break the order in one way.
#[derive(Default)]
struct Misplaced {
    count: u64,
    /// The first one's field, and the places of its input and of itself.
    first: Option<(String, Place, Place)>,
    /// The places of the first ones in the topic that has the keys.
    places: BTreeSet<Place>,
}

impl Misplaced {
    fn add(&mut self, input: &Input, output: &Entry) {
        self.count += 1;
        let field = || quote(output.field.unwrap_or_default());
        self.first
            .get_or_insert_with(|| (field(), input.place, output.place));
        if self.places.len() < 100 {
            self.places
                .insert(input.key.map_or(output.place, |_| input.place));
        }
    }
}

#[derive(Default)]
struct Check {
    /// By the hash of their field. Inputs that share it cannot be told apart, and are `None`.
    inputs: BTreeMap<u64, Option<Input>>,
    latest: BTreeMap<(u64, i32), Latest>,
    /// The inputs that lack the field, share it, or have no key.
    skipped: u64,
    /// The inputs that have an output.
    matched: u64,
    /// The outputs that have followed another of their key.
    compared: u64,
    late: Misplaced,
    scattered: Misplaced,
}

impl Check {
    /// Returns false if there are too many inputs.
    fn add_input(&mut self, entry: Entry) -> bool {
        let is_full = self.inputs.len() == INPUTS_MAX;
        match entry.field.map(hash) {
            Some(field) if self.inputs.contains_key(&field) => {
                let first = self.inputs.insert(field, None).flatten();
                self.skipped += 1 + u64::from(first.is_some());
            }
            Some(_) if is_full => return false,
            Some(field) => {
                let input = Input {
                    place: entry.place,
                    key: entry.key.map(hash),
                    has_output: false,
                };
                self.inputs.insert(field, Some(input));
            }
            None => self.skipped += 1,
        }
        true
    }

    /// `has_keys` says that the input is a topic. Otherwise the output has the keys.
    fn add_output(&mut self, entry: Entry, has_keys: bool) {
        let input = entry
            .field
            .and_then(|it| self.inputs.get_mut(&hash(it))?.as_mut());
        let Some(input) = input.filter(|it| !it.has_output) else {
            return;
        };
        input.has_output = true;
        self.matched += 1;
        let key = if has_keys {
            input.key
        } else {
            entry.key.map(hash)
        };
        let Some(key) = key else {
            self.skipped += 1;
            return;
        };
        let new = Latest {
            offset: input.place.1,
            output_partition: entry.place.0,
        };
        let latest = self.latest.entry((key, input.place.0)).or_insert(new);
        self.compared += u64::from(latest.offset != new.offset);
        if latest.output_partition != new.output_partition {
            self.scattered.add(input, &entry);
        } else if new.offset < latest.offset {
            self.late.add(input, &entry);
        } else {
            *latest = new;
        }
    }

    fn nothing_compared(&self, expected: &Expectation) -> Finding {
        let Expectation {
            input, output, by, ..
        } = expected;
        let (cause, remedy) = match self.matched {
            0 => (
                format!("no record of {input} has an output in {output}"),
                "Check both names. A query must print only the part that an output shares with its input.",
            ),
            _ => (
                format!("no two records of {input} with one key have an output"),
                "Let the keys repeat, as with `--feed 'orders keys=10'` or in a feed's JSON lines.",
            ),
        };
        Finding {
            evidence: format!("Each input needs a {by} of its own, which its output keeps."),
            ..Finding::new(
                Kind::Order,
                format!("{cause}, so no order was checked"),
                remedy,
            )
        }
    }
}

/// Builds the finding for misplaced outputs. `sides` are the input and the output.
fn finding(
    expected: &Expectation,
    sides: [&Side; 2],
    history: &History,
    misplaced: Misplaced,
    [verb, why, remedy]: [&'static str; 3],
) -> Option<Finding> {
    let (field, input, output) = misplaced.first?;
    let [one, many] = ["is", "are"].map(|it| format!("of {} {it}", expected.input));
    let count = records(misplaced.count, [&one, &many]);
    let summary = format!("{count} {verb} {}", expected.output);
    let mut finding = Finding::new(Kind::Order, summary, remedy);
    let (name, (index, offset), operation) = if sides[1].is_query() {
        (&expected.input, input, Operation::Fetch)
    } else {
        (&expected.output, output, Operation::Produce)
    };
    let key = TopicPartition::new(name, index);
    let mut own = history.timeline.activities_in(&key);
    if let Some(it) = own.find(|it| it.operation == operation && it.offsets.contains(&offset)) {
        finding = finding.of(&it.origin);
        let before = history
            .timeline
            .last_strike(|strike| strike.at <= it.origin.at);
        finding.fault = before.as_deref().map(Cause::from);
    }
    finding.evidence = format!("The first has the {} {field}. {why}", expected.by);
    let keyed = if sides[0].is_query() {
        &expected.output
    } else {
        &expected.input
    };
    for (index, offset) in misplaced.places {
        finding.add_offsets(&TopicPartition::new(keyed, index), offset..offset + 1);
    }
    Some(finding)
}

pub fn check(
    client: &mut Client,
    expected: &Expectation,
    printed: &Printed,
    history: &History,
    findings: &mut Findings,
) -> Result<(), ChaosError> {
    let mut output = Side::open(client, &expected.output, printed)?;
    let mut input = Side::open(client, &expected.input, printed)?;
    let (mut check, mut is_whole, has_keys) = (Check::default(), true, !input.is_query());
    input.read(client, &expected.by, |it| is_whole &= check.add_input(it))?;
    output.read(client, &expected.by, |it| check.add_output(it, has_keys))?;
    if !is_whole {
        let text = format!(
            "the order was checked only for the first {INPUTS_MAX} records of {}",
            expected.input
        );
        findings.unchecked.push(text);
    }
    // The first output of an input may be among the deleted records.
    if let Some(topic) = output.with_gaps() {
        let text = format!("the order was not checked, because records of {topic} were deleted");
        findings.unchecked.push(text);
        return Ok(());
    }
    let Expectation {
        input: name, by, ..
    } = expected;
    if check.compared == 0 {
        findings.found.push(check.nothing_compared(expected));
    } else if check.skipped > 0 {
        let count = records(check.skipped, ["has", "have"]);
        let text = format!(
            "the order was checked only in part: in {name}, {count} no key, or no {by} of its own"
        );
        findings.unchecked.push(text);
    }
    let late = [
        "out of order in",
        "A later input with the same key had its output before.",
        if input.is_query() || output.is_query() {
            FOR_QUERY
        } else {
            REMEDY
        },
    ];
    let scattered = [
        "in another partition of",
        "Other outputs of its key are elsewhere, so no reader gets them in order.",
        "Give each output the key of its input, and let the default partitioner place it.",
    ];
    for (misplaced, words) in [(check.late, late), (check.scattered, scattered)] {
        findings.found.extend(finding(
            expected,
            [&input, &output],
            history,
            misplaced,
            words,
        ));
    }
    Ok(())
}
