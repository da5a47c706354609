//! Validates the requests of share groups, keeps their sessions, and sends acknowledgements to their shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::acknowledgements::parse;
use super::sessions::{by_partition, ShareSession};
use super::state::{Round, ShareState};
use crate::api::*;
use crate::contract::{
    Acknowledgements, Internal, Origin, QueueFetch, QueueRequest, ShardMessage, Worker,
};
use crate::error_code::ErrorCode;
use crate::gateway::request::in_flight::{Awaited, InFlight};
use crate::gateway::Gateway;
use crate::group::check_share_heartbeat;
use crate::ids::{ConnId, PartitionId, ShardId, Uuid};
use crate::image::{SHARE_FEATURE, SHARE_GROUPS_SINCE};
use crate::metadata::shard_of;
use crate::turn::Turn;

/// The session epochs that open and close a share session.
const OPENS: i32 = 0;
const CLOSES: i32 = -1;
/// The longest member id, as in Kafka. Every lock may hold one.
const MEMBER_ID_MAX: usize = 36;

type Refusal = (ErrorCode, &'static str);
/// The valid acknowledgements of a request, by shard.
type Sends = BTreeMap<ShardId, Vec<(PartitionId, Acknowledgements)>>;

fn check_level(turn: &Turn) -> Result<(), Refusal> {
    if turn.image.level() < SHARE_GROUPS_SINCE {
        let why = "share groups need a higher feature level: run `seedlog cluster upgrade` first";
        return Err((ErrorCode::UnsupportedVersion, why));
    }
    Ok(())
}

fn worker_of(
    turn: &Turn,
    conn: ConnId,
    group: &Option<String>,
    member: &Option<String>,
) -> Result<Arc<Worker>, Refusal> {
    check_level(turn)?;
    let group = group.as_deref().filter(|it| !it.is_empty());
    let member = member
        .clone()
        .filter(|it| (1..=MEMBER_ID_MAX).contains(&it.len()));
    Ok(Arc::new(Worker {
        group: group
            .ok_or((ErrorCode::InvalidRequest, "the group id is empty"))?
            .into(),
        member: member.ok_or((
            ErrorCode::InvalidRequest,
            "the member id must have 1 to 36 bytes",
        ))?,
        conn,
    }))
}

fn check_fetch(request: &ShareFetchRequest) -> Result<(), Refusal> {
    let mut partitions = request.topics.iter().flat_map(|it| &it.partitions);
    let limits = [
        request.max_wait_ms,
        request.min_bytes,
        request.max_bytes,
        request.max_records,
    ];
    let why =
        if request.session_epoch == OPENS && partitions.any(|it| !it.acknowledgements.is_empty()) {
            "a request that opens a session cannot acknowledge"
        } else if request.is_renew_ack && limits != [0; 4] {
            "a request that renews locks must have 0 for its wait and its limits"
        } else if !(0..=1).contains(&request.acquire_mode) {
            "the acquire mode must be 0 or 1"
        } else {
            return Ok(());
        };
    Err((ErrorCode::InvalidRequest, why))
}

fn resolve(turn: &Turn, topic: Uuid, index: i32) -> Result<PartitionId, ErrorCode> {
    let known = turn
        .image
        .topics()
        .get(&topic)
        .ok_or(ErrorCode::UnknownTopicId)?;
    let id = known.has(index).then_some(PartitionId {
        topic,
        index: index as u32,
    });
    id.ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Sorts the partitions of a request into the state's route and results, and the acknowledgements to send.
fn split(turn: &Turn, state: &mut ShareState, topics: Vec<ShareTopic>, may_renew: bool) -> Sends {
    let (mut sends, mut route) = (Sends::new(), BTreeMap::<ShardId, Vec<_>>::new());
    for ((topic, index), it) in by_partition(topics) {
        let id = match resolve(turn, topic, index) {
            Ok(id) => id,
            Err(error) => {
                let result = state.result(topic, index);
                *result = SharePartitionFetched::failed(&it, error);
                continue;
            }
        };
        let shard = ShardId(shard_of(id, turn.config.shards));
        if it.is_fetched {
            route.entry(shard).or_default().push((id, it.is_added));
        }
        if it.is_added || !state.is_fetch {
            state.result(topic, index);
        }
        match parse(&it.acknowledgements, may_renew) {
            Some(all) if all.is_empty() => {}
            Some(all) => sends.entry(shard).or_default().push((id, all)),
            None => state.result(topic, index).acknowledge_error = ErrorCode::InvalidRequest,
        }
    }
    state.route.extend(route);
    sends
}

/// Sends a request without a response to every shard. As a request, it stays behind those that wait for metadata.
fn tell_shards(turn: &mut Turn, worker: &Arc<Worker>, request: &QueueRequest) {
    for shard in (0..turn.config.shards).map(ShardId) {
        let message = ShardMessage::Ask {
            token: 0,
            conn: worker.conn,
            metadata: turn.image.offset(),
            ask: Internal::Queues(worker.clone(), request.clone()).into(),
        };
        turn.send_to_shard(shard, message);
    }
}

impl Gateway {
    /// Starts a request for the coordinators of share groups. The first one that may write waits for the controller, which
    /// then forbids a downgrade.
    pub fn begin_share_group_request(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: Request,
    ) {
        if let Err((error, why)) = check_level(turn) {
            return self.finish(turn, in_flight, request.refusal(error, why));
        }
        let may_create = match &request {
            Request::ShareGroupHeartbeat(it) => {
                it.member_epoch == 0 && check_share_heartbeat(it).is_ok()
            }
            Request::AlterShareGroupOffsets(it) => !it.topics.is_empty(),
            _ => false,
        };
        if !may_create || turn.image.has_share_groups() {
            return self.send_to_coordinators(turn, in_flight, request);
        }
        let update = FeatureUpdate {
            feature: SHARE_FEATURE.into(),
            level: 1,
            ..Default::default()
        };
        let first = UpdateFeaturesRequest {
            updates: vec![update],
            ..Default::default()
        };
        let in_flight = in_flight.of(Awaited::Prerequisite(request.into()), self.timeout(turn, 0));
        self.send_to_controller(turn, in_flight, Request::UpdateFeatures(first));
    }

    fn take_share_session(&mut self, conn: ConnId) -> Option<ShareSession> {
        let session = self.share_sessions.remove(&conn)?;
        self.sessions.release(session.weight());
        Some(session)
    }

    /// Frees the locks that a member has got on its connection. An HTTP client's locks outlive its request.
    pub(super) fn release_locks(&self, turn: &mut Turn, worker: &Arc<Worker>) {
        if self
            .conns
            .get(&worker.conn)
            .is_some_and(|it| it.listener != Origin::PROXIED)
        {
            tell_shards(turn, worker, &QueueRequest::CloseConnection);
        }
    }

    /// Ends the connection's share session, if it has one.
    pub fn close_share_session(&mut self, turn: &mut Turn, conn: ConnId) {
        if let Some(session) = self.take_share_session(conn) {
            self.release_locks(turn, session.worker());
        }
    }

    /// Opens or continues the session of a ShareFetch, and makes the request name all of its partitions.
    pub fn enter_share_session(
        &mut self,
        turn: &mut Turn,
        in_flight: &mut InFlight,
        request: &mut ShareFetchRequest,
    ) -> Result<(), Refusal> {
        // The level is refused after the check of rights, as for every other request.
        if check_level(turn).is_err() {
            return Ok(());
        }
        let conn = in_flight.conn;
        let worker = worker_of(turn, conn, &request.group_id, &request.member_id)?;
        check_fetch(request)?;
        let is_own = self
            .share_sessions
            .get(&conn)
            .is_some_and(|it| *it.worker() == worker);
        if !is_own && request.session_epoch != OPENS {
            return Err((
                ErrorCode::ShareSessionNotFound,
                "the connection has no session of this member",
            ));
        }
        if !is_own {
            self.close_share_session(turn, conn);
        }
        let continued = self
            .take_share_session(conn)
            .filter(|_| request.session_epoch != OPENS);
        let mut session = continued.unwrap_or_else(|| ShareSession::new(worker));
        session.update(&mut request.topics, &request.forgotten);
        if !self.sessions.reserve(turn, session.weight()) {
            self.release_locks(turn, session.worker());
            return Err((
                ErrorCode::ShareSessionLimitReached,
                "max.fetch.session.partitions is reached",
            ));
        }
        // The request now holds every partition of the session.
        self.pools.requests.give(in_flight.held);
        in_flight.held += 2 * ELEMENT_BYTES * session.weight();
        self.pools.requests.take(in_flight.held);
        self.share_sessions.insert(conn, session);
        Ok(())
    }

    pub fn begin_share_fetch(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: ShareFetchRequest,
    ) {
        let wait = self.wait_ms(turn, in_flight.conn, request.max_wait_ms);
        let is_leaving = self.is_leaving(in_flight.conn);
        let session = self.share_sessions.get_mut(&in_flight.conn);
        let session =
            match check_level(turn).and(session.ok_or((ErrorCode::ShareSessionNotFound, ""))) {
                Ok(session) => session,
                Err((error, why)) => {
                    return self.finish(
                        turn,
                        in_flight,
                        Request::ShareFetch(request).refusal(error, why),
                    )
                }
            };
        let mut state = ShareState::new(session.worker().clone(), true);
        let sends = split(turn, &mut state, request.topics, request.is_renew_ack);
        state.limits = QueueFetch {
            max_records: u64::try_from(request.max_records).unwrap_or(0),
            max_bytes: usize::try_from(request.max_bytes).unwrap_or(0),
            is_record_limit: request.acquire_mode == 1,
            takes_dead_letters: request.takes_dead_letters,
            ..Default::default()
        };
        let closes = request.session_epoch == CLOSES;
        if state.limits.max_records == 0 || state.limits.max_bytes == 0 || closes || is_leaving {
            state.route.clear();
        } else {
            session.rotate(&mut state.route);
            state.round = Round::Waiting;
        }
        state.last = wait == 0 || request.takes_dead_letters;
        let deadline = (state.round == Round::Waiting && !state.last).then(|| turn.after_ms(wait));
        self.start_share(
            turn,
            InFlight {
                deadline,
                ..in_flight
            },
            state,
            sends,
            closes,
        );
    }

    /// Starts a ShareAcknowledge. It needs no session, because franz-go sends it on a second connection.
    pub fn begin_share_acknowledge(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: ShareAcknowledgeRequest,
    ) {
        let worker = worker_of(turn, in_flight.conn, &request.group_id, &request.member_id)
            .and_then(|it| match request.session_epoch {
                OPENS => Err((
                    ErrorCode::InvalidShareSessionEpoch,
                    "only a ShareFetch opens a session",
                )),
                _ => Ok(it),
            });
        let mut state = match worker {
            Ok(worker) => ShareState::new(worker, false),
            Err((error, why)) => {
                return self.finish(
                    turn,
                    in_flight,
                    Request::ShareAcknowledge(request).refusal(error, why),
                )
            }
        };
        let sends = split(turn, &mut state, request.topics, request.is_renew_ack);
        self.start_share(
            turn,
            in_flight,
            state,
            sends,
            request.session_epoch == CLOSES,
        );
    }

    /// Sends the acknowledgements first, so that on one queue they share their save with the new delivery.
    fn start_share(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        state: ShareState,
        sends: Sends,
        closes: bool,
    ) {
        let worker = state.worker.clone();
        let token = self.open_request(InFlight {
            awaits: Awaited::Share(state.into()),
            pending: sends.len(),
            ..in_flight
        });
        for (shard, parts) in sends {
            let request = Internal::Queues(worker.clone(), QueueRequest::Acknowledge(parts));
            self.send_request(turn, shard, token, request.into());
        }
        if closes {
            if self
                .share_sessions
                .get(&worker.conn)
                .is_some_and(|it| *it.worker() == worker)
            {
                self.take_share_session(worker.conn);
            }
            tell_shards(turn, &worker, &QueueRequest::CloseSession);
        }
        self.start_share_round(turn, token);
    }
}
