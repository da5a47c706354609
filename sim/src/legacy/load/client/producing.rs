//! What a producer sends next.

use std::collections::BTreeSet;

use seedlog_net::records::Producer;

use super::{Client, IN_FLIGHT_MAX};
use crate::legacy::check::history::History;
use crate::legacy::check::part::Part;
use crate::legacy::load::batches::{BATCH_MAX, Flaw, Sent, build, sizes};
use crate::legacy::load::ops::Op;
use crate::legacy::load::records::PREFIX;
use crate::legacy::plan::{Choices, Feature};

impl Client {
    pub(super) fn produce(
        &mut self,
        choice: &mut Choices,
        topics: &[u32],
        history: &mut History,
        wall_ms: i64,
    ) -> Op {
        let count = if choice.chance(1, 6) { 3 } else { 1 };
        let mut parts: BTreeSet<Part> = BTreeSet::new();
        for _ in 0..count {
            parts.insert(self.some_part(choice, topics));
        }
        let acks = match self.is_idempotent() {
            true => -1,
            false => choice.pick(&[-1, -1, 1, 0]),
        };
        let flawed = choice.chance(1, 40);
        let sent: Vec<Sent> = parts
            .into_iter()
            .map(|part| {
                let flaw = flawed.then(|| self.flaw(choice, part, history));
                self.batch(part, flaw, history, wall_ms)
            })
            .collect();
        let ids = sent.iter().all(|one| history.ids.contains_key(&one.part.0));
        let by_id = ids && choice.chance(1, 4);
        for (name, is) in [
            ("by-id", by_id),
            ("multi-partition", sent.len() > 1),
            ("bad-batch", flawed),
            ("acks-0", acks == 0),
            ("acks-1", acks == 1),
        ] {
            if is {
                history.mark(name);
            }
        }
        Op::Produce { acks, by_id, sent }
    }

    /// What is to be wrong with a batch. An older epoch, or a sequence that was used, is refused where the
    /// producer's newer batches are still there.
    fn flaw(&mut self, choice: &mut Choices, part: Part, history: &mut History) -> Flaw {
        let known = self.is_idempotent()
            && self.known_in.contains_key(&part)
            && history.part(part).is_whole();
        if known && self.features.contains(&Feature::Overlaps) && self.draw("overlap").chance(1, 2)
        {
            history.mark("overlap");
            return Flaw::Overlap;
        }
        match known && self.before.is_some() {
            true => Flaw::Fenced,
            false => Flaw::draw(choice, self.stamped[part.0]),
        }
    }

    /// Now and then as many batches for one partition as may be under way, each in a request of its own.
    pub(super) fn burst(
        &mut self,
        topics: &[u32],
        history: &mut History,
        wall_ms: i64,
    ) -> Option<Vec<Op>> {
        if !self.is_idempotent() || !self.features.contains(&Feature::Bursts) {
            return None;
        }
        let mut choice = self.draw("burst");
        let part = self.some_part(&mut choice, topics);
        if !choice.chance(1, 4) {
            return None;
        }
        history.mark("burst");
        let batches = (0..self.left.min(IN_FLIGHT_MAX as u64)).map(|_| Op::Produce {
            acks: -1,
            by_id: false,
            sent: vec![self.batch(part, None, history, wall_ms)],
        });
        Some(batches.collect())
    }

    /// The producer id, epoch and first sequence of its next batch, which has so many records.
    fn sequence(&mut self, part: Part, flaw: Option<Flaw>, records: usize) -> Option<Producer> {
        let (id, epoch) = self.producer?;
        match flaw {
            Some(Flaw::Fenced) => self.before.map(|(id, epoch)| (id, epoch, 0)),
            Some(Flaw::Overlap) => Some((id, epoch, *self.known_in.get(&part)?)),
            Some(_) => None,
            None => {
                let next = self.sequences.entry(part).or_insert(self.first_sequence);
                let sequence = *next;
                // After the largest comes 0.
                *next = sequence.wrapping_add(records as i32) & i32::MAX;
                Some((id, epoch, sequence))
            }
        }
    }

    pub(in crate::legacy::load) fn batch(
        &mut self,
        part: Part,
        flaw: Option<Flaw>,
        history: &mut History,
        sent_ms: i64,
    ) -> Sent {
        let mut choice = self.draw("batch");
        let sizes = match flaw {
            Some(Flaw::TooLarge) => vec![BATCH_MAX],
            Some(Flaw::Overlap) => vec![PREFIX; 3],
            _ => sizes(&mut choice),
        };
        // One batch in twelve brings in old records, or comes from a clock that is a little ahead;
        // one partition in three of the first topic is filled with old records only.
        let import = part.0 == 0 && part.1 % 3 == 1;
        let base = match (flaw, choice.below(24)) {
            // Also where the broker's clock is days ahead.
            (Some(Flaw::Future), _) => sent_ms + 10 * 86_400_000,
            (_, old) if import || old == 0 => sent_ms - 30 * 86_400_000,
            (_, 1) => sent_ms + 60_000,
            _ => sent_ms,
        } - history.skew_ms;
        let values: Vec<u64> = (self.next_value..).take(sizes.len()).collect();
        self.next_value += sizes.len() as u64;
        // Neither all the same, nor in order.
        let times = values.iter().map(|value| base + (value * 7 % 5) as i64);
        let times: Vec<i64> = times.collect();
        let producer = self.sequence(part, flaw, values.len());
        self.next_order += 1;
        let batch = build((&values, &times, &sizes), producer, flaw);
        if batch.len() == BATCH_MAX {
            history.mark("batch-of-limit");
        }
        let known = history.part(part);
        let acked_before = known.max_acked;
        match flaw {
            None => known.sent_bytes += batch.len() as u64,
            // Nothing of it may ever be seen.
            Some(_) => history.failed(part, &values),
        }
        Sent {
            part,
            batch,
            values,
            times,
            acked_before,
            order: self.next_order,
            sent_ms,
            flaw,
        }
    }
}
