//! Applies a leader's fetch response to a follower's log, as far as the journal has space. The response may truncate
//! the log or restart it before its batches are appended.

use std::collections::VecDeque;

use bytes::Bytes;

use super::planted::ends_after;
use crate::batch::parse_header;
use crate::codec::is_copied;
use crate::contract::peer::{Continuation, LogPosition};
use crate::error_code::ErrorCode;
use crate::log::Committed;
use crate::storage::Storage;
use crate::turn::Turn;

/// Why a response was not applied completely.
pub enum Stall {
    /// The journal or the memory has no space. The rest is applied when it has.
    NoSpace,
    /// The follower fetches again after a pause.
    Later,
    /// Like `Later`, with a reason that is logged.
    Refused(String),
}

/// The part of a leader's response that has not been applied yet.
#[derive(Clone, Debug)]
pub struct FetchedBatches {
    response: Continuation,
    batches: VecDeque<(i64, Bytes)>,
}

impl FetchedBatches {
    /// `all_bytes` is the size of all batches in the datagram. A tail that is written behind late must not keep that
    /// whole datagram in memory, so it gets a copy.
    pub fn new(mut response: Continuation, all_bytes: usize) -> FetchedBatches {
        let mut bytes = match &mut std::mem::take(&mut response.batches)[..] {
            [one] if one.len() == all_bytes && one.len() >= 16 << 10 => std::mem::take(one),
            [one] if is_copied(one.len(), all_bytes) => std::mem::take(one),
            pieces => pieces.concat().into(),
        };
        let batches = std::iter::from_fn(|| {
            let header = parse_header(&bytes).ok()?;
            Some((header.base_offset, bytes.split_to(header.size)))
        });
        FetchedBatches {
            response,
            batches: batches.collect(),
        }
    }

    /// The fetch position that the response answers, advanced past the applied batches.
    pub fn position(&self) -> LogPosition {
        self.response.position
    }

    /// Applies as much of the response as possible.
    pub fn apply(&mut self, turn: &mut Turn, storage: &mut Storage) -> Result<(), Stall> {
        let Continuation {
            position,
            diverging_epoch,
            diverging_end,
            restart_at,
            ..
        } = self.response;
        let id = position.id;
        if planted!(turn, RepeatedResponseTruncates)
            && ends_after(storage.replica(id), position.end)
        {
            _ = self.truncate(turn, storage, position.end);
        }
        if planted!(turn, ApplyStaleSnapshot)
            && restart_at >= 0
            && ends_after(storage.replica(id), position.end.max(restart_at))
        {
            self.truncate(turn, storage, restart_at)?;
        }
        let log = storage
            .replica(id)
            .map(|it| it.log())
            .filter(|it| it.end() == position.end)
            .ok_or(Stall::Later)?;
        let committed = log.committed_end();
        if diverging_end >= 0 {
            if committed == log.end() {
                return Err(Stall::Refused(format!(
                    "it has committed up to {committed}, and its leader's log ends at {diverging_end}"
                )));
            }
            let to = log.shared_end(diverging_epoch, diverging_end);
            let to = planted!(turn, TruncateToHighWatermark => committed, else to);
            return self.truncate(turn, storage, to.max(committed));
        }
        if restart_at >= 0 {
            if !storage.may_restart(turn, id) {
                return Err(Stall::Later);
            }
            let below = self.batches.iter().take_while(|(_, it)| {
                parse_header(it).is_ok_and(|it| it.next_offset() <= restart_at)
            });
            let producers = Vec::from_iter(below.map(|(_, it)| it.clone()));
            // The leader's log may start within a batch.
            let start = self
                .batches
                .get(producers.len())
                .map_or(restart_at, |(base, _)| restart_at.min(*base));
            if start > committed {
                storage
                    .restart_with_producers(turn, id, start, &producers)
                    .map_err(|code| refusal(code, Stall::NoSpace))?
            } else {
                self.truncate(turn, storage, committed)?
            }
            self.batches.drain(..producers.len());
            self.batches.retain(|(base, _)| *base >= committed);
            (self.response.restart_at, self.response.position.end) = (-1, start.max(committed));
        } else if self.batches.is_empty() && !planted!(turn, RefetchUnreadableAtOnce) {
            return Err(Stall::Later);
        }
        self.append(turn, storage)
    }

    fn append(&mut self, turn: &mut Turn, storage: &mut Storage) -> Result<(), Stall> {
        let id = self.response.position.id;
        while let Some((base, batch)) = self.batches.front() {
            if storage.write_behind.is_out_of_memory() {
                return Err(Stall::NoSpace);
            }
            if !storage.has_space_to_follow(turn, id, batch) {
                let fits = batch.len() as u64 <= turn.config.replicated_batch_bytes_max();
                return Err(if fits {
                    Stall::NoSpace
                } else {
                    Stall::Refused("a batch is larger than the journal can hold".into())
                });
            }
            let end = &mut self.response.position.end;
            storage
                .append_replicated(turn, id, *end, batch)
                .map_err(|code| refusal(code, Stall::Later))?;
            *end = storage.replica(id).map_or(0, |it| it.log().end());
            let ages = &self.response.ages;
            if let Some(age) = ages.get(ages.partition_point(|it| it.end <= *base)) {
                storage.backdate(turn, id, age.age_ms);
            }
            self.batches.pop_front();
            storage.probe_directory(turn, id);
        }
        Ok(())
    }

    fn truncate(&self, turn: &Turn, storage: &mut Storage, offset: i64) -> Result<(), Stall> {
        if !storage.has_space_to_truncate() {
            return Err(Stall::NoSpace);
        }
        let cut = storage.truncate(turn, self.response.position.id, offset);
        cut.map_err(|Committed(end)| {
            Stall::Refused(format!(
                "it has committed up to {end}, but its leader asks to truncate at {offset}"
            ))
        })
    }
}

/// Storage reports its own failures to the operator, so KAFKA_STORAGE_ERROR becomes `of_storage` without a reason.
fn refusal(code: ErrorCode, of_storage: Stall) -> Stall {
    match code {
        ErrorCode::KafkaStorageError => of_storage,
        _ => Stall::Refused(format!(
            "its leader's batches are refused with {}",
            code.name()
        )),
    }
}
