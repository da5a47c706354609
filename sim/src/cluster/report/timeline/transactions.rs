//! Puts the requests, datagrams and events of transactions into words.

use seedlog_core::api::{PartitionFetched, Request, Response};
use seedlog_core::contract::TransactionEvent;
use seedlog_core::contract::peer::{PartitionMarker, PeerMessage};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::partition_of;
use seedlog_core::ids::PartitionId;
use seedlog_core::image::TRANSACTIONS_TOPIC;

use crate::cluster::scenario::workload::TRANSACTION_PARTITIONS;

/// Returns the transactional id that a request names.
fn id_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::FindCoordinator(it) if it.key_type != 0 => it.keys.first()?,
        Request::InitProducerId(it) => it.transactional_id.as_deref()?,
        Request::AddPartitionsToTxn(it) => &it.transactional_id,
        Request::AddOffsetsToTxn(it) => &it.transactional_id,
        Request::TxnOffsetCommit(it) => &it.transactional_id,
        Request::EndTxn(it) => &it.transactional_id,
        _ => return None,
    })
}

fn added(request: &Request) -> Vec<String> {
    let Request::AddPartitionsToTxn(it) = request else {
        return Vec::new();
    };
    let names = it.topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.iter();
        indexes.map(|index| format!("{}/{index}", topic.name))
    });
    names.collect()
}

/// Returns the coordinator's partition, and the partitions that the request adds.
pub fn subjects(request: &Request) -> Vec<String> {
    let index = id_of(request).map(|it| partition_of(it, TRANSACTION_PARTITIONS));
    let home = index.map(|index| format!("{TRANSACTIONS_TOPIC}/{index}"));
    home.into_iter().chain(added(request)).collect()
}

pub fn outcome(is_commit: bool) -> &'static str {
    if is_commit { "commit" } else { "abort" }
}

pub fn describe_request(request: &Request) -> Option<String> {
    let id = id_of(request)?;
    Some(match request {
        Request::AddPartitionsToTxn(it) => {
            let names = added(request).join(" ");
            format!("add {names} to {id} in epoch {}", it.producer_epoch)
        }
        Request::TxnOffsetCommit(it) => {
            let topic = it.topics.first()?;
            let name = &topic.name;
            let part = topic.partitions.first()?;
            format!("{name}/{} at {} in {id}", part.index, part.offset)
        }
        Request::EndTxn(it) => {
            let outcome = outcome(it.committed);
            format!("{outcome} {id} in epoch {}", it.producer_epoch)
        }
        _ => format!("transactional id {id}"),
    })
}

/// Returns the error of a response, and the text to show if there is no error.
pub fn describe_response(response: &Response) -> Option<(ErrorCode, String)> {
    let producer = |id: i64, epoch: i16| match id {
        ..0 => "done".into(),
        _ => format!("producer id {id} in epoch {epoch}"),
    };
    Some(match response {
        Response::InitProducerId(it) => (it.error, producer(it.producer_id, it.producer_epoch)),
        Response::EndTxn(it) => (it.error, producer(it.producer_id, it.producer_epoch)),
        Response::AddOffsetsToTxn(it) => (it.error, "done".into()),
        Response::AddPartitionsToTxn(it) => {
            (it.topics.first()?.partitions.first()?.error, "done".into())
        }
        Response::TxnOffsetCommit(it) => (
            it.topics.first()?.partitions.first()?.error,
            "pending".into(),
        ),
        _ => return None,
    })
}

/// Describes a fetched partition's last stable offset and aborted transactions. Empty if none is open or aborted.
pub fn isolation(response: &PartitionFetched) -> String {
    let stable = response.last_stable_offset;
    let is_held = (0..response.high_watermark).contains(&stable);
    let held = is_held.then(|| format!(", last stable offset {stable}"));
    let aborted = response.aborted.iter().flatten().map(|it| {
        let producer = it.producer_id;
        let first = it.first_offset;
        format!(", producer {producer} aborted from {first}")
    });
    held.into_iter().chain(aborted).collect()
}

fn marker(it: &PartitionMarker) -> String {
    let outcome = outcome(it.is_commit);
    let producer = it.producer_id;
    let epoch = it.producer_epoch;
    format!("the {outcome} marker of producer {producer} in epoch {epoch}")
}

/// Returns phrases about the partitions of a message, each without the partition's name.
pub fn sent(message: &PeerMessage) -> Vec<(PartitionId, String)> {
    match message {
        PeerMessage::Enlist(it) => {
            let id = &it.transactional_id;
            let text = if it.adds {
                format!("add it to the transaction of {id}")
            } else {
                format!("is it in the transaction of {id}?")
            };
            Vec::from_iter(it.partitions.iter().map(|it| (it.id, text.clone())))
        }
        PeerMessage::Enlisted(response) => {
            let text = |error: ErrorCode| match error {
                ErrorCode::None => format!("producer {} may write", response.producer_id),
                _ => format!("producer {} gets {}", response.producer_id, error.name()),
            };
            Vec::from_iter(response.partitions.iter().map(|it| (it.id, text(it.error))))
        }
        PeerMessage::Markers(it) => {
            let all = it.markers.iter();
            all.map(|it| (it.id, format!("write {}", marker(it))))
                .collect()
        }
        PeerMessage::Marked(it) => {
            let all = it.markers.iter();
            all.map(|it| (it.id, format!("{} is committed", marker(it))))
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Describes an event that a shard reports, and returns whether the event is routine.
pub fn noted(event: &TransactionEvent) -> (String, bool) {
    use TransactionEvent::*;
    match event {
        Committed => ("decides to commit a transaction".into(), true),
        Aborted => ("decides to abort a transaction".into(), true),
        TimedOut { id } => (
            format!("aborts the transaction of {id} after its timeout"),
            false,
        ),
        Fenced { id } => (
            format!("aborts the transaction of {id} for a new epoch"),
            false,
        ),
        LateEndTxn { id } => (
            format!("refuses an EndTxn of {id} on an old connection"),
            false,
        ),
        NewProducerId => (
            "gives out a new producer id, as the epochs are used up".into(),
            true,
        ),
        LateMarker => ("ignores the marker of an earlier transaction".into(), true),
        VoidGrant => ("ignores a grant whose transaction has ended".into(), true),
        _ => (format!("reports {event:?}"), false),
    }
}
