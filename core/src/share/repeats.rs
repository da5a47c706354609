//! Remembers the latest acknowledgements, so that a repeat is confirmed.
//!
//! Clients repeat an acknowledgement by themselves after a timeout or a lost response. Its records are no longer locked
//! then, and an error would tell the worker that work which is done has failed.

use std::collections::{BTreeMap, VecDeque};
use std::hash::Hasher;
use std::ops::Range;

use siphasher::sip::SipHasher13;

use crate::api::AcknowledgeType;

/// The most ranges that a shard remembers. They take about 7 MB.
const RANGES_MAX: usize = 1 << 16;

/// One member's acknowledgements of one type, in one [`super::hosted::Hosted::generation`] of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sender {
    generation: u64,
    member_hash: u64,
    kind: AcknowledgeType,
}

impl Sender {
    pub fn new(generation: u64, member: &str, kind: AcknowledgeType) -> Sender {
        let mut hasher = SipHasher13::new();
        hasher.write(member.as_bytes());
        Sender {
            generation,
            member_hash: hasher.finish(),
            kind,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The end of each range, by its sender and its first offset.
    ends: BTreeMap<(Sender, i64), i64>,
    oldest_first: VecDeque<(Sender, i64)>,
}

impl Applied {
    pub fn insert(&mut self, sender: Sender, offsets: &Range<i64>) {
        // A renewal holds only as long as its lock.
        if sender.kind == AcknowledgeType::Renew || self.contains(sender, offsets) {
            return;
        }
        // A lookup sees only the last range that begins at or before its offset, so no range may lie within another.
        let mut end = offsets.end;
        let within = (sender, offsets.start)..(sender, offsets.end);
        for key in Vec::from_iter(self.ends.range(within).map(|(key, _)| *key)) {
            end = self.ends.remove(&key).map_or(end, |it| it.max(end));
        }
        self.ends.insert((sender, offsets.start), end);
        self.oldest_first.push_back((sender, offsets.start));
        if self.oldest_first.len() > RANGES_MAX {
            let oldest = self.oldest_first.pop_front();
            oldest.and_then(|it| self.ends.remove(&it));
        }
    }

    /// Whether this sender's acknowledgements of all these offsets have applied.
    pub fn contains(&self, sender: Sender, offsets: &Range<i64>) -> bool {
        let mut next = offsets.start;
        while next < offsets.end {
            match self.ends.range((sender, 0)..=(sender, next)).next_back() {
                Some((_, end)) if *end > next => next = *end,
                _ => return false,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use AcknowledgeType::{Accept, Reject};

    #[test]
    fn only_the_same_acknowledgement_is_a_repeat() {
        let (mut applied, sender) = (Applied::default(), Sender::new(1, "a", Accept));
        for offsets in [0..3, 3..5, 6..9] {
            applied.insert(sender, &offsets);
        }
        assert!(applied.contains(sender, &(1..5)));
        assert!(!applied.contains(sender, &(4..7)));
        for (generation, member, kind) in [(2, "a", Accept), (1, "b", Accept), (1, "a", Reject)] {
            assert!(!applied.contains(Sender::new(generation, member, kind), &(0..1)));
        }
    }

    #[test]
    fn a_range_within_another_hides_nothing() {
        for ranges in [[0..10, 3..5], [3..5, 0..10]] {
            let (mut applied, sender) = (Applied::default(), Sender::new(1, "a", Accept));
            ranges.iter().for_each(|it| applied.insert(sender, it));
            assert!(applied.contains(sender, &(5..10)));
        }
    }

    #[test]
    fn the_oldest_range_is_forgotten_first() {
        let (mut applied, sender) = (Applied::default(), Sender::new(1, "a", Accept));
        for offset in 0..=RANGES_MAX as i64 {
            applied.insert(sender, &(offset..offset + 1));
        }
        assert_eq!(applied.ends.len(), RANGES_MAX);
        assert!(!applied.contains(sender, &(0..1)));
        assert!(applied.contains(sender, &(1..RANGES_MAX as i64 + 1)));
    }
}
