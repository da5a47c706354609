//! Traces the missing and repeated records of a copy to the faults that explain them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use seedlog_net::consumer::TopicPartition;

use super::finding::{Cause, Finding, Seconds};
use crate::history::{Activity, History, Name, Operation, Strike, is_pause, is_refused_for_good};
use crate::kind::Kind;
use crate::story::{Fault, ProcessFault};

/// A producer sends what it has buffered within about this time.
const BUFFERED: Duration = Duration::from_secs(1);
/// The most ranges of missing records that are traced. Each takes a pass over the timeline.
const TRACED_MAX: usize = 1_000;

type Ranges = Vec<(TopicPartition, Range<i64>)>;

/// Where the application puts its output.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Sink {
    Topic,
    Database,
}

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
    sink: Sink,
    count: u64,
    ranges: Ranges,
    summary: impl Fn(u64) -> String,
) -> Vec<Finding> {
    let mut split = Vec::new();
    // Records that no client was sent, or that a share group has not accepted, have another cause than their neighbours.
    for (key, range) in ranges {
        let mut parts = history.fetches.unsent(&key, range.clone());
        if let Some(group) = history.commits.share_group_of(&key.topic) {
            for operation in acknowledgements(group) {
                parts.extend(history.timeline.gaps(&operation, &key, range.clone()));
            }
        }
        let bounds = parts
            .iter()
            .chain([&range])
            .flat_map(|it| [it.start, it.end]);
        let bounds = Vec::from_iter(BTreeSet::from_iter(bounds));
        split.extend(bounds.windows(2).map(|it| (key.clone(), it[0]..it[1])));
    }
    split.truncate(TRACED_MAX);
    let trace = |key: &TopicPartition, offsets: &Range<i64>| match history
        .commits
        .share_group_of(&key.topic)
    {
        Some(group) => trace_in_queue(history, sink, group, key, offsets),
        None => trace_missing(history, sink, key, offsets),
    };
    by_cause(count, split, trace, summary)
}

fn acknowledgements(group: &Name) -> [Operation; 2] {
    [Operation::Commit, Operation::Reject].map(|it| it(group.clone()))
}

/// Explains `count` repeated outputs, of which these are the first.
pub fn repeated(
    history: &History,
    input: &str,
    count: u64,
    ranges: Ranges,
    summary: impl Fn(u64) -> String,
) -> Vec<Finding> {
    let remedy = match history.commits.share_group_of(input) {
        Some(_) => {
            "A share group delivers at least once. Make repeats harmless and remove `once`, or use \
             a consumer group with transactions."
        }
        None => {
            "Commit the output and the input's offsets in one transaction, and rewind the \
             consumer after an abort. If repeats are acceptable, remove `once`."
        }
    };
    let may_have_zombies = history.workload.has_transactions && history.timeline.starts.len() > 1;
    let trace = |key: &TopicPartition, offsets: &Range<i64>| {
        let mut own = history.timeline.activities_in(key);
        let activity =
            own.find(|it| it.operation == Operation::Produce && it.offsets.end > offsets.start);
        let pause = activity.filter(|_| may_have_zombies).and_then(|it| {
            let at = it.origin.at;
            let is_near = |it: &Strike| {
                it.covers(at + BUFFERED) || it.covers(at) || it.covers(at.saturating_sub(BUFFERED))
            };
            history
                .timeline
                .last_strike(|it| is_pause(it) && is_near(it))
        });
        Trace {
            activity,
            evidence: "The same input was copied before.".into(),
            remedy: if pause.is_some() { FOR_ZOMBIE } else { remedy },
            fault: pause.or_else(|| history.timeline.cause_of(&activity?.origin)),
        }
    };
    by_cause(count, ranges, trace, summary)
}

/// Explains `count` repeated rows of a database. The ranges are those of their first inputs.
pub fn stored_again(
    history: &History,
    count: u64,
    ranges: Ranges,
    summary: impl Fn(u64) -> String,
) -> Vec<Finding> {
    let trace = |key: &TopicPartition, offsets: &Range<i64>| {
        let own = history.timeline.activities_in(key);
        let mut fetches = own
            .filter(|it| it.operation == Operation::Fetch && it.offsets.contains(&offsets.start));
        let (first, last) = (fetches.next(), fetches.next_back());
        let evidence = match last {
            Some(_) => "They were delivered again, and stored again.",
            None => "They were delivered once.",
        };
        Trace {
            activity: last.or(first),
            fault: last.and_then(|it| history.timeline.cause_of(&it.origin)),
            evidence: evidence.into(),
            remedy: "Give the table a unique key, and ignore a row that it has. Or store the offsets in the \
                     transaction that stores the rows, and seek to them at each assignment.",
        }
    };
    by_cause(count, ranges, trace, summary)
}

fn trace_missing<'a>(
    history: &'a History,
    sink: Sink,
    key: &TopicPartition,
    offsets: &Range<i64>,
) -> Trace<'a> {
    let timeline = &history.timeline;
    let own = || timeline.activities_in(key);
    let fetch =
        own().rfind(|it| it.operation == Operation::Fetch && it.offsets.contains(&offsets.start));
    let commit = own()
        .find(|it| matches!(it.operation, Operation::Commit(_)) && it.offsets.end >= offsets.end);
    // After a restart, a group without an offset may begin behind the records that it had fetched before.
    let has_reset = |it: &Activity| {
        it.offsets.is_empty()
            && fetch.is_some_and(|fetch| fetch.origin.incarnation < it.origin.incarnation)
    };
    let is_sent = history.fetches.unsent(key, offsets.clone()).is_empty();
    let from_the_start = "Set auto.offset.reset=earliest, so that a group without an offset begins at the start. \
                          Check that the application keeps working after an error.";
    let (evidence, remedy) = match commit.map(|it| (it, &it.operation)) {
        _ if !is_sent => ("No client was sent these records.", from_the_start),
        Some((commit, _)) if has_reset(commit) => (
            "The application was restarted before its first commit, and then began behind these records.",
            from_the_start,
        ),
        Some((commit, Operation::Commit(group))) => {
            let lead = format!("Group {group} committed these offsets");
            let remedies = if sink == Sink::Topic {
                &FOR_CONSUMER
            } else {
                &FOR_DATABASE
            };
            return trace_committed(
                history,
                [fetch.unwrap_or(commit), commit],
                offsets.end,
                &lead,
                remedies,
            );
        }
        _ => (
            "They were sent to a consumer, but no group has committed them.",
            "If the application keeps its own position, move that only once the output is stored. Check that the \
             application keeps working after an error.",
        ),
    };
    let kill = fetch.and_then(|it| timeline.kills.get(&it.origin.incarnation));
    let activity = commit.or(fetch);
    Trace {
        activity,
        fault: kill
            .cloned()
            .or_else(|| timeline.cause_of(&activity?.origin)),
        evidence: evidence.into(),
        remedy,
    }
}

/// Traces missing records of a topic that this share group reads.
fn trace_in_queue<'a>(
    history: &'a History,
    sink: Sink,
    group: &Name,
    key: &TopicPartition,
    offsets: &Range<i64>,
) -> Trace<'a> {
    let timeline = &history.timeline;
    let latest = |operations: &[Operation]| {
        let mut own = timeline.activities_in(key);
        own.rfind(|it| {
            operations.contains(&it.operation) && it.offsets.contains(&(offsets.end - 1))
        })
    };
    let activity = latest(&acknowledgements(group)).or_else(|| latest(&[Operation::Fetch]));
    let (evidence, remedy) = match activity.map(|it| (it, &it.operation)) {
        Some((accept, Operation::Commit(_))) => {
            let lead = format!("Share group {group} accepted these records");
            let remedies = if sink == Sink::Topic {
                &FOR_WORKER
            } else {
                &FOR_DATABASE
            };
            return trace_committed(history, [accept; 2], offsets.end, &lead, remedies);
        }
        Some((_, Operation::Reject(_))) => (
            format!("Share group {group} rejected these records."),
            "Release a record after a failure that may pass, so that it comes again.",
        ),
        Some(_) => (
            format!("They were delivered, but share group {group} has not accepted them."),
            "Acknowledge each record. Each fault can use up an attempt, so raise \
             share.delivery.count.limit if it has ended the retries.",
        ),
        None if history.fetches.unsent(key, offsets.clone()).is_empty() => (
            "They were delivered before the oldest event that the report keeps.".into(),
            "Shorten the run to see the cause.",
        ),
        None => (
            format!("No worker of share group {group} was sent these records."),
            "Check that the application keeps working after an error, and that its group has not set \
             share.auto.offset.reset=latest.",
        ),
    };
    Trace {
        activity,
        fault: activity.and_then(|it| timeline.cause_of(&it.origin)),
        evidence,
        remedy,
    }
}

/// What to do about records that are committed, and have no output.
struct Remedies {
    killed: &'static str,
    never_written: &'static str,
}

const FOR_CONSUMER: Remedies = Remedies {
    killed: "Write the output first, wait for its acknowledgement (flush), and only then commit. \
             Turn auto-commit off.",
    never_written: "Check the result of each send, and commit only after it has succeeded. Check \
                    that each output has the field of its input.",
};

const FOR_WORKER: Remedies = Remedies {
    killed: "Write the output first, wait until it is stored (flush), and only then accept. With \
             implicit acknowledgements, flush before the next poll.",
    never_written: "Check the result of each send, and accept only after it has succeeded. Check \
                    that each output has the field of its input.",
};

const FOR_DATABASE: Remedies = Remedies {
    killed: "Commit the database's transaction first, and only then the offsets or the acknowledgements. \
             Turn auto-commit off.",
    never_written: "Go on only after the database has stored a record. Check that the query prints each row.",
};

const FOR_ZOMBIE: &str = "A paused instance has lost its partitions, and has committed all the same. Send the offsets \
                          with the consumer's own group metadata, so that its generation fences it.";

/// Traces missing records that end at `end`, with the fetch that has sent them and the commit that has passed them. The
/// evidence begins with `lead`.
fn trace_committed<'a>(
    history: &History,
    [fetch, commit]: [&'a Activity; 2],
    end: i64,
    lead: &str,
    remedies: &Remedies,
) -> Trace<'a> {
    let (timeline, origin) = (&history.timeline, &commit.origin);
    let is_later = |it: &Activity| {
        (&it.operation, &it.partition, it.origin.incarnation)
            == (&commit.operation, &commit.partition, origin.incarnation)
            && it.offsets.end > commit.offsets.end
    };
    // A marker may follow the last record.
    let were_last = commit.offsets.end <= end + 1 && !timeline.activities.iter().any(is_later);
    let held = timeline.last_strike(|it| it.fault == Fault::Hold && it.at <= origin.at + BUFFERED);
    let has_cut_short = |it: &Strike| {
        were_last
            || it.at <= origin.at + BUFFERED
            || held.as_ref().is_some_and(|held| held.covers(it.at))
    };
    let is_between = |it: &Strike| (fetch.origin.at..=origin.at + BUFFERED).contains(&it.at);
    let abort = timeline.last_strike(|it| {
        history.workload.has_transactions && is_refused_for_good(it) && is_between(it)
    });
    let kill = timeline
        .kills
        .get(&origin.incarnation)
        .filter(|it| has_cut_short(it));
    let stop = timeline.last_strike(|it| {
        (it.fault.of_app(), it.incarnation) == (Some(ProcessFault::Stop), Some(origin.incarnation))
            && has_cut_short(it)
    });
    let rebalance = timeline.last_strike(|it| {
        it.is_rebalance() && (it.covers(origin.at) || (is_between(it) && it.at <= origin.at))
    });
    let (fault, sequel, remedy) = match (abort, kill.cloned(), stop, rebalance) {
        (abort @ Some(_), ..) => (
            abort,
            "but the transaction with their output had failed",
            "After an abort, seek the consumer back to its committed offsets, or create a new one. Commit no \
             transaction in which a send has failed.",
        ),
        (_, kill @ Some(_), ..) => (
            kill,
            "and the application was killed before it had written their output",
            remedies.killed,
        ),
        (.., stop @ Some(_), _) => (
            stop,
            "and the application obeyed SIGTERM before it had written their output",
            "On SIGTERM, finish the records in progress and wait until their output is stored. Close the consumer last.",
        ),
        (.., rebalance @ Some(_)) => (
            rebalance,
            "and their output was lost in a rebalance",
            "When partitions are revoked, store the output of their records before the commit, or drop it without one.",
        ),
        _ => (
            timeline.last_strike(|it| it.at <= origin.at),
            "but their output was never written",
            remedies.never_written,
        ),
    };
    Trace {
        activity: Some(commit),
        fault,
        evidence: format!("{lead}, {sequel}."),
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
