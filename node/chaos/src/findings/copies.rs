//! Checks `expect copy`: compares an input topic with its output topic.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::topics::Isolation;
use seedlog_net::consumer::{Offsets, TopicPartition};
use seedlog_net::records::Borrowed;

use super::copy_causes;
use super::finding::{records, Finding};
use crate::history::History;
use crate::kind::Kind;
use crate::logs::Log;
use crate::story::{ExpectedCopy, Field};

/// The most input records that are held at once. A larger input is compared in several passes, split by hash.
const RECORDS_PER_PASS: u64 = 500_000;
/// The most records of each sort whose places are kept.
const PLACES_MAX: usize = 100_000;
/// The most ranges of offsets that are traced to their faults.
const RANGES_MAX: usize = 200;

/// A partition and an offset.
type Place = (i32, i64);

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
    /// Records of the output.
    repeated: Places,
    /// Records of the input that lack the field.
    anonymous: Places,
    inputs: u64,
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
    last_due: Place,
    last_output: Place,
}

fn identity(field: &Field, record: &Borrowed) -> Option<u64> {
    let bytes = match field {
        Field::Key => record.key,
        Field::Value => record.value,
        Field::Header(name) => record.headers.iter().rfind(|it| it.0 == name.as_bytes())?.1,
    }?;
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    Some(hasher.finish())
}

/// Compares committed records. Inputs from `due` on need no copy yet.
pub fn compare(
    client: &mut Client,
    copy: &ExpectedCopy,
    due: Option<&Offsets>,
) -> Result<Comparison, ClientError> {
    // The input is opened last, so that it has the original of every output.
    let mut output = Log::open(client, &copy.output, Isolation::ReadCommitted)?;
    let mut input = Log::open(client, &copy.input, Isolation::ReadCommitted)?;
    let due_of = |index| {
        due.map_or(i64::MAX, |it| {
            it.get(&TopicPartition::new(&copy.input, index))
                .copied()
                .unwrap_or(0)
        })
    };
    let due = BTreeMap::from_iter(input.bounds.keys().map(|it| (*it, due_of(*it))));
    let offsets: u64 = input
        .bounds
        .values()
        .map(|it| it.end.abs_diff(it.start))
        .sum();
    let (passes, mut comparison) = (offsets.div_ceil(RECORDS_PER_PASS), Comparison::default());
    for pass in 0..passes {
        let mut tallies = BTreeMap::<u64, Tally>::new();
        input.read_all(client, |index, record| match identity(&copy.by, record) {
            Some(hash) if hash % passes == pass => {
                let tally = tallies.entry(hash).or_default();
                tally.inputs = tally.inputs.saturating_add(1);
                if record.offset < due[&index] {
                    (tally.due, tally.last_due) =
                        (tally.due.saturating_add(1), (index, record.offset));
                }
            }
            None if pass == 0 => comparison.anonymous.add(1, (index, record.offset)),
            _ => {}
        })?;
        output.read_all(client, |index, record| {
            if let Some(tally) = identity(&copy.by, record).and_then(|it| tallies.get_mut(&it)) {
                (tally.outputs, tally.last_output) =
                    (tally.outputs.saturating_add(1), (index, record.offset));
            }
        })?;
        for tally in tallies.into_values() {
            comparison.inputs += u64::from(tally.inputs);
            if tally.due > 0 {
                let (index, offset) = tally.last_due;
                let last = comparison.last_due.entry(index).or_default();
                *last = (offset, tally.outputs < tally.due).max(*last);
            }
            if tally.outputs < tally.due && !output.has_gaps {
                comparison
                    .missing
                    .add(tally.due - tally.outputs, tally.last_due);
            } else if tally.outputs > tally.inputs && copy.is_once && !input.has_gaps {
                comparison
                    .repeated
                    .add(tally.outputs - tally.inputs, tally.last_output);
            }
        }
    }
    let with_gaps = [input, output].into_iter().find(|it| it.has_gaps);
    comparison.unchecked = with_gaps.map(|it| {
        format!(
            "the copy was checked only in part, because records of {} were deleted",
            it.topic
        )
    });
    Ok(comparison)
}

impl Comparison {
    /// Whether the last input of some partition is missing, so that its output may yet be on its way.
    pub fn has_missing_tail(&self) -> bool {
        self.last_due.values().any(|it| it.1)
    }

    pub fn findings(&self, copy: &ExpectedCopy, history: &History) -> Vec<Finding> {
        let ExpectedCopy {
            input, output, by, ..
        } = copy;
        let of_input = |count, verbs: [&str; 2]| {
            let [one, many] = verbs.map(|it| format!("of {input} {it}"));
            records(count, [&one, &many])
        };
        let (missing, repeated) = (&self.missing, &self.repeated);
        let mut findings =
            copy_causes::missing(history, missing.count, missing.ranges(input), |count| {
                format!("{} missing from {output}", of_input(count, ["is", "are"]))
            });
        findings.extend(copy_causes::repeated(
            history,
            input,
            repeated.count,
            repeated.ranges(output),
            |count| format!("{} repeated in {output}", of_input(count, ["is", "are"])),
        ));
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
        } else if self.inputs == 0 && self.unchecked.is_none() {
            let remedy = "Check the topic's name, or let `--feed` write its records.";
            findings.push(Finding::new(
                Kind::Copy,
                format!("{input} has no records, so no copy was checked"),
                remedy,
            ));
        }
        findings
    }
}
