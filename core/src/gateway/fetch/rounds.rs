//! Runs a fetch in rounds: reserves memory, asks the shards, and then responds or parks the fetch.
//!
//! Only the first partition with data, in request order, may exceed `max_bytes`, and by one batch (KIP-74). Shards read
//! concurrently, so the gateway cuts the excess at a batch boundary. The reservation covers all that the shards may
//! read: up to twice the response if there are several, and at least one batch from each.

use super::session_cache::InSession;
use super::shards::FetchShards;
use super::state::{FetchState, wanted_bytes};
use crate::api::*;
use crate::contract::{PartitionRequest, SessionRequest, ShardParts, ShardRequest};
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::fanout::partial::Parts;
use crate::gateway::fanout::split::{by_shard, split};
use crate::gateway::handlers::metadata::Cluster;
use crate::gateway::request::in_flight::{Awaited, InFlight};
use crate::ids::{ConnId, ShardId};
use crate::turn::Turn;

/// A fetch takes at most a third of the spare fetch memory, so that many can share it.
const SHARE_OF_SPARE: u64 = 3;
/// The only running fetch leaves a quarter of it. Large responses matter: librdkafka pauses for a second when it holds
/// 100,000 records, so half the size nearly halves its throughput.
pub(in crate::gateway) const KEPT_SPARE: u64 = 4;
/// From this size on, each shard reads no more than its exact share of a response.
const LARGE_RESPONSE: usize = 4 << 20;

/// Lets this broker serve the partitions that it follows, whatever the consumer's rack.
fn serve_as_follower(turn: &Turn, parts: &mut Parts) {
    let me = turn.config.node;
    for (_, id, part) in parts {
        let follows = turn.image.partition(*id).is_some_and(|it| it.leader != me);
        // Only a leader can tell where a client's log diverges.
        if let PartitionRequest::Fetch(fetch) = part
            && follows
            && fetch.last_fetched_epoch < 0
        {
            fetch.follower = Some(me);
        }
    }
}

/// The request of this round for each shard. Together they read at most `most` bytes.
fn shard_requests(turn: &Turn, fetch: &FetchState, most: usize) -> Vec<(ShardId, ShardRequest)> {
    let shards = fetch.shards.all();
    let partitions: usize = shards.iter().map(|it| it.partitions).sum();
    let missing = (fetch.wanted_least() as u64).saturating_sub(fetch.available());
    let groups = by_shard(fetch.parts_to_send(), turn.config.shards);
    let mut groups = groups.into_iter().peekable();
    Vec::from_iter(shards.iter().map(|source| {
        let group = groups.next_if(|(shard, _)| *shard == source.shard);
        let share = (most / partitions).saturating_mul(source.partitions);
        let more = missing.div_ceil(shards.len() as u64).max(1);
        let parts = ShardParts {
            parts: group.map_or(Vec::new(), |(_, parts)| parts),
            max_bytes: if fetch.wanted <= fetch.granted {
                fetch.granted
            } else {
                fetch.granted.min(share)
            },
            interest: (!fetch.last).then_some(source.available + more),
            is_read_committed: fetch.partial.committed,
        };
        let request = match fetch.ranks {
            Some(_) => SessionRequest::Fetch(parts).into(),
            None => parts.into(),
        };
        (ShardId(source.shard), request)
    }))
}

impl Gateway {
    /// Starts or continues the session of a fetch, and makes the request name the partitions that are due.
    pub fn enter_session(
        &mut self,
        turn: &mut Turn,
        in_flight: &mut InFlight,
        request: &mut FetchRequest,
    ) -> Result<(), ErrorCode> {
        let conn = in_flight.conn;
        let Some(connection) = self.conns.get(&conn) else {
            return Ok(());
        };
        let identity = connection.login.identity();
        let how = self.sessions.begin(turn, conn, identity, request)?;
        in_flight.session = how;
        if let (InSession::Incremental, Some(session)) = (how, self.sessions.get(conn, how)) {
            // Shards may add any partition of the session, so the fetch is charged for all of them.
            let due: usize = request.topics.iter().map(|it| it.partitions.len()).sum();
            let others = (session.partition_count() - due) as u64;
            self.pools.requests.give(in_flight.held);
            in_flight.held += elements(&request.topics) + others * ELEMENT_BYTES;
            self.pools.requests.take(in_flight.held);
        }
        Ok(())
    }

    /// How long a fetch may wait. It does not wait for records that are written after its client's login has ended.
    pub fn wait_ms(&self, turn: &Turn, conn: ConnId, max_wait_ms: i32) -> u64 {
        let wait = u64::try_from(max_wait_ms).unwrap_or(0);
        let ends_at = self.conns.get(&conn).and_then(|it| it.login.ends_at());
        ends_at.map_or(wait, |it| wait.min(it.millis_since(turn.now.mono)))
    }

    pub fn begin_fetch(&mut self, turn: &mut Turn, in_flight: InFlight, mut request: FetchRequest) {
        let wait = self.wait_ms(turn, in_flight.conn, request.max_wait_ms);
        let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0);
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let max_bytes = max_bytes.min(turn.config.limits.fetch_max_bytes);
        // A fetch never waits for more than it may return (`KafkaApis.handleFetchRequest`).
        let min_bytes = min_bytes.min(max_bytes);
        let rack = std::mem::take(&mut request.rack_id);
        let takes_any_replica = request.replica_id == FetchRequest::ANY_REPLICA;
        let (partial, mut parts) = split(turn.image, Request::Fetch(request), || false);
        Cluster::of(turn).choose_followers(&rack, self.addresses(turn, in_flight.conn), &mut parts);
        if takes_any_replica {
            serve_as_follower(turn, &mut parts);
        }
        let mut shards = FetchShards::default();
        let mut ranks = None;
        let wanted = if let Some(session) = self.sessions.get(in_flight.conn, in_flight.session) {
            ranks = Some(session.route(turn, &partial, &parts));
            shards.clone_from(session.shards());
            session.wanted()
        } else {
            shards.add(turn, parts.iter().map(|(_, id, _)| *id));
            let each = parts.iter().map(|(.., part)| match part {
                PartitionRequest::Fetch(fetch) => wanted_bytes(fetch),
                _ => 0,
            });
            each.sum()
        };
        let last = wait == 0 || shards.all().is_empty() || self.is_leaving(in_flight.conn);
        let fetch = FetchState {
            partial,
            parts,
            ranks,
            wanted: usize::try_from(wanted).unwrap_or(usize::MAX),
            min_bytes,
            max_bytes,
            granted: 0,
            reserved: 0,
            shards,
            woken: false,
            last,
            gone: false,
            has_rack: !rack.is_empty(),
        };
        let deadline = (!last).then_some(turn.after_ms(wait));
        let token = self.open_request(InFlight {
            deadline,
            awaits: Awaited::Fetch(Box::new(fetch)),
            ..in_flight
        });
        self.start_fetch_round(turn, token);
    }

    /// Reserves memory for a round of the fetch, and sends the parts to their shards.
    pub fn start_fetch_round(&mut self, turn: &mut Turn, token: u64) {
        let spare = self.pools.fetches.spare();
        let held = self.pools.fetches.held();
        let small = turn.config.limits.small_answer_bytes;
        let Some(InFlight {
            awaits: Awaited::Fetch(fetch),
            pending,
            ..
        }) = self.in_flight.get_mut(&token)
        else {
            return self.start_share_round(turn, token);
        };
        // The previous round's reservation is available to this one.
        let all = spare.saturating_add(fetch.reserved);
        let share = if held == fetch.reserved {
            all - all / KEPT_SPARE
        } else {
            all / SHARE_OF_SPARE
        };
        let share = share.max(small);
        fetch.granted = fetch
            .max_bytes
            .min(usize::try_from(share).unwrap_or(usize::MAX));
        let granted = fetch.granted;
        // A shard reads up to twice its share, because others may have less. For a large response that would waste too
        // much.
        let exact = granted >= LARGE_RESPONSE && fetch.min_bytes <= granted / 16;
        let shards = fetch.shards.all();
        let shares = if exact || shards.len() <= 1 { 1 } else { 2 };
        let most = granted.saturating_mul(shares);
        let least: u64 = shards.iter().map(|it| it.largest_batch).sum();
        let reserved = least.max(fetch.wanted.min(most) as u64);
        self.pools.fetches.take(reserved);
        let before = std::mem::replace(&mut fetch.reserved, reserved);
        if !planted!(turn, WokenFetchKeepsReservation) {
            self.pools.fetches.give(before);
        }
        *pending = shards.len();
        if shards.is_empty() {
            return self.fetch_joined(turn, token);
        }
        for (shard, request) in shard_requests(turn, fetch, most) {
            self.send_request(turn, shard, token, request);
        }
    }

    /// Ends a round: responds to the client, or parks the fetch.
    pub fn fetch_joined(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let Awaited::Fetch(fetch) = &mut in_flight.awaits else {
            return;
        };
        if fetch.gone {
            return self.drop_request(turn, token);
        }
        fetch.count_available(turn);
        let bytes = fetch.available() as usize;
        let granted = planted!(turn, FetchExceedsMaxBytes => usize::MAX, else fetch.granted);
        fetch.partial.limit_bytes(&fetch.parts, granted);
        let least =
            planted!(turn, FetchWaitsBeyondItsBudget => fetch.min_bytes, else fetch.wanted_least());
        let enough = bytes >= least || fetch.partial.has_news(&fetch.parts);
        // A read ends at a segment boundary or at a size limit. More records exist then, so the fetch does not wait
        // (`DelayedFetch.scala`, case F).
        let early = fetch.partial.any_ends_early() && !planted!(turn, FetchWaitsAtSegmentEnd);
        let enough = enough || (bytes > 0 && early);
        if enough || fetch.last {
            let response = fetch.partial.take();
            return self.reply(turn, token, response);
        }
        if std::mem::take(&mut fetch.woken) && !planted!(turn, WakeDuringFetchIsLost) {
            return self.start_fetch_round(turn, token);
        }
        // A parked fetch holds no records. The next round reads them again.
        fetch.partial.drop_records();
        self.pools.fetches.give(std::mem::take(&mut fetch.reserved));
        self.park(turn, token);
    }

    /// Starts another round, because a shard has new records for the fetch.
    pub fn woken(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let pending = in_flight.pending;
        if let Awaited::Fetch(fetch) = &mut in_flight.awaits {
            fetch.woken = true;
            if pending == 0 {
                fetch.woken = false;
                self.resume_fetch(turn, token);
            }
        } else {
            self.share_woken(turn, token);
        }
    }

    /// Makes a fetch respond with the records that it has, after its current round. A parked group member gets a
    /// retriable error. The lags that leaders have not reported yet stay unknown.
    pub fn respond_now(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let pending = in_flight.pending;
        let fetch = match &mut in_flight.awaits {
            Awaited::Fetch(fetch) => fetch,
            Awaited::Share(_) => return self.end_share_wait(turn, token, false),
            Awaited::Groups(groups)
                if groups.is_parked && !planted!(turn, WaitingMemberNeverReleased) =>
            {
                let response = groups.respond_now();
                return self.reply(turn, token, response);
            }
            Awaited::Lags(lags) => {
                let response = lags.take_response();
                return self.reply(turn, token, response);
            }
            _ => return,
        };
        if pending > 0 && planted!(turn, ExpiredFetchParksForever) {
            return;
        }
        let before = std::mem::replace(&mut fetch.last, true);
        self.drop_deadline(token);
        if pending == 0 && !before {
            self.resume_fetch(turn, token);
        }
    }
}
