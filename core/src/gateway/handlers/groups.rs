//! Answers FindCoordinator, and routes group requests to the shards that host their partitions of `__consumer_offsets`.
//!
//! A request that waits for other members is parked like a fetch. Under memory pressure it ends early with
//! COORDINATOR_NOT_AVAILABLE, and the client retries.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::metadata::Cluster;
use crate::api::{FindCoordinatorRequest, Request, Response};
use crate::contract::{ShardMessage, ShardRequest};
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::request::in_flight::{Awaited, GroupRequest, InFlight};
use crate::group::{refusal, split};
use crate::ids::{PartitionId, ShardId, Uuid};
use crate::image::OFFSETS_TOPIC;
use crate::metadata::shard_of;
use crate::transaction::{id_of, join};
use crate::turn::Turn;

impl GroupRequest {
    /// Builds the response. Missing parts get an error that makes the client find its coordinator and retry.
    pub(in crate::gateway) fn respond_now(&mut self) -> Response {
        for request in std::mem::take(&mut self.open).values() {
            let part = refusal(request, ErrorCode::CoordinatorNotAvailable);
            join(&mut self.joined, part);
        }
        std::mem::replace(&mut self.joined, Response::Nothing)
    }
}

impl Gateway {
    /// Answers FindCoordinator. The first one of each key type creates its coordinators' topic.
    pub fn find_coordinator(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: FindCoordinatorRequest,
    ) {
        let cluster = Cluster::of(turn);
        let Some(missing) = cluster.missing_coordinator_topic(&request) else {
            let response = Response::FindCoordinator(cluster.coordinators(&request));
            return self.finish(turn, in_flight, response);
        };
        let in_flight = in_flight.of(Awaited::Coordinators(request), self.timeout(turn, 0));
        self.send_to_controller(turn, in_flight, cluster.creation([missing.into()]));
    }

    /// Splits a group request by coordinator partition, and sends the parts.
    pub fn send_to_coordinators(&mut self, turn: &mut Turn, in_flight: InFlight, request: Request) {
        let Some((topic, known)) = turn.image.named(OFFSETS_TOPIC) else {
            let lists = matches!(request, Request::ListGroups(_));
            let error = if lists {
                ErrorCode::None
            } else {
                ErrorCode::NotCoordinator
            };
            return self.finish(turn, in_flight, refusal(&request, error));
        };
        let response_bytes = Cluster::of(turn).response_bytes(&request);
        let joined = Response::empty(request.api().key).unwrap_or(Response::Nothing);
        let open: BTreeMap<_, _> = split(request, known.partitions())
            .into_iter()
            .map(|(index, it)| (index, Arc::new(it)))
            .collect();
        let in_flight = self.awaiting_coordinators(turn, in_flight, open, joined, response_bytes);
        self.send_coordinator_parts(turn, in_flight, topic, ShardRequest::Groups);
    }

    /// Makes a request wait for the coordinators of these partitions, whose responses are added to `joined`.
    pub fn awaiting_coordinators(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        open: BTreeMap<u32, Arc<Request>>,
        joined: Response,
        response_bytes: u64,
    ) -> InFlight {
        let is_large = response_bytes > turn.config.limits.small_answer_bytes;
        let pending = open.len();
        let awaits = Awaited::Groups(Box::new(GroupRequest {
            open,
            joined,
            is_parked: false,
        }));
        InFlight {
            pending,
            response_reserved: if is_large { response_bytes } else { 0 },
            ..in_flight.of(awaits, self.timeout(turn, 0))
        }
    }

    /// Sends each part of such a request to the shard that hosts its partition of this topic.
    pub fn send_coordinator_parts(
        &mut self,
        turn: &mut Turn,
        mut in_flight: InFlight,
        topic: Uuid,
        part: impl Fn(PartitionId, Arc<Request>) -> ShardRequest,
    ) {
        let Awaited::Groups(awaited) = &mut in_flight.awaits else {
            return;
        };
        let open = awaited.open.clone();
        if open.is_empty() {
            let response = awaited.respond_now();
            return self.finish(turn, in_flight, response);
        }
        self.reserve_response(in_flight.response_reserved);
        let token = self.open_request(in_flight);
        for (index, request) in open {
            let id = PartitionId { topic, index };
            let shard = ShardId(shard_of(id, turn.config.shards));
            self.send_request(turn, shard, token, part(id, request));
        }
    }

    /// Tells all shards whether this one lacks the memory to pass heartbeats. That time must not count against a
    /// member's session.
    pub fn report_congestion(&mut self, turn: &mut Turn) {
        let cannot_respond = !self.work.replies.is_empty() && !self.pools.replies.has_space();
        let is_congested = (cannot_respond || !self.pools.requests.has_space())
            && turn.image.named(OFFSETS_TOPIC).is_some();
        if std::mem::replace(&mut self.work.is_congested, is_congested) != is_congested {
            turn.broadcast(&ShardMessage::Congested(is_congested));
        }
    }

    /// Merges one coordinator's response. The last one completes the request.
    pub fn coordinator_responded(
        &mut self,
        turn: &mut Turn,
        token: u64,
        index: u32,
        outcome: Result<Response, ErrorCode>,
    ) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        match &mut in_flight.awaits {
            Awaited::Groups(groups) => {
                let request = groups.open.remove(&index);
                let wants_lag = matches!(request.as_deref(), Some(Request::DescribeShareGroupOffsets(it)) if it.wants_lag);
                let failed = |error| request.map_or(Response::Nothing, |it| refusal(&it, error));
                join(&mut groups.joined, outcome.unwrap_or_else(failed));
                if groups.open.is_empty() {
                    match groups.respond_now() {
                        Response::DescribeShareGroupOffsets(it) if wants_lag => {
                            self.await_lags(turn, token, it)
                        }
                        response => self.reply(turn, token, response),
                    }
                }
            }
            _ if in_flight.pending == 0 => self.drop_timed_out(turn, token),
            _ => {}
        }
    }

    /// Parks a request that its coordinator will answer later.
    pub fn parked_at_group(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let (conn, Awaited::Groups(groups)) = (in_flight.conn, &mut in_flight.awaits) else {
            return self.drop_timed_out(turn, token);
        };
        groups.is_parked = true;
        // A rebalance may take minutes. A wait for markers keeps its deadline, because a coordinator's clock can stop.
        if groups.open.values().all(|it| id_of(it).is_none()) {
            self.drop_deadline(token);
        }
        if self.is_leaving(conn) {
            self.respond_now(turn, token)
        } else {
            self.park(turn, token)
        }
    }
}
