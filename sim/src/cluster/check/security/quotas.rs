//! Checks that the bytes that a broker serves stay within the rate and the burst of each quota.
//!
//! A broker charges a request after it has admitted it, and its shards learn of each other's use late. So the judge
//! computes the shortest pause that a connection must get, and requires that the next response does not come sooner.

use std::collections::BTreeMap;

use seedlog_core::api::{PartitionFetched, Request, Response};
use seedlog_core::time::Instant;

use super::exchange::Exchange;
use super::model::Quota;
use crate::cluster::report::findings::{Findings, Verdict, require};

/// The burst that `docs/security.md` promises, as a time at the quota's rate.
const BURST_MS: u64 = 1_000;
/// The most by which a shard's copy of a token bucket may differ from the bucket on the shard that owns it.
const TOLERANCE_MS: u64 = 50;
/// The time within which a shard's usage report reaches the bucket's owner, unless a fault delays it.
const REPORT_MS: u64 = 5;

/// The bytes of one request. The broker has charged them between `sent_at` and `answered_at`.
#[derive(Clone, Copy, Debug)]
pub struct Charge {
    sent_at: Instant,
    answered_at: Instant,
    bytes: u64,
}

/// The charges to each bucket of one broker, in the order in which their requests were sent.
pub type Charges = BTreeMap<Quota, Vec<Charge>>;
/// The earliest time at which each bucket is full again.
type Buckets = BTreeMap<Quota, Instant>;

/// The quotas of one connection.
#[derive(Clone, Debug, Default)]
pub struct Throttle {
    /// The buckets as they would be if only this connection had used them.
    own: Buckets,
    /// The broker's buckets after the connection's last request. Its shard gets them in reply to its usage report.
    heard: Buckets,
    /// The simulated time at which that request was sent.
    heard_us: u64,
    /// The earliest time at which the broker may answer another request.
    paused_until: Instant,
    has_met_quota: bool,
}

impl Charge {
    /// Returns the time at which a bucket is full again, if without this charge it would be full at `full_at`.
    fn delays(&self, full_at: Instant, quota: Quota) -> Instant {
        let full_at = full_at.max(self.sent_at);
        full_at.plus_millis(self.bytes * 1_000 / quota.rate)
    }

    /// Adds this charge to the broker's. Returns when the bucket is full again, counting it and all reported earlier.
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
    /// Judges one response. `shared` holds the charges of all the broker's connections. `has_run_since` returns whether
    /// no fault can have delayed the messages between the broker's shards since a simulated time.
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
        findings.count_if("throttled", throttle_ms > 0);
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

/// Returns the bytes that count towards a quota and the response's `throttle_time_ms`, for an API with quotas.
fn charged(exchange: &Exchange) -> Option<(usize, i32)> {
    match (exchange.request, exchange.response) {
        (Request::Produce(request), Response::Produce(response)) => {
            let batch = request.topics[0].partitions[0].records.as_ref();
            Some((batch.map_or(0, |it| it.len()), response.throttle_time_ms))
        }
        (_, Response::Fetch(response)) => {
            let partitions = response.topics.iter().flat_map(|it| &it.partitions);
            let bytes = partitions.map(PartitionFetched::bytes).sum();
            Some((bytes, response.throttle_time_ms))
        }
        _ => None,
    }
}
