//! A batch whose turn has come goes into its log, or is refused.

use bytes::Bytes;

use super::journal::Change;
use super::Storage;
use crate::batch::{parse_header, producer_of};
use crate::config::Config;
use crate::contract::Note;
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::limits::PRODUCERS_MAX;
use crate::log::{AppendError, ValidatedBatch};
use crate::partition::Replica;
use crate::time::Instant;
use crate::turn::Turn;

/// A partition with a large tail is written behind so often at least, and with one that soon cannot be carried any
/// more so often: its folder may have broken since.
const TRIED_EVERY_MS: u64 = 10_000;
const LARGE_TRIED_EVERY_MS: u64 = 1_000;

/// What became of a batch.
#[derive(Clone, Debug)]
pub enum AppendOutcome {
    /// It stands in the log.
    Appended(Appended),
    /// It is refused; the log starts at this offset, or that is nothing to be told.
    Refused(AppendError, i64),
}

/// Where a batch stands.
#[derive(Clone, Copy, Debug)]
pub struct Appended {
    /// Where it begins.
    pub base_offset: i64,
    /// The epoch in which this broker leads.
    pub leader_epoch: i32,
    /// Where it ends: it may be acknowledged once the high watermark is there.
    pub next_offset: i64,
    /// The broker's time if it bears that, or -1.
    pub log_append_time_ms: i64,
    /// First offset of the log.
    pub log_start: i64,
    /// It may be acknowledged now.
    pub visible: bool,
    /// It was appended now, and not before.
    pub fresh: bool,
}

impl Storage {
    /// A batch whose turn it is. `admitted`: what a job found in it, if one looked.
    pub fn produce(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        records: &Bytes,
        admitted: Option<Result<ValidatedBatch, AppendError>>,
    ) -> Option<AppendOutcome> {
        let room = self.has_space_for(records.len(), false);
        let full = self.is_too_much_to_carry(turn, id, records.len());
        let largest = turn.config.batch_bytes_max();
        let unled = self.replicas.get(&id).and_then(cannot_commit);
        let leads_others = self.replicas.get(&id).is_some_and(Replica::leads_others);
        let log = self.replicas.log_mut(&id)?;
        let admitted = admitted.unwrap_or_else(|| log.validate(records, turn.now.wall_ms));
        let admitted = match admitted {
            Ok(_)
                if records.len() as u64 > largest && planted!(turn, OversizedBatchIsRetriable) =>
            {
                Err(no_room(false))
            }
            Ok(_) if records.len() as u64 > largest => {
                let text = "the batch is larger than the journal can hold: an eighth of --journal-max-bytes";
                Err(AppendError::of_request(ErrorCode::MessageTooLarge, text))
            }
            Ok(_) if log.overflows_segment(records.len()) => {
                let text = "the batch is larger than segment.bytes";
                let code = ErrorCode::RecordListTooLarge;
                Err(AppendError::of_request(code, text))
            }
            admitted => admitted,
        };
        let admitted = match admitted {
            Ok(admitted) => admitted,
            Err(error) => {
                if let (ErrorCode::RequestTimedOut, Ok(head)) = (error.code, parse_header(records))
                {
                    log.refuse(&head);
                }
                return Some(AppendOutcome::Refused(error, log.start()));
            }
        };
        if planted!(turn, ProducerStateBeforeAppend) && !room {
            // M63: the table learns of a batch that is then refused.
            log.note_producer_early(records, &admitted, turn.now.wall_ms);
        }
        // What is in the log already needs no room: refused, it would be acknowledged after others
        // that were sent later.
        let here = log.is_duplicate(&admitted) && !planted!(turn, DuplicateNeedsJournalSpace);
        let is_suspect = leads_others || self.misdirected.contains(&admitted.header().producer_id);
        let is_early = is_suspect
            && log.may_have_overtaken(&admitted)
            && !planted!(turn, TrustUnknownSequenceAtOnce);
        if let Some(error) = unled.or(is_early.then(send_again)).filter(|_| !here) {
            log.refuse(admitted.header());
            self.record_misdirected(turn, producer_of(records));
            return Some(AppendOutcome::Refused(error, -1));
        }
        if (!room || full) && !here {
            log.refuse(admitted.header());
            if full && self.may_start_job(turn) {
                self.start_job(turn, id);
            }
            return Some(AppendOutcome::Refused(no_room(room), -1));
        }
        self.append(turn, id, records, &admitted)
    }

    /// Nothing stands in its way but its producer's sequence.
    fn append(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        records: &Bytes,
        admitted: &ValidatedBatch,
    ) -> Option<AppendOutcome> {
        let replica = self.replicas.get_mut(&id)?;
        let appended = match replica.append(records, admitted, turn.now.wall_ms) {
            Ok(appended) => appended,
            Err(error) => return Some(AppendOutcome::Refused(error, replica.log().start())),
        };
        let until = appended.next_offset;
        let known = appended.frames.is_none() && planted!(turn, AckDuplicateBeforeSync);
        let told = Appended {
            base_offset: appended.base_offset,
            leader_epoch: replica.leader_epoch(),
            next_offset: until,
            log_append_time_ms: appended.log_append_time_ms,
            log_start: replica.log().start(),
            visible: replica.high_watermark() >= until || known,
            fresh: appended.frames.is_some(),
        };
        match appended.frames {
            Some(frames) => {
                let change = Change::Batches(replica.log().position());
                self.unreplicated.appended(id, records.len());
                self.stage(id, frames, change);
            }
            None => turn.out.notes.push(Note::DuplicateSequence),
        }
        self.try_folder(turn, id);
        Some(AppendOutcome::Appended(told))
    }

    /// If a log's files cannot be written, that shows while its tail can still be carried.
    pub(super) fn try_folder(&mut self, turn: &mut Turn, id: PartitionId) {
        let Some(log) = self
            .replicas
            .log(&id)
            .filter(|it| self.journal.is_much_to_carry(it.tail_bytes()))
        else {
            return;
        };
        let every_ms = match self.journal.is_much_to_carry(log.tail_bytes() / 2) {
            true => LARGE_TRIED_EVERY_MS,
            false => TRIED_EVERY_MS,
        };
        let tried_at = log.written_behind_at();
        let untried = tried_at.plus_millis(every_ms) <= turn.now.mono || tried_at == Instant(0);
        if untried && self.may_start_job(turn) {
            self.start_job(turn, id);
        }
    }

    /// A batch of so many bytes is to wait: the ring grows or is freed soon. A full disk, and a batch that no ring
    /// would hold, are told at once.
    pub fn must_wait(&self, config: &Config, bytes: usize, large: bool) -> bool {
        let waits = !self.has_space_for(bytes, large) || (large && self.has_enough_staged());
        (waits && bytes as u64 <= config.batch_bytes_max() && !self.disk_full)
            || self
                .unreplicated
                .is_too_much(config, self.journal.carried_bytes_max())
    }

    /// Append what a ledger has decided, as a client's batch would be: it takes nothing of the journal's reserve.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE if there is no room for it, or NOT_COORDINATOR; nothing is appended.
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
        let lacks_replicas = self.replica(id).is_some_and(Replica::is_under_min_isr);
        if !fits || lacks_replicas || self.is_too_much_to_carry(turn, id, bytes) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.append_own(turn, id, batches, false)
            .or(Err(ErrorCode::NotCoordinator))?;
        self.try_folder(turn, id);
        Ok(())
    }

    /// A batch of this producer was refused before its partition was led here. Its later batches may be on their way,
    /// so even an only replica does not take one of them on trust at once.
    pub fn record_misdirected(&mut self, turn: &Turn, producer_id: Option<i64>) {
        self.misdirected
            .extend(producer_id.filter(|_| !turn.config.is_alone()));
        if self.misdirected.len() > PRODUCERS_MAX {
            self.misdirected.pop_first();
        }
    }

    /// [`Storage::record_misdirected`] for a batch that has just arrived, if this broker does not lead its partition.
    pub fn record_if_misdirected(&mut self, turn: &Turn, id: PartitionId, records: &Bytes) {
        if self.replica(id).is_none_or(|it| it.leader_epoch() < 0) {
            self.record_misdirected(turn, producer_of(records));
        }
    }

    /// Nobody has looked into this batch in time: it is refused, and its producer may send it again.
    pub fn refuse(&mut self, id: PartitionId, records: &Bytes) {
        if let (Some(replica), Ok(head)) = (self.replicas.get_mut(&id), parse_header(records)) {
            replica.log_mut().refuse(&head);
        }
    }

    /// There is room in the journal for a batch of so many bytes, of a connection that asks for much if `large`.
    pub fn has_space_for(&self, bytes: usize, large: bool) -> bool {
        self.journal.has_room_for(bytes, large)
    }

    /// So much is on its way into the journal that more would only keep others waiting.
    pub fn has_enough_staged(&self) -> bool {
        self.journal.has_enough_staged()
    }

    /// Bytes that the journal has room for of what an administrator asks for, if it takes anything of that; more
    /// where it `frees_room`.
    pub fn admin_space(&self, frees_room: bool) -> Option<u64> {
        self.journal.admin_room(frees_room)
    }
}

/// Why nothing that is appended here now would be committed.
fn cannot_commit(replica: &Replica) -> Option<AppendError> {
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

/// Every client sends again after this code, and knows that nothing was appended.
fn send_again() -> AppendError {
    let text = "the producer's batch before this one is not known here: send again";
    AppendError::of_request(ErrorCode::NotEnoughReplicas, text)
}

fn no_room(room: bool) -> AppendError {
    let text = match room {
        true => "the partition's files cannot be written",
        false => "the disk is full or the journal has no room",
    };
    AppendError::of_request(ErrorCode::KafkaStorageError, text)
}
