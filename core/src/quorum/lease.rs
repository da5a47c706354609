//! Turns a broker's heartbeats into a read lease for its shards, and detects a stalled shard.
//!
//! A leader that is cut off does not learn that it was replaced. So a shard gives a response that claims to be current
//! only for the shortest session after the last answered heartbeat, and only once it has the metadata that was committed
//! then. Committed records need no lease, as they never change. Neither do writes, which wait for the other replicas.
//!
//! Each shard replies to a lease with the state of its journal. If a shard does not reply or makes no progress, the
//! broker asks to be fenced.

use std::collections::BTreeMap;

use crate::api::{PartitionFetch, Request};
use crate::contract::{PartitionRequest, ShardEvent, ShardMessage, ShardResponse};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId, ShardId};
use crate::partition::Replica;
use crate::time::Instant;
use crate::turn::Turn;

/// The interval at which the shards get the lease. They get it at once if theirs might expire before the next round.
const ROUND_MS: u64 = 500;
/// A shard is stalled after so many rounds without progress, or after a broker session if that is longer. Rounds are
/// counted instead of the time, because a pause of the whole process is no shard's fault.
const STALLED_ROUNDS: u32 = 10;
/// The most lease messages that may wait for one shard.
const IN_FLIGHT_MAX: u32 = 32;

#[derive(Clone, Debug, Default)]
struct ShardProgress {
    in_flight: u32,
    writing: Option<u64>,
    /// The rounds since the shard last made progress.
    rounds: u32,
}

/// The lease as the quorum's shard keeps it. Each shard checks its copy with [`Turn::has_lease`].
#[derive(Clone, Debug, Default)]
pub struct Lease {
    /// A pending lease: the metadata offset that must be published first, and the lease's end.
    granted: Option<(i64, Instant)>,
    until: Instant,
    sent: Instant,
    round_at: Instant,
    shards: BTreeMap<ShardId, ShardProgress>,
    stalled: Option<ShardId>,
}

impl Lease {
    /// Records the lease from an answered heartbeat. An older pending lease is kept, or a broker that always lags a
    /// little would never have one.
    pub fn granted(&mut self, offset: i64, until: Instant) {
        self.granted.get_or_insert((offset, until));
    }

    pub fn attested(&mut self, shard: ShardId, writing: Option<u64>) {
        let it = self.shards.entry(shard).or_default();
        it.in_flight = it.in_flight.saturating_sub(1);
        if std::mem::replace(&mut it.writing, writing) != writing || writing.is_none() {
            it.rounds = 0;
        }
    }

    pub fn is_stalled(&self) -> bool {
        self.stalled.is_some()
    }

    /// Sends the lease to the shards, which have the metadata up to `published`. Also reports a stalled shard.
    pub fn send_to_shards(&mut self, turn: &mut Turn, published: i64) {
        let now = turn.now.mono;
        if let Some((_, until)) = self
            .granted
            .take_if(|(offset, _)| *offset <= published || planted!(turn, LeaseBeforeMetadata))
        {
            self.until = self.until.max(until);
        }
        let is_round = self.round_at <= now;
        if !is_round && (self.until == self.sent || now.plus_millis(ROUND_MS) < self.sent) {
            return;
        }
        self.sent = self.until;
        if is_round {
            self.round_at = now.plus_millis(ROUND_MS);
        }
        for shard in (0..=turn.config.running).map(ShardId) {
            let it = self.shards.entry(shard).or_default();
            it.rounds = it.rounds.saturating_add(is_round.into());
            if it.in_flight < IN_FLIGHT_MAX {
                it.in_flight += 1;
                turn.send_to_shard(shard, ShardMessage::Lease(self.until));
            }
        }
        let rounds_max =
            STALLED_ROUNDS.max(turn.image.broker_session_ms().div_ceil(ROUND_MS) as u32);
        let stalled = self
            .shards
            .iter()
            .find(|(_, it)| it.rounds > rounds_max && !planted!(turn, StalledBrokerNotFenced));
        if std::mem::replace(&mut self.stalled, stalled.map(|(it, _)| *it)) != self.stalled {
            turn.note(ShardEvent::Stalled(self.stalled));
        }
    }
}

/// Replies to [`ShardMessage::Lease`] with the number of the journal block that this shard is `writing`.
pub fn attest(turn: &mut Turn, writing: Option<u64>) {
    turn.send_to_shard(turn.config.quorum(), ShardMessage::Attested(writing));
}

/// Whether this replica refuses the request with NOT_LEADER_OR_FOLLOWER.
///
/// It does if it is quarantined, or if the request needs the leader and it does not lead. Without a lease, it also
/// refuses every request whose response would reveal where the log starts or ends.
pub fn forbids(turn: &Turn, what: &PartitionRequest, replica: &Replica) -> bool {
    use PartitionRequest::{Delete, Epoch, Fetch, Offset, Producers};
    if matches!(what, Offset(_)) && !what.needs_leader(turn.config.node) {
        // The response claims only what this replica holds.
        return replica.leader_epoch() < 0 && !replica.is_follower();
    }
    if replica.leader_epoch() < 0
        && (what.needs_leader(turn.config.node) || replica.is_quarantined())
    {
        return true;
    }
    !turn.has_lease()
        && match what {
            Fetch(fetch) => !reads_committed_records(fetch, replica),
            Delete(_) => !planted!(turn, DeleteRecordsNeedsNoLease),
            other => matches!(other, Offset(_) | Epoch(..) | Producers),
        }
}

fn reads_committed_records(fetch: &PartitionFetch, replica: &Replica) -> bool {
    let offset = fetch.fetch_offset;
    (replica.start()..replica.high_watermark()).contains(&offset)
        && replica.diverging(fetch.last_fetched_epoch, offset) == Ok(None)
}

/// Refuses a request for this partition's coordinator, because this shard has none.
pub fn refuse(turn: &mut Turn, caller: Caller, id: PartitionId, request: &Request) {
    let code = match request {
        // For these APIs, NOT_COORDINATOR would mean that another broker lists the partition's entries.
        Request::ListGroups(_) | Request::ListTransactions(_) => ErrorCode::CoordinatorNotAvailable,
        _ => ErrorCode::NotCoordinator,
    };
    turn.respond(caller, ShardResponse::Groups(id.index, Err(code)));
}
