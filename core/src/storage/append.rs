//! Appends a producer's batch, a ledger's batch or a marker to its log and queues it for the next journal block, or
//! refuses it.
//!
//! It also decides when a batch must wait for journal space or for followers, and probes whether a partition's
//! directory is still writable.

use bytes::Bytes;

use super::Storage;
use super::journal::Change;
use crate::batch::{BatchHeader, Marker, headers_in, parse_header, producer_id_of};
use crate::config::Config;
use crate::contract::ShardEvent;
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::log::{AppendError, Log, SequenceCheck, ValidatedBatch};
use crate::partition::Replica;
use crate::time::Instant;
use crate::turn::Turn;

/// A large tail is written behind at least this often, to find out whether its directory is still writable.
const PROBE_EVERY_MS: u64 = 10_000;
/// The same interval for a tail that will soon be too large to carry forward.
const URGENT_PROBE_EVERY_MS: u64 = 1_000;

/// The result of [`Storage::produce`].
#[derive(Clone, Debug)]
pub enum AppendOutcome {
    /// The batch is in the log.
    Appended(Appended),
    /// The batch was refused. The offset is the log start for the response, or -1.
    Refused(AppendError, i64),
}

/// The position of an appended batch.
#[derive(Clone, Copy, Debug)]
pub struct Appended {
    /// The offset of its first record.
    pub base_offset: i64,
    /// The epoch in which this broker leads.
    pub leader_epoch: i32,
    /// The offset after its last record. It may be acknowledged once the high watermark reaches this offset.
    pub next_offset: i64,
    /// Its LogAppendTime, or -1.
    pub log_append_time_ms: i64,
    /// The log start offset.
    pub log_start: i64,
    /// The batch may be acknowledged now.
    pub visible: bool,
    /// The batch is new, not a duplicate.
    pub fresh: bool,
}

impl Storage {
    /// Appends a produced batch. `validated` is the result of a validation job, if one ran. Returns `None` if the
    /// partition is not hosted here.
    pub fn produce(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        records: &Bytes,
        validated: Option<Result<ValidatedBatch, AppendError>>,
    ) -> Option<AppendOutcome> {
        let has_space = self.has_space_for(records.len(), false);
        let is_unwritable = self.is_too_much_to_carry(turn, id, records.len());
        let replica = self.replicas.get_mut(&id)?;
        let commit_error = cannot_commit(replica);
        let leads_others = replica.leads_others();
        let log = replica.log_mut();
        let validated = validated.unwrap_or_else(|| log.validate(records, turn.now.wall_ms));
        let validated =
            match validated.and_then(|it| check_size(turn, log, records.len()).and(Ok(it))) {
                Ok(validated) => validated,
                Err(error) => {
                    if let (ErrorCode::RequestTimedOut, Ok(header)) =
                        (error.code, parse_header(records))
                    {
                        log.refuse(&header);
                    }
                    return Some(AppendOutcome::Refused(error, replica.start()));
                }
            };
        if planted!(turn, ProducerStateBeforeAppend) && !has_space {
            log.note_producer_early(records, &validated, turn.now.wall_ms);
        }
        let producer_id = validated.header().producer_id;
        if let Some(first) = self.misdirected.take_batch(id, producer_id, turn.now.mono) {
            log.refuse_if_never_appended(&first);
        }
        let sequence = log.check_sequence(&validated);
        // A duplicate needs no space. If it were refused, its retry would be acknowledged after later batches.
        let is_duplicate = matches!(sequence, SequenceCheck::Duplicate(..))
            && !planted!(turn, DuplicateNeedsJournalSpace);
        let had_other_leader = leads_others
            || (log.is_shared() && log.has_followed())
            || self.misdirected.has_producer(producer_id);
        let is_out_of_order =
            sequence == SequenceCheck::Refused(ErrorCode::OutOfOrderSequenceNumber);
        let is_early = is_early(turn, log, &validated, is_out_of_order, had_other_leader);
        // A deposed leader lacks the batches that its successor has taken.
        let may_be_deposed = is_out_of_order && leads_others && !turn.has_lease();
        if let Some(error) = commit_error
            .or(may_be_deposed.then(no_lease))
            .or(is_early.then(send_again))
            .filter(|_| !is_duplicate)
        {
            log.refuse(validated.header());
            self.record_misdirected(turn, producer_id_of(records));
            return Some(AppendOutcome::Refused(error, -1));
        }
        if (!has_space || is_unwritable) && !is_duplicate {
            log.refuse(validated.header());
            if is_unwritable && self.write_behind.may_start_job(turn) {
                self.start_job(turn, id);
            }
            let error = if has_space { unwritable() } else { no_space() };
            return Some(AppendOutcome::Refused(error, -1));
        }
        self.append(turn, id, records, &validated)
    }

    /// Appends a marker, also if its producer has no open transaction here. It may use the journal's reserve, because
    /// an open transaction holds back retention.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS, POLICY_VIOLATION in a mirror topic, or KAFKA_STORAGE_ERROR without
    /// space. Nothing is appended then.
    pub fn append_marker(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        marker: Marker,
    ) -> Result<Appended, ErrorCode> {
        let replica = self.replica(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if let Some(error) = cannot_commit(replica) {
            return Err(error.code);
        }
        // It would take an offset of the source. If the topic is promoted by now, the coordinator's next attempt passes.
        if turn.image.is_mirror(id) && !planted!(turn, MirrorTopicTakesTransactions) {
            return Err(ErrorCode::PolicyViolation);
        }
        let batch = replica.log().marker_batch(marker, turn.now.wall_ms);
        // A client can cause any number of markers that end nothing, so those must leave the reserve alone.
        let has_space = match replica.log().open_transaction(marker.producer_id) {
            Some(_) => self.has_space_for_batch(&batch),
            None => self.has_space_for(batch.len(), false),
        };
        if !has_space || self.is_too_much_to_take(turn, id, &batch) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let validated = ValidatedBatch::own(&batch).map_err(|error| error.code)?;
        match self.append(turn, id, &batch, &validated) {
            Some(AppendOutcome::Appended(appended)) => Ok(appended),
            Some(AppendOutcome::Refused(error, _)) => Err(error.code),
            None => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Whether the journal has space for a batch that a broker has built or accepted. A marker may use the reserve.
    fn has_space_for_batch(&self, batch: &[u8]) -> bool {
        self.has_space_for(batch.len(), false)
            || (Marker::parse(batch).is_some() && self.admin_space(false).is_some())
    }

    /// Whether a follower has space for its leader's batch. All of `__transaction_state` may use the reserve, because
    /// replicas tend to fill their disks together, and an outcome needs min ISR.
    pub(super) fn has_space_to_follow(&self, turn: &Turn, id: PartitionId, batch: &[u8]) -> bool {
        let is_of_coordinator = || {
            turn.image
                .transactions_topic()
                .is_some_and(|(topic, _)| topic == id.topic)
        };
        self.has_space_for_batch(batch)
            || (is_of_coordinator() && self.has_reserve_for(batch.len()))
    }

    fn has_reserve_for(&self, bytes: usize) -> bool {
        self.admin_space(false) >= Some(bytes as u64)
    }

    /// [`Storage::is_too_much_to_carry`], except for a marker that ends a transaction. The number of those is bounded.
    pub(super) fn is_too_much_to_take(&self, turn: &Turn, id: PartitionId, batch: &[u8]) -> bool {
        let ended = || {
            let log = self.replicas.log(&id)?;
            log.open_transaction(Marker::parse(batch)?.producer_id)
        };
        self.is_too_much_to_carry(turn, id, batch.len()) && ended().is_none()
    }

    /// Appends a batch that only its producer's sequence or transaction can still refuse.
    fn append(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        records: &Bytes,
        validated: &ValidatedBatch,
    ) -> Option<AppendOutcome> {
        let replica = self.replicas.get_mut(&id)?;
        let appended = match replica.append(records, validated, turn.now.wall_ms) {
            Ok(appended) => appended,
            Err(error) => return Some(AppendOutcome::Refused(error, replica.start())),
        };
        let outcome = Appended {
            base_offset: appended.base_offset,
            leader_epoch: replica.leader_epoch(),
            next_offset: appended.next_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start: replica.start(),
            visible: replica.high_watermark() >= appended.next_offset
                || (appended.frames.is_none() && planted!(turn, AckDuplicateBeforeSync)),
            fresh: appended.frames.is_some(),
        };
        match appended.frames {
            Some(frames) => {
                let change = Change::Batches(replica.log().position());
                if replica.leads_others() {
                    self.backlog.appended(id, records.len());
                }
                self.stage(id, frames, change);
            }
            None => turn.note(ShardEvent::DuplicateSequence),
        }
        self.probe_directory(turn, id);
        Some(AppendOutcome::Appended(outcome))
    }

    /// Writes a large tail behind now and then, so that an unwritable directory shows while the tail can still be
    /// carried forward.
    pub(super) fn probe_directory(&mut self, turn: &mut Turn, id: PartitionId) {
        let Some(log) = self
            .replicas
            .log(&id)
            .filter(|it| self.journal.is_much_to_carry(it.tail_bytes()))
        else {
            return;
        };
        let every_ms = if self.journal.is_much_to_carry(log.tail_bytes() / 2) {
            URGENT_PROBE_EVERY_MS
        } else {
            PROBE_EVERY_MS
        };
        let tried_at = log.written_behind_at();
        let untried = tried_at.plus_millis(every_ms) <= turn.now.mono || tried_at == Instant(0);
        if untried && self.write_behind.may_start_job(turn) {
            self.start_job(turn, id);
        }
    }

    /// Whether a batch should wait for the journal to grow or be freed, or for followers to catch up. `large` marks a
    /// connection that sends much. A full disk and an oversized batch are refused at once instead.
    pub fn must_wait(&self, config: &Config, bytes: usize, large: bool) -> bool {
        let waits = !self.has_space_for(bytes, large) || (large && self.has_enough_staged());
        (waits && bytes as u64 <= config.batch_bytes_max() && !self.write_behind.is_disk_full())
            || self
                .backlog
                .is_too_much(config, self.journal.carried_bytes_max())
    }

    /// Appends the batches of a ledger's decision under the limits of a client's batch, outside the journal's reserve.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE without space or enough replicas or with too many open transactions, or
    /// NOT_COORDINATOR. Nothing is appended then.
    pub fn append_decided(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        batches: &[Bytes],
    ) -> Result<(), ErrorCode> {
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        if bytes == 0 {
            return Ok(());
        }
        let fits =
            bytes as u64 <= turn.config.batch_bytes_max() && self.has_space_for(bytes, false);
        // The batches of one decision belong to at most one transaction.
        let is_refused = self.replica(id).is_some_and(|replica| {
            let opens_too_many = |it| replica.log().opens_too_many(&it);
            replica.is_under_min_isr() || headers_in(batches).any(opens_too_many)
        });
        if !fits || is_refused || self.is_too_much_to_carry(turn, id, bytes) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.append_own(turn, id, batches, false)
            .or(Err(ErrorCode::NotCoordinator))?;
        self.probe_directory(turn, id);
        Ok(())
    }

    /// [`Storage::append_decided`] for a record that ends a transaction. It may use the journal's reserve: otherwise a
    /// full disk would hold the last stable offset, which holds the retention that would free the disk.
    ///
    /// # Errors
    /// As [`Storage::append_decided`].
    pub fn append_outcome(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        batches: &[Bytes],
    ) -> Result<(), ErrorCode> {
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        let fits = self.has_space_for(bytes, false) || self.has_reserve_for(bytes);
        if !fits || self.is_under_min_isr(id) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.append_own(turn, id, batches, false)
            .or(Err(ErrorCode::NotCoordinator))
    }

    /// Records that a batch of this producer was refused before this broker led the partition. Its later batches may be
    /// in flight, so even a sole replica does not accept an unknown sequence from it at once. On a cluster's only node
    /// no other leader can have taken the refused batch.
    pub fn record_misdirected(&mut self, turn: &Turn, producer_id: Option<i64>) {
        if let Some(producer_id) = producer_id.filter(|_| !turn.is_only_node()) {
            self.misdirected.record_producer(producer_id);
        }
    }

    /// Like [`Storage::record_misdirected`] for a batch that has just arrived, if this broker does not lead its
    /// partition. It remembers the batch too.
    pub fn record_if_misdirected(&mut self, turn: &Turn, id: PartitionId, records: &Bytes) {
        if self.replica(id).is_none_or(|it| it.leader_epoch() < 0) {
            let header = parse_header(records).ok().filter(BatchHeader::has_producer);
            if let Some(header) = header.filter(|_| !turn.is_only_node()) {
                self.misdirected.record_batch(id, header, turn.now.mono);
            }
        }
    }

    /// Records that a batch timed out before it was validated, so that no later batch overtakes its retry.
    pub fn refuse(&mut self, id: PartitionId, records: &Bytes) {
        if let (Some(replica), Ok(header)) = (self.replicas.get_mut(&id), parse_header(records)) {
            replica.log_mut().refuse(&header);
        }
    }

    /// Whether the journal has space for a batch of `bytes`. `large` marks a connection that sends much.
    pub fn has_space_for(&self, bytes: usize, large: bool) -> bool {
        self.journal.has_space_for(bytes, large)
    }

    /// Whether so much is staged that more would only delay other requests.
    pub fn has_enough_staged(&self) -> bool {
        self.journal.has_enough_staged()
    }

    /// The bytes of journal space for admin requests, or `None` if there is none. A request that `frees_space` gets
    /// more.
    pub fn admin_space(&self, frees_space: bool) -> Option<u64> {
        self.journal.admin_space(frees_space)
    }

    /// Grows a journal that is too small for `bytes` of an admin request. Returns whether the request should wait for
    /// that. The journal of a quiet cluster would never grow by itself, so every retry would be refused.
    pub(crate) fn grows_for_admin(&mut self, turn: &mut Turn, bytes: u64) -> bool {
        let is_short = self.admin_space(false).is_some_and(|it| it < bytes);
        if is_short {
            self.grow(turn);
        }
        is_short && self.journal.is_growing()
    }
}

/// Why a batch that is appended now could not be committed.
pub(super) fn cannot_commit(replica: &Replica) -> Option<AppendError> {
    let (code, text) = match replica.leader_epoch() {
        ..0 => (ErrorCode::NotLeaderOrFollower, "another broker leads"),
        _ if replica.is_under_min_isr() => (
            ErrorCode::NotEnoughReplicas,
            "fewer replicas are in sync than min.insync.replicas",
        ),
        _ => return None,
    };
    Some(AppendError::of_request(code, text))
}

/// Whether the producer's previous batch may have gone to another leader, or may still come.
fn is_early(
    turn: &Turn,
    log: &Log,
    batch: &ValidatedBatch,
    is_out_of_order: bool,
    had_other_leader: bool,
) -> bool {
    if is_out_of_order {
        (had_other_leader || log.is_shared())
            && log.is_behind_refusal(batch)
            && !planted!(turn, OutOfOrderBehindRefusal)
    } else {
        had_other_leader
            && log.may_have_overtaken(batch)
            && !planted!(turn, TrustUnknownSequenceAtOnce)
    }
}

fn no_lease() -> AppendError {
    let text = "the batch seems out of order, but another broker may lead by now";
    AppendError::of_request(ErrorCode::NotLeaderOrFollower, text)
}

/// Every client retries after this code, and knows that nothing was appended.
fn send_again() -> AppendError {
    let text = "the leader has not seen the producer's previous batch: retry";
    AppendError::of_request(ErrorCode::NotEnoughReplicas, text)
}

pub(super) fn no_space() -> AppendError {
    let text = "the disk is full or the journal has no room";
    AppendError::of_request(ErrorCode::KafkaStorageError, text)
}

pub(super) fn unwritable() -> AppendError {
    let text = "the partition's files cannot be written";
    AppendError::of_request(ErrorCode::KafkaStorageError, text)
}

/// Refuses a batch that can never fit into the journal or into a segment.
pub(super) fn check_size(turn: &Turn, log: &Log, bytes: usize) -> Result<(), AppendError> {
    if bytes as u64 > turn.config.batch_bytes_max() {
        planted!(turn, OversizedBatchIsRetriable => return Err(no_space()));
        let text =
            "the batch is larger than the journal can hold: an eighth of --journal-max-bytes";
        return Err(AppendError::of_request(ErrorCode::MessageTooLarge, text));
    }
    if log.overflows_segment(bytes) {
        let text = "the batch is larger than segment.bytes";
        return Err(AppendError::of_request(ErrorCode::RecordListTooLarge, text));
    }
    Ok(())
}
