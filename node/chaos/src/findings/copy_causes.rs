//! Traces the missing and repeated records of a copy to the faults that explain them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use seedlog_net::consumer::TopicPartition;

use super::finding::{Cause, Finding, Seconds};
use crate::history::{Activity, History, Operation, Strike, Timeline};
use crate::kind::Kind;

/// A producer sends what it has buffered within about this time.
const BUFFERED: Duration = Duration::from_secs(1);

type Ranges = Vec<(TopicPartition, Range<i64>)>;

/// What is known about a range of records.
struct Trace<'a> {
    activity: Option<&'a Activity>,
    fault: Option<Arc<Strike>>,
    evidence: String,
    remedy: &'static str,
}

/// Explains `count` missing inputs, of which these are the first.
pub fn missing(
    history: &History,
    count: u64,
    ranges: Ranges,
    summary: impl Fn(u64) -> String,
) -> Vec<Finding> {
    let mut split = Vec::new();
    // Records that no client was sent have another cause than their neighbours.
    for (key, range) in ranges {
        let unsent = history.fetches.unsent(&key, range.clone());
        let bounds = unsent
            .iter()
            .chain([&range])
            .flat_map(|it| [it.start, it.end]);
        let bounds = Vec::from_iter(BTreeSet::from_iter(bounds));
        split.extend(bounds.windows(2).map(|it| (key.clone(), it[0]..it[1])));
    }
    by_cause(
        count,
        split,
        |key, offsets| trace_missing(history, key, offsets),
        summary,
    )
}

/// Explains `count` repeated outputs, of which these are the first.
pub fn repeated(
    history: &History,
    count: u64,
    ranges: Ranges,
    summary: impl Fn(u64) -> String,
) -> Vec<Finding> {
    let trace = |key: &TopicPartition, offsets: &Range<i64>| {
        let mut own = history
            .timeline
            .activities
            .iter()
            .filter(|it| *it.partition == *key);
        let activity =
            own.find(|it| it.operation == Operation::Produce && it.offsets.end > offsets.start);
        Trace {
            activity,
            fault: activity.and_then(|it| history.timeline.cause_of(&it.origin)),
            evidence: "The same input was copied before.".into(),
            remedy: "Commit the output and the input's offsets in one transaction, and rewind the \
                     consumer after an abort. If repeats are acceptable, remove `once`.",
        }
    };
    by_cause(count, ranges, trace, summary)
}

fn trace_missing<'a>(
    history: &'a History,
    key: &TopicPartition,
    offsets: &Range<i64>,
) -> Trace<'a> {
    let timeline = &history.timeline;
    let own = || {
        timeline
            .activities
            .iter()
            .filter(|it| *it.partition == *key)
    };
    let fetch =
        own().rfind(|it| it.operation == Operation::Fetch && it.offsets.contains(&offsets.start));
    let commit = own()
        .find(|it| matches!(it.operation, Operation::Commit(_)) && it.offsets.end >= offsets.end);
    // After a restart, a group without an offset may begin behind the records that it had fetched before.
    let has_reset = |it: &Activity| {
        it.offsets.is_empty()
            && fetch.is_some_and(|fetch| fetch.origin.incarnation < it.origin.incarnation)
    };
    let commit = commit.filter(|it| !has_reset(it));
    let is_sent = history.fetches.unsent(key, offsets.clone()).is_empty();
    let evidence = match commit.map(|it| (it, &it.operation)) {
        _ if !is_sent => "No client was sent these records.",
        Some((commit, Operation::Commit(group))) => {
            return trace_committed(timeline, commit, group, offsets.end)
        }
        _ => "They were sent to a consumer, but no group has committed them.",
    };
    let activity = commit.or(fetch);
    Trace {
        activity,
        fault: activity.and_then(|it| timeline.cause_of(&it.origin)),
        evidence: evidence.into(),
        remedy: "Set auto.offset.reset=earliest, so that a group without an offset begins at the start. \
                 Check that the application keeps working after an error.",
    }
}

/// Traces missing records that end at `end`, and that this commit has passed.
fn trace_committed<'a>(
    timeline: &Timeline,
    commit: &'a Activity,
    group: &str,
    end: i64,
) -> Trace<'a> {
    let origin = &commit.origin;
    let is_later = |it: &Activity| {
        (&it.operation, &it.partition, it.origin.incarnation)
            == (&commit.operation, &commit.partition, origin.incarnation)
            && it.offsets.end > commit.offsets.end
    };
    // A marker may follow the last record.
    let were_last = commit.offsets.end <= end + 1 && !timeline.activities.iter().any(is_later);
    let kill = timeline.kills.get(&origin.incarnation);
    let kill = kill.filter(|it| were_last || it.at <= origin.at + BUFFERED);
    let (sequel, remedy) = match kill {
        Some(_) => (
            "and the application was killed before it had written their output",
            "Write the output first, wait for its acknowledgement (flush), and only then commit. \
             Turn auto-commit off.",
        ),
        None => (
            "but their output was never written",
            "Check the result of each send, and commit only after it has succeeded. Check that \
             each output has the field of its input.",
        ),
    };
    Trace {
        activity: Some(commit),
        fault: kill
            .cloned()
            .or_else(|| timeline.last_strike(|it| it.at <= origin.at)),
        evidence: format!("Group {group} committed these offsets, {sequel}."),
        remedy,
    }
}

/// Makes one finding of the ranges that have the same cause.
/// The first one also counts the records that were not traced.
fn by_cause<'a>(
    count: u64,
    ranges: Ranges,
    trace: impl Fn(&TopicPartition, &Range<i64>) -> Trace<'a>,
    summary: impl Fn(u64) -> String,
) -> Vec<Finding> {
    let mut found = Vec::<(u64, Finding)>::new();
    for (key, offsets) in ranges {
        let Trace {
            activity,
            fault,
            evidence,
            remedy,
        } = trace(&key, &offsets);
        let fault = fault.as_deref().map(Cause::from);
        let position = found
            .iter()
            .position(|it| (&it.1.fault, &it.1.evidence) == (&fault, &evidence));
        let position = position.unwrap_or_else(|| {
            let mut finding = Finding::new(Kind::Copy, String::new(), remedy);
            (finding.fault, finding.evidence) = (fault, evidence);
            finding.client = activity.map(|it| it.origin.client.to_string());
            finding.at = activity.map(|it| Seconds(it.origin.at));
            found.push((0, finding));
            found.len() - 1
        });
        found[position].0 += offsets.end.abs_diff(offsets.start);
        found[position].1.add_offsets(&key, offsets);
    }
    let untraced = count - found.iter().map(|it| it.0).sum::<u64>();
    if let Some((count, finding)) = found.first_mut().filter(|_| untraced > 0) {
        *count += untraced;
        finding.has_more_offsets = true;
    }
    let each = found.into_iter().map(|(count, finding)| Finding {
        summary: summary(count),
        ..finding
    });
    each.collect()
}
