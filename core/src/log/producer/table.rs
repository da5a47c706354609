//! The producer table of a partition. It remembers each idempotent producer's last batches, so that a retry is
//! recognised as a duplicate (KIP-98, Kafka's `ProducerStateManager`).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::api::ActiveProducer;
use crate::batch::{BatchHeader, BatchSpec, build_empty};
use crate::error_code::ErrorCode;
use crate::format::producer::{Producer, RememberedBatch};
use crate::limits::PRODUCERS_MAX;

/// The result of checking a batch's producer epoch and sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch may be appended.
    Next,
    /// The batch is already in the log, with this base offset and next offset.
    Duplicate(i64, i64),
    /// The batch is refused with this code.
    Refused(ErrorCode),
}

/// The producer table, in two parts that meet at the start of the tail. A manifest stores the first part, and a
/// truncation rebuilds the second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    /// The state at the start of the tail.
    table: BTreeMap<i64, Producer>,
    /// The state at the log end, for the producers that have a batch in the tail.
    recent: BTreeMap<i64, Producer>,
    /// The offset after the last marker of each producer that has one in the tail.
    marked: BTreeMap<i64, i64>,
    /// The producers that have changed in `table`, or left it, since the last manifest.
    changed: BTreeSet<i64>,
    /// A lower bound of all last-seen times, if known. It lets `expire` skip its scan.
    oldest_ms: Option<i64>,
}

impl Producers {
    /// Checks a batch like Kafka's `ProducerAppendInfo.checkSequence`, which never answers DUPLICATE_SEQUENCE_NUMBER.
    pub fn check_sequence(&self, header: &BatchHeader) -> SequenceCheck {
        // An unknown producer may begin at any sequence. It may have expired, or its topic may have been recreated, and
        // it could not recover from a refusal.
        let Some(producer) = self.get(header.producer_id) else {
            return SequenceCheck::Next;
        };
        let first = header.base_sequence;
        let fits = match header.producer_epoch.cmp(&producer.epoch()) {
            Ordering::Less => return SequenceCheck::Refused(ErrorCode::InvalidProducerEpoch),
            Ordering::Greater => first == 0,
            Ordering::Equal => {
                let same = |batch: &&RememberedBatch| {
                    batch.first_sequence == first && batch.last_sequence() == header.last_sequence()
                };
                if let Some(batch) = producer.window().iter().find(same) {
                    return SequenceCheck::Duplicate(batch.base_offset, batch.next_offset());
                }
                producer.next_sequence().is_none_or(|next| next == first)
            }
        };
        // The batch leaves a gap, repeats a forgotten batch, or is partly new. A client would take a partly new
        // "duplicate" as written.
        if fits {
            SequenceCheck::Next
        } else {
            SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber)
        }
    }

    /// Whether all known batches of the producer lie below `start`, and this batch is a later one.
    pub fn is_beyond_deleted(&self, header: &BatchHeader, start: i64) -> bool {
        self.followed_by(header).is_some_and(|it| it.end() <= start)
    }

    /// Whether one of the producer's remembered batches lies below `offset`, and this batch is later than all of them.
    pub(super) fn follows_batch_below(&self, header: &BatchHeader, offset: i64) -> bool {
        let oldest = self.followed_by(header).and_then(|it| it.window().first());
        oldest.is_some_and(|it| it.next_offset() <= offset)
    }

    /// The batch's producer, if the batch is later than all that it has appended.
    fn followed_by(&self, header: &BatchHeader) -> Option<&Producer> {
        self.get(header.producer_id).filter(|it| {
            let last = it.window().last().map_or(0, RememberedBatch::last_sequence);
            let is_later = header.base_sequence.wrapping_sub(last).wrapping_shl(1) > 0;
            is_later || header.producer_epoch > it.epoch()
        })
    }

    /// Whether the table has this producer.
    pub fn knows(&self, producer_id: i64) -> bool {
        self.get(producer_id).is_some()
    }

    /// Whether the table can check this producer's next sequence. It cannot if it has seen only a marker.
    pub(super) fn knows_sequence(&self, producer_id: i64) -> bool {
        self.get(producer_id)
            .is_some_and(|it| it.next_sequence().is_some())
    }

    /// Whether no batch of its producer follows this marker before the tail.
    pub(crate) fn ends_with_marker(&self, marker: &BatchHeader) -> bool {
        self.table
            .get(&marker.producer_id)
            .is_some_and(|it| it.end() <= marker.next_offset())
    }

    /// Whether this is one of its producer's last batches before the tail.
    pub(crate) fn remembers(&self, header: &BatchHeader) -> bool {
        let window = self
            .table
            .get(&header.producer_id)
            .map_or(&[][..], Producer::window);
        window
            .iter()
            .any(|it| it.next_offset() == header.next_offset())
    }

    /// The producers as DescribeProducers lists them.
    pub fn described(&self) -> Vec<ActiveProducer> {
        let older = self
            .table
            .iter()
            .filter(|(id, _)| !self.recent.contains_key(id));
        let mut all = Vec::from_iter(older.chain(&self.recent).map(|(id, it)| {
            ActiveProducer {
                producer_id: *id,
                producer_epoch: it.epoch().into(),
                last_sequence: it
                    .window()
                    .last()
                    .map_or(-1, |batch| batch.last_sequence().max(-1)),
                last_timestamp: it.last_seen_ms(),
                coordinator_epoch: it.coordinator_epoch(),
                ..ActiveProducer::default()
            }
        }));
        all.sort_by_key(|it| it.producer_id);
        all
    }

    /// An upper bound of the number of remembered batches.
    pub(crate) fn batches_max(&self) -> usize {
        (self.table.len() + self.recent.len()) * super::PRODUCER_WINDOW
    }

    /// Empty batches that give another replica the newest `most` remembered batches below `offset`, oldest first.
    /// Later batches of the `tail` push none out of its window, because a truncation may take them back.
    pub(in crate::log) fn batches_below(
        &self,
        tail: impl Iterator<Item = BatchHeader>,
        offset: i64,
        most: usize,
    ) -> Vec<Bytes> {
        let mut newer = BTreeMap::new();
        let below = tail.take_while(|it| it.next_offset() <= offset);
        for header in below.filter(|it| self.knows(it.producer_id)) {
            let id = header.producer_id;
            let before = || self.table.get(&id).cloned().unwrap_or_default();
            newer.entry(id).or_insert_with(before).record(&header, 0);
        }
        let older = self.table.iter().filter(|(id, _)| !newer.contains_key(*id));
        let all = older
            .chain(&newer)
            .flat_map(|(id, it)| it.window().iter().map(move |batch| (*id, it, batch)));
        let is_below =
            |it: &RememberedBatch| it.last_offset_delta >= 0 && it.next_offset() <= offset;
        let mut all = Vec::from_iter(all.filter(|(.., batch)| is_below(batch)));
        all.sort_unstable_by_key(|(.., batch)| batch.base_offset);
        let newest = all[all.len().saturating_sub(most)..].iter();
        Vec::from_iter(newest.map(|(id, producer, batch)| {
            let spec = BatchSpec {
                timestamp: -1,
                producer_id: *id,
                producer_epoch: producer.epoch(),
                base_sequence: batch.first_sequence,
            };
            build_empty(spec, batch.base_offset, batch.last_offset_delta)
        }))
    }

    pub(super) fn get(&self, id: i64) -> Option<&Producer> {
        self.recent.get(&id).or_else(|| self.table.get(&id))
    }

    /// Records an appended batch.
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
        if header.is_control() {
            self.marked.insert(header.producer_id, header.next_offset());
        }
    }

    /// Records the coordinator epoch of a marker, after [`Producers::record`].
    pub(crate) fn record_coordinator(&mut self, producer_id: i64, epoch: i32) {
        if let Some(producer) = self.recent.get_mut(&producer_id) {
            producer.set_coordinator_epoch(epoch);
        }
    }

    /// Forgets the state that comes from the tail.
    pub(crate) fn rewind(&mut self) {
        self.recent.clear();
        self.marked.clear();
    }

    /// Moves the batches that leave the tail into `table`. The tail begins at `end` from now on.
    /// `is_open` says whether a producer has an open transaction.
    pub(crate) fn advance(
        &mut self,
        headers: impl Iterator<Item = BatchHeader>,
        end: i64,
        is_open: impl Fn(i64) -> bool,
    ) {
        let stored = self.table.len();
        self.marked.retain(|_, marker_end| *marker_end > end);
        // A producer with no batch left in the tail moves as a whole.
        for (id, producer) in std::mem::take(&mut self.recent) {
            if producer.end() > end || self.marked.contains_key(&id) {
                self.recent.insert(id, producer);
            } else {
                self.changed.insert(id);
                self.table.insert(id, producer);
            }
        }
        for header in headers.take_while(|_| !self.recent.is_empty()) {
            if let Some(recent) = self.recent.get(&header.producer_id) {
                self.changed.insert(header.producer_id);
                let older = self.table.entry(header.producer_id).or_default();
                older.record(&header, recent.last_seen_ms());
                if header.is_control() {
                    older.set_coordinator_epoch(recent.coordinator_epoch());
                }
            }
        }
        // Ascending ids leave the B-tree's nodes half empty. A rebuild fills them.
        if self.table.len() > stored + stored / 8 {
            self.table = std::mem::take(&mut self.table).into_iter().collect();
        }
        self.forget_beyond(PRODUCERS_MAX, is_open);
    }

    /// The number of producers at the start of the tail.
    pub fn stored(&self) -> usize {
        self.table.len()
    }

    /// A lower bound of the producers that [`Producers::forget_beyond`] may forget, with so many `open` transactions.
    pub(crate) fn evictable(&self, open: usize) -> usize {
        self.table.len().saturating_sub(open + self.marked.len())
    }

    /// If more than `max` producers at the start of the tail are outside a transaction, keeps the nine tenths of `max`
    /// that appended last. A marker in the tail counts as a transaction, because a truncation may reopen it.
    pub(crate) fn forget_beyond(&mut self, max: usize, is_open: impl Fn(i64) -> bool) {
        if self.table.len() <= max {
            return;
        }
        let marked = std::mem::take(&mut self.marked);
        let is_pinned = |id: i64| is_open(id) || marked.contains_key(&id);
        let others = self.table.iter().filter(|(id, _)| !is_pinned(**id));
        let mut ends = Vec::from_iter(others.map(|(_, producer)| producer.end()));
        if ends.len() > max {
            let surplus = ends.len() - (max - max / 10);
            let (_, &mut newest_to_go, _) = ends.select_nth_unstable(surplus - 1);
            self.keep(|id, producer| producer.end() > newest_to_go || is_pinned(id));
        }
        self.marked = marked;
    }

    fn keep(&mut self, stays: impl Fn(i64, &Producer) -> bool) {
        self.table.retain(|id, producer| {
            self.changed.extend((!stays(*id, producer)).then_some(*id));
            stays(*id, producer)
        });
    }

    /// Forgets the producers last seen before `before_ms` (`producer.id.expiration.ms`). Returns a lower bound of the
    /// remaining last-seen times.
    pub fn expire(&mut self, before_ms: i64) -> Option<i64> {
        self.expire_unless(before_ms, |_| false)
    }

    /// Like [`Producers::expire`], but a producer with an open transaction stays, and counts as seen at `before_ms`.
    pub(crate) fn expire_unless(
        &mut self,
        before_ms: i64,
        is_open: impl Fn(i64) -> bool,
    ) -> Option<i64> {
        if self.oldest_ms.is_some_and(|oldest| oldest >= before_ms) {
            return self.oldest_ms;
        }
        let stays = |id, producer: &Producer| producer.last_seen_ms() >= before_ms || is_open(id);
        // Both parts of a producer's state expire together.
        for (id, recent) in &self.recent {
            if let Some(older) = self.table.get_mut(id) {
                older.set_last_seen_ms(recent.last_seen_ms());
            }
        }
        self.recent.retain(|id, producer| stays(*id, producer));
        self.keep(stays);
        let all = self.table.values().chain(self.recent.values());
        self.oldest_ms = all.map(|it| it.last_seen_ms().max(before_ms)).min();
        self.oldest_ms
    }

    /// For a manifest: the producers that were forgotten and those that have changed since the last one, or the `whole`
    /// table.
    pub(crate) fn changes(&self, whole: bool) -> (BTreeSet<i64>, BTreeMap<i64, Producer>) {
        if whole {
            return (BTreeSet::new(), self.table.clone());
        }
        let ids = self.changed.iter().copied();
        let forgotten = ids.clone().filter(|id| !self.table.contains_key(id));
        let changed = ids.filter_map(|id| Some((id, self.table.get(&id)?.clone())));
        (forgotten.collect(), changed.collect())
    }

    /// Records that a manifest has those changes.
    pub(crate) fn checkpointed(&mut self) {
        self.changed.clear();
    }

    /// Applies the changes in a manifest.
    pub(crate) fn adopt(
        &mut self,
        forgotten: &BTreeSet<i64>,
        mut changed: BTreeMap<i64, Producer>,
    ) {
        for id in forgotten {
            self.table.remove(id);
        }
        if changed.len() > self.table.len() / 8 {
            self.table.append(&mut changed)
        } else {
            self.table.extend(changed)
        }
    }

    /// For checkers: each producer's id, epoch and remembered batches, oldest first, as (first sequence, last sequence,
    /// base offset, next offset).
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
            .map(|(id, producer)| (*id, producer.epoch(), producer.sequences()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, build_batch, parse_header};
    use crate::codec::Form;
    use crate::codec::{Reader, Wire};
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

    /// Returns the header with this record count instead of two.
    fn of(records: i32, header: BatchHeader) -> BatchHeader {
        BatchHeader {
            record_count: records,
            last_offset_delta: records - 1,
            ..header
        }
    }

    #[test]
    fn later_batches_hide_none_from_a_replica_that_restarts_below_them() {
        let mut producers = Producers::default();
        let tail = (0..7).map(|it| header(0, it * 2, i64::from(it) * 2));
        tail.clone().for_each(|it| producers.record(&it, 1));
        let sent = producers.batches_below(tail, 4, 100);
        let bases = sent
            .iter()
            .map(|it| parse_header(it).expect("a batch").base_offset);
        assert_eq!(Vec::from_iter(bases), [0, 2]);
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
        // A producer begins at 55, continues with 56, and skips to 60.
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
        // After it has expired, the producer is unknown again.
        producers.expire(2);
        assert_eq!(
            producers.check_sequence(&of(1, header(0, 99, 0))),
            SequenceCheck::Next
        );
    }

    #[test]
    fn an_overlap_is_out_of_order_and_never_a_duplicate() {
        // Sequences 0 to 6 arrive one by one. Then come 6 and 7, 1, 7 to 9, and 8 alone.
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
        let mut live = Producers::default();
        let mut replayed = Producers::default();
        let mut offset = 0;
        for round in 0..300 {
            // Producer 1 appends in every round. Each other producer appends twice, and once more three rounds later.
            let headers = [1, 1_000 + round, 1_000 + round, 997 + round].map(|producer_id| {
                offset += 2;
                BatchHeader {
                    producer_id,
                    ..header(0, offset as i32, offset - 2)
                }
            });
            headers.iter().for_each(|header| live.record(header, 7));
            live.advance(headers.into_iter(), offset, |_| false);
            live.forget_beyond(20, |_| false);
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
        producers.advance([header(3, 0, 0)].into_iter(), 2, |_| false);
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

    /// Uses fixed bytes, because a round trip would miss a change to both the encoder and the decoder.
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
