//! A toy ledger of counters that fall back to 0 when nobody has added to them for a while.
//! This file shows everything that a ledger must implement.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::ledger::{Context, Decision, Ledger, Reads, Ticket};
use seedlog_core::seed::Stream;
use seedlog_core::time::Instant;
use seedlog_core::turn::Turn;

/// The time without an addition after which a counter expires, in milliseconds.
pub const TIMEOUT_MS: u64 = 1_500;

/// A request to a counter. The response is the counter's value afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    Add,
    Get,
    Expire,
}

#[derive(Clone, Debug)]
pub struct Counters;

impl Ledger for Counters {
    /// The counters that are not 0.
    type Hard = BTreeMap<u8, u64>;
    /// The time at which each counter expires.
    type Soft = BTreeMap<u8, Instant>;
    /// A counter's new value.
    type Record = (u8, u64);
    type Key = u8;
    type Request = (Op, u8);
    type Reply = u64;

    fn encode((key, value): &(u8, u64)) -> (Option<Bytes>, Option<Bytes>) {
        (
            Some(vec![*key].into()),
            Some(value.to_be_bytes().to_vec().into()),
        )
    }

    fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<(u8, u64)> {
        Some((*key?.first()?, u64::from_be_bytes(value?.try_into().ok()?)))
    }

    fn key((key, _): &(u8, u64)) -> u8 {
        *key
    }

    fn apply(hard: &mut Self::Hard, _offset: i64, &(key, value): &(u8, u64)) {
        match value {
            0 => hard.remove(&key),
            _ => hard.insert(key, value),
        };
    }

    fn lead(hard: &Self::Hard, turn: &Turn, _draws: Stream) -> Self::Soft {
        hard.keys()
            .map(|key| (*key, turn.now.mono.plus_millis(TIMEOUT_MS)))
            .collect()
    }

    fn decide(
        hard: &Self::Hard,
        soft: &mut Self::Soft,
        context: &Context,
        (op, key): (Op, u8),
    ) -> Decision<Self> {
        let value = hard.get(&key).copied().unwrap_or(0);
        let new = match op {
            Op::Add => Some(value + 1),
            Op::Get => None,
            Op::Expire => Some(0),
        };
        soft.extend((op == Op::Add).then(|| (key, context.now.plus_millis(TIMEOUT_MS))));
        Decision {
            records: Vec::from_iter(new.map(|value| (key, value))),
            replies: vec![(context.ticket, new.unwrap_or(value))],
            reads: Reads::Keys(vec![key]),
        }
    }

    /// Restarts the timers of the refused records, so that a counter whose expiry was refused expires later.
    fn refused(
        _hard: &Self::Hard,
        soft: &mut Self::Soft,
        context: &Context,
        records: &[(u8, u64)],
    ) -> Vec<Ticket> {
        soft.extend(
            records
                .iter()
                .map(|(key, _)| (*key, context.now.plus_millis(TIMEOUT_MS))),
        );
        Vec::new()
    }

    fn deadline(soft: &Self::Soft) -> Option<Instant> {
        soft.values().min().copied()
    }

    fn timer(soft: &mut Self::Soft, now: Instant) -> Option<(Op, u8)> {
        Self::deadline(soft).filter(|at| *at <= now)?;
        let (_, key) = soft.iter().map(|(key, at)| (*at, *key)).min()?;
        soft.remove(&key).map(|_| (Op::Expire, key))
    }

    fn snapshot(hard: &Self::Hard, _turn: &Turn) -> Vec<(u8, u64)> {
        hard.clone().into_iter().collect()
    }
}
