//! Appends batches to the tail: a leader's after the check of the producer's sequence, and a follower's as they are.

use bytes::Bytes;

use super::validate::{bad_request, invalid, refused_by_log};
use super::{AppendError, Log, OffsetRange, SequenceCheck, TailBatch, ValidatedBatch};
use crate::batch::{
    ATTRIBUTE_LOG_APPEND_TIME, BatchHeader, HEADER_LEN, attributes_of, place, verify,
};
use crate::error_code::ErrorCode;
use crate::format::batch_index::BatchEntry;
use crate::format::frame::{OFFSET_MAX, identity_checksum};

/// A batch that is in the log, newly or as a duplicate.
#[derive(Clone, Debug, PartialEq)]
pub struct Appended {
    /// The offset of its first record.
    pub base_offset: i64,
    /// The offset after its last record.
    pub next_offset: i64,
    /// LogAppendTime, or -1.
    pub log_append_time_ms: i64,
    /// Its journal frame, in two pieces. `None` for a duplicate.
    pub frames: Option<[Bytes; 2]>,
}

impl Log {
    /// Appends a validated batch if its producer's sequence fits. The caller stages the frame. A leader that is the
    /// `only` replica commits everything that it holds, and the frame records this.
    pub fn append(
        &mut self,
        records: &Bytes,
        validated: &ValidatedBatch,
        (leader_epoch, only): (i32, bool),
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        match self.check_sequence(validated) {
            SequenceCheck::Next => {}
            SequenceCheck::Refused(code) => {
                return refused_by_log(
                    code,
                    "the batch's producer epoch or sequence is out of order",
                );
            }
            SequenceCheck::Duplicate(base_offset, next_offset) => {
                return Ok(Appended {
                    base_offset,
                    next_offset,
                    log_append_time_ms: self.append_time_of(base_offset),
                    frames: None,
                });
            }
        }
        self.check_transaction(validated.header())?;
        let stamp = self.stamp(validated, now_ms);
        let (header, front, rest) = place(records, self.log_end, leader_epoch, stamp);
        if only {
            self.advance_committed(header.next_offset());
        }
        let frames = self.append_placed(&header, front, rest, now_ms);
        Ok(Appended {
            base_offset: header.base_offset,
            next_offset: header.next_offset(),
            log_append_time_ms: if self.config.log_append_time {
                now_ms
            } else {
                -1
            },
            frames: Some(frames),
        })
    }

    /// Appends a batch from the leader, whose log ended at `after` before that batch. Returns its frame.
    ///
    /// # Errors
    /// If the batch is damaged, does not follow this log's end, or has an older epoch than the last batch here.
    pub fn append_replicated(
        &mut self,
        after: i64,
        batch: &Bytes,
        now_ms: i64,
    ) -> Result<[Bytes; 2], AppendError> {
        let header = verify(batch).map_err(|error| invalid(error, batch))?;
        if header.size != batch.len() {
            return bad_request(ErrorCode::CorruptMessage, "bytes follow the batch");
        }
        if after != self.log_end || header.base_offset < after || header.next_offset() > OFFSET_MAX
        {
            return refused_by_log(
                ErrorCode::OffsetOutOfRange,
                "it does not follow the log's end",
            );
        }
        let last = self.epochs.iter().rfind(|(_, start)| *start < after);
        if last.is_some_and(|(epoch, _)| *epoch > header.leader_epoch) {
            return refused_by_log(ErrorCode::FencedLeaderEpoch, "its epoch has ended");
        }
        Ok(self.append_placed(
            &header,
            batch.slice(..HEADER_LEN),
            batch.slice(HEADER_LEN..),
            now_ms,
        ))
    }

    /// Records that this broker leads in a new epoch, and that another broker may have led before.
    pub(crate) fn lead_shared(&mut self) {
        self.producers.lead_shared(self.log_end);
    }

    /// Records that another broker leads, or none does.
    pub(crate) fn follow(&mut self) {
        self.producers.follow();
    }

    /// Whether [`Log::follow`] was called since the start.
    pub(crate) fn has_followed(&self) -> bool {
        self.producers.has_followed()
    }

    /// Whether [`Log::lead_shared`] was called since the start.
    pub(crate) fn is_shared(&self) -> bool {
        self.producers.is_shared()
    }

    pub(crate) fn check_sequence(&self, validated: &ValidatedBatch) -> SequenceCheck {
        self.check_sequence_of(validated.header())
    }

    /// Whether the batch has the next epoch and sequence of its producer, so that it is neither a duplicate nor refused
    /// for them.
    pub fn accepts_sequence(&self, header: &BatchHeader) -> bool {
        self.check_sequence_of(header) == SequenceCheck::Next
    }

    fn check_sequence_of(&self, header: &BatchHeader) -> SequenceCheck {
        self.producers
            .check_sequence(header, self.retained(), &self.knobs)
    }

    /// The offsets that retention and DeleteRecords have left.
    fn retained(&self) -> OffsetRange {
        OffsetRange {
            from: self.log_start.max(self.pending_start),
            to: self.log_end,
        }
    }

    /// Whether an out-of-order batch must wait for the retry of one that this leader or its predecessor has refused.
    pub(crate) fn is_behind_refusal(&self, validated: &ValidatedBatch) -> bool {
        self.producers
            .is_behind_refusal(validated.header(), self.retained())
    }

    /// Records a refusal with a retriable error, so that no later batch of the producer overtakes the retry.
    pub fn refuse(&mut self, header: &BatchHeader) {
        self.producers.refuse(header);
    }

    /// Like [`Log::refuse`], for a refusal from before this broker led. It still counts if no other leader can have
    /// accepted the retry: the log has deleted nothing, and has no batch of the producer.
    pub(crate) fn refuse_if_never_appended(&mut self, header: &BatchHeader) {
        if self.start() == 0 && self.producers.epoch(header.producer_id).is_none() {
            self.refuse(header);
        }
    }

    /// Whether the batch would be accepted although its sequence cannot be checked, so that an earlier batch may have
    /// gone to the old leader. A refused producer retries from its oldest batch, so a batch that comes first twice has
    /// overtaken none.
    pub fn may_have_overtaken(&self, validated: &ValidatedBatch) -> bool {
        self.producers.is_unverifiable(validated.header())
            && self.check_sequence(validated) == SequenceCheck::Next
    }

    /// The number of batches that are remembered outside the producer table, until their retries come.
    pub(crate) fn awaited_retries(&self) -> usize {
        self.producers.awaited_retries()
    }

    /// Forgets some of those, because all logs together have too many.
    pub(crate) fn forget_retries(&mut self) {
        self.producers.forget_retries();
    }

    /// Forgets the oldest producers, because all logs together have too many.
    pub(crate) fn forget_producers(&mut self) {
        let max = self.evictable_producers().saturating_sub(1);
        let is_open = |id| self.transactions.is_open(id);
        self.producers.table_mut().forget_beyond(max, is_open);
    }

    /// The number of producers that count towards the limit of all logs. Those in a transaction do not.
    pub(crate) fn evictable_producers(&self) -> usize {
        self.producers().evictable(self.transactions.count())
    }

    /// Whether this batch is a retry of one that is already in the log.
    pub fn is_duplicate(&self, validated: &ValidatedBatch) -> bool {
        matches!(self.check_sequence(validated), SequenceCheck::Duplicate(..))
    }

    /// The LogAppendTime of the batch at this offset, if the batch or its index entry is in memory, or -1. Kafka keeps
    /// this time in the producer state instead.
    fn append_time_of(&self, base_offset: i64) -> i64 {
        let found = self
            .tail
            .binary_search_by_key(&base_offset, |batch| batch.row.base);
        let by_broker =
            |batch: &&TailBatch| attributes_of(&batch.pieces[0]) & ATTRIBUTE_LOG_APPEND_TIME != 0;
        let time = match found {
            Ok(index) => {
                let batch = Some(&self.tail[index]).filter(by_broker);
                batch.map(|batch| batch.row.max_timestamp)
            }
            Err(_) => self.entry_of(base_offset).map(|entry| entry.max_timestamp),
        };
        time.unwrap_or(-1)
    }

    /// The cached index entry of the batch at this offset, in a LogAppendTime topic. An entry does not record its
    /// timestamp type.
    fn entry_of(&self, base_offset: i64) -> Option<&BatchEntry> {
        let entries = self.index_cache.of(OffsetRange::at(base_offset))?;
        let at = entries.binary_search_by_key(&base_offset, |entry| entry.base);
        let entry = at.ok().and_then(|at| entries.get(at));
        entry.filter(|_| self.config.log_append_time)
    }

    /// Appends a batch whose offset and epoch are set, and returns its frame.
    pub(super) fn append_placed(
        &mut self,
        header: &BatchHeader,
        front: Bytes,
        rest: Bytes,
        now_ms: i64,
    ) -> [Bytes; 2] {
        let identity = identity_checksum(self.cluster, self.id, self.generation, header);
        self.push_tail(header, self.generation, identity, [front, rest], 0);
        if !(planted!(self, DuplicateOfAbortedBatch) && header.aborts_transaction()) {
            let epoch_start = self.epochs.last().map_or(0, |(_, start)| *start);
            self.producers.appended(header, epoch_start, now_ms);
        }
        if header.is_transactional() && header.has_producer() {
            self.record_transactional(self.tail.len() - 1, header, now_ms);
        }
        self.frame_of(&self.tail[self.tail.len() - 1])
    }

    /// Adds a new or a replayed batch to the tail.
    pub(super) fn push_tail(
        &mut self,
        header: &BatchHeader,
        generation: u32,
        identity: u32,
        pieces: [Bytes; 2],
        seq: u64,
    ) {
        let base = std::mem::replace(&mut self.log_end, header.next_offset());
        if base < header.base_offset {
            self.producers.skipped_to(header.base_offset);
        }
        self.assign_epoch(header.leader_epoch, base);
        self.writer.appended(header.size as u64);
        let entry = BatchEntry {
            base,
            next: header.next_offset(),
            position: 0,
            size: header.size as u32,
            max_timestamp: if planted!(self.knobs, EmptyBatchKeepsTimestamp) {
                header.max_timestamp
            } else {
                header.max_record_timestamp()
            },
            seal: identity,
            generation,
        };
        self.tail.push(TailBatch {
            row: entry,
            seq,
            pieces,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{
        ATTRIBUTE_CONTROL, ATTRIBUTE_TRANSACTIONAL, BatchSpec, build_batch, complete,
    };
    use crate::ids::{PartitionId, Uuid};

    /// The time at the broker, ms.
    const NOW_MS: i64 = 1_000_000;

    fn log() -> Log {
        let id = PartitionId {
            topic: Uuid([3; 16]),
            index: 0,
        };
        Log::empty(id, Uuid([1; 16]), String::new())
    }

    /// Builds a batch of two records at the broker's time. `change` runs before the length and the CRC are set.
    fn batch(change: impl Fn(&mut [u8])) -> Bytes {
        let spec = BatchSpec {
            timestamp: NOW_MS,
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 0,
        };
        let mut batch = build_batch(spec, &[(None, b"a"), (None, b"b")]).to_vec();
        change(&mut batch);
        complete(&mut batch);
        batch.into()
    }

    fn append(log: &mut Log, bytes: &Bytes) -> Result<Appended, AppendError> {
        let validated = log.validate(bytes, NOW_MS)?;
        log.append(bytes, &validated, (4, true), NOW_MS)
    }

    /// Returns batches that every topic refuses, each with its error code.
    fn refused_batches(whole: &Bytes) -> Vec<(ErrorCode, Bytes)> {
        use ErrorCode::{CorruptMessage, InvalidRecord};
        let set = |at: usize, bytes: &[u8]| {
            batch(|batch| batch[at..at + bytes.len()].copy_from_slice(bytes))
        };
        vec![
            // Magic 0, 1 and 3; no batch; a part of one; a wrong CRC; and so on.
            (InvalidRecord, set(16, &[0])),
            (InvalidRecord, set(16, &[1])),
            (CorruptMessage, set(16, &[3])),
            (InvalidRecord, Bytes::new()),
            (InvalidRecord, whole.slice(..whole.len() - 1)),
            (
                CorruptMessage,
                [&whole[..whole.len() - 1], &[0x55]].concat().into(),
            ),
            (
                CorruptMessage,
                [&whole[..8], &[0, 0, 0, 48], &whole[12..]].concat().into(),
            ),
            (
                InvalidRecord,
                [&1i64.to_be_bytes()[..], &whole[8..]].concat().into(),
            ),
            (InvalidRecord, set(23, &(-1i32).to_be_bytes())),
            (InvalidRecord, set(57, &(-1i32).to_be_bytes())),
            (InvalidRecord, [&whole[..], &whole[..]].concat().into()),
            (InvalidRecord, set(57, &3i32.to_be_bytes())),
            (InvalidRecord, set(57, &0i32.to_be_bytes())),
            (InvalidRecord, set(23, &5i32.to_be_bytes())),
            (InvalidRecord, set(21, &ATTRIBUTE_CONTROL.to_be_bytes())),
            (
                InvalidRecord,
                batch(|batch| {
                    batch[22] = ATTRIBUTE_TRANSACTIONAL as u8;
                    batch[43..57].fill(0xff);
                }),
            ),
            (InvalidRecord, set(51, &(-1i16).to_be_bytes())),
            (InvalidRecord, set(53, &(-1i32).to_be_bytes())),
            (InvalidRecord, set(HEADER_LEN, &[3])),
            (InvalidRecord, set(21, &5i16.to_be_bytes())),
            (InvalidRecord, set(21, &7i16.to_be_bytes())),
        ]
    }

    #[test]
    fn what_cannot_be_appended_is_refused_with_kafkas_code_and_changes_nothing() {
        use ErrorCode::{InvalidTimestamp, MessageTooLarge};
        let whole = batch(|_| {});
        let code = |config: &dyn Fn(&mut Log), bytes: Bytes| {
            let mut log = log();
            config(&mut log);
            let before = log.clone();
            let refused = append(&mut log, &bytes).err();
            let same = (log.log_end, log.tail.len(), log.producers())
                == (before.log_end, before.tail.len(), before.producers());
            assert!(refused.is_none() || same);
            refused.map(|refused| refused.code)
        };
        let plain = |_: &mut Log| {};
        assert_eq!(code(&plain, whole.clone()), None);
        for (wanted, bytes) in refused_batches(&whole) {
            assert_eq!(code(&plain, bytes), Some(wanted));
        }
        let size = whole.len() as i64;
        let bound = |max: i64| move |log: &mut Log| log.config.max_message_bytes = max;
        assert_eq!(code(&bound(size), whole.clone()), None);
        assert_eq!(code(&bound(size - 1), whole.clone()), Some(MessageTooLarge));
        for (age, wanted) in [(10, None), (-10, None), (11, Some(())), (-11, Some(()))] {
            let bounds =
                |log: &mut Log| (log.config.before_max_ms, log.config.after_max_ms) = (10, 10);
            let time = (NOW_MS - age).to_be_bytes();
            let moved = batch(|batch| {
                batch[27..35].copy_from_slice(&time);
                batch[35..43].copy_from_slice(&time);
            });
            let wanted = wanted.map(|()| InvalidTimestamp);
            assert_eq!(code(&bounds, moved), wanted, "{age} ms old");
        }
    }

    fn sequenced(log: &Log, sequence: i32) -> ValidatedBatch {
        let bytes = batch(|it| it[53..57].copy_from_slice(&sequence.to_be_bytes()));
        log.validate(&bytes, NOW_MS).expect("valid")
    }

    #[test]
    fn a_refused_batch_is_awaited_only_while_its_producer_retries_it() {
        let mut log = log();
        log.lead_shared();
        let [first, second, third] = [4, 6, 8].map(|it| sequenced(&log, it));
        let mut scan_after = |refused: &[&ValidatedBatch]| {
            refused.iter().for_each(|it| log.refuse(it.header()));
            log.producers.expire(0, |_| false);
            [&second, &third].map(|it| log.is_behind_refusal(it))
        };
        for _ in 0..5 {
            assert_eq!(scan_after(&[&first, &second, &third]), [true; 2]);
        }
        assert_eq!(scan_after(&[&second, &third]), [true; 2]);
        assert_eq!(scan_after(&[&second, &third]), [false, true]);
    }

    #[test]
    fn the_last_batches_of_an_old_leader_stay_duplicates_until_they_are_truncated_or_old() {
        let mut log = log();
        // Each batch has two records. The leader changes after the sixth.
        for offset in (0..24).step_by(2) {
            let bytes = batch(|it| {
                it[7] = offset;
                it[12..16].copy_from_slice(&(1 + i32::from(offset >= 12)).to_be_bytes());
                it[53..57].copy_from_slice(&i32::from(offset).to_be_bytes());
            });
            log.append_replicated(offset.into(), &bytes, NOW_MS)
                .expect("copied");
        }
        log.lead_shared();
        let duplicates =
            |log: &Log| [0, 2, 3, 10, 12].map(|it| log.is_duplicate(&sequenced(log, it)));
        assert_eq!(duplicates(&log), [false, true, false, true, false]);
        assert_eq!(
            log.check_sequence(&sequenced(&log, 2)),
            SequenceCheck::Duplicate(2, 4)
        );
        log.cut_tail(6);
        log.rebuild_producers(NOW_MS);
        assert_eq!(duplicates(&log), [true, true, false, false, false]);
        assert_eq!(log.awaited_retries(), 2);
        for _ in 0..40 {
            log.expire_producers(0);
        }
        assert_eq!(log.awaited_retries(), 0);
    }

    #[test]
    fn a_producer_whose_last_batches_may_have_been_compacted_away_counts_as_unknown() {
        for (offset, is_unknown) in [(2, false), (4, true)] {
            let mut log = log();
            log.append_replicated(0, &batch(|_| {}), NOW_MS)
                .expect("copied");
            let of_another = batch(|it| (it[7], it[50]) = (offset, 8));
            log.append_replicated(2, &of_another, NOW_MS)
                .expect("copied");
            log.lead_shared();
            let next = sequenced(&log, 4);
            assert_eq!(
                (
                    log.may_have_overtaken(&next),
                    !log.accepts_sequence(next.header())
                ),
                (is_unknown, !is_unknown)
            );
        }
    }

    #[test]
    fn a_replica_that_has_seen_every_batch_detects_a_gap_after_compaction() {
        let mut log = log();
        log.lead_shared();
        append(&mut log, &batch(|_| {})).expect("appended");
        log.cleaner.adopt(1, log.log_end);
        assert!(!log.accepts_sequence(sequenced(&log, 4).header()));
    }

    #[test]
    fn the_broker_puts_in_offset_epoch_and_the_true_youngest_time() {
        let honest = batch(|_| {});
        let lying = batch(|batch| batch[35..43].copy_from_slice(&i64::MAX.to_be_bytes()));
        let appended = |config: &dyn Fn(&mut Log), bytes: &Bytes| {
            let mut log = log();
            config(&mut log);
            log.log_end = 20;
            let told = append(&mut log, bytes).expect("taken");
            assert_eq!((told.base_offset, told.next_offset), (20, 22));
            let tail = log.tail.back().expect("it is there");
            let whole = tail.pieces.concat();
            let header = verify(&whole).expect("its CRC holds");
            assert_eq!((header.base_offset, header.leader_epoch), (20, 4));
            assert_eq!(tail.row.max_timestamp, header.max_timestamp);
            (
                header.max_timestamp,
                header.attributes,
                told.log_append_time_ms,
            )
        };
        for bytes in [&honest, &lying] {
            assert_eq!(appended(&|_| {}, bytes), (NOW_MS, 0, -1));
        }
        let by_broker = |log: &mut Log| log.config.log_append_time = true;
        let flag = crate::batch::ATTRIBUTE_LOG_APPEND_TIME;
        assert_eq!(appended(&by_broker, &honest), (NOW_MS, flag, NOW_MS));
        // A batch whose timestamps need no change keeps its producer's CRC.
        let mut log = log();
        append(&mut log, &honest).expect("taken");
        let crc = |bytes: &[u8]| verify(bytes).expect("a batch").crc;
        assert_eq!(crc(&log.tail[0].pieces.concat()), crc(&honest));
    }
}
