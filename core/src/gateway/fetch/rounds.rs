//! Runs a fetch in rounds: reserves memory, asks the shards, and then responds or parks the fetch.
//!
//! Only the first partition with data, in request order, may exceed `max_bytes`, and by one batch (KIP-74). Shards read
//! concurrently, so the gateway cuts the excess at a batch boundary. The reservation covers all that the shards may
//! read: up to twice the response if there are several, and at least one batch from each.

use super::sessions::InSession;
use super::state::{share_of, wanted_bytes, FetchState, ShardShare};
use crate::api::*;
use crate::contract::PartitionRequest;
use crate::error_code::ErrorCode;
use crate::gateway::fanout::partial::Parts;
use crate::gateway::fanout::split::split;
use crate::gateway::handlers::metadata::Cluster;
use crate::gateway::request::in_flight::{Awaited, InFlight};
use crate::gateway::Gateway;
use crate::metadata::shard_of;
use crate::turn::Turn;

/// A fetch takes at most a third of the spare fetch memory, so that many can share it.
const SHARE_OF_SPARE: u64 = 3;
/// The only running fetch leaves a quarter of it. Large responses matter: librdkafka pauses for a second when it holds
/// 100,000 records, so half the size nearly halves its throughput.
const KEPT_SPARE: u64 = 4;
/// From this size on, each shard reads no more than its exact share of a response.
const LARGE_RESPONSE: usize = 4 << 20;

/// Lets this broker serve the partitions that it follows, whatever the consumer's rack.
fn serve_as_follower(turn: &Turn, parts: &mut Parts) {
    let me = turn.config.node;
    for (_, id, part) in parts {
        let follows = turn.image.partition(*id).is_some_and(|it| it.leader != me);
        // Only a leader can tell where a client's log diverges.
        if let PartitionRequest::Fetch(fetch) = part {
            if follows && fetch.last_fetched_epoch < 0 {
                fetch.follower = Some(me);
            }
        }
    }
}

/// The shares of the shards that host these parts.
fn shares(turn: &Turn, parts: &Parts) -> Vec<ShardShare> {
    let mut shares = Vec::new();
    for of_topic in parts.chunk_by(|(_, one, _), (_, next, _)| one.topic == next.topic) {
        let (_, first, _) = of_topic[0];
        let topic = turn.image.topics().get(&first.topic);
        let bytes = topic.map_or(0, |it| it.effective().max_message_bytes.unsigned_abs());
        let bytes = bytes.min(turn.config.batch_bytes_max());
        for (_, id, _) in of_topic {
            let share = share_of(&mut shares, shard_of(*id, turn.config.shards));
            share.largest_batch = bytes.max(share.largest_batch);
        }
    }
    shares
}

impl Gateway {
    /// Starts or continues the session of a fetch, and expands an incremental one to all partitions of its session.
    pub fn enter_session(
        &mut self,
        turn: &Turn,
        in_flight: &mut InFlight,
        request: &mut FetchRequest,
    ) -> Result<(), ErrorCode> {
        in_flight.session = self.sessions.begin(turn, in_flight.conn, request)?;
        if in_flight.session == InSession::Incremental {
            // An incremental fetch is charged for all partitions of its session.
            self.pools.requests.give(in_flight.held);
            in_flight.held += elements(&request.topics);
            self.pools.requests.take(in_flight.held);
        }
        Ok(())
    }

    pub fn begin_fetch(&mut self, turn: &mut Turn, in_flight: InFlight, mut request: FetchRequest) {
        let wait = u64::try_from(request.max_wait_ms).unwrap_or(0);
        // A fetch does not wait for records that are written after its client's session has ended.
        let connection = self.conns.get(&in_flight.conn);
        let ends_at = connection.and_then(|it| it.login.ends_at());
        let wait = ends_at.map_or(wait, |it| wait.min(it.millis_since(turn.now.mono)));
        let min_bytes = usize::try_from(request.min_bytes).unwrap_or(0);
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let max_bytes = max_bytes.min(turn.config.limits.fetch_max_bytes);
        // A fetch never waits for more than it may return (`KafkaApis.handleFetchRequest`).
        let min_bytes = min_bytes.min(max_bytes);
        let rack = std::mem::take(&mut request.rack_id);
        let takes_any_replica = request.replica_id == FetchRequest::ANY_REPLICA;
        let (partial, mut parts) = split(turn.image, Request::Fetch(request));
        Cluster::of(turn).choose_followers(&rack, self.addresses(turn, in_flight.conn), &mut parts);
        if takes_any_replica {
            serve_as_follower(turn, &mut parts);
        }
        let last = wait == 0 || parts.is_empty() || self.is_leaving(in_flight.conn);
        let shards = shares(turn, &parts);
        let fetch = FetchState {
            partial,
            parts,
            min_bytes,
            max_bytes,
            granted: 0,
            reserved: 0,
            shards,
            woken: false,
            last,
            gone: false,
        };
        let deadline = Some(turn.after_ms(wait)).filter(|_| !last);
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
            ..
        }) = self.in_flight.get_mut(&token)
        else {
            return;
        };
        // The previous round's reservation is available to this one.
        let all = spare.saturating_add(fetch.reserved);
        let share = if held == fetch.reserved {
            all - all / KEPT_SPARE
        } else {
            all / SHARE_OF_SPARE
        };
        let share = share.max(small);
        let wanted = wanted_bytes(&fetch.parts);
        fetch.granted = fetch
            .max_bytes
            .min(usize::try_from(share).unwrap_or(usize::MAX));
        let granted = fetch.granted;
        // A shard reads up to twice its share, because others may have less. For a large response that would waste too
        // much.
        let exact = granted >= LARGE_RESPONSE && fetch.min_bytes <= granted / 16;
        let shards = fetch.shards.len().max(1) as u64;
        let shares = if exact || shards == 1 { 1 } else { 2 };
        let most = granted.saturating_mul(shares);
        let least: u64 = fetch.shards.iter().map(|it| it.largest_batch).sum();
        let reserved = least.max(wanted.min(most) as u64);
        self.pools.fetches.take(reserved);
        let before = std::mem::replace(&mut fetch.reserved, reserved);
        if !planted!(turn, WokenFetchKeepsReservation) {
            self.pools.fetches.give(before);
        }
        let parts = fetch.parts.clone();
        let last_round = fetch.shards.clone();
        let missing = (fetch.wanted_least() as u64).saturating_sub(fetch.available());
        let more = (!fetch.last).then(|| missing.div_ceil(shards).max(1));
        let partitions = parts.len();
        let budget = |shard: u16, parts: &Parts| {
            let share = (most / partitions).saturating_mul(parts.len());
            let bytes = if wanted <= granted {
                granted
            } else {
                granted.min(share)
            };
            let own = last_round.iter().find(|it| it.shard == shard);
            let enough = more.map(|more| more + own.map_or(0, |it| it.available));
            (bytes, enough)
        };
        self.send_parts(turn, token, parts, budget);
    }

    /// Ends a round: responds to the client, or parks the fetch.
    pub fn fetch_joined(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let shards = turn.config.shards;
        let Awaited::Fetch(fetch) = &mut in_flight.awaits else {
            return;
        };
        if fetch.gone {
            return self.drop_request(turn, token);
        }
        fetch.count_available(shards);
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
        }
    }

    /// Makes a fetch respond with the records that it has, after its current round. A parked group member gets a
    /// retriable error.
    pub fn respond_now(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&token) else {
            return;
        };
        let pending = in_flight.pending;
        let fetch = match &mut in_flight.awaits {
            Awaited::Fetch(fetch) => fetch,
            Awaited::Groups(groups)
                if groups.is_parked && !planted!(turn, WaitingMemberNeverReleased) =>
            {
                let response = groups.respond_now();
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
