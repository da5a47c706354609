//! Answers DescribeTransactions and ListTransactions for one partition of `__transaction_state` (KIP-664).

use super::record::{TransactionState, TransactionValue};
use super::state::Transactions;
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::group::compile_pattern;

/// A list matches at most so many bytes of ids times the size of its pattern, about 40 ms of work at worst.
const MATCH_WORK_MAX: usize = 256 << 20;

pub fn describe(
    hard: &Transactions,
    request: &DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let each = request.transactional_ids.iter().map(|id| {
        let Some(value) = hard.get(id) else {
            let error = if id.is_empty() {
                ErrorCode::InvalidRequest
            } else {
                ErrorCode::TransactionalIdNotFound
            };
            return DescribedTransaction::failed(id, error);
        };
        let topics = value.topics.iter().flatten().map(|it| DescribedTxnTopic {
            name: it.name.clone(),
            partitions: it.partitions.iter().map(|index| *index as i32).collect(),
        });
        DescribedTransaction {
            error: ErrorCode::None,
            transactional_id: id.clone(),
            state: value.state.name(),
            timeout_ms: value.timeout_ms,
            start_time_ms: value.started_ms,
            producer_id: value.producer_id,
            producer_epoch: value.producer_epoch,
            topics: topics.collect(),
        }
    });
    DescribeTransactionsResponse {
        transactions: each.collect(),
    }
}

/// Lists the ids that pass the filters. The request's producer ids are sorted.
pub fn list(
    hard: &Transactions,
    request: &ListTransactionsRequest,
    now_ms: i64,
) -> ListTransactionsResponse {
    let is_wanted =
        |it: &TransactionState| request.states.is_empty() || request.states.contains(&it.name());
    let states = Vec::from_iter(TransactionState::ALL.into_iter().filter(is_wanted));
    let producers = &request.producer_ids;
    let passes = |value: &TransactionValue| {
        states.contains(&value.state)
            && (producers.is_empty() || producers.binary_search(&value.producer_id).is_ok())
            && (request.duration_ms < 0
                || now_ms.saturating_sub(value.started_ms) > request.duration_ms)
    };
    let mut found = Vec::from_iter(hard.all().filter(|(_, value)| passes(value)));
    if let Some(pattern) = request.pattern.as_ref().filter(|_| !found.is_empty()) {
        let bytes: usize = found.iter().map(|(id, _)| id.len()).sum();
        match compile_pattern(pattern) {
            Some((regex, size)) if bytes.saturating_mul(size) <= MATCH_WORK_MAX => {
                found.retain(|(id, _)| regex.is_match(id))
            }
            _ => {
                return ListTransactionsResponse {
                    error: ErrorCode::InvalidRegularExpression,
                    ..ListTransactionsResponse::default()
                };
            }
        }
    }
    let listed = found.into_iter().map(|(id, value)| ListedTransaction {
        transactional_id: id.into(),
        producer_id: value.producer_id,
        state: value.state.name(),
    });
    ListTransactionsResponse {
        transactions: listed.collect(),
        ..ListTransactionsResponse::default()
    }
}
