//! A follower takes its leader's answer into its log, as far as the journal has room.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::batch::parse_header;
use crate::contract::peer::{Continuation, LogPosition};
use crate::error_code::ErrorCode;
use crate::storage::Storage;
use crate::turn::Turn;

/// Why an answer is not taken to its end.
pub enum Stall {
    /// It goes on when the journal has room.
    NoRoom,
    /// It is asked for again in a while.
    Later,
    /// The same, and the operator is told this.
    Refused(String),
}

/// What is left of an answer.
#[derive(Clone, Debug)]
pub struct FetchedBatches {
    answer: Continuation,
    batches: VecDeque<(i64, Bytes)>,
}

impl FetchedBatches {
    /// `is_alone`: no other partition's batches came with these. Else they are copied, as a tail that is written behind
    /// late would keep all of the datagram in memory.
    pub fn new(mut answer: Continuation, is_alone: bool) -> FetchedBatches {
        let mut bytes = match &std::mem::take(&mut answer.batches)[..] {
            [one] if is_alone && one.len() >= 16 << 10 => one.clone(),
            pieces => pieces.concat().into(),
        };
        let batches = std::iter::from_fn(|| {
            let head = parse_header(&bytes).ok()?;
            Some((head.base_offset, bytes.split_to(head.size)))
        });
        FetchedBatches {
            answer,
            batches: batches.collect(),
        }
    }

    /// What it answers.
    pub fn position(&self) -> LogPosition {
        self.answer.position
    }

    /// Go on with it.
    pub fn apply(&mut self, turn: &mut Turn, storage: &mut Storage) -> Result<(), Stall> {
        let Continuation {
            position,
            diverging_epoch,
            diverging_end,
            restart_at,
            ..
        } = self.answer;
        let id = position.id;
        if planted!(turn, RepeatedResponseTruncates)
            && storage
                .replica(id)
                .is_some_and(|it| it.log().end() > position.end)
        {
            _ = self.truncate(turn, storage, position.end);
        }
        if planted!(turn, ApplyStaleSnapshot)
            && storage
                .replica(id)
                .is_some_and(|it| restart_at >= 0 && it.log().end() > position.end.max(restart_at))
        {
            self.truncate(turn, storage, restart_at)?;
        }
        let log = storage
            .replica(id)
            .map(|it| it.log())
            .filter(|it| it.end() == position.end)
            .ok_or(Stall::Later)?;
        let kept = log.committed_end();
        if diverging_end >= 0 {
            if kept == log.end() {
                return Err(Stall::Refused(format!(
                    "it has committed up to {kept}, and its leader's log ends at {diverging_end}"
                )));
            }
            let shared = log.shared_end(diverging_epoch, diverging_end);
            let to = if planted!(turn, TruncateToHighWatermark) {
                kept
            } else {
                shared
            };
            return self.truncate(turn, storage, to.max(kept));
        }
        if restart_at >= 0 {
            // What is cut off may have been written behind before a crash: only the tail shows those files to be copies.
            if kept < log.end() && storage.must_look_first(id) {
                if log.is_idle() {
                    storage.look_for_strays(turn, id, false);
                }
                return Err(Stall::Later);
            }
            // The leader's log may start within a batch.
            let start = self
                .batches
                .front()
                .map_or(restart_at, |(base, _)| restart_at.min(*base));
            match start > kept {
                true => storage
                    .restart_at(turn, id, start)
                    .map_err(|code| refusal(code, Stall::NoRoom))?,
                false => self.truncate(turn, storage, kept)?,
            }
            self.batches.retain(|(base, _)| *base >= kept);
            (self.answer.restart_at, self.answer.position.end) = (-1, start.max(kept));
        } else if self.batches.is_empty() && !planted!(turn, RefetchUnreadableAtOnce) {
            return Err(Stall::Later);
        }
        self.append(turn, storage)
    }

    fn append(&mut self, turn: &mut Turn, storage: &mut Storage) -> Result<(), Stall> {
        let id = self.answer.position.id;
        while let Some((base, batch)) = self.batches.front() {
            if !storage.has_space_for(batch.len(), false) {
                let fits = batch.len() as u64 <= 2 * turn.config.batch_bytes_max();
                return Err(if fits {
                    Stall::NoRoom
                } else {
                    Stall::Refused("a batch is larger than the journal can hold".into())
                });
            }
            let end = &mut self.answer.position.end;
            storage
                .append_replicated(turn, id, *end, batch)
                .map_err(|code| refusal(code, Stall::Later))?;
            *end = storage.replica(id).map_or(0, |it| it.log().end());
            let ages = &self.answer.ages;
            if let Some(age) = ages.get(ages.partition_point(|it| it.end <= *base)) {
                storage.backdate(turn, id, age.age_ms);
            }
            self.batches.pop_front();
            storage.try_folder(turn, id);
        }
        Ok(())
    }

    fn truncate(&self, turn: &Turn, storage: &mut Storage, offset: i64) -> Result<(), Stall> {
        if !storage.has_space_to_truncate() {
            return Err(Stall::NoRoom);
        }
        let cut = storage.truncate(turn, self.answer.position.id, offset);
        cut.map_err(|it| {
            Stall::Refused(format!(
                "it has committed up to {}, and is to be cut at {offset}",
                it.0
            ))
        })
    }
}

/// Storage tells the operator of its own troubles.
fn refusal(code: ErrorCode, of_storage: Stall) -> Stall {
    match code {
        ErrorCode::KafkaStorageError => of_storage,
        _ => Stall::Refused(format!(
            "what its leader sends is refused with {}",
            code.name()
        )),
    }
}
