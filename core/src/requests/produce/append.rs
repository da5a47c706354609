//! Batches that come: compressed ones are looked into by a CPU job first ([`super::validation`]), and what is
//! appended is answered once it can be seen.

use std::collections::BTreeSet;

use super::validation::{shed_error, QueuedBatch, ToCheck};
use crate::api::{PartitionProduced, RecordError};
use crate::batch::parse_header;
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, PartitionId, WorkId};
use crate::log::{admit_checked, is_compressed, AppendError};
use crate::partition::{Replica, Watermark};
use crate::requests::pending::Batch;
use crate::requests::Requests;
use crate::storage::Appending;
use crate::turn::Turn;
use crate::work::WorkResult;

impl Requests {
    /// A batch has come for this partition. It is given back if its turn has come already; behind one that is
    /// being looked into it waits.
    pub fn receive_batch(
        &mut self,
        turn: &mut Turn,
        mut batch: Batch,
        replica: &Replica,
    ) -> Option<Batch> {
        let mut to_check = None;
        let recompressed = replica.log().recompression(&batch.records);
        if is_compressed(&batch.records) || recompressed.is_some() {
            match replica.log().inspect(&batch.records) {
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

    /// Look into the next compressed batches.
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

    /// A job has looked into a compressed batch: batches of this partition may go on. True if it was a heavy job.
    pub fn batch_checked(
        &mut self,
        turn: &Turn,
        id: WorkId,
        result: WorkResult,
    ) -> Option<(PartitionId, bool)> {
        self.validator
            .checked(id, |batch, header, bounds| match result {
                WorkResult::Checked(checked) => Some(admit_checked(header, &checked, bounds)),
                WorkResult::Recompressed(checked, recompressed) => {
                    // What it has grown by is in no pool. Beyond a pool's worth its producer is to send it again.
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
                    Some(admit_checked(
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
                    let text = "the records are not what their compression says";
                    Some(Err(AppendError::of_log(ErrorCode::InvalidRecord, text)))
                }
            })
    }

    /// Batches of this ask that wait for a job, or for a heavy one unless `all`: they are to be refused, so
    /// that others need not wait behind them.
    pub fn shed_batches(&mut self, request: u64, all: bool) -> Vec<Batch> {
        self.validator.shed_batches(request, all)
    }

    /// Asks whose batches of this partition wait for heavy jobs, and others' behind them have waited too long for
    /// that: 12 KB keep a job busy for a second. After a heavy job those of all partitions, as its own may come to
    /// its turn a minute later.
    pub fn blocking_others(&self, turn: &Turn, id: PartitionId, heavy: bool) -> BTreeSet<u64> {
        let most_ms = turn.config.limits.pressed_stall_ms;
        let since = turn.now.mono.minus_millis(most_ms);
        let others = self.validator.heavy().filter(|_| heavy);
        let of = |id| self.validator.blocking_others(id, since);
        others.chain([id]).flat_map(of).collect()
    }

    /// The next batch of the partition that nothing holds up any more.
    pub fn next_batch(&mut self, id: PartitionId) -> Option<Batch> {
        self.validator.pop(id)
    }

    /// What became of a batch: it is answered once it can be seen.
    pub fn produced(&mut self, turn: &mut Turn, batch: &Batch, appending: Appending) {
        let (id, at) = (batch.id, batch.at);
        let appended = match appending {
            Appending::Appended(appended) => appended,
            Appending::Refused(error, log_start) => {
                return self.refused(turn, batch, error, log_start);
            }
        };
        if appended.fresh {
            let bytes = batch.records.len() as u64;
            self.fetch_waiters.appended(id, bytes);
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
        // A duplicate of a batch that is not durable yet waits with the original.
        let offset = planted!(
            turn,
            AckAtFirstOffset,
            appended.base_offset,
            appended.next_offset
        );
        let epoch = appended.leader_epoch;
        self.commit_waiters
            .park(id, Watermark { epoch, offset }, (at, part));
    }

    /// A ledger has appended so many bytes: fetches may wait for them.
    pub fn appended(&mut self, id: PartitionId, bytes: usize) {
        self.fetch_waiters.appended(id, bytes as u64);
    }

    /// A batch is not taken. What the log refuses is answered with its start, as Kafka does.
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
