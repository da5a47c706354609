//! Checks `expect copy`: compares the inputs with the outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use seedlog_client::routing::Client;
use seedlog_net::consumer::{Offsets, TopicPartition};

use super::copy_causes::{self, Sink};
use super::finding::{Finding, records};
use super::side::{Entry, Place, Side, hash, quote};
use crate::error::ChaosError;
use crate::history::History;
use crate::kind::Kind;
use crate::scripts::Printed;
use crate::story::{Expectation, Field, Relation};

/// The most input records that are held at once. A larger input is compared in several passes, split by hash.
const RECORDS_PER_PASS: u64 = 500_000;
/// The most records of each sort whose places are kept.
const PLACES_MAX: usize = 100_000;
/// The most ranges of offsets that are traced to their faults.
const RANGES_MAX: usize = 200;
/// The most lines of a query that a finding quotes.
const QUOTED_MAX: usize = 3;
const PRINT_ALL: &str = "Let the query print a line for each input, also for those that are done. If the application \
                         deletes those, let a trigger copy each row to another table.";

/// The inputs that existed when the faults ended.
#[derive(Clone, Debug)]
pub struct Due {
    /// The ends of the logs.
    pub offsets: Offsets,
    pub printed: Printed,
}

/// Some records, with the places of the first ones.
#[derive(Debug, Default)]
pub struct Places {
    pub count: u64,
    places: BTreeSet<Place>,
}

impl Places {
    fn add(&mut self, count: u32, place: Place) {
        self.count += u64::from(count);
        self.places.insert(place);
        if self.places.len() > PLACES_MAX {
            self.places.pop_last();
        }
    }

    /// Quotes the first of these lines of a query.
    fn quote(&self, client: &mut Client, query: &mut Side) -> Result<Vec<String>, ChaosError> {
        let mut quoted = Vec::new();
        query.read(client, &Field::Value, |it| {
            if quoted.len() < QUOTED_MAX && self.places.contains(&it.place) {
                quoted.extend(it.field.map(quote));
            }
        })?;
        Ok(quoted)
    }

    fn ranges(&self, topic: &str) -> Vec<(TopicPartition, Range<i64>)> {
        let mut ranges = Vec::<(TopicPartition, Range<i64>)>::new();
        for &(index, offset) in &self.places {
            let is_full = ranges.len() == RANGES_MAX;
            match ranges.last_mut() {
                Some((key, range)) if (key.index, range.end) == (index, offset) => range.end += 1,
                _ if is_full => break,
                _ => ranges.push((TopicPartition::new(topic, index), offset..offset + 1)),
            }
        }
        ranges
    }
}

#[derive(Debug, Default)]
pub struct Comparison {
    /// Records of the input.
    pub missing: Places,
    /// Records of the output. If that is a query, they are records of the input.
    repeated: Places,
    /// Records of the input that lack the field.
    anonymous: Places,
    inputs: u64,
    /// The inputs that share their field with another.
    ambiguous: u64,
    /// The outputs that have an input, and those that have none, with the first of the latter.
    matched: u64,
    unmatched: u64,
    stranger: Option<String>,
    /// Whether the input and the output are queries.
    are_queries: [bool; 2],
    /// The first lines of a query that are missing, and that are repeated.
    quoted: [Vec<String>; 2],
    /// The last offset of each input partition that is due, and whether it is missing.
    last_due: BTreeMap<i32, (i64, bool)>,
    pub unchecked: Option<String>,
}

/// The records that share one key, value or header.
#[derive(Debug, Default)]
struct Tally {
    inputs: u32,
    /// The inputs that the application has had its time to copy.
    due: u32,
    outputs: u32,
    last_input: Place,
    last_due: Place,
    last_output: Place,
}

/// The tallies of the fields whose hash belongs to one pass.
struct Pass {
    number: u64,
    passes: u64,
    tallies: BTreeMap<u64, Tally>,
}

impl Pass {
    fn hash_of(&self, entry: &Entry) -> Option<u64> {
        entry
            .field
            .map(hash)
            .filter(|it| it % self.passes == self.number)
    }

    fn add_due(&mut self, entry: &Entry) {
        if let Some(tally) = self
            .hash_of(entry)
            .map(|it| self.tallies.entry(it).or_default())
        {
            (tally.due, tally.last_due) = (tally.due.saturating_add(1), entry.place);
        }
    }
}

/// Compares committed records. Inputs that are not `due` need no copy yet.
pub fn compare(
    client: &mut Client,
    copy: &Expectation,
    printed: &Printed,
    due: Option<&Due>,
) -> Result<Comparison, ChaosError> {
    // The input is opened last, so that it has the original of every output.
    let mut output = Side::open(client, &copy.output, printed)?;
    let mut input = Side::open(client, &copy.input, printed)?;
    let due_lines = due.and_then(|it| it.printed.get(&copy.input));
    let mut due_lines = due_lines.map(|it| Side::Query(copy.input.clone(), it.clone()));
    // A query that the control API has named after the faults has no lines that are due.
    let is_due = |(index, offset): Place| {
        let end = |it: &Due| {
            it.offsets
                .get(&TopicPartition::new(&copy.input, index))
                .copied()
        };
        due.is_none_or(|it| Some(offset) < end(it))
    };
    let due_size = due_lines.as_mut().map_or(Ok(0), |it| it.size(client))?;
    let passes = input.size(client)?.max(due_size).div_ceil(RECORDS_PER_PASS);
    let mut comparison = Comparison {
        are_queries: [input.is_query(), output.is_query()],
        ..Comparison::default()
    };
    for number in 0..passes {
        let mut pass = Pass {
            number,
            passes,
            tallies: BTreeMap::new(),
        };
        input.read(client, &copy.by, |entry| match pass.hash_of(&entry) {
            Some(hash) => {
                let tally = pass.tallies.entry(hash).or_default();
                (tally.inputs, tally.last_input) = (tally.inputs.saturating_add(1), entry.place);
                if is_due(entry.place) {
                    pass.add_due(&entry);
                }
            }
            None if entry.field.is_none() && number == 0 => {
                comparison.anonymous.add(1, entry.place)
            }
            None => {}
        })?;
        if let Some(lines) = &mut due_lines {
            lines.read(client, &copy.by, |entry| pass.add_due(&entry))?;
        }
        output.read(client, &copy.by, |entry| {
            comparison.add_output(&mut pass, &entry)
        })?;
        let [has_all_inputs, has_all_outputs] =
            [&input, &output].map(|it| it.with_gaps().is_none());
        let is_once = copy.relation == Relation::CopyOnce && has_all_inputs;
        for tally in pass.tallies.into_values() {
            comparison.add_tally(&tally, has_all_outputs, is_once);
        }
    }
    comparison.unchecked = input.with_gaps().or(output.with_gaps()).map(|topic| {
        format!("the copy was checked only in part, because records of {topic} were deleted")
    });
    if input.is_query() {
        let missing_in = due_lines.as_mut().unwrap_or(&mut input);
        comparison.quoted[0] = comparison.missing.quote(client, missing_in)?;
    }
    if comparison.are_queries == [true; 2] {
        comparison.quoted[1] = comparison.repeated.quote(client, &mut output)?;
    }
    Ok(comparison)
}

impl Comparison {
    fn add_output(&mut self, pass: &mut Pass, entry: &Entry) {
        let Some(hash) = pass.hash_of(entry) else {
            return;
        };
        match pass.tallies.get_mut(&hash) {
            Some(tally) => {
                (tally.outputs, tally.last_output) = (tally.outputs.saturating_add(1), entry.place);
                self.matched += 1;
            }
            None => {
                self.unmatched += 1;
                self.stranger
                    .get_or_insert_with(|| quote(entry.field.unwrap_or_default()));
            }
        }
    }

    fn add_tally(&mut self, tally: &Tally, has_all_outputs: bool, is_once: bool) {
        // An outbox may have deleted a row that was due.
        let inputs = tally.inputs.max(tally.due);
        self.inputs += u64::from(inputs);
        self.ambiguous += u64::from(if inputs > 1 { inputs } else { 0 });
        if tally.due > 0 {
            let (index, offset) = tally.last_due;
            let last = self.last_due.entry(index).or_default();
            *last = (offset, tally.outputs < tally.due).max(*last);
        }
        if tally.outputs < tally.due && has_all_outputs {
            self.missing.add(tally.due - tally.outputs, tally.last_due);
        } else if tally.outputs > inputs && is_once {
            let place = match self.are_queries {
                [false, true] => tally.last_input,
                _ => tally.last_output,
            };
            self.repeated.add(tally.outputs - inputs, place);
        }
    }

    /// What the report must say if inputs cannot be told apart.
    pub fn ambiguity(&self, copy: &Expectation) -> Option<String> {
        let Expectation { input, by, .. } = copy;
        (self.ambiguous > 0).then(|| {
            format!(
                "{} records of {input} share their {by} with another, so a repeat can hide a loss, and the offsets \
                 and faults of findings may be wrong",
                self.ambiguous
            )
        })
    }

    /// Whether the last input of some partition is missing, so that its output may yet be on its way.
    pub fn has_missing_tail(&self) -> bool {
        self.last_due.values().any(|it| it.1)
    }

    /// Explains the missing inputs. `summary` says so of a number of them.
    fn explain_missing(
        &self,
        copy: &Expectation,
        history: &History,
        summary: impl Fn(u64) -> String,
    ) -> Vec<Finding> {
        let (count, by) = (self.missing.count, &copy.by);
        let (evidence, remedy) = match (&self.stranger, self.are_queries) {
            _ if count == 0 => return Vec::new(),
            (Some(stranger), _) if self.matched == 0 => (
                format!("No output has the {by} of any input. The first has {stranger}."),
                "Name the part that an output shares with its input. A query must print only that part, once for each row.",
            ),
            (None, [_, true]) if self.matched == 0 => (
                format!("The query {} has printed nothing.", copy.output),
                "Check the query, and that the application stores its rows where the query looks.",
            ),
            (_, [true, _]) => (
                format!("They begin with {}.", self.quoted[0].join(", ")),
                "Mark a row as sent only after the broker has acknowledged its record, and send unmarked rows again.",
            ),
            (_, [false, is_query]) => {
                let sink = if is_query {
                    Sink::Database
                } else {
                    Sink::Topic
                };
                let ranges = self.missing.ranges(&copy.input);
                return copy_causes::missing(history, sink, count, ranges, summary);
            }
        };
        let finding = Finding::new(Kind::Copy, summary(count), remedy);
        vec![Finding {
            evidence,
            ..finding
        }]
    }

    fn explain_repeated(
        &self,
        copy: &Expectation,
        history: &History,
        summary: impl Fn(u64) -> String,
    ) -> Vec<Finding> {
        let (count, ranges) = (self.repeated.count, |topic| self.repeated.ranges(topic));
        let remedy = "An outbox sends at least once. Let the readers drop repeats by an id, and remove `once`.";
        match self.are_queries {
            _ if count == 0 => Vec::new(),
            [false, false] => {
                copy_causes::repeated(history, &copy.input, count, ranges(&copy.output), summary)
            }
            [false, true] => {
                copy_causes::stored_again(history, count, ranges(&copy.input), summary)
            }
            [true, false] => {
                let found = copy_causes::repeated(
                    history,
                    &copy.input,
                    count,
                    ranges(&copy.output),
                    summary,
                );
                found
                    .into_iter()
                    .map(|it| Finding { remedy, ..it })
                    .collect()
            }
            [true, true] => vec![Finding {
                evidence: format!("They begin with {}.", self.quoted[1].join(", ")),
                ..Finding::new(Kind::Copy, summary(count), remedy)
            }],
        }
    }

    pub fn findings(&self, copy: &Expectation, history: &History) -> Vec<Finding> {
        let Expectation {
            input, output, by, ..
        } = copy;
        let of_input = |count, verbs: [&str; 2]| {
            let [one, many] = verbs.map(|it| format!("of {input} {it}"));
            records(count, [&one, &many])
        };
        let mut findings = self.explain_missing(copy, history, |count| {
            format!("{} missing from {output}", of_input(count, ["is", "are"]))
        });
        findings.extend(self.explain_repeated(copy, history, |count| {
            format!("{} repeated in {output}", of_input(count, ["is", "are"]))
        }));
        if self.anonymous.count > 0 {
            let summary = format!(
                "{} no {by}",
                of_input(self.anonymous.count, ["has", "have"])
            );
            let remedy = "Name a part that each input has and its output keeps: by key, by value or by header NAME.";
            let mut finding = Finding::new(Kind::Copy, summary, remedy);
            self.anonymous
                .ranges(input)
                .into_iter()
                .for_each(|(key, it)| finding.add_offsets(&key, it));
            findings.push(finding);
        } else if self.inputs > 0 && self.are_queries[0] && self.unmatched > self.matched {
            let summary = format!(
                "most records of {output} have no line in {input}, so little of the copy was checked"
            );
            findings.push(Finding::new(Kind::Copy, summary, PRINT_ALL));
        } else if self.inputs == 0 && self.unchecked.is_none() {
            let remedy = if self.are_queries[0] {
                PRINT_ALL
            } else {
                "Check the topic's name, or let `--feed` write its records."
            };
            findings.push(Finding::new(
                Kind::Copy,
                format!("{input} has no records, so no copy was checked"),
                remedy,
            ));
        }
        findings
    }
}
