//! Batches of idempotent producers that were refused, and that it sends again.
//!
//! A producer that the log does not know, or has forgotten since, may begin at any sequence ([`super::table::Producers::check_sequence`]). It
//! has up to five batches under way: were the first refused for want of room and the second taken, the first
//! could never be taken any more, and librdkafka would report it as delivered when it hears of the second.
//! Nothing of this is durable: with its connection a client's later batches are gone too.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use crate::batch::BatchHeader;
use crate::limits::PRODUCERS_MAX;

/// Clients send again within seconds, and give up after two minutes (`delivery.timeout.ms`): this many looks of
/// retention later nobody does.
const TICKS_MAX: u32 = 36;

/// What is owed by one producer.
#[derive(Clone, Copy, Debug)]
struct Owed {
    epoch: i16,
    /// The lowest sequence.
    sequence: i32,
    /// Which refusal in all was its last, and how often retention had looked by then.
    serial: u64,
    tick: u32,
}

/// By producer id, the latest if they are too many.
#[derive(Clone, Debug, Default)]
pub struct Refused {
    owed: BTreeMap<i64, Owed>,
    serial: u64,
    ticks: u32,
}

impl Refused {
    /// This batch was refused, and its producer is to send it again.
    pub fn record(&mut self, header: &BatchHeader) {
        self.serial += 1;
        let refused = Owed {
            epoch: header.producer_epoch,
            sequence: header.base_sequence,
            serial: self.serial,
            tick: self.ticks,
        };
        let owed = self.owed.entry(header.producer_id).or_insert(refused);
        match owed.epoch.cmp(&refused.epoch) {
            Ordering::Less => *owed = refused,
            Ordering::Equal if comes_before(refused.sequence, owed.sequence) => *owed = refused,
            Ordering::Equal => (owed.serial, owed.tick) = (refused.serial, refused.tick),
            Ordering::Greater => {}
        }
        if self.owed.len() > PRODUCERS_MAX {
            self.forget_oldest();
        }
    }

    /// Forget the tenth that was refused longest ago, and one at least: finding it takes a look at all.
    pub fn forget_oldest(&mut self) {
        let mut serial: Vec<u64> = self.owed.values().map(|owed| owed.serial).collect();
        serial.sort();
        if let Some(last) = serial.get(serial.len() / 10) {
            self.owed.retain(|_, owed| owed.serial > *last);
        }
    }

    /// How many producers owe a batch.
    pub fn count(&self) -> usize {
        self.owed.len()
    }

    /// An earlier batch of this one's producer was refused and has not come again.
    pub fn has_before(&self, header: &BatchHeader) -> bool {
        let owed = self.owed.get(&header.producer_id);
        owed.is_some_and(|owed| {
            owed.epoch == header.producer_epoch && comes_before(owed.sequence, header.base_sequence)
        })
    }

    /// This very batch is the first that its producer owes.
    pub fn is_first(&self, header: &BatchHeader) -> bool {
        let owed = self.owed.get(&header.producer_id);
        owed.is_some_and(|it| {
            (it.epoch, it.sequence) == (header.producer_epoch, header.base_sequence)
        })
    }

    /// Retention looks at the partition, as it does every few seconds: what nobody sends again is forgotten.
    pub fn tick(&mut self) {
        self.ticks = self.ticks.wrapping_add(1);
        let ticks = self.ticks;
        self.owed
            .retain(|_, owed| ticks.wrapping_sub(owed.tick) <= TICKS_MAX);
    }

    /// Nothing is owed.
    pub fn is_empty(&self) -> bool {
        self.owed.is_empty()
    }

    /// A batch of this producer is in the log: from here on its sequences tell what comes next.
    pub fn forget(&mut self, producer_id: i64) {
        self.owed.remove(&producer_id);
    }
}

/// Sequences go on with 0 after the largest: of two the first is the one from which the way to the other is shorter.
fn comes_before(one: i32, other: i32) -> bool {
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
