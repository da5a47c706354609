//! Validates the requests of share groups, keeps their sessions, and sends acknowledgements to their shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::acknowledgements::parse;
use super::sessions::by_partition;
use super::state::{Refusal, Round, ShareState};
use crate::api::*;
use crate::contract::{
    Acknowledgements, Internal, Origin, QueueFetch, QueueRequest, ShardMessage, Worker,
};
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::request::in_flight::{Awaited, InFlight};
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

fn limits_of(request: &ShareFetchRequest) -> QueueFetch {
    QueueFetch {
        max_records: u64::try_from(request.max_records).unwrap_or(0),
        max_bytes: usize::try_from(request.max_bytes).unwrap_or(0),
        is_record_limit: request.acquire_mode == 1,
        takes_dead_letters: request.takes_dead_letters,
        ..Default::default()
    }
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
        state.limits.all_partitions += u32::from(it.is_fetched);
        if it.is_fetched && it.has_stale_rights {
            state.result(topic, index).error = ErrorCode::NotLeaderOrFollower;
        } else if it.is_fetched {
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

    /// Ends the connection's share session, if it has one, and frees the locks that its member has got there. An HTTP
    /// client's locks outlive its request.
    pub fn close_share_session(&mut self, turn: &mut Turn, conn: ConnId) {
        let connection = self.conns.get(&conn);
        let frees_locks = connection.is_some_and(|it| it.listener != Origin::PROXIED);
        if let Some(session) = self.share_sessions.remove(conn).filter(|_| frees_locks) {
            tell_shards(turn, session.worker(), &QueueRequest::CloseConnection);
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
        let is_own = self.share_sessions.has(&worker);
        if !is_own && request.session_epoch != OPENS {
            return Err((
                ErrorCode::ShareSessionNotFound,
                "the connection has no session of this member",
            ));
        }
        if !is_own {
            self.close_share_session(turn, conn);
        } else if request.session_epoch == OPENS {
            self.share_sessions.remove(conn);
        }
        let session = self.share_sessions.enter(worker);
        session.update(&mut request.topics, &request.forgotten);
        // The request now holds every partition of the session.
        self.pools.requests.give(in_flight.held);
        in_flight.held += 2 * ELEMENT_BYTES * (1 + session.partitions());
        self.pools.requests.take(in_flight.held);
        Ok(())
    }

    /// Starts a ShareFetch, which has lost the topics that its client may not read.
    pub fn begin_share_fetch(
        &mut self,
        turn: &mut Turn,
        mut in_flight: InFlight,
        request: ShareFetchRequest,
    ) {
        let conn = in_flight.conn;
        let session = self.share_sessions.get(conn);
        let worker = session.map(|it| it.worker().clone());
        let mut state =
            match check_level(turn).and(worker.ok_or((ErrorCode::ShareSessionNotFound, ""))) {
                Ok(worker) => ShareState::new(worker, true),
                Err((error, why)) => {
                    let response = Request::ShareFetch(request).refusal(error, why);
                    return self.finish(turn, in_flight, response);
                }
            };
        state.limits = limits_of(&request);
        let mut closes = request.session_epoch == CLOSES;
        let mut sends = split(turn, &mut state, request.topics, request.is_renew_ack);
        let limits = &state.limits;
        let fetches =
            limits.max_records > 0 && limits.max_bytes > 0 && !closes && !self.is_leaving(conn);
        let most = turn.config.limits.session_partitions;
        // The refusal waits like a fetch without records, because clients would repeat it at once.
        if let Some(why) = self
            .share_sessions
            .charge(conn, limits.all_partitions.into(), most)
        {
            self.close_share_session(turn, conn);
            state.refusal = Some((ErrorCode::ShareSessionLimitReached, why));
            (sends, closes) = (Sends::new(), false);
        }
        match self.share_sessions.get_mut(conn).filter(|_| fetches) {
            Some(session) => session.rotate(&mut state.route),
            None => state.route.clear(),
        }
        let wait = self.wait_ms(turn, conn, request.max_wait_ms);
        state.last = wait == 0 || request.takes_dead_letters;
        if fetches {
            state.round = Round::Waiting;
        }
        in_flight.deadline = (fetches && !state.last).then(|| turn.after_ms(wait));
        self.start_share(turn, in_flight, state, sends, closes);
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
                );
            }
        };
        state.undelivered_delay_ms = u64::try_from(request.undelivered_delay_ms).ok();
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
        let (worker, undelivered_delay_ms) = (state.worker.clone(), state.undelivered_delay_ms);
        let token = self.open_request(InFlight {
            awaits: Awaited::Share(state.into()),
            pending: sends.len(),
            ..in_flight
        });
        for (shard, parts) in sends {
            let request = QueueRequest::Acknowledge {
                parts,
                undelivered_delay_ms,
            };
            self.send_request(
                turn,
                shard,
                token,
                Internal::Queues(worker.clone(), request).into(),
            );
        }
        if closes {
            if self.share_sessions.has(&worker) {
                self.share_sessions.remove(worker.conn);
            }
            tell_shards(
                turn,
                &worker,
                &QueueRequest::CloseSession {
                    undelivered_delay_ms,
                },
            );
        }
        self.start_share_round(turn, token);
    }
}
