//! Routes requests for the gateway: maps a transactional id to its partition of `__transaction_state`, splits a request
//! for several ids, and joins the responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::TransactionState;
use super::requests::id_of;
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::group::{self, compile_pattern, partition_of};

/// States that Kafka knows and never stores. A filter may name them.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// Splits a request over so many partitions. Returns each partition's request, and the response to which theirs are
/// joined. That response is final if there is no partition to ask.
pub fn split(request: Request, partitions: u32) -> (BTreeMap<u32, Arc<Request>>, Response) {
    let empty = Response::empty(request.api().key).unwrap_or(Response::Nothing);
    let refused = |error| (BTreeMap::new(), request.refusal(error, ""));
    match request {
        Request::ListTransactions(it) => split_list(it, partitions),
        _ if id_of(&request).is_some_and(|id| id.is_empty() || id.len() > i16::MAX as usize) => {
            refused(ErrorCode::InvalidRequest)
        }
        _ if partitions == 0 => refused(ErrorCode::NotCoordinator),
        Request::DescribeTransactions(it) => {
            let mut parts = BTreeMap::<u32, DescribeTransactionsRequest>::new();
            for id in BTreeSet::from_iter(it.transactional_ids) {
                let part = parts.entry(partition_of(&id, partitions)).or_default();
                part.transactional_ids.push(id);
            }
            let parts = parts.into_iter();
            let parts = parts.map(|(index, it)| (index, Request::DescribeTransactions(it).into()));
            (parts.collect(), empty)
        }
        _ => {
            let index = partition_of(id_of(&request).unwrap_or_default(), partitions);
            ([(index, request.into())].into(), empty)
        }
    }
}

fn split_list(
    mut request: ListTransactionsRequest,
    partitions: u32,
) -> (BTreeMap<u32, Arc<Request>>, Response) {
    let mut response = ListTransactionsResponse::default();
    let names = TransactionState::ALL.map(TransactionState::name);
    let is_known = |it: &String| names.contains(it) || UNUSED_STATES.contains(&it.as_str());
    let states = BTreeSet::from_iter(std::mem::take(&mut request.states));
    (request.states, response.unknown_states) = states.into_iter().partition(is_known);
    request.producer_ids.sort();
    request.pattern.take_if(|it| it.is_empty());
    if request
        .pattern
        .as_ref()
        .is_some_and(|it| compile_pattern(it).is_none())
    {
        response.error = ErrorCode::InvalidRegularExpression;
    }
    let matches_nothing = request.states.is_empty() && !response.unknown_states.is_empty();
    let asks = !matches_nothing && response.error == ErrorCode::None;
    let request = Arc::new(Request::ListTransactions(request));
    let parts = (0..partitions)
        .filter(|_| asks)
        .map(|index| (index, request.clone()));
    (parts.collect(), Response::ListTransactions(response))
}

/// Adds the response of one more coordinator, of transactions or of groups.
pub fn join(whole: &mut Response, part: Response) {
    match (whole, part) {
        (Response::DescribeTransactions(whole), Response::DescribeTransactions(part)) => {
            whole.transactions.extend(part.transactions)
        }
        (Response::ListTransactions(whole), Response::ListTransactions(part)) => {
            match (whole.error, part.error) {
                (ErrorCode::None, ErrorCode::None) => whole.transactions.extend(part.transactions),
                // Another broker lists those.
                (ErrorCode::None, ErrorCode::NotCoordinator) => {}
                (ErrorCode::None, _) => *whole = part,
                _ => {}
            }
        }
        (whole, part) => group::join(whole, part),
    }
}
