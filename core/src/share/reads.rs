//! Reads a queue's records and looks up its start, by requests to its own shard.

use super::batches::Acquisition;
use super::hosted::{QueueKey, State};
use super::pending::{Part, Phase, fetch_of};
use super::queue::{Plan, Queue};
use super::{FIRST_READ_TOKEN, PendingId, Queues, Read};
use crate::api::{PartitionFetch, PartitionFetched, PartitionOffset, PartitionOffsetQuery};
use crate::contract::{
    Internal, PartitionRequest, PartitionResult, ShardMessage, ShardParts, ShardRequest,
    ShardResponse,
};
use crate::error_code::ErrorCode;
use crate::ids::ConnId;
use crate::image::share_config::OffsetReset;
use crate::partition::Replica;
use crate::turn::Turn;

/// The timestamps of ListOffsets that name the ends of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// Lookups belong to no client, and take their turns among the connections under this id.
const NO_CONNECTION: ConnId = ConnId(u32::MAX as u64);

fn one_part(key: &QueueKey, request: PartitionRequest) -> ShardParts {
    ShardParts {
        parts: vec![(0, key.id, request)],
        max_bytes: usize::MAX,
        interest: None,
        is_read_committed: false,
    }
}

impl Queues {
    fn ask(&mut self, turn: &mut Turn, read: Read, conn: ConnId, ask: ShardRequest) {
        let (token, metadata) = (FIRST_READ_TOKEN + self.next_number(), turn.image.offset());
        self.reads.insert(token, read);
        turn.send_to_shard(
            turn.config.shard,
            ShardMessage::Ask {
                token,
                conn,
                metadata,
                ask,
            },
        );
    }

    pub(super) fn start_read(
        &mut self,
        turn: &mut Turn,
        key: &QueueKey,
        id: PendingId,
        plan: Plan,
        replica: &Replica,
    ) {
        let pending = fetch_of(&mut self.pending, id);
        let Some((hosted, (worker, fetch))) = self.all.get(key).zip(pending) else {
            return;
        };
        let wanted = PartitionFetch {
            index: key.id.index as i32,
            fetch_offset: plan.offsets.start,
            max_bytes: fetch.budget.bytes.try_into().unwrap_or(i32::MAX),
            ..Default::default()
        };
        let parts = ShardParts {
            is_read_committed: hosted.config.is_read_committed,
            ..one_part(key, PartitionRequest::Fetch(wanted))
        };
        let request = Internal::ReadUntil(parts, plan.offsets.end).into();
        let read = Read {
            key: key.clone(),
            generation: hosted.generation,
            plan: Some(plan),
            end: hosted.visible_end(replica),
        };
        let conn = worker.conn;
        self.ask(turn, read, conn, request);
    }

    /// Looks up where a new queue begins.
    pub(super) fn start_lookup(
        &mut self,
        turn: &mut Turn,
        key: &QueueKey,
        reset: OffsetReset,
        replica: &Replica,
    ) {
        let query = PartitionOffsetQuery {
            index: key.id.index as i32,
            current_leader_epoch: -1,
            timestamp: match reset {
                OffsetReset::Latest => LATEST,
                OffsetReset::Earliest => EARLIEST,
                OffsetReset::ByDuration(ms) => turn.now.wall_ms.saturating_sub(ms).max(0),
            },
        };
        let read = Read {
            key: key.clone(),
            generation: self.all.get(key).map_or(0, |it| it.generation),
            plan: None,
            end: replica.high_watermark(),
        };
        self.ask(
            turn,
            read,
            NO_CONNECTION,
            one_part(key, PartitionRequest::Offset(query)).into(),
        );
    }

    /// Takes the result of a request to this shard.
    pub fn read_done(&mut self, turn: &mut Turn, token: u64, response: ShardResponse) {
        self.begin(turn);
        let is_current = |read: &Read| {
            self.all
                .get(&read.key)
                .is_some_and(|it| it.generation == read.generation)
        };
        let Some(Read { key, plan, end, .. }) = self.reads.remove(&token).filter(is_current) else {
            return;
        };
        let ShardResponse::Partitions(results) = response else {
            return;
        };
        match (plan, &results[..]) {
            (Some(plan), [(_, PartitionResult::Fetched(it))]) => {
                self.records_read(turn, &key, &plan, end, it)
            }
            (None, [(_, PartitionResult::Offset(it))]) => self.start_found(&key, end, it),
            _ => {}
        }
        self.touched.insert(key);
    }

    fn start_found(&mut self, key: &QueueKey, end: i64, found: &PartitionOffset) {
        let state = match (found.error, found.offset) {
            // No record is that recent.
            (ErrorCode::None, ..0) => State::Ready(Queue::new(end)),
            (ErrorCode::None, offset) => State::Ready(Queue::new(offset)),
            // A new leader may not know its high watermark yet. The next check starts over.
            _ => State::Loading,
        };
        self.all
            .get_mut(key)
            .into_iter()
            .for_each(|it| it.state = state.clone());
    }

    fn records_read(
        &mut self,
        turn: &mut Turn,
        key: &QueueKey,
        plan: &Plan,
        visible_end: i64,
        read: &PartitionFetched,
    ) {
        let is_full = self.is_full();
        let Some((id, hosted)) = self
            .all
            .get_mut(key)
            .and_then(|it| Some((it.reader.take()?, it)))
        else {
            return;
        };
        let Some((_, fetch)) = fetch_of(&mut self.pending, id) else {
            return;
        };
        if fetch.phase != Phase::Reading {
            return;
        }
        self.runnable.push_back(id);
        match read.error {
            ErrorCode::OffsetOutOfRange if fetch.budget.takes_dead_letters => {}
            ErrorCode::None if read.bytes() == 0 => {
                hosted.exhausted = Some((plan.offsets.start, visible_end))
            }
            ErrorCode::None => {}
            // Retention has overtaken the read. The queue finishes the deleted offsets, and wakes the fetch again.
            ErrorCode::OffsetOutOfRange => return self.leave(id, key.clone(), ErrorCode::None),
            // An unreadable record is never skipped.
            error => return self.leave(id, key.clone(), error),
        }
        let (config, had_records) = (&hosted.limits(is_full), fetch.budget.has_records);
        let Some(queue) = hosted.queue_mut() else {
            return;
        };
        let acquisition = Acquisition {
            queue,
            budget: &mut fetch.budget,
            plan,
            fetch: id,
            config,
            knobs: turn.knobs(),
        };
        let (delivery, from) = acquisition.run(read);
        fetch.from = from.unwrap_or(i64::MAX);
        if !delivery.acquired.is_empty() {
            let part = Part {
                id: key.id,
                is_unsaved: true,
                delivery,
                ..Part::default()
            };
            self.add_part(id, key.clone(), part);
            if !had_records {
                self.restart_timeout(id);
            }
        }
    }
}
