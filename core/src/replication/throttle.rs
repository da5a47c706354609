//! Limits the bytes per second that a shard replicates for replicas outside the ISR (KIP-73).
//!
//! Kafka's configs name the throttled replicas. Every other replica that a reassignment adds has
//! `replica.rebalance.throttled.rate`, whose default applies only while the controller may move replicas by itself.
//!
//! A response is charged after it is built, and throttled partitions wait until the debt is paid. No timer is needed,
//! because every session causes a turn each [`KEEPALIVE_MS`](super::fetcher::KEEPALIVE_MS).

use crate::contract::peer::Continuation;
use crate::dense::PartitionSet;
use crate::ids::{NodeId, PartitionId};
use crate::image::ThrottleKeys;
use crate::image::balancing::{self, REBALANCE_RATE, REBALANCE_RATE_DEFAULT};
use crate::time::Instant;
use crate::turn::Turn;

/// A burst may use the unused allowance of up to this time.
const BURST_MS: u64 = 1_000;

fn rate_at(turn: &Turn, keys: ThrottleKeys, node: NodeId) -> Option<u64> {
    keys.rate_in(turn.image.broker_configs(&node.0.to_string()))
        .or(keys.rate_in(turn.image.cluster_configs()))
}

fn rebalance_rate(turn: &Turn) -> Option<u64> {
    balancing::number(turn.image.cluster_configs(), REBALANCE_RATE)
}

/// Whether the partition is moving to more replicas, and its topic is one that the controller grows.
fn is_growing(turn: &Turn, id: PartitionId) -> bool {
    let state = turn.image.partition(id);
    state.is_some_and(|it| it.target.len() > it.former_replicas().len())
        && turn
            .image
            .topic_of(id)
            .is_some_and(|it| turn.image.grows(it))
}

fn is_added(turn: &Turn, id: PartitionId, follower: NodeId) -> bool {
    let state = turn.image.partition(id);
    state.is_some_and(|it| it.added_replicas().contains(&follower))
}

/// Whether either the leader or this follower may throttle the partition's replication.
pub fn is_throttled(turn: &Turn, id: PartitionId, follower: NodeId) -> bool {
    let configs = turn.image.topic_of(id).map_or(&[][..], |it| it.configs());
    [
        (ThrottleKeys::LEADER, turn.config.node),
        (ThrottleKeys::FOLLOWER, follower),
    ]
    .into_iter()
    .any(|(keys, node)| keys.names(configs, id.index, node) && rate_at(turn, keys, node).is_some())
        // The default rate delays a commit only briefly, and an unattended move must end.
        || (is_added(turn, id, follower)
            && rebalance_rate(turn).is_some_and(|it| it < REBALANCE_RATE_DEFAULT))
}

/// The throttle of one shard, either as a leader or as a follower.
#[derive(Clone, Debug, Default)]
pub struct Throttle {
    /// This shard's share of its broker's rate, if one is set, and the config keys of this direction.
    rate: Option<(u64, ThrottleKeys)>,
    /// This shard's share of the rate for replicas that a reassignment adds.
    rebalance_rate: u64,
    /// Whether that rate applies to every reassignment, and not only to topics that grow.
    has_all_moves: bool,
    /// The metadata offset at which the rates were read.
    offset: i64,
    /// When all charged bytes are paid for. `rest` is the debt below one millisecond, in bytes * 1,000.
    paid_at: Instant,
    rest: u64,
    held: PartitionSet,
}

impl Throttle {
    /// Reads the rates at the start of a turn. Returns the held partitions that may try again.
    #[inline]
    pub fn release(&mut self, turn: &Turn, keys: ThrottleKeys) -> Vec<PartitionId> {
        if self.held.is_empty() && self.offset == turn.image.changed_at() {
            return Vec::new();
        }
        let image = turn.image;
        let config = turn.config;
        // New metadata releases all partitions, because a replica that has joined the ISR must not delay commits.
        let is_new = std::mem::replace(&mut self.offset, image.changed_at()) != image.changed_at();
        if is_new {
            let share = |rate: u64| rate.div_ceil(config.shards.max(1).into());
            let rate = rate_at(turn, keys, config.node).map(share);
            let set = rebalance_rate(turn);
            let rebalance_rate = share(set.unwrap_or(REBALANCE_RATE_DEFAULT));
            self.has_all_moves = set.is_some() || image.is_rebalancing();
            if (rate, rebalance_rate) != (self.rate.map(|(it, _)| it), self.rebalance_rate) {
                self.rebalance_rate = rebalance_rate;
                (self.rate, self.paid_at, self.rest) = (rate.map(|it| (it, keys)), Instant(0), 0);
            }
        }
        if (is_new || !self.is_in_debt(turn)) && !planted!(turn, ThrottleNeverReleases) {
            self.held.take()
        } else {
            Vec::new()
        }
    }

    fn is_in_debt(&self, turn: &Turn) -> bool {
        self.paid_at > turn.after_ms(BURST_MS)
    }

    /// The rate that applies to this follower of this partition. A member of the ISR has none.
    fn rate_of(&self, turn: &Turn, id: PartitionId, follower: NodeId) -> Option<u64> {
        let named = self.rate.filter(|(_, keys)| {
            let topic = turn.image.topic_of(id);
            topic.is_some_and(|it| keys.names(it.configs(), id.index, turn.config.node))
        });
        let is_slowed =
            is_added(turn, id, follower) && (self.has_all_moves || is_growing(turn, id));
        let added = is_slowed.then_some(self.rebalance_rate);
        let rate = named.map(|(rate, _)| rate).or(added)?;
        (!turn.image.partition(id)?.isr.contains(&follower)).then_some(rate)
    }

    /// Whether the partition must wait. If so, a later [`Throttle::release`] returns it.
    pub fn holds(&mut self, turn: &Turn, id: PartitionId, follower: NodeId) -> bool {
        let holds = self.is_in_debt(turn) && self.rate_of(turn, id, follower).is_some();
        self.held.extend(holds.then_some(id));
        holds
    }

    /// Charges the batches that this follower receives.
    pub fn charge(&mut self, turn: &Turn, follower: NodeId, responses: &[Continuation]) {
        for response in responses {
            if let Some(rate) = self.rate_of(turn, response.position.id, follower) {
                let bytes: u64 = response.batches.iter().map(|it| it.len() as u64).sum();
                let owed = self.rest.saturating_add(bytes * 1_000);
                self.paid_at = self.paid_at.max(turn.now.mono).plus_millis(owed / rate);
                self.rest = owed % rate;
            }
        }
    }
}
