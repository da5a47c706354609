//! Appends the batches of a mirror to a mirror topic's log, as far as the journal has space.

use super::append::{cannot_commit, check_size, no_space, unwritable};
use super::journal::Change;
use super::{AppendOutcome, Appended, Storage};
use crate::batch::MirrorAppend;
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::log::{AppendError, MirroredBatch, mirrored_batches};
use crate::partition::Replica;
use crate::turn::Turn;

/// Checks that this leader may continue its log with the append.
fn check_append(turn: &Turn, replica: &Replica, append: MirrorAppend) -> Result<(), AppendError> {
    let log = replica.log();
    let is_mirror = turn.image.is_mirror(log.id()) || planted!(turn, PromotedTopicTakesAppends);
    let is_at_end = append.expected_end == log.end() || planted!(turn, ExpectedEndIgnored);
    let (code, text) = match cannot_commit(replica) {
        Some(error) => return Err(error),
        None if append.topic != log.id().topic => {
            (ErrorCode::UnknownTopicId, "the topic has another id")
        }
        None if !is_mirror => (ErrorCode::PolicyViolation, "the topic is no mirror"),
        None if !is_at_end => (ErrorCode::OffsetOutOfRange, "the log ends elsewhere"),
        None => return Ok(()),
    };
    Err(AppendError::of_request(code, text))
}

impl Storage {
    /// [`Storage::produce`] for a mirror's append. Every prefix of its batches is a valid copy, so the outcome has the
    /// end that the log has reached, as its base offset.
    pub(crate) fn append_mirrored(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        append: MirrorAppend,
        records: &[u8],
    ) -> Option<AppendOutcome> {
        let bytes_max = turn.config.batch_bytes_max();
        let before = self.replica(id)?.log().end();
        let outcome = check_append(turn, self.replica(id)?, append)
            .and_then(|()| mirrored_batches(append, records, bytes_max, turn.now.wall_ms))
            .and_then(|all| {
                all.iter()
                    .try_for_each(|it| self.take_mirrored(turn, id, it))
            });
        self.probe_directory(turn, id);
        let replica = self.replica(id)?;
        let end = replica.log().end();
        Some(match outcome {
            Err(error) if end == before => AppendOutcome::Refused(error, -1),
            _ => AppendOutcome::Appended(Appended {
                base_offset: end,
                leader_epoch: replica.leader_epoch(),
                next_offset: end,
                log_append_time_ms: -1,
                log_start: replica.start(),
                visible: replica.high_watermark() >= end,
                fresh: end > before,
            }),
        })
    }

    fn take_mirrored(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        batch: &MirroredBatch,
    ) -> Result<(), AppendError> {
        let has_space = self.has_space_for(batch.size(), false);
        if self.is_too_much_to_carry(turn, id, batch.size()) {
            if self.write_behind.may_start_job(turn) {
                self.start_job(turn, id);
            }
            return Err(unwritable());
        }
        let replica = self.replicas.get_mut(&id).ok_or_else(unwritable)?;
        check_size(turn, replica.log(), batch.size())?;
        if !has_space {
            return Err(no_space());
        }
        let frames = replica.append_mirrored(batch, turn.now.wall_ms)?;
        let change = Change::Batches(replica.log().position());
        if replica.leads_others() {
            self.backlog.appended(id, batch.size());
        }
        self.stage(id, frames, change);
        Ok(())
    }
}
