//! Appending: what may enter the log, and where it goes.

use std::borrow::Cow;

use bytes::Bytes;

use super::{Log, OffsetRange, SequenceCheck, TailBatch};
use crate::batch::{
    attributes_of, check_records, crc_holds, parse_header, place, verify, BatchError, BatchHeader,
    Checked, Compression, RecordRules, Stamp, ATTRIBUTE_COMPRESSION, ATTRIBUTE_CONTROL,
    ATTRIBUTE_LOG_APPEND_TIME, ATTRIBUTE_TRANSACTIONAL, CODEC_ZSTD, HEAD_LEN,
};
use crate::error_code::ErrorCode;
use crate::log::format::batch_index::BatchEntry;
use crate::log::format::frame::{identity_checksum, OFFSET_MAX};

/// A batch that is in: staged for the journal, or here already.
#[derive(Clone, Debug, PartialEq)]
pub struct Appended {
    /// Offset of its first record.
    pub base_offset: i64,
    /// It is durable once the durable end has reached this.
    pub next_offset: i64,
    /// LogAppendTime, or -1.
    pub log_append_time_ms: i64,
    /// Frames for the journal; none for a duplicate.
    pub frames: Option<[Bytes; 2]>,
}

/// Why a batch was refused; nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// For people.
    pub text: Cow<'static, str>,
    /// The records that are at fault, where they can be named (KIP-467): index and why.
    pub records: Vec<(i32, String)>,
    /// The log was asked, so that the answer names its start (`ReplicaManager.scala`); else the
    /// request was bad in itself.
    pub by_log: bool,
}

/// A batch that may enter the log as far as its bytes go: its producer's sequence is yet to be judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidatedBatch {
    head: BatchHeader,
    /// Timestamp of its youngest record, ms.
    youngest: i64,
}

impl ValidatedBatch {
    /// Its head as it was sent.
    pub fn header(&self) -> &BatchHeader {
        &self.head
    }

    /// A batch that this broker has built.
    pub fn own(batch: &[u8]) -> Result<ValidatedBatch, AppendError> {
        let head = parse_header(batch).map_err(|error| unfit(error, batch))?;
        Ok(ValidatedBatch {
            head,
            youngest: head.max_timestamp,
        })
    }
}

impl AppendError {
    /// The request is bad in itself.
    pub fn of_request(code: ErrorCode, text: &'static str) -> AppendError {
        AppendError {
            code,
            text: Cow::Borrowed(text),
            records: Vec::new(),
            by_log: false,
        }
    }

    /// The log does not take it.
    pub fn of_log(code: ErrorCode, text: &'static str) -> AppendError {
        AppendError {
            by_log: true,
            ..AppendError::of_request(code, text)
        }
    }
}

fn refuse<T>(code: ErrorCode, text: &'static str) -> Result<T, AppendError> {
    Err(AppendError::of_request(code, text))
}

fn decline<T>(code: ErrorCode, text: &'static str) -> Result<T, AppendError> {
    Err(AppendError::of_log(code, text))
}

impl Log {
    /// Check one produced batch that is not compressed.
    pub fn validate(&self, records: &[u8], now_ms: i64) -> Result<ValidatedBatch, AppendError> {
        let head = self.validate_header(records)?;
        let bounds = self.record_rules(&head, now_ms);
        match check_records(&head, &records[HEAD_LEN..], bounds) {
            Ok(checked) => validate_checked(head, &checked, bounds),
            Err(malformed) => decline(ErrorCode::InvalidRecord, malformed.0),
        }
    }

    /// What the records of a batch must be at this time of the broker.
    ///
    /// Where times are the broker's, its producer must not say that they are
    /// (`LogValidator.validateTimestamp`). Where times are the producers', Kafka reads such a batch's
    /// largest timestamp as that of every record; here each is judged by its own, which is the one that
    /// readers see, as the mark is cleared.
    pub fn record_rules(&self, head: &BatchHeader, now_ms: i64) -> RecordRules {
        let config = &self.config;
        let claims = head.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
        match config.log_append_time {
            true if claims => RecordRules::NEVER,
            true => RecordRules {
                keyed: config.compacts,
                ..RecordRules::NONE
            },
            false => RecordRules {
                oldest: now_ms.saturating_sub(config.before_max_ms),
                youngest: now_ms.saturating_add(config.after_max_ms),
                keyed: config.compacts && !planted!(self, AcceptNullKeyWhenCompacted),
            },
        }
    }

    /// Append an admitted batch if its producer's sequence fits. The caller stages the frames in the
    /// journal. A leader that is the `only` replica commits whatever it holds, and the frame says so.
    pub fn append(
        &mut self,
        records: &Bytes,
        admitted: &ValidatedBatch,
        (leader_epoch, only): (i32, bool),
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        match self.judge(admitted) {
            SequenceCheck::Next => {}
            SequenceCheck::Refused(code) => {
                return decline(code, "the producer's sequence does not fit");
            }
            SequenceCheck::Duplicate(base_offset, next_offset) => {
                return Ok(Appended {
                    base_offset,
                    next_offset,
                    log_append_time_ms: self.append_time_of(base_offset),
                    frames: None,
                })
            }
        }
        let stamp = self.stamp(admitted, now_ms);
        let (head, front, rest) = place(records, self.log_end, leader_epoch, stamp);
        if only {
            self.advance_committed(head.next_offset());
        }
        let frames = self.take(&head, front, rest, now_ms);
        Ok(Appended {
            base_offset: head.base_offset,
            next_offset: head.next_offset(),
            log_append_time_ms: match self.config.log_append_time {
                true => now_ms,
                false => -1,
            },
            frames: Some(frames),
        })
    }

    /// Append a batch as the leader has it, whose log ended at `after` before it. Returns its frame.
    ///
    /// # Errors
    /// If it is damaged, does not follow this log's end, or is of an older epoch than the last batch here.
    pub fn append_replicated(
        &mut self,
        after: i64,
        batch: &Bytes,
        now_ms: i64,
    ) -> Result<[Bytes; 2], AppendError> {
        let head = verify(batch).map_err(|error| unfit(error, batch))?;
        if head.size != batch.len() {
            return refuse(ErrorCode::CorruptMessage, "bytes follow the batch");
        }
        if after != self.log_end || head.base_offset < after || head.next_offset() > OFFSET_MAX {
            return decline(
                ErrorCode::OffsetOutOfRange,
                "it does not follow the log's end",
            );
        }
        let last = self.epochs.iter().rfind(|(_, start)| *start < after);
        if last.is_some_and(|(epoch, _)| *epoch > head.leader_epoch) {
            return decline(ErrorCode::FencedLeaderEpoch, "its epoch has ended");
        }
        Ok(self.take(
            &head,
            batch.slice(..HEAD_LEN),
            batch.slice(HEAD_LEN..),
            now_ms,
        ))
    }

    /// It is led here in a new epoch, and may have had other replicas: what was refused before may have gone to one of them.
    pub(crate) fn lead_shared(&mut self) {
        (self.is_shared, self.refused) = (true, Default::default());
    }

    fn judge(&self, admitted: &ValidatedBatch) -> SequenceCheck {
        let head = &admitted.head;
        match head.has_producer() {
            // Of a producer that is known its sequences say what comes next.
            true if self.refused.has_before(head)
                && !self.producers.knows(head.producer_id)
                && !planted!(self, AcceptBatchAfterRefusedOne) =>
            {
                SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber)
            }
            true => match self.producers.check_sequence(head) {
                // A follower that began anew at its leader's log start has not seen the batches between.
                SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber)
                    if self.is_shared
                        && !self.refused.has_before(head)
                        && self
                            .producers
                            .is_beyond_deleted(head, self.log_start.max(self.pending_start)) =>
                {
                    SequenceCheck::Next
                }
                SequenceCheck::Refused(ErrorCode::InvalidProducerEpoch)
                    if planted!(self, AcceptOldProducerEpoch) =>
                {
                    SequenceCheck::Next
                }
                SequenceCheck::Next
                    if planted!(self, SequenceDoesNotWrap) && self.producers.has_wrapped(head) =>
                {
                    SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber)
                }
                SequenceCheck::Refused(_)
                    if planted!(self, OverlapTakenForDuplicate)
                        && self.producers.overlaps(head) =>
                {
                    SequenceCheck::Duplicate(self.log_end - 1, self.log_end)
                }
                SequenceCheck::Next
                    if planted!(self, UnknownProducerMustStartAtZero)
                        && head.base_sequence > 0
                        && !self.producers.knows(head.producer_id) =>
                {
                    SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber)
                }
                verdict => verdict,
            },
            false => SequenceCheck::Next,
        }
    }

    /// A batch is refused that its producer will send again: none that it sent later may come before.
    pub fn refuse(&mut self, head: &BatchHeader) {
        // One that was sent again and is here already is owed by nobody.
        let here = matches!(
            self.producers.check_sequence(head),
            SequenceCheck::Duplicate(..)
        );
        if head.has_producer() && !here {
            self.refused.record(head);
        }
    }

    /// It would be taken on trust, and may have overtaken a batch that went to another leader, or came before this one
    /// led. A producer that is refused begins again with its oldest batch: what comes first twice has overtaken none.
    pub fn may_have_overtaken(&self, admitted: &ValidatedBatch) -> bool {
        let head = &admitted.head;
        let follows = || {
            self.producers.knows(head.producer_id)
                && self.producers.check_sequence(head) == SequenceCheck::Next
        };
        head.has_producer()
            && head.base_sequence > 0
            && !follows()
            && !self.refused.is_first(head)
            && self.judge(admitted) == SequenceCheck::Next
    }

    /// This batch is in the log already: its producer sent it again.
    pub fn is_duplicate(&self, admitted: &ValidatedBatch) -> bool {
        matches!(self.judge(admitted), SequenceCheck::Duplicate(..))
    }

    /// M63: the producer table learns of a batch that is not appended.
    pub fn note_producer_early(&mut self, records: &Bytes, admitted: &ValidatedBatch, now_ms: i64) {
        let (head, ..) = place(records, self.log_end, -1, None);
        if head.has_producer() && self.judge(admitted) == SequenceCheck::Next {
            self.producers.record(&head, now_ms);
        }
    }

    /// A batch of this size is larger than a segment may be (`UnifiedLog.append`). What tests set to have
    /// small segments, `internal.segment.bytes`, counts for nothing here, though Kafka asks it too.
    pub fn overflows_segment(&self, size: usize) -> bool {
        let config = &self.config;
        size as u64 > config.segment_bytes.unsigned_abs() && !config.internal_segment
    }

    /// How this batch is to be written anew, if the topic wants another compression than it has.
    pub fn recompression(&self, records: &[u8]) -> Option<Compression> {
        let wanted = self.config.compression;
        wanted
            .codec
            .is_some_and(|it| it != attributes_of(records) & ATTRIBUTE_COMPRESSION)
            .then_some(wanted)
    }

    /// The broker's time of the batch at this offset, if it bears that and is still at hand, itself or the
    /// row of its segment; or -1. Kafka keeps it with the producer.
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
            Err(_) => self.row_of(base_offset).map(|row| row.max_timestamp),
        };
        time.unwrap_or(-1)
    }

    /// The row of the batch at this offset, of a topic that has the broker's time: a row does not say whose
    /// time it is.
    fn row_of(&self, base_offset: i64) -> Option<&BatchEntry> {
        let rows = self.rows.of(OffsetRange::at(base_offset))?;
        let at = rows.binary_search_by_key(&base_offset, |row| row.base);
        let row = at.ok().and_then(|at| rows.get(at));
        row.filter(|_| self.config.log_append_time)
    }

    /// The placed batch becomes the log's end.
    fn take(&mut self, head: &BatchHeader, front: Bytes, rest: Bytes, now_ms: i64) -> [Bytes; 2] {
        let seal = identity_checksum(self.cluster, self.id, self.generation, head);
        self.push_tail(head, (self.generation, seal), [front, rest], 0);
        if head.has_producer() {
            self.producers.record(head, now_ms);
            self.refused.forget(head.producer_id);
        }
        self.frame_of(&self.tail[self.tail.len() - 1])
    }

    /// Put a batch at the end of the tail: a new one, or one read back from the journal.
    pub(super) fn push_tail(
        &mut self,
        head: &BatchHeader,
        (generation, seal): (u32, u32),
        pieces: [Bytes; 2],
        seq: u64,
    ) {
        let base = std::mem::replace(&mut self.log_end, head.next_offset());
        self.note_epoch(head.leader_epoch, base);
        self.tail_bytes += head.size as u64;
        self.through.appended(head.size as u64);
        let row = BatchEntry {
            base,
            next: head.next_offset(),
            position: 0,
            size: head.size as u32,
            max_timestamp: head.max_timestamp,
            seal,
            generation,
        };
        self.tail.push_back(TailBatch { row, seq, pieces });
    }

    /// Everything in a batch's head that can refuse it, and its CRC. Returns its head as it was sent.
    pub fn validate_header(&self, records: &[u8]) -> Result<BatchHeader, AppendError> {
        let head = parse_header(records).map_err(|error| unfit(error, records))?;
        if head.size != records.len() {
            return refuse(
                ErrorCode::InvalidRecord,
                "one partition takes one batch per request",
            );
        }
        if head.base_offset != 0 {
            return decline(
                ErrorCode::InvalidRecord,
                "a produced batch begins at offset 0",
            );
        }
        if head.size as i64 > self.config.max_message_bytes {
            return refuse(
                ErrorCode::MessageTooLarge,
                "the batch is larger than max.message.bytes",
            );
        }
        if !crc_holds(records, head.size) {
            return Err(unfit(BatchError::BadCrc, records));
        }
        if head.record_count < 1 || head.last_offset_delta != head.record_count - 1 {
            return decline(
                ErrorCode::InvalidRecord,
                "the record count does not fit the offsets",
            );
        }
        let codec = head.attributes & ATTRIBUTE_COMPRESSION;
        if codec > CODEC_ZSTD || (codec == 1 && planted!(self, RefuseGzip)) {
            return decline(ErrorCode::InvalidRecord, "no such compression");
        }
        if head.attributes & (ATTRIBUTE_CONTROL | ATTRIBUTE_TRANSACTIONAL) != 0 {
            return decline(ErrorCode::InvalidRecord, "transactions are not served yet");
        }
        if head.has_producer() && (head.base_sequence < 0 || head.producer_epoch < 0) {
            return decline(
                ErrorCode::InvalidRecord,
                "a producer needs an epoch and a sequence",
            );
        }
        Ok(head)
    }

    /// What the log says of an admitted batch's time, where that is not what its producer said.
    fn stamp(&self, admitted: &ValidatedBatch, now_ms: i64) -> Option<Stamp> {
        let log_append_time = self.config.log_append_time;
        let max_timestamp = match log_append_time {
            true => now_ms,
            false => admitted.youngest,
        };
        let head = &admitted.head;
        let claims = head.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
        let same = claims == log_append_time && head.max_timestamp == max_timestamp;
        (!same).then_some(Stamp {
            log_append_time,
            max_timestamp,
        })
    }
}

/// A batch whose records are well formed is admitted, unless some are too old or too young, or lack a key.
pub fn validate_checked(
    head: BatchHeader,
    checked: &Checked,
    bounds: RecordRules,
) -> Result<ValidatedBatch, AppendError> {
    if checked.outside.is_empty() && !checked.keyless.is_empty() {
        let text = "a record of a compacted topic needs a key";
        let records = checked
            .keyless
            .iter()
            .map(|index| (*index, text.to_string()))
            .collect();
        return Err(AppendError {
            records,
            ..AppendError::of_log(ErrorCode::InvalidRecord, text)
        });
    }
    if checked.outside.is_empty() {
        let youngest = checked.youngest;
        return Ok(ValidatedBatch { head, youngest });
    }
    let (oldest, youngest) = (bounds.oldest, bounds.youngest);
    let never = bounds == RecordRules::NEVER;
    let named = checked.outside.iter().map(|(index, time)| {
        let text = match never {
            true => "a producer does not mark records as of LogAppendTime".to_string(),
            false => format!("timestamp {time} is not within {oldest} to {youngest}"),
        };
        (*index, text)
    });
    Err(AppendError {
        code: ErrorCode::InvalidTimestamp,
        text: match never {
            true => "a producer does not mark a batch as of LogAppendTime".into(),
            false => "timestamps of records are outside the topic's bounds".into(),
        },
        records: named.collect(),
        by_log: true,
    })
}

/// Why these bytes are refused before anything is asked about their partition, as far as they are
/// looked at then (`ProduceRequest.validateRecords`): not the CRC, nor what a head says beyond them.
pub fn precheck_batch(records: &[u8]) -> Option<ErrorCode> {
    match parse_header(records) {
        Ok(head) if head.size != records.len() => Some(ErrorCode::InvalidRecord),
        Ok(_) | Err(BatchError::BadCounts | BatchError::BadCrc) => None,
        Err(error) => Some(unfit(error, records).code),
    }
}

/// The answer to bytes that are no batch (`ProduceRequest.java`, `ByteBufferLogInputStream.java`).
fn unfit(error: BatchError, records: &[u8]) -> AppendError {
    use ErrorCode::{CorruptMessage, InvalidRecord};
    let (code, text) = match error {
        BatchError::Truncated => (InvalidRecord, "there is no whole batch"),
        BatchError::OldMagic => (InvalidRecord, "only record batches of magic 2"),
        BatchError::UnknownMagic => (CorruptMessage, "only record batches of magic 2"),
        BatchError::Malformed => (CorruptMessage, "the batch's length cannot be"),
        BatchError::BadCounts if crc_holds(records, records.len()) => {
            return AppendError::of_log(InvalidRecord, "the batch's counts or offsets cannot be")
        }
        BatchError::BadCounts | BatchError::BadCrc => (CorruptMessage, "the CRC does not match"),
    };
    AppendError::of_request(code, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{build_batch, complete, verify, BatchSpec};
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

    /// Two records of the broker's time, changed before the batch's length and CRC are set.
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
        let admitted = log.validate(bytes, NOW_MS)?;
        log.append(bytes, &admitted, (4, true), NOW_MS)
    }

    /// What no topic takes, and the code that says so.
    fn refused_batches(whole: &Bytes) -> Vec<(ErrorCode, Bytes)> {
        use ErrorCode::{CorruptMessage, InvalidRecord};
        let set = |at: usize, bytes: &[u8]| {
            batch(|batch| batch[at..at + bytes.len()].copy_from_slice(bytes))
        };
        vec![
            // Field case 8, the uncompressed list: magic 0, 1 and 3, none, a part, two, a wrong CRC.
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
                set(21, &ATTRIBUTE_TRANSACTIONAL.to_be_bytes()),
            ),
            (InvalidRecord, set(51, &(-1i16).to_be_bytes())),
            (InvalidRecord, set(53, &(-1i32).to_be_bytes())),
            (InvalidRecord, set(HEAD_LEN, &[3])),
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
            let same = (log.log_end, log.tail.len(), &log.producers)
                == (before.log_end, before.tail.len(), &before.producers);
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
            let head = verify(&whole).expect("its CRC holds");
            assert_eq!((head.base_offset, head.leader_epoch), (20, 4));
            assert_eq!(tail.row.max_timestamp, head.max_timestamp);
            (head.max_timestamp, head.attributes, told.log_append_time_ms)
        };
        for bytes in [&honest, &lying] {
            assert_eq!(appended(&|_| {}, bytes), (NOW_MS, 0, -1));
        }
        let by_broker = |log: &mut Log| log.config.log_append_time = true;
        let flag = crate::batch::ATTRIBUTE_LOG_APPEND_TIME;
        assert_eq!(appended(&by_broker, &honest), (NOW_MS, flag, NOW_MS));
        // What needs no change keeps its producer's CRC.
        let mut log = log();
        append(&mut log, &honest).expect("taken");
        let crc = |bytes: &[u8]| verify(bytes).expect("a batch").crc;
        assert_eq!(crc(&log.tail[0].pieces.concat()), crc(&honest));
    }
}
