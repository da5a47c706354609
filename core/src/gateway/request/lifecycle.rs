//! Routes a request to the shards, the controller or a coordinator, and ends it with a response, a timeout or a
//! cancellation. Fetches have their own rules in `gateway/fetch/`.

use super::in_flight::{Awaited, InFlight};
use crate::access::Permitted;
use crate::api::*;
use crate::batch::producer_id_of;
use crate::contract::{CloseReason, ShardMessage, ShardParts, ShardRequest, ShardResponse};
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::fanout::partial::Parts;
use crate::gateway::fanout::split::{by_shard, split};
use crate::gateway::handlers::metadata::Cluster;
use crate::ids::ShardId;
use crate::image::SECURITY_SINCE;
use crate::metadata::security;
use crate::principal::Principal;
use crate::time::Instant;
use crate::turn::Turn;

/// The idempotent producer of a Produce request, and the number of its batches.
fn producer_and_batches(request: &Request) -> Option<(i64, usize)> {
    let Request::Produce(request) = request else {
        return None;
    };
    let mut batches = request.topics.iter().flat_map(|it| &it.partitions);
    let producer_id = producer_id_of(batches.next()?.records.as_deref()?)?;
    Some((producer_id, 1 + batches.count()))
}

/// The requests that the controller serves. As a pattern, it leaves the match in `route` exhaustive.
macro_rules! controller_request {
    () => {
        Request::CreateTopics(_)
            | Request::DeleteTopics(_)
            | Request::CreatePartitions(_)
            | Request::ElectLeaders(_)
            | Request::AlterPartitionReassignments(_)
            | Request::ListPartitionReassignments(_)
            | Request::DescribeQuorum(_)
            | Request::UpdateFeatures(_)
            | Request::UnregisterBroker(_)
            | Request::AddRaftVoter(_)
            | Request::RemoveRaftVoter(_)
            | Request::CreateAcls(_)
            | Request::DeleteAcls(_)
            | Request::AlterClientQuotas(_)
            | Request::AlterUserScramCredentials(_)
            | Request::AlterConfigs(_)
            | Request::IncrementalAlterConfigs(_)
    };
}

impl Request {
    /// Whether a broker holds this request until there is a controller.
    #[doc(hidden)]
    pub fn needs_controller(&self) -> bool {
        matches!(self, controller_request!())
    }
}

impl Gateway {
    /// When a request with this `timeout_ms` gets REQUEST_TIMED_OUT.
    pub fn timeout(&self, turn: &mut Turn, timeout_ms: i32) -> Option<Instant> {
        let wait = u64::try_from(timeout_ms).unwrap_or(0);
        let least = turn.config.limits.timeout_min_ms;
        Some(turn.after_ms(wait.max(least)))
    }

    /// Passes the request to the component that serves it, or answers it from the metadata image.
    pub(super) fn route(&mut self, turn: &mut Turn, in_flight: InFlight, request: Permitted) {
        let request = request.into_request();
        match request {
            Request::SaslHandshake(it) => self.sasl_handshake(turn, in_flight, it),
            Request::SaslAuthenticate(it) => self.sasl_authenticate(turn, in_flight, it),
            Request::Metadata(it) => self.metadata(turn, in_flight, it),
            Request::FindCoordinator(it) => self.find_coordinator(turn, in_flight, it),
            Request::InitProducerId(it) => self.init_producer_id(turn, in_flight, it),
            Request::DescribeQuorum(ref it) if *it != DescribeQuorumRequest::of_metadata() => {
                self.fan_out(turn, in_flight, request)
            }
            controller_request!() => self.change_metadata(turn, in_flight, request),
            Request::Fetch(request) => self.begin_fetch(turn, in_flight, request),
            Request::ShareFetch(it) => self.begin_share_fetch(turn, in_flight, it),
            Request::ShareAcknowledge(it) => self.begin_share_acknowledge(turn, in_flight, it),
            Request::ShareGroupHeartbeat(_)
            | Request::ShareGroupDescribe(_)
            | Request::DescribeShareGroupOffsets(_)
            | Request::AlterShareGroupOffsets(_)
            | Request::DeleteShareGroupOffsets(_) => {
                self.begin_share_group_request(turn, in_flight, request)
            }
            Request::Produce(_)
            | Request::ListOffsets(_)
            | Request::OffsetForLeaderEpoch(_)
            | Request::DeleteRecords(_)
            | Request::DescribeLogDirs(_)
            | Request::WriteTxnMarkers(_)
            | Request::DescribeProducers(_) => self.fan_out(turn, in_flight, request),
            Request::JoinGroup(_)
            | Request::SyncGroup(_)
            | Request::Heartbeat(_)
            | Request::LeaveGroup(_)
            | Request::ConsumerGroupHeartbeat(_)
            | Request::OffsetCommit(_)
            | Request::TxnOffsetCommit(_)
            | Request::OffsetFetch(_)
            | Request::OffsetDelete(_)
            | Request::DescribeGroups(_)
            | Request::ConsumerGroupDescribe(_)
            | Request::ListGroups(_)
            | Request::DeleteGroups(_) => self.send_to_coordinators(turn, in_flight, request),
            Request::AddPartitionsToTxn(_)
            | Request::AddOffsetsToTxn(_)
            | Request::EndTxn(_)
            | Request::DescribeTransactions(_)
            | Request::ListTransactions(_) => {
                self.begin_transaction_request(turn, in_flight, request)
            }
            Request::DescribeConfigs(_)
            | Request::ListConfigResources(_)
            | Request::DescribeCluster(_)
            | Request::DescribeTopicPartitions(_)
            | Request::AlterReplicaLogDirs(_)
            | Request::DescribeAcls(_)
            | Request::DescribeClientQuotas(_)
            | Request::DescribeUserScramCredentials(_) => {
                let response = Cluster::of(turn).respond(self.kafka_listeners(), request);
                self.finish(turn, in_flight, response)
            }
        }
    }

    fn fan_out(&mut self, turn: &mut Turn, in_flight: InFlight, mut request: Request) {
        if let Request::DescribeLogDirs(it) = &mut request {
            it.topics
                .get_or_insert_with(|| Cluster::of(turn).all_partitions());
        }
        let (silent, deadline) = match &request {
            Request::Produce(produce) => {
                (produce.acks == 0, self.timeout(turn, produce.timeout_ms))
            }
            Request::DeleteRecords(delete) => (false, self.timeout(turn, delete.timeout_ms)),
            Request::WriteTxnMarkers(_) => (false, self.timeout(turn, 0)),
            Request::ListOffsets(list) if list.timeout_ms >= 0 => {
                (false, self.timeout(turn, list.timeout_ms))
            }
            _ => (false, None),
        };
        let produced = producer_and_batches(&request);
        let is_own = || {
            let identity = self
                .conns
                .get(&in_flight.conn)
                .map(|it| it.login.identity());
            in_flight.produce && identity.is_some_and(|it| it.principal == Principal::BROKER)
        };
        let (partial, parts) = split(turn.image, request, is_own);
        if let Some((producer_id, _)) = produced.filter(|(_, batches)| parts.len() < *batches) {
            turn.broadcast(&ShardMessage::Misdirected(producer_id));
        }
        let conn = in_flight.conn;
        let token =
            self.open_request(in_flight.of(Awaited::Partitions { partial, silent }, deadline));
        self.send_parts(turn, token, parts);
        if self.is_gone(conn) {
            self.cancel(turn, token);
        }
    }

    pub fn open_request(&mut self, in_flight: InFlight) -> u64 {
        let token = self.next_token;
        self.next_token += 1;
        if let Some(deadline) = in_flight.deadline {
            self.request_deadlines.set(deadline, token);
        }
        if let Some(connection) = self.conns.get_mut(&in_flight.conn) {
            connection.open.insert(token);
        }
        self.in_flight.insert(token, in_flight);
        token
    }

    pub fn drop_deadline(&mut self, token: u64) {
        let in_flight = self.in_flight.get_mut(&token);
        if let Some(deadline) = in_flight.and_then(|in_flight| in_flight.deadline.take()) {
            self.request_deadlines.cancel(deadline, token);
        }
    }

    /// Removes an in-flight request, and releases its reservations but not the request's own bytes.
    pub fn end_request(&mut self, turn: &mut Turn, token: u64) -> Option<InFlight> {
        self.unpark(token);
        let mut in_flight = self.in_flight.remove(&token)?;
        self.request_deadlines
            .shift(in_flight.deadline.take(), None, token);
        self.release_response(std::mem::take(&mut in_flight.response_reserved));
        if let Some(connection) = self.conns.get_mut(&in_flight.conn) {
            connection.open.remove(&token);
        }
        self.pools.fetches.give(in_flight.reserved());
        if let Awaited::Fetch(fetch) = &in_flight.awaits
            && !planted!(turn, FinishedFetchStaysRegistered)
        {
            for shard in fetch.shards.all().iter().map(|it| ShardId(it.shard)) {
                turn.send_to_shard(shard, ShardMessage::Cancel { token });
            }
        }
        Some(in_flight)
    }

    pub fn reply(&mut self, turn: &mut Turn, token: u64, response: Response) {
        if let Some(in_flight) = self.end_request(turn, token) {
            self.finish(turn, in_flight, response);
        }
    }

    pub fn finish(&mut self, turn: &mut Turn, mut in_flight: InFlight, response: Response) {
        self.request_pool(in_flight.produce).give(in_flight.held);
        self.respond(turn, in_flight.take_reply_to(), response);
    }

    /// Handles a request whose connection has closed. A parked fetch ends. Queued jobs are cancelled, except for
    /// acks=0, whose client may leave after its last batch. Running work keeps its memory until it is done.
    pub fn cancel(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let pending = in_flight.pending;
        if let Awaited::Fetch(fetch) = &mut in_flight.awaits {
            fetch.gone = true;
            if pending == 0 {
                self.drop_request(turn, token);
            }
            return;
        }
        let wanted = match &in_flight.awaits {
            Awaited::Partitions { silent, .. } => {
                *silent && !planted!(turn, DropAcksZeroOfClosedConnection)
            }
            Awaited::Admin { .. }
            | Awaited::AutoCreate(_)
            | Awaited::Coordinators(_)
            | Awaited::Prerequisite(_)
            | Awaited::ProducerIds => false,
            Awaited::Groups(_) => return self.respond_now(turn, token),
            Awaited::Share(_) => return self.end_share_wait(turn, token, true),
            Awaited::LoginJob | Awaited::FailedLogin(_) | Awaited::Lags(_) => {
                return self.drop_request(turn, token);
            }
            Awaited::Fetch(_) | Awaited::TimedOut => true,
        };
        if !wanted {
            self.cancel_queued_jobs(turn, token);
        }
    }

    /// Ends a request without a response.
    pub fn drop_request(&mut self, turn: &mut Turn, token: u64) {
        if let Some(in_flight) = self.end_request(turn, token) {
            if !planted!(turn, UnansweredRequestLeaksMemory) {
                self.request_pool(in_flight.produce).give(in_flight.held);
            }
            self.request_ended(in_flight.conn);
        }
    }

    /// Sends an admin request to the controller.
    fn change_metadata(&mut self, turn: &mut Turn, in_flight: InFlight, request: Request) {
        // A controller below this feature level may not know the security APIs. Any other checks the level itself.
        if turn.image.level() < SECURITY_SINCE
            && let Some(response) = security::unavailable(turn.image, &request)
        {
            return self.finish(turn, in_flight, response);
        }
        let why = "the request timed out; it may still take effect";
        let on_timeout = Box::new(request.refusal(ErrorCode::RequestTimedOut, why));
        let on_timeout = Some(on_timeout).filter(|it| **it != Response::Nothing);
        debug_assert!(
            on_timeout.is_some(),
            "{} has no response for a timeout",
            request.api().name
        );
        let deadline = self.timeout(turn, request.admin_timeout_ms());
        let in_flight = in_flight.of(Awaited::Admin { on_timeout }, deadline);
        self.send_to_controller(turn, in_flight, request);
    }

    pub fn send_to_controller(&mut self, turn: &mut Turn, in_flight: InFlight, request: Request) {
        let response_reserved = match &in_flight.awaits {
            Awaited::AutoCreate(it) => Cluster::of(turn).metadata_bytes(it),
            _ => Cluster::of(turn).response_bytes(&request),
        };
        self.reserve_response(response_reserved);
        // The broker requests producer ids and the coordinators' topics under its own principal.
        let is_own = matches!(
            in_flight.awaits,
            Awaited::ProducerIds | Awaited::Coordinators(_) | Awaited::Prerequisite(_)
        );
        let client = self.identity(in_flight.conn).cloned().unwrap_or_default();
        let part = if is_own {
            ShardRequest::Admin(request.into())
        } else {
            ShardRequest::ClientAdmin(client.into(), request.into())
        };
        let token = self.open_request(InFlight {
            pending: 1,
            response_reserved,
            ..in_flight
        });
        self.send_request(turn, turn.config.quorum(), token, part);
    }

    fn metadata(&mut self, turn: &mut Turn, in_flight: InFlight, request: MetadataRequest) {
        let missing = Cluster::of(turn).topics_to_create(&request);
        if missing.is_empty() {
            let response = Cluster::of(turn).describe(&request);
            return self.finish(turn, in_flight, Response::Metadata(response));
        }
        let in_flight = in_flight.of(Awaited::AutoCreate(request), self.timeout(turn, 0));
        let request = Cluster::of(turn).creation(missing);
        self.send_to_controller(turn, in_flight, request);
    }

    fn init_producer_id(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: InitProducerIdRequest,
    ) {
        let is_half = (request.producer_id == -1) != (request.producer_epoch == -1);
        let is_transactional = request.transactional_id.is_some();
        let request = Request::InitProducerId(request);
        if is_half {
            let response = request.refusal(ErrorCode::InvalidRequest, "");
            return self.finish(turn, in_flight, response);
        }
        if is_transactional {
            return self.begin_transaction_request(turn, in_flight, request);
        }
        let Some(next) = self.take_producer_id() else {
            let in_flight = in_flight.of(Awaited::ProducerIds, self.timeout(turn, 0));
            return self.send_to_controller(turn, in_flight, request);
        };
        planted!(turn, ProducerIdIssuedTwice => self.producer_ids.start = next);
        let response = InitProducerIdResponse {
            error: ErrorCode::None,
            producer_id: next,
            producer_epoch: 0,
        };
        self.finish(turn, in_flight, Response::InitProducerId(response));
    }

    /// Takes the next producer id of this shard's block.
    pub fn take_producer_id(&mut self) -> Option<i64> {
        self.producer_ids.next()
    }

    /// Stores the unused block of producer ids in a response, unless the shard still has ids (`RPCProducerIdManager`).
    fn keep_producer_ids(&mut self, turn: &Turn, response: &Response) {
        if let Response::InitProducerId(block) = response
            && self.producer_ids.is_empty()
            && block.error == ErrorCode::None
        {
            let end = block.producer_id + turn.config.limits.producer_id_block;
            self.producer_ids = block.producer_id..end;
        }
    }

    /// Sends the parts to the shards of their partitions.
    fn send_parts(&mut self, turn: &mut Turn, token: u64, parts: Parts) {
        let Some(InFlight {
            awaits: Awaited::Partitions { partial, .. },
            pending,
            ..
        }) = self.in_flight.get_mut(&token)
        else {
            return;
        };
        let by_shard = by_shard(parts, turn.config.shards);
        *pending = by_shard.len();
        let is_read_committed = partial.committed;
        let transaction = partial.transaction.take();
        if by_shard.is_empty() {
            return self.joined(turn, token);
        }
        for (shard, parts) in by_shard {
            let part = match &transaction {
                Some(it) => ShardRequest::TransactionalProduce(it.clone(), parts),
                None => ShardRequest::from(ShardParts {
                    parts,
                    max_bytes: usize::MAX,
                    interest: None,
                    is_read_committed,
                }),
            };
            self.send_request(turn, ShardId(shard), token, part);
        }
    }

    pub fn send_request(&mut self, turn: &mut Turn, to: ShardId, token: u64, part: ShardRequest) {
        let Some(conn) = self.in_flight.get(&token).map(|in_flight| in_flight.conn) else {
            return;
        };
        let message = ShardMessage::Ask {
            token,
            conn,
            metadata: turn.image.offset(),
            ask: part,
        };
        turn.send_to_shard(to, message);
    }

    pub fn shard_responded(&mut self, turn: &mut Turn, token: u64, response: ShardResponse) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        in_flight.pending -= 1;
        match response {
            ShardResponse::Admin(response) if matches!(in_flight.awaits, Awaited::Share(_)) => {
                self.queues_responded(turn, token, response)
            }
            ShardResponse::Admin(response) => self.controller_responded(turn, token, response),
            ShardResponse::Groups(index, outcome) => {
                self.coordinator_responded(turn, token, index, outcome)
            }
            ShardResponse::LateEndTxn(index) => self.refuse_late_end(turn, token, index),
            ShardResponse::Partitions(parts) => {
                match &mut in_flight.awaits {
                    Awaited::Partitions { partial, .. } => partial.put_all(parts),
                    Awaited::Fetch(fetch) => {
                        let session = self.sessions.get(in_flight.conn, in_flight.session);
                        let session = session.as_deref();
                        fetch.put_all(turn.image, parts, |rank| session?.changed(rank));
                    }
                    _ => {}
                }
                if in_flight.pending == 0 {
                    self.joined(turn, token);
                }
            }
        }
    }

    fn controller_responded(&mut self, turn: &mut Turn, token: u64, response: Response) {
        let Some(in_flight) = self.in_flight.get(&token) else {
            return;
        };
        match (&in_flight.awaits, &response) {
            (Awaited::AutoCreate(request), _) => {
                let response = Cluster::of(turn).describe(request);
                self.reply(turn, token, Response::Metadata(response));
            }
            (Awaited::Coordinators(request), _) => {
                let response = Cluster::of(turn).coordinators(request);
                self.reply(turn, token, Response::FindCoordinator(response));
            }
            (Awaited::ProducerIds, Response::InitProducerId(block))
                if block.error == ErrorCode::None =>
            {
                let end = block.producer_id + turn.config.limits.producer_id_block;
                self.producer_ids = block.producer_id + 1..end;
                planted!(turn, FirstProducerIdIssuedTwice => self.producer_ids.start -= 1);
                self.reply(turn, token, response);
            }
            (Awaited::Prerequisite(_), _) => {
                self.keep_producer_ids(turn, &response);
                self.prerequisite_arrived(turn, token)
            }
            (Awaited::TimedOut, _) => {
                self.keep_producer_ids(turn, &response);
                self.drop_timed_out(turn, token)
            }
            // The controller was not reached, was replaced, or could not append.
            (_, Response::Nothing) => {
                self.time_out(turn, token);
                self.drop_timed_out(turn, token)
            }
            _ => self.reply(turn, token, response),
        }
    }

    /// Ends a request whose client has already received a timeout.
    pub fn drop_timed_out(&mut self, turn: &mut Turn, token: u64) {
        if let Some(in_flight) = self.end_request(turn, token) {
            self.request_pool(in_flight.produce).give(in_flight.held);
        }
    }

    /// Responds now that all parts are in, or ends the round of a fetch.
    pub fn joined(&mut self, turn: &mut Turn, token: u64) {
        self.retry_behind_refusals(turn, token);
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let conn = in_flight.conn;
        match &mut in_flight.awaits {
            Awaited::Partitions { partial, silent } => {
                if *silent && partial.any_error() && !planted!(turn, FailedAcksZeroKeepsConnection)
                {
                    // The request is never answered, so no later response can leave before the close.
                    self.close(turn, conn, CloseReason::UnansweredFailure);
                    return self.drop_request(turn, token);
                }
                let response = if *silent {
                    Response::Nothing
                } else {
                    partial.take()
                };
                self.reply(turn, token, response);
            }
            Awaited::Fetch(_) => self.fetch_joined(turn, token),
            Awaited::TimedOut => self.drop_timed_out(turn, token),
            Awaited::Admin { .. }
            | Awaited::AutoCreate(_)
            | Awaited::Coordinators(_)
            | Awaited::Groups(_)
            | Awaited::ProducerIds
            | Awaited::Prerequisite(_)
            | Awaited::Share(_)
            | Awaited::Lags(_)
            | Awaited::LoginJob
            | Awaited::FailedLogin(_) => {}
        }
    }

    /// Handles expired deadlines: a fetch responds with what there is, and other requests time out.
    pub fn expire_requests(&mut self, turn: &mut Turn) {
        while let Some(token) = self.request_deadlines.pop_due(turn.now.mono) {
            self.drop_deadline(token);
            self.respond_now(turn, token);
            if !planted!(turn, TimedOutRequestNotAnswered) {
                self.time_out(turn, token);
            }
        }
    }

    /// Sends the timeout response. The request may still take effect, and holds its memory until that is known.
    fn time_out(&mut self, turn: &mut Turn, token: u64) {
        if let Some(Awaited::Partitions {
            partial,
            silent: false,
        }) = self.in_flight.get_mut(&token).map(|it| &mut it.awaits)
        {
            partial.fill(ErrorCode::RequestTimedOut);
            self.retry_behind_refusals(turn, token);
        }
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let response = match &mut in_flight.awaits {
            // acks=0 has no response.
            Awaited::Partitions { silent: true, .. } => return,
            Awaited::Partitions { partial, .. } => partial.take(),
            Awaited::Admin { on_timeout } => match on_timeout.take() {
                Some(response) => *response,
                // The API has no field for an error, so the connection closes instead.
                None => {
                    let conn = in_flight.conn;
                    in_flight.awaits = Awaited::TimedOut;
                    self.close(turn, conn, CloseReason::UnansweredFailure);
                    return self.request_ended(conn);
                }
            },
            // The topics could not be created, but the existing ones are still described.
            Awaited::AutoCreate(request) => Response::Metadata(Cluster::of(turn).describe(request)),
            Awaited::Coordinators(request) => {
                Response::FindCoordinator(Cluster::of(turn).coordinators(request))
            }
            // Coordinators that have not responded get a retriable error, as after Kafka's `offsets.commit.timeout.ms`.
            Awaited::Groups(groups) => groups.respond_now(),
            // Clients retry this error (`RPCProducerIdManager.java`).
            Awaited::ProducerIds => Response::InitProducerId(InitProducerIdResponse {
                error: ErrorCode::CoordinatorLoadInProgress,
                producer_id: -1,
                producer_epoch: -1,
            }),
            Awaited::Prerequisite(it) => it.refusal(ErrorCode::CoordinatorLoadInProgress, ""),
            Awaited::FailedLogin(response) => {
                let conn = in_flight.conn;
                let response = Response::clone(response);
                self.reply(turn, token, response);
                return self.close(turn, conn, CloseReason::LoginFailed);
            }
            Awaited::Fetch(_)
            | Awaited::Share(_)
            | Awaited::Lags(_)
            | Awaited::LoginJob
            | Awaited::TimedOut => return,
        };
        in_flight.awaits = Awaited::TimedOut;
        let reply_to = in_flight.take_reply_to();
        let response_reserved = std::mem::take(&mut in_flight.response_reserved);
        self.release_response(response_reserved);
        self.respond(turn, reply_to, response);
        // A timeout promises nothing, so the queued work can be dropped.
        self.cancel_queued_jobs(turn, token);
    }
}
