//! Holds the bytes that a broker serves to the rate and the burst of each quota.
//!
//! A broker charges a request after it has admitted it, and its shards learn of each other's use late. So the judge
//! computes the least pause that a connection is owed, and requires that the next response does not come sooner.

use std::collections::BTreeMap;

use seedlog_core::api::{PartitionFetched, Request, Response};
use seedlog_core::time::Instant;

use super::exchange::Exchange;
use super::model::Quota;
use crate::cluster::report::findings::{require, Findings, Verdict};

/// What `docs/security.md` promises of a burst.
const BURST_MS: u64 = 1_000;
/// By so much a shard's copy of a bucket may differ from the owner's.
const TOLERANCE_MS: u64 = 50;
/// A shard's report reaches the bucket's owner within this time, unless a fault holds it up.
const REPORT_MS: u64 = 5;

/// The bytes of one request. The broker has charged them between these two times.
#[derive(Clone, Copy, Debug)]
pub struct Charge {
    sent_at: Instant,
    answered_at: Instant,
    bytes: u64,
}

/// The charges to each bucket of one broker, in the order in which their requests were sent.
pub type Charges = BTreeMap<Quota, Vec<Charge>>;
/// When each bucket is full again, at the earliest.
type Buckets = BTreeMap<Quota, Instant>;

/// The quotas of one connection.
#[derive(Clone, Debug, Default)]
pub struct Throttle {
    /// The buckets as this connection alone has used them.
    own: Buckets,
    /// The broker's buckets after its last request. Its shard hears of them in answer to that request.
    heard: Buckets,
    /// The world's time of that request.
    heard_us: u64,
    /// The broker answers no further request before then.
    paused_until: Instant,
    has_met_quota: bool,
}

impl Charge {
    /// When a bucket is full again that was going to be full at `full_at` without this charge.
    fn delays(&self, full_at: Instant, quota: Quota) -> Instant {
        let full_at = full_at.max(self.sent_at);
        full_at.plus_millis(self.bytes * 1_000 / quota.rate)
    }

    /// Adds this charge to the broker's. Returns when the bucket is full again by those that its owner had before.
    fn add_to(self, charges: &mut Vec<Charge>, quota: Quota) -> Instant {
        let is_reported = |it: &&Charge| it.answered_at.plus_millis(REPORT_MS) <= self.sent_at;
        let known = charges.iter().filter(is_reported).chain([&self]);
        let full_at = known.fold(Instant::default(), |full_at, it| it.delays(full_at, quota));
        let place = charges.partition_point(|it| it.sent_at <= self.sent_at);
        charges.insert(place, self);
        full_at
    }
}

impl Throttle {
    /// `shared` holds the use of all the broker's connections. `has_run_since` tells whether no fault can have held
    /// up the messages between its shards since a time of the world.
    pub fn check(
        &mut self,
        exchange: &Exchange,
        shared: &mut Charges,
        has_run_since: impl Fn(u64) -> bool,
        findings: &mut Findings,
    ) -> Verdict {
        let early_ms = self.paused_until.millis_since(exchange.turn.now.mono);
        require!(
            early_ms == 0,
            "quota",
            "{early_ms} ms before its pause can end, {exchange}"
        );
        let Some((bytes, throttle_ms)) = charged(exchange) else {
            return Ok(());
        };
        let is_produce = matches!(exchange.request, Request::Produce(_));
        let policies = exchange.model.during(&exchange.at_gateway());
        let quotas = Vec::from_iter(policies.map(|it| it.quota(exchange.peer, is_produce)));
        self.has_met_quota |= quotas.iter().any(Option::is_some);
        require!(
            throttle_ms == 0 || self.has_met_quota,
            "quota",
            "without a quota, {exchange}"
        );
        findings.count_many("throttled", (throttle_ms > 0).into());
        let is_settled = bytes > 0 && quotas.iter().all(|it| *it == quotas[0]);
        let Some(quota) = quotas[0].filter(|_| is_settled) else {
            return Ok(());
        };
        let charge = Charge {
            sent_at: exchange.sent.now.mono,
            answered_at: exchange.turn.now.mono,
            bytes: bytes as u64,
        };
        let own = self.own.entry(quota).or_default();
        *own = charge.delays(*own, quota);
        let mut full_at = *own;
        if let Some(heard) = self.heard.get(&quota) {
            let heard = heard.minus_millis(TOLERANCE_MS);
            if heard > full_at && has_run_since(self.heard_us) {
                findings.count("quota-shared");
                full_at = heard;
            }
        }
        self.paused_until = full_at.minus_millis(BURST_MS);
        let owed_ms = self.paused_until.millis_since(exchange.turn.now.mono);
        require!(
            throttle_ms as u64 >= owed_ms,
            "quota",
            "the quota is {owed_ms} ms in debt: {exchange}"
        );
        let heard = charge.add_to(shared.entry(quota).or_default(), quota);
        self.heard.insert(quota, heard);
        self.heard_us = exchange.sent.at_us;
        Ok(())
    }
}

/// The bytes that count towards a quota, and the response's `throttle_time_ms`. `None` for an API without quotas.
fn charged(exchange: &Exchange) -> Option<(usize, i32)> {
    match (exchange.request, exchange.response) {
        (Request::Produce(asked), Response::Produce(told)) => {
            let batch = asked.topics[0].partitions[0].records.as_ref();
            Some((batch.map_or(0, |it| it.len()), told.throttle_time_ms))
        }
        (_, Response::Fetch(told)) => {
            let partitions = told.topics.iter().flat_map(|it| &it.partitions);
            let bytes = partitions.map(PartitionFetched::bytes).sum();
            Some((bytes, told.throttle_time_ms))
        }
        _ => None,
    }
}
