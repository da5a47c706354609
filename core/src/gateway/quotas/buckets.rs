//! The token buckets of quotas.
//!
//! A quota holds for a broker, but its clients are on many shards. Each bucket has an owner among them. Another shard
//! charges its own copy at once, reports to the owner once a turn, and hears back if others have used the bucket too.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::Arc;

use siphasher::sip::SipHasher13;

use crate::contract::{QuotaUse, ShardMessage};
use crate::ids::ShardId;
use crate::image::{QuotaBucket, QuotaKind, Security};
use crate::principal::Principal;
use crate::time::Instant;
use crate::turn::Turn;

/// A full bucket holds the tokens of so long. Kafka's ten seconds would let a short job run far above its quota.
const BURST_MS: u64 = 1_000;
/// A larger debt is forgiven, so that every bucket can be forgotten in time.
const DEBT_MAX_MS: u64 = 600_000;
/// The owner corrects a copy that differs by more than this.
const TOLERANCE_MS: u64 = 50;
/// The most buckets of one shard that are not full. Further clients share one bucket for each kind and rate.
const BUCKETS_MAX: usize = 10_000;
/// How often the full buckets are forgotten.
const SWEEP_MS: u64 = 1_000;

/// The buckets that apply to one connection.
#[derive(Clone, Debug, Default)]
pub struct ClientQuotas {
    client_id: String,
    /// The metadata offset of the lookup, and the buckets for producing and for fetching.
    found: Option<(i64, [Option<Arc<QuotaBucket>>; 2])>,
}

impl ClientQuotas {
    pub fn new(client_id: String) -> ClientQuotas {
        ClientQuotas {
            client_id,
            found: None,
        }
    }

    /// The bucket for producing or for fetching. The principal must not change between calls.
    pub fn bucket(
        &mut self,
        turn: &Turn,
        principal: &Principal,
        kind: QuotaKind,
    ) -> Option<Arc<QuotaBucket>> {
        let security: &Security = turn.image.security();
        let offset = turn.image.changed_at();
        if security.quotas().all().is_empty() || *principal == Principal::BROKER {
            return None;
        }
        self.found.take_if(|(found_at, _)| *found_at != offset);
        let (_, [produce, fetch]) = self.found.get_or_insert_with(|| {
            let quotas = security.quotas();
            let of = |kind| quotas.of_client(kind, principal.name(), &self.client_id);
            let buckets = [QuotaKind::Produce, QuotaKind::Fetch].map(|it| of(it).map(Arc::new));
            (offset, buckets)
        });
        match kind {
            QuotaKind::Produce => produce.clone(),
            _ => fetch.clone(),
        }
    }
}

/// The buckets of one shard: its own, and its copies of others.
#[derive(Clone, Debug, Default)]
pub struct Buckets {
    /// When each bucket is full again. A bucket that is absent is full.
    full_at: BTreeMap<Arc<QuotaBucket>, Instant>,
    /// What this turn has taken from the buckets of other shards.
    unreported: BTreeMap<Arc<QuotaBucket>, u64>,
    swept_at: Instant,
}

fn owner(turn: &Turn, bucket: &QuotaBucket) -> ShardId {
    let mut hasher = SipHasher13::new();
    for name in bucket.user.iter().chain(&bucket.client) {
        hasher.write(name.as_bytes());
    }
    ShardId((hasher.finish() % u64::from(turn.config.shards.max(1))) as u16)
}

impl Buckets {
    /// The bucket that stands in for `bucket`: itself, unless the table is full.
    fn admitted(&self, bucket: &Arc<QuotaBucket>) -> Arc<QuotaBucket> {
        if self.full_at.len() < BUCKETS_MAX || self.full_at.contains_key(bucket) {
            bucket.clone()
        } else {
            Arc::new(QuotaBucket {
                user: None,
                client: None,
                ..**bucket
            })
        }
    }

    /// The time from which the bucket has no debt.
    pub fn solvent_at(&self, bucket: &Arc<QuotaBucket>) -> Instant {
        self.full_at(bucket).minus_millis(BURST_MS)
    }

    fn full_at(&self, bucket: &Arc<QuotaBucket>) -> Instant {
        let full_at = self.full_at.get(&self.admitted(bucket));
        full_at.copied().unwrap_or_default()
    }

    /// The tokens in the bucket.
    pub fn balance(&self, now: Instant, bucket: &Arc<QuotaBucket>) -> u64 {
        let saved_ms = now.millis_since(self.solvent_at(bucket)).min(BURST_MS);
        bucket.rate.saturating_mul(saved_ms) / 1_000
    }

    /// Takes tokens, also if that makes a debt.
    pub fn take(&mut self, turn: &Turn, bucket: &Arc<QuotaBucket>, amount: u64) {
        let now = turn.now.mono;
        if self.swept_at.plus_millis(SWEEP_MS) <= now {
            self.swept_at = now;
            self.full_at.retain(|_, at| *at > now);
        }
        let bucket = self.admitted(bucket);
        let nanos = u128::from(amount) * 1_000_000_000 / u128::from(bucket.rate);
        let full_at = self.full_at.entry(bucket.clone()).or_default();
        let from = now.max(*full_at);
        let until = from.0.saturating_add(nanos.try_into().unwrap_or(u64::MAX));
        *full_at = Instant(until).min(now.plus_millis(DEBT_MAX_MS));
        if owner(turn, &bucket) != turn.config.shard && !planted!(turn, QuotaOfEachShard) {
            *self.unreported.entry(bucket).or_default() += amount;
        }
    }

    /// Reports this turn's use to the buckets' owners.
    pub fn report(&mut self, turn: &mut Turn) {
        while let Some((bucket, amount)) = self.unreported.pop_first() {
            let to = owner(turn, &bucket);
            let full_at = self.full_at.get(&bucket).copied().unwrap_or_default();
            let used = QuotaUse {
                bucket,
                amount,
                full_at,
            };
            turn.send_to_shard(to, ShardMessage::QuotaUsed(used));
        }
    }

    /// Takes the report of another shard.
    pub fn reported(&mut self, turn: &mut Turn, from: ShardId, used: QuotaUse) {
        self.take(turn, &used.bucket, used.amount);
        let full_at = self.full_at(&used.bucket);
        if full_at > used.full_at.plus_millis(TOLERANCE_MS) {
            turn.send_to_shard(from, ShardMessage::QuotaLevel(used.bucket, full_at));
        }
    }

    /// Takes the owner's correction of a copy.
    pub fn correct(&mut self, bucket: &Arc<QuotaBucket>, full_at: Instant) {
        let known = self.full_at.entry(self.admitted(bucket)).or_default();
        *known = full_at.max(*known);
    }
}
