//! Routes requests to the shards that host their partitions of `__transaction_state`.
//!
//! A coordinator cannot ask the controller for anything. So the gateway first gets what a request may need: a producer
//! id, or `__consumer_offsets`.

use super::metadata::Cluster;
use crate::api::{InitProducerIdRequest, Request};
use crate::contract::{CloseReason, ShardRequest, TransactionClient};
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::request::in_flight::{Awaited, InFlight};
use crate::ids::Uuid;
use crate::image::OFFSETS_TOPIC;
use crate::transaction::{id_of, split};
use crate::turn::Turn;

/// Whether the coordinator may have to give the request a new producer id.
fn may_need_producer_id(turn: &Turn, request: &Request) -> bool {
    match request {
        Request::InitProducerId(_) => true,
        Request::EndTxn(it) => {
            it.raises_epoch && it.producer_epoch == turn.config.limits.producer_epoch_max - 1
        }
        _ => false,
    }
}

impl Gateway {
    /// Starts a request for transaction coordinators.
    pub fn begin_transaction_request(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: Request,
    ) {
        let first = match &request {
            _ if turn.image.transactions_topic().is_none() => None,
            Request::AddOffsetsToTxn(_) if turn.image.named(OFFSETS_TOPIC).is_none() => {
                Some(Cluster::of(turn).creation([OFFSETS_TOPIC.into()]))
            }
            _ if self.producer_ids.is_empty() && may_need_producer_id(turn, &request) => {
                Some(Request::InitProducerId(InitProducerIdRequest::default()))
            }
            _ => None,
        };
        let Some(first) = first else {
            return self.send_to_transaction_coordinators(turn, in_flight, request);
        };
        let in_flight = in_flight.of(Awaited::Prerequisite(request.into()), self.timeout(turn, 0));
        self.send_to_controller(turn, in_flight, first);
    }

    /// Continues a request once the controller has responded. If something is still missing, the coordinator gives a
    /// retriable error.
    pub fn prerequisite_arrived(&mut self, turn: &mut Turn, token: u64) {
        let Some(mut in_flight) = self.end_request(turn, token) else {
            return;
        };
        let awaited = std::mem::replace(&mut in_flight.awaits, Awaited::TimedOut);
        if let Awaited::Prerequisite(request) = awaited {
            if self.is_gone(in_flight.conn) {
                // Its client may have retried by now, and must not be fenced by its own earlier request.
                let response = request.refusal(ErrorCode::NotCoordinator, "");
                self.finish(turn, in_flight, response)
            } else if id_of(&request).is_none() {
                self.send_to_coordinators(turn, in_flight, *request)
            } else {
                self.send_to_transaction_coordinators(turn, in_flight, *request)
            }
        }
    }

    fn send_to_transaction_coordinators(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: Request,
    ) {
        let known = turn.image.transactions_topic();
        let (topic, count) = known.map_or((Uuid::ZERO, 0), |(id, it)| (id, it.partitions()));
        let connection = self.conns.get(&in_flight.conn);
        let client = TransactionClient {
            connected_at: connection.map_or(turn.now.mono, |it| it.connected_at),
            spare_producer_id: may_need_producer_id(turn, &request)
                .then(|| self.take_producer_id())
                .flatten(),
        };
        let response_bytes = Cluster::of(turn).response_bytes(&request);
        let (open, joined) = split(request, count);
        let in_flight = self.awaiting_coordinators(turn, in_flight, open, joined, response_bytes);
        self.send_coordinator_parts(turn, in_flight, topic, |id, request| {
            ShardRequest::Transactions(id, request, client)
        });
    }

    /// Refuses a late EndTxn, and closes its connection. A client that still uses the connection then retries on a new
    /// one, which the coordinator accepts.
    pub fn refuse_late_end(&mut self, turn: &mut Turn, token: u64, index: u32) {
        let conn = self.in_flight.get(&token).map(|it| it.conn);
        self.coordinator_responded(turn, token, index, Err(ErrorCode::CoordinatorNotAvailable));
        if let Some(conn) = conn {
            self.close(turn, conn, CloseReason::LateEndTxn);
        }
    }
}
