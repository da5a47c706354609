//! Takes a produced batch through validation, and responds once the high watermark has passed it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::validation::{QueuedBatch, ToCheck, shed_error};
use crate::api::{PartitionProduced, RecordError};
use crate::batch::{is_compressed, is_mirror_append, parse_header};
use crate::contract::{PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, PartId, PartitionId, WorkId};
use crate::log::{AppendError, validate_checked};
use crate::partition::{Replica, Watermark};
use crate::requests::Requests;
use crate::requests::pending::Batch;
use crate::storage::{AppendOutcome, Storage};
use crate::turn::Turn;
use crate::work::WorkResult;

impl Requests {
    /// Returns the batch if it can be appended now. A compressed batch is queued for validation, and later batches of
    /// its partition queue behind it.
    pub fn receive_batch(
        &mut self,
        turn: &mut Turn,
        mut batch: Batch,
        replica: &Replica,
    ) -> Option<Batch> {
        if is_mirror_append(&batch.records) {
            return Some(batch);
        }
        let mut to_check = None;
        let recompressed = replica.log().recompression(&batch.records);
        if is_compressed(&batch.records) || recompressed.is_some() {
            match replica.log().validate_header(&batch.records) {
                Ok(header) => {
                    let bounds = replica.log().record_rules(&header, turn.now.wall_ms);
                    to_check = Some(ToCheck {
                        header,
                        bounds,
                        recompressed,
                    });
                }
                Err(error) => batch.admitted = Some(Err(error)),
            }
        }
        if to_check.is_none()
            && (!self.validator.holds(batch.id) || planted!(turn, PlainBatchOvertakesCompressed))
        {
            return Some(batch);
        }
        let pending = self.pending.get(&batch.at.request);
        let is_shed = pending.is_some_and(|pending| pending.is_shed);
        let conn = pending.map_or(ConnId(0), |pending| pending.conn);
        let queued = QueuedBatch::new(batch, to_check, is_shed, conn, turn.now.mono);
        self.validator.push(queued);
        self.start_checks(turn);
        None
    }

    /// Starts the validation jobs that have a free slot.
    pub fn start_checks(&mut self, turn: &mut Turn) {
        let limits = &turn.config.limits;
        self.validator.start(limits, &mut self.next_work, turn.out);
        if planted!(turn, RefuseWellCompressedLz4) {
            turn.out
                .work
                .iter_mut()
                .for_each(super::planted::grow_fourfold_at_most);
        }
    }

    /// Applies the result of a validation job. Returns the batch's partition, and whether the job was heavy.
    pub fn batch_checked(
        &mut self,
        turn: &Turn,
        id: WorkId,
        result: WorkResult,
    ) -> Option<(PartitionId, bool)> {
        self.validator
            .checked(id, |batch, header, bounds| match result {
                WorkResult::Checked(checked) => Some(validate_checked(header, &checked, bounds)),
                WorkResult::Recompressed(checked, recompressed) => {
                    // No pool counts the growth from recompression. Beyond one pool's worth, the producer must retry.
                    let grown = recompressed.len().saturating_sub(batch.records.len()) as u64;
                    let most = turn
                        .image
                        .topic_of(batch.id)
                        .map_or(i64::MAX, |it| it.effective().max_message_bytes);
                    if recompressed.len() as i64 > most {
                        let text =
                            "in the topic's compression the batch is larger than max.message.bytes";
                        return Some(Err(AppendError::of_request(
                            ErrorCode::MessageTooLarge,
                            text,
                        )));
                    }
                    if grown > 0 && self.grown > turn.config.limits.produce_bytes {
                        return Some(Err(shed_error()));
                    }
                    self.pending.get_mut(&batch.at.request)?.grown += grown;
                    self.grown += grown;
                    batch.records = recompressed;
                    Some(validate_checked(
                        parse_header(&batch.records).unwrap_or(header),
                        &checked,
                        bounds,
                    ))
                }
                WorkResult::TooLarge => None,
                WorkResult::Malformed(text) => {
                    Some(Err(AppendError::of_log(ErrorCode::InvalidRecord, text)))
                }
                _ => {
                    let text = "the records cannot be decompressed with the batch's codec";
                    Some(Err(AppendError::of_log(ErrorCode::InvalidRecord, text)))
                }
            })
    }

    /// Removes the request's batches that wait for a heavy job, or for any job if `all`. The caller refuses them.
    pub fn shed_batches(&mut self, request: u64, all: bool) -> Vec<Batch> {
        self.validator.shed_batches(request, all)
    }

    /// The requests whose heavy batches have blocked another connection's batch for too long: 12 KB can keep a job busy
    /// for a second. After a heavy job this covers all partitions, as a partition's next job may be a minute away.
    pub fn blocking_others(&self, turn: &Turn, id: PartitionId, heavy: bool) -> BTreeSet<u64> {
        let most_ms = turn.config.limits.pressed_stall_ms;
        let since = turn.now.mono.minus_millis(most_ms);
        let others = self.validator.heavy().filter(|_| heavy);
        let of = |id| self.validator.blocking_others(id, since);
        others.chain([id]).flat_map(of).collect()
    }

    /// The partition's next batch that has finished validation.
    pub fn next_batch(&mut self, id: PartitionId) -> Option<Batch> {
        self.validator.pop(id)
    }

    /// Responds with the result of [`Storage::produce`], once the batch is committed.
    pub fn produced(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        batch: &Batch,
        outcome: Option<AppendOutcome>,
    ) {
        let Batch { id, at, .. } = *batch;
        let appended = match outcome {
            Some(AppendOutcome::Appended(appended)) => appended,
            Some(AppendOutcome::Refused(error, log_start)) => {
                return self.refused(turn, batch, error, log_start);
            }
            None => return self.unknown(turn, at, id, &PartitionRequest::Produce(Bytes::new())),
        };
        // The retries of a batch that cannot commit would fill the pool again.
        if !appended.fresh && !appended.visible && storage.is_under_min_isr(id) {
            return self.time_out_uncommitted(turn, at, id);
        }
        if appended.fresh {
            self.appended(id, batch.records.len());
        }
        let part = PartitionResult::Produced(PartitionProduced {
            leader: None,
            index: id.index as i32,
            error: ErrorCode::None,
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start,
            record_errors: Vec::new(),
            error_message: None,
        });
        if appended.visible {
            return self.done(turn, at, part);
        }
        // A duplicate of an uncommitted batch waits with the original.
        let offset =
            planted!(turn, AckAtFirstOffset => appended.base_offset, else appended.next_offset);
        let epoch = appended.leader_epoch;
        self.commit_waiters
            .park(id, Watermark { epoch, offset }, (at, part));
    }

    /// Makes [`Requests::time_out_shed`] look again, because a partition may have fallen below its min ISR.
    pub fn recheck_shed(&mut self) {
        self.must_check_shed = true;
    }

    /// Times out the batches of shed requests that wait for a partition below its min ISR. That wait has no bound, and
    /// their requests hold memory that other partitions need.
    pub fn time_out_shed(
        &mut self,
        turn: &mut Turn,
        is_under_min_isr: impl Fn(PartitionId) -> bool,
    ) {
        if !std::mem::take(&mut self.must_check_shed) {
            return;
        }
        for id in Vec::from_iter(
            self.commit_waiters
                .partitions()
                .filter(|it| is_under_min_isr(*it)),
        ) {
            let shed = self.commit_waiters.withdraw(id, |(at, result)| {
                matches!(result, PartitionResult::Produced(_))
                    && self.pending.get(&at.request).is_some_and(|it| it.is_shed)
            });
            for (at, _) in shed {
                self.time_out_uncommitted(turn, at, id);
            }
        }
    }

    /// Responds for a batch that is in the log of a partition below its min ISR. The error leaves its outcome open.
    fn time_out_uncommitted(&mut self, turn: &mut Turn, at: PartId, id: PartitionId) {
        let text = "the batch is appended, but fewer replicas are in sync than min.insync.replicas";
        let result = PartitionRequest::Produce(Default::default()).failed(
            id.index as i32,
            ErrorCode::RequestTimedOut,
            Some(text),
        );
        self.done(turn, at, result);
    }

    /// Counts appended bytes towards the fetches that wait for them.
    pub fn appended(&mut self, id: PartitionId, bytes: usize) {
        self.notify_sessions(id);
        self.fetch_waiters.appended(id, bytes as u64);
    }

    /// Responds with an error. An error from the log carries the log start, as in Kafka.
    pub fn refused(&mut self, turn: &mut Turn, batch: &Batch, error: AppendError, log_start: i64) {
        let records = error.records.into_iter();
        let part = PartitionResult::Produced(PartitionProduced {
            leader: None,
            index: batch.id.index as i32,
            error: error.code,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: if error.by_log { log_start } else { -1 },
            record_errors: records
                .map(|(index, text)| RecordError {
                    index,
                    message: Some(text),
                })
                .collect(),
            error_message: Some(error.text.into_owned()),
        });
        self.done(turn, batch.at, part);
    }
}
