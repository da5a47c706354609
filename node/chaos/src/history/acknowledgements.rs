//! Reads which records a worker of a share group has accepted or rejected.

use std::collections::BTreeMap;
use std::ops::Range;

use seedlog_core::api::{AcknowledgeType, AcknowledgementBatch, Response, ShareTopic};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

use super::names::Name;
use super::pending::Outcome;
use super::timeline::Operation;

/// The result of each partition's acknowledgements. A request that is refused as a whole has none.
fn results(response: &Response) -> BTreeMap<(Uuid, i32), ErrorCode> {
    let mut results = BTreeMap::new();
    match response {
        Response::ShareFetch(it) if it.error == ErrorCode::None => {
            for topic in &it.topics {
                let parts = topic.partitions.iter();
                results.extend(parts.map(|it| ((topic.topic_id, it.index), it.acknowledge_error)));
            }
        }
        Response::ShareAcknowledge(it) if it.error == ErrorCode::None => {
            for topic in &it.topics {
                let parts = topic.partitions.iter();
                results.extend(parts.map(|it| ((topic.topic_id, it.index), it.error)));
            }
        }
        _ => {}
    }
    results
}

/// Splits a batch into ranges of one type. The broker may not have validated its offsets.
fn ranges(batch: &AcknowledgementBatch) -> impl Iterator<Item = (Range<i64>, i8)> + '_ {
    let mut next = batch.first_offset;
    batch.types.chunk_by(i8::eq).map(move |run| {
        let end = match batch.types.len() {
            1 => batch.last_offset.saturating_add(1),
            _ => next.saturating_add(run.len() as i64),
        };
        (std::mem::replace(&mut next, end)..end, run[0])
    })
}

/// Adds the accepts and rejects that may have applied to the timeline. Returns whether there are any.
pub(super) fn record(outcome: &mut Outcome, group: &Name, topics: &[ShareTopic]) -> bool {
    let results = outcome.response.map(results);
    let may_have_applied = |key| {
        use ErrorCode::{None, NotLeaderOrFollower, RequestTimedOut};
        results.as_ref().is_none_or(|it| {
            matches!(
                it.get(&key),
                Some(None | RequestTimedOut | NotLeaderOrFollower)
            )
        })
    };
    let mut has_any = false;
    for topic in topics {
        let parts = topic.partitions.iter();
        for part in parts.filter(|it| may_have_applied((topic.topic_id, it.index))) {
            let Some(partition) = outcome.names.partition_by_id(topic.topic_id, part.index) else {
                continue;
            };
            for (offsets, code) in part.acknowledgements.iter().flat_map(ranges) {
                let operation = match AcknowledgeType::from_code(code) {
                    Some(AcknowledgeType::Accept) => Operation::Commit(group.clone()),
                    Some(AcknowledgeType::Reject) => Operation::Reject(group.clone()),
                    _ => continue,
                };
                let activity = outcome.activity(operation, &partition, offsets);
                outcome.timeline.record(activity);
                has_any = true;
            }
        }
    }
    has_any
}
