//! Holds the bytes that a broker serves to the rate and the burst of each quota.
//!
//! A broker charges a request after it has admitted it, and its shards learn of each other's use late. So the judge
//! computes the least pause that a connection is owed, and requires that the next response does not come sooner.

use std::collections::BTreeMap;

use seedlog_core::api::{PartitionFetched, Request, Response};
use seedlog_core::time::Instant;

use super::exchange::Exchange;
use super::model::Quota;
use crate::cluster::findings::{require, Findings, Verdict};

/// What `docs/security.md` promises of a burst.
const BURST_MS: u64 = 1_000;
/// By so much a shard's copy of a bucket may differ from the owner's.
const TOLERANCE_MS: u64 = 50;

/// When each bucket is full again, at the earliest.
pub type Buckets = BTreeMap<Quota, Instant>;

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

fn charge(buckets: &mut Buckets, quota: Quota, at: Instant, bytes: u64) -> Instant {
    let full_at = buckets.entry(quota).or_default();
    *full_at = (*full_at).max(at).plus_millis(bytes * 1_000 / quota.rate);
    *full_at
}

impl Throttle {
    /// `shared` holds the use of all the broker's connections. `has_run_since` tells whether no fault can have held
    /// up the messages between its shards since a time of the world.
    pub fn check(
        &mut self,
        exchange: &Exchange,
        shared: &mut Buckets,
        has_run_since: impl Fn(u64) -> bool,
        findings: &mut Findings,
    ) -> Verdict {
        let early_ms = self.paused_until.millis_since(exchange.turn.now.mono);
        require!(
            early_ms == 0,
            "quota",
            "{early_ms} ms before its pause can end, {exchange}"
        );
        let (bytes, throttle_ms) = match (exchange.request, exchange.response) {
            (Request::Produce(asked), Response::Produce(told)) => {
                let batch = asked.topics[0].partitions[0].records.as_ref();
                (batch.map_or(0, |it| it.len()), told.throttle_time_ms)
            }
            (_, Response::Fetch(told)) => {
                let partitions = told.topics.iter().flat_map(|it| &it.partitions);
                let bytes = partitions.map(PartitionFetched::bytes).sum();
                (bytes, told.throttle_time_ms)
            }
            _ => return Ok(()),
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
        let (at, bytes) = (exchange.sent.now.mono, bytes as u64);
        let mut full_at = charge(&mut self.own, quota, at, bytes);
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
            "{quota:?} is {owed_ms} ms in debt when {exchange}"
        );
        self.heard.insert(quota, charge(shared, quota, at, bytes));
        self.heard_us = exchange.sent.at_us;
        Ok(())
    }
}
