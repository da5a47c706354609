//! Looks for the batches that a fault has touched in the logs: `duplicate`, `resent` and `given-up`.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::topics::Isolation;
use seedlog_net::consumer::TopicPartition;

use super::finding::{Cause, Finding, Level, Seconds, records};
use crate::history::{Activity, Fingerprint, History, Operation, Strike, TrackedBatch};
use crate::kind::Kind;
use crate::logs::Log;
use crate::story::{Expectation, Relation};

/// The most copies of one record whose places are kept.
const PLACES_MAX: usize = 4;
/// A producer may retry this many other batches before it comes to a failed one.
const IN_FLIGHT: usize = 5;

/// The copies of a record in a log.
#[derive(Debug, Default)]
struct Copies {
    count: usize,
    /// Partitions and offsets.
    places: Vec<(i32, i64)>,
}

impl Copies {
    fn add(&mut self, index: i32, offset: i64) {
        self.count += 1;
        if self.places.len() < PLACES_MAX {
            self.places.push((index, offset));
        }
    }
}

/// What the log has of one key and value.
#[derive(Debug, Default)]
struct Content {
    copies: Copies,
    /// How often a fault has touched it.
    attempts: usize,
}

/// What a topic's log has of the tracked batches' records.
#[derive(Debug, Default)]
struct Found {
    by_content: BTreeMap<u64, Content>,
    /// The copies from the first failed attempt on, by [`Fingerprint::exact`].
    by_exact: BTreeMap<u64, Copies>,
    has_gaps: bool,
}

fn search(
    client: &mut Client,
    history: &History,
    topic: &str,
    batches: &[&TrackedBatch],
) -> Result<Found, ClientError> {
    let mut found = Found::default();
    for it in batches.iter().flat_map(|it| &it.records) {
        found.by_content.entry(it.content).or_default().attempts += 1;
        found.by_exact.entry(it.exact).or_default();
    }
    let mut log = Log::open(client, topic, Isolation::ReadUncommitted)?;
    log.read_all(client, |index, record| {
        let it = Fingerprint::of(topic, index, record);
        if let Some(content) = found.by_content.get_mut(&it.content) {
            content.copies.add(index, record.offset);
        }
        let floor = history
            .produces
            .retries
            .get(&it.exact)
            .map_or(0, |it| it.batch.floor);
        if let Some(copies) = found
            .by_exact
            .get_mut(&it.exact)
            .filter(|_| record.offset >= floor)
        {
            copies.add(index, record.offset);
        }
    })?;
    found.has_gaps = log.has_gaps || log.bounds.is_empty();
    Ok(found)
}

/// Whether a fault has killed the producer before it could retry.
fn was_killed(history: &History, batch: &TrackedBatch) -> bool {
    let (timeline, origin) = (&history.timeline, &batch.origin);
    let has_moved_on = || {
        let later = timeline.activities.iter().filter(|it| {
            (&it.operation, &it.partition) == (&Operation::Produce, &batch.partition)
                && (it.origin.incarnation, &it.origin.client)
                    == (origin.incarnation, &origin.client)
                && it.origin.at > batch.ended_at
        });
        later.count() > IN_FLIGHT
    };
    timeline.kills.contains_key(&origin.incarnation) && !has_moved_on()
}

/// Whether a restart, a rebalance or a share group's redelivery may have made the application repeat a batch's work.
fn was_reprocessed(history: &History, batch: &TrackedBatch, places: &BTreeSet<(i32, i64)>) -> bool {
    let has_copy = |it: &&Activity| {
        let (partition, offsets) = (&it.partition, &it.offsets);
        (&it.operation, &partition.topic) == (&Operation::Produce, &batch.partition.topic)
            && places
                .range((partition.index, offsets.start)..(partition.index, offsets.end))
                .next()
                .is_some()
    };
    let (timeline, incarnation) = (&history.timeline, batch.origin.incarnation);
    let mut copies = timeline.activities.iter().filter(has_copy);
    let (Some(first), Some(last)) = (copies.next(), copies.next_back()) else {
        return true;
    };
    let (first, last) = (&first.origin, &last.origin);
    let is_between = |it: &Strike| it.is_rebalance() && (first.at..=last.at).contains(&it.at);
    [first, last].iter().any(|it| it.incarnation != incarnation)
        || timeline.cause_of(last).is_some_and(|it| it.is_rebalance())
        || timeline.last_strike(is_between).is_some()
        || history
            .fetches
            .first_redelivery
            .is_some_and(|it| it <= last.at)
}

/// Judges one record. Returns the kind of its finding, and its copies.
fn judge<'a>(
    history: &History,
    found: &'a Found,
    batch: &TrackedBatch,
    record: &Fingerprint,
) -> Option<(Kind, &'a Copies)> {
    let (content, exact) = (
        found.by_content.get(&record.content)?,
        found.by_exact.get(&record.exact)?,
    );
    match history.produces.retries.get(&record.exact) {
        Some(it) if it.is_sent_again && it.explained > 0 && exact.count > it.explained => {
            return std::ptr::eq(&*it.batch, batch).then_some((Kind::Duplicate, exact));
        }
        _ => {}
    }
    match content.copies.count {
        0 if !batch.is_acknowledged && !found.has_gaps => Some((Kind::GivenUp, &content.copies)),
        // With more copies than attempts, the application writes this content anyway.
        count if exact.count > 0 && (2..=content.attempts + 1).contains(&count) => {
            Some((Kind::Resent, &content.copies))
        }
        _ => None,
    }
}

fn finding(kind: Kind, batch: &TrackedBatch, count: u64, places: BTreeSet<(i32, i64)>) -> Finding {
    let (partition, fate) = (&batch.partition, &batch.fate);
    let (summary, sequel, remedy) = match kind {
        Kind::Duplicate => (
            format!("{} in {partition} twice", records(count, ["is", "are"])),
            "The broker had written the batch, and the producer sent it again without a producer id.",
            "Set enable.idempotence=true, so that the broker recognises a retry.",
        ),
        Kind::Resent => (
            format!(
                "{} written to {} again",
                records(count, ["was", "were"]),
                partition.topic
            ),
            "Its records were written in the end, and equal keys and values came as new records too.",
            "Leave retries to the producer: wait for its result, and do not send again after a timeout. \
             Ignore this if the repeat is meant.",
        ),
        _ => (
            format!(
                "{} sent to {partition}, but not written",
                records(count, ["was", "were"])
            ),
            "No retry has succeeded.",
            "Allow retries, flush the producer before the program ends, and check the result of each send.",
        ),
    };
    let mut finding = Finding::new(kind, summary, remedy).of(&batch.origin);
    let at = Seconds(batch.origin.at);
    finding.evidence = format!("A Produce at {at} {fate}. {sequel}");
    if places.is_empty() {
        finding.evidence += &format!(" The batch belongs at offset {} or later.", batch.floor);
    }
    finding.fault = batch.fault.as_deref().map(Cause::from);
    for (index, offset) in places {
        finding.add_offsets(
            &TopicPartition::new(&partition.topic, index),
            offset..offset + 1,
        );
    }
    finding
}

/// Whether the user expects this topic to get each input at least once, and not exactly once.
fn takes_repeats(expectations: &[Expectation], topic: &str) -> bool {
    let has = |relation| {
        expectations
            .iter()
            .any(|it| it.output == topic && it.relation == relation)
    };
    has(Relation::Copy) && !has(Relation::CopyOnce)
}

pub fn find(
    client: &mut Client,
    history: &History,
    expectations: &[Expectation],
) -> Result<Vec<Finding>, ClientError> {
    let mut by_topic = BTreeMap::<&str, Vec<&TrackedBatch>>::new();
    for batch in &history.produces.batches {
        by_topic
            .entry(&batch.partition.topic)
            .or_default()
            .push(batch);
    }
    let mut findings = Vec::new();
    for (topic, batches) in by_topic {
        let found = search(client, history, topic, &batches)?;
        // A record that has failed several times is reported for the first.
        let mut reported = BTreeSet::new();
        for batch in batches {
            let mut by_kind = BTreeMap::<Kind, (u64, BTreeSet<_>)>::new();
            for record in &batch.records {
                let Some((kind, copies)) = judge(history, &found, batch, record) else {
                    continue;
                };
                let identity = if kind == Kind::Duplicate {
                    record.exact
                } else {
                    record.content
                };
                if reported.insert(identity) {
                    let (count, places) = by_kind.entry(kind).or_default();
                    *count += 1;
                    places.extend(&copies.places);
                }
            }
            by_kind.retain(|kind, (_, places)| match kind {
                Kind::Resent => !was_reprocessed(history, batch, places),
                Kind::GivenUp => !was_killed(history, batch),
                _ => true,
            });
            for (kind, (count, places)) in by_kind {
                let mut finding = finding(kind, batch, count, places);
                if takes_repeats(expectations, topic) {
                    finding.level = Level::Warning;
                }
                findings.push(finding);
            }
        }
    }
    Ok(findings)
}
