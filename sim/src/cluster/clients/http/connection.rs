//! Carries the requests of the HTTP API's producer to the brokers, each on a new connection.

use seedlog_core::api::{PartitionProduced, Response};
use seedlog_core::batch::parse_header;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use crate::cluster::clients::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::history::proxy::{INVALID_TIMESTAMP, ProxyRequest, batch_of};
use crate::cluster::history::{Phase, records_of};
use crate::cluster::report::findings::{Verdict, Violation};

/// The longest pause before an idle connection polls for work again.
const POLL_US: u64 = 30_000;
/// During the faults, the network delays one in this many Produce requests, by up to [`DELAY_US`].
const DELAYED_ONE_IN: u64 = 25;
const DELAY_US: u64 = 1_200_000;
/// The producer's timeout for a delayed Produce.
const PATIENCE_US: u64 = 200_000;

#[derive(Clone, Default)]
pub struct ProxyConnection {
    call: Option<ProxyRequest>,
    /// Whether the request is held back until `wakes_us`.
    is_delayed: bool,
    wakes_us: u64,
}

impl ProxyConnection {
    fn end_call(&mut self, response: Result<Response, ErrorCode>, cx: &mut Context) {
        if let Some(call) = self.call.take() {
            let now_us = cx.findings.now_us;
            cx.history.proxy.end_call(now_us, call.number, response);
        }
        self.wakes_us = cx.findings.now_us;
    }

    /// Takes the producer's next request, if it has one.
    fn begin_call(&mut self, cx: &mut Context) {
        let now_us = cx.findings.now_us;
        let is_delayed = cx.history.phase == Phase::Chaos && cx.draw.chance(1, DELAYED_ONE_IN);
        let until_us = if is_delayed {
            now_us + PATIENCE_US
        } else {
            u64::MAX
        };
        self.call = cx.history.proxy.begin_call(now_us, until_us);
        let route = self.call.as_ref().and_then(|it| it.route);
        self.is_delayed = is_delayed && route.is_some();
        let wait_us = if self.is_delayed { DELAY_US } else { POLL_US };
        self.wakes_us = now_us + cx.draw.between(1_000, wait_us);
        if route.is_some_and(|it| cx.history.proxy.in_flight(it.0) > 1) {
            cx.findings.count("http-concurrent");
        }
    }
}

/// Checks that the leader has accepted the batch of this request, or has a valid reason to refuse it.
fn judge_response(
    call: &ProxyRequest,
    id: PartitionId,
    response: &PartitionProduced,
    cx: &mut Context,
) -> Verdict {
    use ErrorCode::*;
    let is_given_up = !cx.history.proxy.awaits(call.number);
    let is_explained = match response.error {
        // The producer has abandoned the request, and may have raised its epoch since.
        InvalidProducerEpoch => is_given_up,
        OutOfOrderSequenceNumber if is_given_up => true,
        OutOfOrderSequenceNumber => {
            let header = parse_header(&batch_of(&call.request)).expect("the producer has built it");
            return cx.judge_refused_oldest(id, header.producer_id, header.base_sequence);
        }
        // A batch may take an eighth of a journal, less the journal's own overhead.
        MessageTooLarge => batch_of(&call.request).len() as u64 > cx.plan.journal_kib * 64,
        InvalidTimestamp => {
            cx.findings.count("http-invalid-batch");
            let (records, _) = records_of(&[batch_of(&call.request)])?;
            records.iter().any(|it| it.timestamp == INVALID_TIMESTAMP)
        }
        _ => false,
    };
    if is_explained {
        Ok(())
    } else {
        cx.allows(response.error, &[])
    }
}

impl Script for ProxyConnection {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if !std::mem::take(&mut self.is_delayed) {
            self.begin_call(cx);
        } else if cx.history.phase != Phase::Chaos {
            // No request from the time of the faults may arrive after the final read.
            self.end_call(Err(ErrorCode::RequestTimedOut), cx);
        }
        let call = self.call.as_ref().filter(|_| !self.is_delayed)?;
        if !cx.history.proxy.awaits(call.number) {
            cx.findings.count("http-late");
        }
        let node = call.route.map_or_else(|| cx.any_node(), |it| it.1);
        Some((node, call.request.clone()))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let call = self.call.as_ref();
        match (&response, call.zip(call.and_then(|it| it.route))) {
            (Response::Produce(response), Some((call, (id, _)))) => {
                judge_response(call, id, &response.topics[0].partitions[0], cx)?
            }
            (Response::InitProducerId(response), None) => {
                cx.producer_id(response)?;
            }
            _ => return Err(unexpected_response(&response)),
        }
        self.end_call(Ok(response), cx);
        Ok(true)
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        let error = match cx.call.conn {
            Some(_) => ErrorCode::RequestTimedOut,
            None => ErrorCode::LeaderNotAvailable,
        };
        self.end_call(Err(error), cx);
    }

    fn takes_new_connection(&mut self) -> bool {
        true
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us)
    }
}
