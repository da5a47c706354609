//! Idempotent producers: what each one appended last, so that a resent batch is recognised
//! (KIP-98, `ProducerStateManager.java`).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use crate::api::ActiveProducer;
use crate::batch::{sequence_after, BatchHeader};
use crate::codec::{Malformed, Reader, Type, Wire, Writer};
use crate::error_code::ErrorCode;
use crate::limits::PRODUCERS_MAX;
use crate::schema;

/// Batches remembered per producer: as many as a client keeps in flight.
pub const PRODUCER_WINDOW: usize = 5;

schema! {
    /// A batch that is remembered.
    #[derive(Copy)]
    struct Appended {
        first_sequence: i32;
        last_offset_delta: i32;
        base_offset: i64;
    }
}

impl Appended {
    fn last_sequence(&self) -> i32 {
        sequence_after(self.first_sequence, self.last_offset_delta)
    }

    fn next_offset(&self) -> i64 {
        self.base_offset
            .saturating_add(i64::from(self.last_offset_delta) + 1)
    }
}

/// What is remembered of one producer: between one and [`PRODUCER_WINDOW`] batches of its newest epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Producer {
    pub(super) epoch: i16,
    last_seen_ms: i64,
    window: Vec<Appended>,
}

/// A window is counted with one byte.
impl Wire for Producer {
    const TYPE: Type = Type::Other(27);

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        let (epoch, last_seen_ms) = (i16::read(reader)?, i64::read(reader)?);
        let count @ 1..=PRODUCER_WINDOW = usize::from(u8::read(reader)?) else {
            return Err(Malformed("a producer has no batch, or too many"));
        };
        let mut window = Vec::with_capacity(count);
        for _ in 0..count {
            window.push(Appended::read(reader)?);
        }
        Ok(Producer {
            epoch,
            last_seen_ms,
            window,
        })
    }

    fn write(&self, writer: &mut Writer) {
        self.epoch.write(writer);
        self.last_seen_ms.write(writer);
        (self.window.len() as u8).write(writer);
        self.window.iter().for_each(|batch| batch.write(writer));
    }
}

impl Producer {
    /// It has appended this batch at this wall time.
    pub fn record(&mut self, header: &BatchHeader, now_ms: i64) {
        if self.epoch != header.producer_epoch {
            self.window.clear();
        }
        (self.epoch, self.last_seen_ms) = (header.producer_epoch, now_ms);
        if self.window.len() == PRODUCER_WINDOW {
            self.window.remove(0);
        }
        // There may be a million of them: room for eight would be 48 MB more.
        self.window.reserve_exact(1);
        self.window.push(Appended {
            first_sequence: header.base_sequence,
            last_offset_delta: header.last_offset_delta,
            base_offset: header.base_offset,
        });
    }

    /// The first sequence, last sequence, base offset and next offset of each remembered batch, oldest first.
    pub(super) fn sequences(&self) -> impl Iterator<Item = (i32, i32, i64, i64)> + '_ {
        self.window.iter().map(|it| {
            (
                it.first_sequence,
                it.last_sequence(),
                it.base_offset,
                it.next_offset(),
            )
        })
    }

    /// Offset after its last batch.
    fn end(&self) -> i64 {
        self.window.last().map_or(0, |batch| batch.next_offset())
    }
}

/// What the table says of a batch that wants in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// Append it.
    Next,
    /// It is here already, at these offsets (first, after the last).
    Duplicate(i64, i64),
    /// Refuse it.
    Refused(ErrorCode),
}

/// The producer table of one partition: a fold of its batches, kept apart at the beginning of the tail. A checkpoint
/// holds the first part, and a truncation folds the second anew.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    /// As of the beginning of the tail.
    table: BTreeMap<i64, Producer>,
    /// Those with a batch in the tail, as of the log's end.
    recent: BTreeMap<i64, Producer>,
    /// Who has changed in `table`, or left it, since the last manifest.
    changed: BTreeSet<i64>,
    /// Nobody was last seen before this time, ms, if that is known: until then `expire` looks at none.
    oldest_ms: Option<i64>,
}

impl Producers {
    /// May this batch be appended? (`ProducerAppendInfo.checkSequence`; Kafka 4.3 never answers
    /// DUPLICATE_SEQUENCE_NUMBER.)
    pub fn check_sequence(&self, header: &BatchHeader) -> SequenceCheck {
        // Of a producer that idled past its expiry, or whose topic is a new one of its old name, any
        // sequence is the next: it has no way to know, and refused it would never come back.
        let Some(producer) = self.get(header.producer_id) else {
            return SequenceCheck::Next;
        };
        let first = header.base_sequence;
        let fits = match header.producer_epoch.cmp(&producer.epoch) {
            Ordering::Less => return SequenceCheck::Refused(ErrorCode::InvalidProducerEpoch),
            Ordering::Greater => first == 0,
            Ordering::Equal => {
                let same = |batch: &&Appended| {
                    batch.first_sequence == first && batch.last_sequence() == header.last_sequence()
                };
                if let Some(batch) = producer.window.iter().find(same) {
                    return SequenceCheck::Duplicate(batch.base_offset, batch.next_offset());
                }
                let last = producer.window.last();
                last.is_none_or(|batch| sequence_after(batch.last_sequence(), 1) == first)
            }
        };
        // A gap; a repeat that is no longer remembered; or a part of it is old and a part is new, and
        // a client that is told of a duplicate would count the new part as written.
        match fits {
            true => SequenceCheck::Next,
            false => SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber),
        }
    }

    /// All that is known of its producer lies below `start`, and this batch is a later one.
    pub fn is_beyond_deleted(&self, header: &BatchHeader, start: i64) -> bool {
        self.get(header.producer_id).is_some_and(|it| {
            let last = it.window.last().map_or(0, Appended::last_sequence);
            let is_later = header.base_sequence.wrapping_sub(last).wrapping_shl(1) > 0;
            it.end() <= start && (is_later || header.producer_epoch > it.epoch)
        })
    }

    /// This producer has appended, and that is remembered.
    pub fn knows(&self, producer_id: i64) -> bool {
        self.get(producer_id).is_some()
    }

    /// This is the last batch of a producer that is remembered, in the log or as of the beginning of its tail.
    pub(in crate::log) fn last_is(&self, header: &BatchHeader) -> bool {
        self.table
            .get(&header.producer_id)
            .is_some_and(|it| it.end() == header.next_offset())
    }

    /// As DescribeProducers tells them.
    pub fn described(&self) -> Vec<ActiveProducer> {
        let older = self
            .table
            .iter()
            .filter(|(id, _)| !self.recent.contains_key(id));
        let mut all = Vec::from_iter(older.chain(&self.recent).map(|(id, it)| ActiveProducer {
            producer_id: *id,
            producer_epoch: it.epoch.into(),
            last_sequence: it.window.last().map_or(-1, Appended::last_sequence),
            last_timestamp: it.last_seen_ms,
            ..ActiveProducer::default()
        }));
        all.sort_by_key(|it| it.producer_id);
        all
    }

    pub(super) fn get(&self, id: i64) -> Option<&Producer> {
        self.recent.get(&id).or_else(|| self.table.get(&id))
    }

    /// A batch was appended.
    pub fn record(&mut self, header: &BatchHeader, now_ms: i64) {
        self.oldest_ms = self.oldest_ms.map(|oldest| oldest.min(now_ms));
        let before = || {
            self.table
                .get(&header.producer_id)
                .cloned()
                .unwrap_or_default()
        };
        self.recent
            .entry(header.producer_id)
            .or_insert_with(before)
            .record(header, now_ms);
    }

    /// Forget what the tail has added.
    pub(in crate::log) fn rewind(&mut self) {
        self.recent.clear();
    }

    /// These batches leave the tail, which begins at `end` from now on.
    pub(in crate::log) fn advance(&mut self, headers: impl Iterator<Item = BatchHeader>, end: i64) {
        let stored = self.table.len();
        // Who has no batch left in the tail is taken over as a whole.
        for (id, producer) in std::mem::take(&mut self.recent) {
            if producer.end() > end {
                self.recent.insert(id, producer);
            } else {
                self.changed.insert(id);
                self.table.insert(id, producer);
            }
        }
        for header in headers.take_while(|_| !self.recent.is_empty()) {
            if let Some(recent) = self.recent.get(&header.producer_id) {
                self.changed.insert(header.producer_id);
                self.table
                    .entry(header.producer_id)
                    .or_default()
                    .record(&header, recent.last_seen_ms);
            }
        }
        // Ids come in order, which leaves the nodes of a tree half empty. One that is built at once has them full.
        if self.table.len() > stored + stored / 8 {
            self.table = std::mem::take(&mut self.table).into_iter().collect();
        }
        self.forget_beyond(PRODUCERS_MAX);
    }

    /// How many are remembered as of the beginning of the tail.
    pub fn stored(&self) -> usize {
        self.table.len()
    }

    /// Where there are more than `max` of those, keep the nine tenths of it that appended last.
    pub(in crate::log) fn forget_beyond(&mut self, max: usize) {
        if self.table.len() <= max {
            return;
        }
        let mut ends: Vec<i64> = self.table.values().map(Producer::end).collect();
        let surplus = ends.len() - (max - max / 10);
        let newest_to_go = *ends.select_nth_unstable(surplus - 1).1;
        self.keep(|producer| producer.end() > newest_to_go);
    }

    fn keep(&mut self, stays: impl Fn(&Producer) -> bool) {
        self.table.retain(|id, producer| {
            self.changed.extend((!stays(producer)).then_some(*id));
            stays(producer)
        });
    }

    /// Forget producers not seen since `before_ms` (`producer.id.expiration.ms`). The next one to go was not
    /// seen before the time that is returned.
    pub fn expire(&mut self, before_ms: i64) -> Option<i64> {
        if self.oldest_ms.is_some_and(|oldest| oldest >= before_ms) {
            return self.oldest_ms;
        }
        let stays = |producer: &Producer| producer.last_seen_ms >= before_ms;
        // The older part of a producer stays and goes with the newer one.
        for (id, recent) in &self.recent {
            if let Some(older) = self.table.get_mut(id) {
                older.last_seen_ms = recent.last_seen_ms;
            }
        }
        self.recent.retain(|_, producer| stays(producer));
        self.keep(stays);
        let all = self.table.values().chain(self.recent.values());
        self.oldest_ms = all.map(|it| it.last_seen_ms).min();
        self.oldest_ms
    }

    /// For a manifest: who was forgotten since the last one and who has changed; or the `whole` table.
    pub(in crate::log) fn changes(&self, whole: bool) -> (BTreeSet<i64>, BTreeMap<i64, Producer>) {
        if whole {
            return (BTreeSet::new(), self.table.clone());
        }
        let ids = self.changed.iter().copied();
        let forgotten = ids.clone().filter(|id| !self.table.contains_key(id));
        let changed = ids.filter_map(|id| Some((id, self.table.get(&id)?.clone())));
        (forgotten.collect(), changed.collect())
    }

    /// A manifest has those changes.
    pub(in crate::log) fn checkpointed(&mut self) {
        self.changed.clear();
    }

    /// Take over the changes of a manifest.
    pub(in crate::log) fn adopt(
        &mut self,
        forgotten: &BTreeSet<i64>,
        mut changed: BTreeMap<i64, Producer>,
    ) {
        for id in forgotten {
            self.table.remove(id);
        }
        match changed.len() > self.table.len() / 8 {
            true => self.table.append(&mut changed),
            false => self.table.extend(changed),
        }
    }

    /// Each producer's id, epoch and batches remembered, oldest first, as (first sequence, last
    /// sequence, base offset, offset after it): for checkers.
    pub fn remembered(
        &self,
    ) -> impl Iterator<Item = (i64, i16, impl Iterator<Item = (i32, i32, i64, i64)> + '_)> + '_
    {
        let older = self
            .table
            .iter()
            .filter(|(id, _)| !self.recent.contains_key(id));
        older
            .chain(&self.recent)
            .map(|(id, producer)| (*id, producer.epoch, producer.sequences()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{build_batch, parse_header, BatchSpec};
    use crate::codec::Form;
    use bytes::{BufMut, Bytes, BytesMut};

    fn decode(bytes: Bytes) -> Option<BTreeMap<i64, Producer>> {
        Wire::read(&mut Reader::new(bytes, 0, Form::Stored)).ok()
    }

    fn header(epoch: i16, sequence: i32, offset: i64) -> BatchHeader {
        let spec = BatchSpec {
            timestamp: 0,
            producer_id: 4,
            producer_epoch: epoch,
            base_sequence: sequence,
        };
        let batch = build_batch(spec, &[(None, b"a"), (None, b"b")]);
        BatchHeader {
            base_offset: offset,
            ..parse_header(&batch).expect("head")
        }
    }

    const GAP: SequenceCheck = SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber);

    /// The head with so many records instead of two.
    fn of(records: i32, header: BatchHeader) -> BatchHeader {
        BatchHeader {
            record_count: records,
            last_offset_delta: records - 1,
            ..header
        }
    }

    #[test]
    fn a_window_of_five_batches() {
        let mut producers = Producers::default();
        for index in 0..6 {
            let batch = header(0, index * 2, i64::from(index) * 2);
            assert_eq!(producers.check_sequence(&batch), SequenceCheck::Next);
            producers.record(&batch, 1);
        }
        assert_eq!(
            producers.check_sequence(&header(0, 10, 0)),
            SequenceCheck::Duplicate(10, 12)
        );
        assert_eq!(
            producers.check_sequence(&header(0, 2, 0)),
            SequenceCheck::Duplicate(2, 4)
        );
        assert_eq!(
            producers.check_sequence(&header(0, 0, 0)),
            GAP,
            "no longer remembered"
        );
        assert_eq!(producers.check_sequence(&header(0, 14, 0)), GAP);
        assert_eq!(
            producers.check_sequence(&header(1, 2, 0)),
            GAP,
            "a new epoch begins at 0"
        );
        assert_eq!(producers.check_sequence(&header(1, 12, 0)), GAP);
        assert_eq!(
            producers.check_sequence(&header(1, 0, 0)),
            SequenceCheck::Next
        );
        producers.record(&header(1, 0, 12), 2);
        let fenced = SequenceCheck::Refused(ErrorCode::InvalidProducerEpoch);
        assert_eq!(producers.check_sequence(&header(0, 12, 0)), fenced);
    }

    #[test]
    fn any_first_sequence_of_an_unknown_producer_is_taken() {
        // Field case 1: 55, 56, then 60.
        let mut producers = Producers::default();
        for (sequence, verdict) in [
            (55, SequenceCheck::Next),
            (56, SequenceCheck::Next),
            (60, GAP),
        ] {
            let batch = of(1, header(0, sequence, 0));
            assert_eq!(producers.check_sequence(&batch), verdict, "{sequence}");
            if verdict == SequenceCheck::Next {
                producers.record(&batch, 1);
            }
        }
        // Expired, it is unknown once more.
        producers.expire(2);
        assert_eq!(
            producers.check_sequence(&of(1, header(0, 99, 0))),
            SequenceCheck::Next
        );
    }

    #[test]
    fn an_overlap_is_out_of_order_and_never_a_duplicate() {
        // Field case 3: 0 to 6 one by one; 6 and 7; 1; 7 to 9; 8 alone.
        let mut producers = Producers::default();
        for sequence in 0..7 {
            producers.record(&of(1, header(0, sequence, i64::from(sequence))), 1);
        }
        assert_eq!(producers.check_sequence(&header(0, 6, 0)), GAP);
        assert_eq!(producers.check_sequence(&of(1, header(0, 1, 0))), GAP);
        let three = of(3, header(0, 7, 7));
        assert_eq!(producers.check_sequence(&three), SequenceCheck::Next);
        producers.record(&three, 1);
        assert_eq!(producers.check_sequence(&of(1, header(0, 8, 0))), GAP);
        assert_eq!(
            producers.check_sequence(&three),
            SequenceCheck::Duplicate(7, 10)
        );
        // 3 and 4 are the oldest of the five that are still known.
        assert_eq!(
            producers.check_sequence(&of(1, header(0, 3, 0))),
            SequenceCheck::Duplicate(3, 4)
        );
        assert_eq!(producers.check_sequence(&of(1, header(0, 2, 0))), GAP);
    }

    #[test]
    fn too_many_producers_are_forgotten_oldest_first_and_a_replay_forgets_the_same() {
        let (mut live, mut replayed, mut offset) = (Producers::default(), Producers::default(), 0);
        for round in 0..300 {
            // Producer 1 goes on all the time; each other appends twice, and a while later once more.
            let headers = [1, 1_000 + round, 1_000 + round, 997 + round].map(|producer_id| {
                offset += 2;
                BatchHeader {
                    producer_id,
                    ..header(0, offset as i32, offset - 2)
                }
            });
            headers.iter().for_each(|header| live.record(header, 7));
            live.advance(headers.into_iter(), offset);
            live.forget_beyond(20);
            let (forgotten, changed) = live.changes(false);
            assert!(changed.len() == 3 && live.stored() <= 20);
            live.checkpointed();
            replayed.adopt(&forgotten, changed);
            assert_eq!(live, replayed);
        }
        assert!(live.stored() >= 18 && live.knows(1) && live.knows(1_299) && !live.knows(1_000));
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let mut producers = Producers::default();
        let across = of(3, header(0, i32::MAX - 1, 0));
        producers.record(&across, 1);
        assert_eq!(across.last_sequence(), 0);
        assert_eq!(
            producers.check_sequence(&across),
            SequenceCheck::Duplicate(0, 3)
        );
        assert_eq!(
            producers.check_sequence(&header(0, 1, 0)),
            SequenceCheck::Next
        );
        assert_eq!(producers.check_sequence(&header(0, 0, 0)), GAP);
        let mut up_to = Producers::default();
        up_to.record(&header(0, i32::MAX - 1, 0), 1);
        assert_eq!(up_to.check_sequence(&header(0, 0, 2)), SequenceCheck::Next);
        assert_eq!(up_to.check_sequence(&header(0, i32::MAX, 2)), GAP);
    }

    #[test]
    fn a_producer_expires_as_a_whole() {
        let mut producers = Producers::default();
        producers.record(&header(3, 0, 0), 1_000);
        producers.advance([header(3, 0, 0)].into_iter(), 2);
        producers.record(&header(3, 2, 2), 2_000);
        assert_eq!(
            (producers.expire(2_000), producers.stored()),
            (Some(2_000), 1)
        );
        assert_eq!((producers.expire(2_001), producers.knows(4)), (None, false));
    }

    #[test]
    fn a_table_that_was_never_written_is_refused() {
        let table = |ids: &[i64], window: u8| {
            let mut out = BytesMut::new();
            out.put_u32(ids.len() as u32);
            for id in ids {
                out.put_i64(*id);
                out.put_i16(0);
                out.put_i64(7);
                out.put_u8(window);
                out.put_bytes(0, usize::from(window) * 16);
            }
            decode(out.freeze()).is_some()
        };
        assert!(table(&[4, 5], 5));
        assert!(!table(&[4, 5], 6), "a window of six");
        assert!(!table(&[4, 4], 1) && !table(&[5, 4], 1), "ids in disorder");
    }

    /// A round trip does not see what changes in both directions at once.
    #[test]
    fn a_table_that_is_on_disks_keeps_its_meaning() {
        let mut stored = BytesMut::new();
        stored.put_u32(1);
        stored.put_i64(4);
        stored.put_i16(3);
        stored.put_i64(1_000);
        stored.put_u8(1);
        stored.put_i32(6);
        stored.put_i32(1);
        stored.put_i64(9);
        let mut producers = Producers::default();
        producers.record(&header(3, 6, 9), 1_000);
        assert_eq!(decode(stored.freeze()), Some(producers.recent));
    }
}
