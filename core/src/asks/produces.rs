//! Batches that come: compressed ones are looked into by a CPU job first ([`super::intake`]), and what is
//! appended is answered once it can be seen.

use std::collections::BTreeSet;

use super::ask::Batch;
use super::intake::{given_up, Arrival};
use super::Asks;
use crate::api::{PartitionProduced, RecordError};
use crate::batch::{parse_header, ATTRIBUTE_COMPRESSION};
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, PartitionId, WorkId};
use crate::log::{admit_checked, is_compressed, AppendError};
use crate::partition::{Replica, Watermark};
use crate::storage::Appending;
use crate::turn::Turn;
use crate::work::{WorkJob, WorkRequest, WorkResult};

/// Of a batch with lz4 no more than four times its size may come out: for M230.
fn grow_fourfold_at_most(job: &mut WorkJob) {
    const LZ4: i16 = 3;
    let WorkRequest::CheckBatch {
        head,
        records,
        plain_max,
        ..
    } = &mut job.request
    else {
        return;
    };
    if head.attributes & ATTRIBUTE_COMPRESSION == LZ4 {
        *plain_max = (records.len() as u64 * 4).max(1 << 10);
    }
}

impl Asks {
    /// A batch has come for this partition. It is given back if its turn has come already; behind one that is
    /// being looked into it waits.
    pub fn take_in(
        &mut self,
        turn: &mut Turn,
        mut batch: Batch,
        replica: &Replica,
    ) -> Option<Batch> {
        let mut to_check = None;
        let anew = replica.log().recompression(&batch.records);
        if is_compressed(&batch.records) || anew.is_some() {
            match replica.log().inspect(&batch.records) {
                Ok(head) => {
                    let bounds = replica.log().record_rules(&head, turn.now.wall_ms);
                    to_check = Some((head, bounds, anew));
                }
                Err(error) => batch.admitted = Some(Err(error)),
            }
        }
        if to_check.is_none()
            && (!self.intake.holds(batch.id) || planted!(turn, PlainBatchOvertakesCompressed))
        {
            return Some(batch);
        }
        let row = self.rows.get(&batch.ask);
        let hurried = row.is_some_and(|row| row.hurried);
        let of = (row.map_or(ConnId(0), |row| row.conn), turn.now.mono);
        let arrival = Arrival::new(batch, to_check, hurried, of);
        self.intake.push(arrival);
        self.start_checks(turn);
        None
    }

    /// Look into the next compressed batches.
    pub fn start_checks(&mut self, turn: &mut Turn) {
        let limits = &turn.config.limits;
        self.intake.start(limits, &mut self.next_work, turn.out);
        if planted!(turn, RefuseWellCompressedLz4) {
            turn.out.work.iter_mut().for_each(grow_fourfold_at_most);
        }
    }

    /// A job has looked into a compressed batch: batches of this partition may go on. True if it was a heavy job.
    pub fn batch_checked(
        &mut self,
        turn: &Turn,
        id: WorkId,
        result: WorkResult,
    ) -> Option<(PartitionId, bool)> {
        self.intake.checked(id, |batch, head, bounds| match result {
            WorkResult::Checked(checked) => Some(admit_checked(head, &checked, bounds)),
            WorkResult::Recompressed(checked, anew) => {
                // What it has grown by is in no pool. Beyond a pool's worth its producer is to send it again.
                let grown = anew.len().saturating_sub(batch.records.len()) as u64;
                let most = turn
                    .image
                    .topic_of(batch.id)
                    .map_or(i64::MAX, |it| it.effective().max_message_bytes);
                if anew.len() as i64 > most {
                    let text =
                        "in the topic's compression the batch is larger than max.message.bytes";
                    return Some(Err(AppendError::of_request(
                        ErrorCode::MessageTooLarge,
                        text,
                    )));
                }
                if grown > 0 && self.grown > turn.config.limits.produce_bytes {
                    return Some(Err(given_up()));
                }
                self.rows.get_mut(&batch.ask)?.grown += grown;
                self.grown += grown;
                batch.records = anew;
                Some(admit_checked(
                    parse_header(&batch.records).unwrap_or(head),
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
    pub fn give_up(&mut self, ask: u64, all: bool) -> Vec<Batch> {
        self.intake.give_up(ask, all)
    }

    /// Asks whose batches of this partition wait for heavy jobs, and others' behind them have waited too long for
    /// that: 12 KB keep a job busy for a second. After a heavy job those of all partitions, as its own may come to
    /// its turn a minute later.
    pub fn blocking_others(&self, turn: &Turn, (id, heavy): (PartitionId, bool)) -> BTreeSet<u64> {
        let most_ms = turn.config.limits.pressed_stall_ms;
        let since = turn.now.mono.minus_millis(most_ms);
        let others = self.intake.heavy().filter(|_| heavy);
        let of = |id| self.intake.blocking_others(id, since);
        others.chain([id]).flat_map(of).collect()
    }

    /// The next batch of the partition that nothing holds up any more.
    pub fn next_batch(&mut self, id: PartitionId) -> Option<Batch> {
        self.intake.pop(id)
    }

    /// What became of a batch: it is answered once it can be seen.
    pub fn produced(&mut self, turn: &mut Turn, batch: &Batch, appending: Appending) {
        let (id, at) = (batch.id, (batch.ask, batch.slot));
        let appended = match appending {
            Appending::Appended(appended) => appended,
            Appending::Refused(error, log_start) => {
                return self.refused(turn, batch, error, log_start);
            }
        };
        if appended.fresh {
            let bytes = batch.records.len() as u64;
            self.interests.appended(id, bytes);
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
        let offset = match planted!(turn, AckAtFirstOffset) {
            true => appended.base_offset,
            false => appended.next_offset,
        };
        let epoch = appended.leader_epoch;
        self.waits.park(id, Watermark { epoch, offset }, (at, part));
    }

    /// A ledger has appended so many bytes: fetches may wait for them.
    pub fn appended(&mut self, id: PartitionId, bytes: usize) {
        self.interests.appended(id, bytes as u64);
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
        self.done(turn, (batch.ask, batch.slot), part);
    }
}
