//! Remembers the refused batches that idempotent producers will send again.
//!
//! An unknown or forgotten producer may begin at any sequence, and has up to five batches in flight. If the first were
//! refused for lack of space and the second accepted, the first could never be accepted, and librdkafka would report it
//! as delivered together with the second. This state is not durable, because a client's later batches are lost with its
//! connection.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use crate::batch::BatchHeader;
use crate::limits::PRODUCERS_MAX;

/// A refusal is forgotten after this many retention scans. Clients retry within seconds, and give up after two minutes
/// (`delivery.timeout.ms`).
pub(super) const TICKS_MAX: u32 = 36;

/// A producer that retries only a later batch for this many scans got the refused one accepted by another leader.
const ABANDONED_TICKS: u32 = 2;

/// The first batch that one producer must send again.
#[derive(Clone, Copy, Debug)]
struct Owed {
    epoch: i16,
    /// Its base sequence.
    sequence: i32,
    /// The number of the producer's last refusal among all refusals. `tick` is the retention scan in which that
    /// happened.
    serial: u64,
    tick: u32,
    /// The lowest later sequence that was refused since this batch last came, and the scan of its first refusal.
    later: Option<(i32, u32)>,
    /// How often this batch was refused.
    times: u8,
}

impl Owed {
    /// Records the refusal of a later batch of the same epoch.
    fn record_later(&mut self, refused: Owed) {
        self.serial = refused.serial;
        self.tick = refused.tick;
        match self.later {
            Some((lowest, _)) if comes_before(lowest, refused.sequence) => {}
            Some((lowest, since)) if lowest == refused.sequence => {
                if refused.tick.wrapping_sub(since) >= ABANDONED_TICKS {
                    *self = refused;
                }
            }
            _ => self.later = Some((refused.sequence, refused.tick)),
        }
    }
}

/// The refusals of one partition by producer id. If there are too many, the latest stay.
#[derive(Clone, Debug, Default)]
pub struct Refused {
    owed: BTreeMap<i64, Owed>,
    serial: u64,
    ticks: u32,
}

impl Refused {
    /// Records that this batch was refused with a retriable error.
    pub fn record(&mut self, header: &BatchHeader) {
        self.serial += 1;
        let refused = Owed {
            epoch: header.producer_epoch,
            sequence: header.base_sequence,
            serial: self.serial,
            tick: self.ticks,
            later: None,
            times: 1,
        };
        let owed = self.owed.entry(header.producer_id).or_insert(Owed {
            times: 0,
            ..refused
        });
        match owed.epoch.cmp(&refused.epoch) {
            Ordering::Equal if comes_before(owed.sequence, refused.sequence) => {
                owed.record_later(refused)
            }
            Ordering::Equal if owed.sequence == refused.sequence => {
                *owed = Owed {
                    times: owed.times.saturating_add(1),
                    ..refused
                }
            }
            Ordering::Less | Ordering::Equal => *owed = refused,
            Ordering::Greater => {}
        }
        if self.owed.len() > PRODUCERS_MAX {
            self.forget_oldest();
        }
    }

    /// Forgets the oldest tenth, and at least one. Finding them takes a pass over all.
    pub fn forget_oldest(&mut self) {
        let mut serial: Vec<u64> = self.owed.values().map(|owed| owed.serial).collect();
        serial.sort();
        if let Some(last) = serial.get(serial.len() / 10) {
            self.owed.retain(|_, owed| owed.serial > *last);
        }
    }

    /// The number of producers that must resend a batch.
    pub fn count(&self) -> usize {
        self.owed.len()
    }

    /// Whether an earlier batch of the same producer was refused and has not been resent.
    pub fn has_before(&self, header: &BatchHeader) -> bool {
        let owed = self.owed.get(&header.producer_id);
        owed.is_some_and(|owed| {
            owed.epoch == header.producer_epoch && comes_before(owed.sequence, header.base_sequence)
        })
    }

    /// Whether this is the batch that its producer must resend first.
    pub fn is_first(&self, header: &BatchHeader) -> bool {
        let owed = self.owed.get(&header.producer_id);
        owed.is_some_and(|it| {
            (it.epoch, it.sequence) == (header.producer_epoch, header.base_sequence)
        })
    }

    /// How often this batch was refused, if it is the first that its producer must resend. Otherwise 0.
    pub(super) fn times(&self, header: &BatchHeader) -> u8 {
        let owed = self.owed.get(&header.producer_id);
        owed.filter(|_| self.is_first(header))
            .map_or(0, |it| it.times)
    }

    /// Ages the refusals by one retention scan, and forgets those that nobody has resent.
    pub fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        let ticks = self.ticks;
        self.owed
            .retain(|_, owed| ticks.wrapping_sub(owed.tick) <= TICKS_MAX);
    }

    /// Whether no producer must resend a batch.
    pub fn is_empty(&self) -> bool {
        self.owed.is_empty()
    }

    /// Forgets a producer that has appended a batch. The producer table checks its sequences from now on.
    pub fn forget(&mut self, producer_id: i64) {
        self.owed.remove(&producer_id);
    }
}

/// Compares sequences, which wrap to 0 after the largest, by the shorter distance.
pub(crate) fn comes_before(one: i32, other: i32) -> bool {
    let way = other.wrapping_sub(one) & i32::MAX;
    way > 0 && way < i32::MAX / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_are_compared_across_their_end() {
        for (one, other, before) in [
            (0, 1, true),
            (1, 0, false),
            (5, 5, false),
            (i32::MAX, 0, true),
            (i32::MAX - 3, 7, true),
            (7, i32::MAX - 3, false),
        ] {
            assert_eq!(comes_before(one, other), before, "{one}, {other}");
        }
    }
}
