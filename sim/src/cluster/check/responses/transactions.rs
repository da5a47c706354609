//! Decides whether a transaction coordinator's response fits a committed state of the transactional id.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::partition_of;
use seedlog_core::metadata::OFFSETS_TOPIC;
use seedlog_core::transaction::TransactionState::*;
use seedlog_core::transaction::TransactionValue;

use crate::cluster::check::transactions::is_unfinished;
use crate::cluster::scenario::workload::OFFSETS_PARTITIONS;

/// Returns the transactional id of a request to a transaction coordinator.
pub fn id_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::InitProducerId(it) => it.transactional_id.as_ref()?,
        Request::AddPartitionsToTxn(it) => &it.transactional_id,
        Request::AddOffsetsToTxn(it) => &it.transactional_id,
        Request::EndTxn(it) => &it.transactional_id,
        Request::DescribeTransactions(it) => it.transactional_ids.first()?,
        _ => return None,
    })
}

fn producer_of(request: &Request) -> Option<(i64, i16)> {
    Some(match request {
        Request::InitProducerId(it) => (it.producer_id, it.producer_epoch),
        Request::AddPartitionsToTxn(it) => (it.producer_id, it.producer_epoch),
        Request::AddOffsetsToTxn(it) => (it.producer_id, it.producer_epoch),
        Request::EndTxn(it) => (it.producer_id, it.producer_epoch),
        _ => return None,
    })
}

/// Whether a coordinator that has committed this value may send this response.
pub fn fits(
    value: Option<&TransactionValue>,
    request: &Request,
    response: &Response,
    error: ErrorCode,
) -> bool {
    let Some(value) = value else {
        return error != ErrorCode::None;
    };
    let stored = (value.producer_id, value.producer_epoch);
    let is_current = producer_of(request) == Some(stored);
    let is_ongoing = is_current && value.state == Ongoing;
    let has = |name: &str, index: u32| {
        let mut topics = value.topics.iter().flatten();
        topics.any(|it| it.name == name && it.partitions.contains(&index))
    };
    match error {
        ErrorCode::None => {}
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            return !is_current || value.is_forced;
        }
        ErrorCode::InvalidProducerIdMapping => {
            return producer_of(request).is_none_or(|(id, _)| id != value.producer_id);
        }
        ErrorCode::InvalidTxnState => return !is_ongoing,
        ErrorCode::TransactionalIdNotFound => return false,
        _ => return true,
    }
    match (request, response) {
        (_, Response::InitProducerId(response)) => {
            (response.producer_id, response.producer_epoch) == stored && !is_unfinished(value)
        }
        (Request::AddPartitionsToTxn(it), _) => {
            let is_added = |topic: &TxnTopic| {
                let mut indexes = topic.partitions.iter();
                indexes.all(|it| has(&topic.name, *it as u32))
            };
            is_ongoing && it.topics.iter().all(is_added)
        }
        (Request::AddOffsetsToTxn(it), _) => {
            let index = partition_of(&it.group_id, OFFSETS_PARTITIONS);
            is_ongoing && has(OFFSETS_TOPIC, index)
        }
        (Request::EndTxn(it), Response::EndTxn(response)) => {
            let states = if it.committed {
                [PrepareCommit, CompleteCommit]
            } else {
                [PrepareAbort, CompleteAbort]
            };
            let is_raised = [stored, (value.next_producer_id, 0)]
                .contains(&(response.producer_id, response.producer_epoch));
            states.contains(&value.state) && (is_current || is_raised)
        }
        (_, Response::DescribeTransactions(response)) => {
            let response = &response.transactions[0];
            (response.producer_id, response.producer_epoch) == stored
                && response.timeout_ms == value.timeout_ms
        }
        _ => true,
    }
}
