//! Asks: what shards want of the partitions hosted here, from when it is heard until the last part of it is
//! answered.
//!
//! It never changes a log. What a batch or a log start does to one is decided in `storage/`, and told here;
//! what waits for a high watermark is answered when that is told.
//!
//! - `ask.rs`, `turns.rs` an ask, and what of it waits; `epochs.rs` leader epochs as clients see them
//! - `intake.rs`, `produces.rs` batches on their way into a log
//! - `fetches.rs`, `reading.rs`, `reads.rs` records, from memory or from the disk
//! - `interests.rs` fetches that wait for records
//! - `lookup.rs`, `offsets.rs` ListOffsets
//! - `room.rs` batches that wait for room in the journal

mod ask;
mod describing;
mod epochs;
mod fetches;
mod group_events;
mod intake;
mod interests;
mod lookup;
mod offsets;
mod produces;
mod reading;
mod reads;
mod room;
mod standing;
mod turns;

pub(crate) use ask::{AwaitsMetadata, Batch, CallOf, Stalled};
pub use group_events::tell_group_event;
pub(crate) use intake::given_up;
pub(crate) use lookup::Lookup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ask::AskRow;
use intake::Intake;
use interests::Interests;
use lookup::{Looking, Lookups};
use reading::Reads;
use room::Stalls;
use turns::{bytes_of, Turns, BYTES_IN_TURN};

use crate::batch::NAMED_MAX;
use crate::contract::{Answer, Ask, NeighbourMessage, PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, PartitionId, WorkId};
use crate::partition::{Outcome, Waiters, Watermark};
use crate::turn::Turn;

/// What is asked of the partitions of one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Asks {
    rows: BTreeMap<u64, AskRow>,
    /// Which of them is a shard's call's: it has one at a time.
    of_call: BTreeMap<CallOf, u64>,
    next: u64,
    /// In order of arrival: a sender's metadata never goes back, so its own order is kept. They are few:
    /// clients' pools bound what a shard may ask, and the quorum publishes to all at once.
    awaiting: Vec<AwaitsMetadata>,
    /// What is asked of partitions and has not begun.
    turns: Turns<turns::Queued>,
    waits: Waiters<((u64, u32), PartitionResult)>,
    stalled: Stalls,
    /// What takes little and may use the reserve, in order: it does not wait behind batches. What deletes
    /// something comes first, and waits for nothing else.
    stalled_admin: [VecDeque<Stalled>; 2],
    /// Calls that want something of the ledger there.
    stalled_calls: BTreeSet<CallOf>,
    interests: Interests,
    next_work: u64,
    /// Batches that a lookup looks into.
    looking: BTreeMap<WorkId, Looking>,
    lookups: Lookups,
    /// Compressed batches that are being looked into.
    intake: Intake,
    reads: Reads,
    /// Bytes by which batches of all open asks have grown in another compression.
    grown: u64,
}

impl Asks {
    /// Things are asked of partitions, for this call of a connection: they begin in turn
    /// ([`Asks::next_part`]).
    pub fn begin(
        &mut self,
        (call, conn): (CallOf, ConnId),
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        (max_bytes, interest): (usize, Option<u64>),
    ) {
        let ask = self.next;
        self.next += 1;
        let bytes = parts.iter().map(|(.., what)| bytes_of(what));
        let row = AskRow {
            call,
            conn,
            large: bytes.sum::<usize>() > BYTES_IN_TURN,
            remaining: parts.len(),
            parts: Vec::new(),
            budget: max_bytes,
            served: false,
            interest,
            hurried: false,
            left: false,
            grown: 0,
        };
        self.rows.insert(ask, row);
        self.of_call.insert(call, ask);
        let parts = parts.into_iter();
        let parts = parts.map(|(slot, id, what)| ((ask, slot), id, what));
        self.turns.push(conn, parts);
    }

    /// The next partition of which something is asked.
    pub fn next_part(&mut self) -> Option<((u64, u32), PartitionId, PartitionRequest)> {
        self.turns.pop()
    }

    /// Something is asked that has not begun.
    pub fn has_parts(&self) -> bool {
        !self.turns.is_empty()
    }

    /// One part of an ask is over; the last one sends the answer.
    pub fn done(&mut self, turn: &mut Turn, (ask, slot): (u64, u32), mut part: PartitionResult) {
        let Some(row) = self.rows.get_mut(&ask) else {
            return;
        };
        if let PartitionResult::Produced(part) = &mut part {
            // All of a request's partitions together name no more records than one may.
            let most = NAMED_MAX / (row.remaining + row.parts.len());
            part.record_errors.truncate(most.max(1));
            part.record_errors.shrink_to_fit();
        }
        row.parts.push((slot, part));
        row.remaining -= 1;
        if row.remaining > 0 {
            return;
        }
        let Some(row) = self.rows.remove(&ask) else {
            return;
        };
        self.grown -= row.grown;
        let (to, token) = row.call;
        if !planted!(turn, AnsweredRequestsLeak) {
            self.of_call.remove(&row.call);
        }
        let read = row.interest.map(|enough| {
            let bytes = row.parts.iter().map(|(_, part)| part.counted_bytes());
            (enough, bytes.sum())
        });
        let answer = Answer::Partitions(row.parts);
        turn.tell(to, NeighbourMessage::Answer { token, answer });
        if let Some((enough, bytes)) = read {
            self.has_read(turn, row.call, enough, bytes);
        }
    }

    /// The partition is not hosted here.
    pub fn unknown(
        &mut self,
        turn: &mut Turn,
        at: (u64, u32),
        id: PartitionId,
        what: &PartitionRequest,
    ) {
        let code = turn.not_hosted(id);
        self.done(turn, at, what.failed(id.index as i32, code, None));
    }

    /// An ask waits for metadata that its asker acted on (design.md section 4). Without that a shard that
    /// has not heard of this life's epoch yet would append under none, and one that has not heard of a topic
    /// would deny it.
    pub fn wait_for_metadata(&mut self, awaiting: AwaitsMetadata) {
        self.awaiting.push(awaiting);
    }

    /// Newer metadata is in force: what waited for some is to be asked again.
    pub fn take_awaiting(&mut self) -> Vec<AwaitsMetadata> {
        std::mem::take(&mut self.awaiting)
    }

    /// A fetch that may not have been looked at yet is over: when it is, nobody is to be woken.
    pub fn cancelled(&mut self, call: CallOf) {
        for awaiting in &mut self.awaiting {
            if let Ask::Partitions { interest, .. } = &mut awaiting.ask {
                interest.take_if(|_| awaiting.call == call);
            }
        }
        self.interests.forget(call.0, call.1);
    }

    /// Nobody waits for this call any more, or, unless `all`, it has waited long enough: lookups that have
    /// not begun end. The ask, if there is one.
    pub fn hurry(&mut self, turn: &mut Turn, call: CallOf, all: bool) -> Option<u64> {
        let ask = self.of_call.get(&call).copied()?;
        if let Some(row) = self.rows.get_mut(&ask) {
            row.hurried = true;
            row.left |= all;
        }
        self.drop_lookups(turn, ask, all);
        Some(ask)
    }

    /// Something is to wait for room in the journal: a batch with those of its connection, and anything else
    /// behind what came before.
    pub fn stall(&mut self, what: Stalled) {
        match what {
            Stalled::Batch(batch) => {
                let conn = self.rows.get(&batch.ask).map_or(ConnId(0), |row| row.conn);
                let large = self.is_of_large(&batch);
                self.stalled.push(conn, large, batch);
            }
            what => {
                if let Stalled::Admin(call, _) = &what {
                    self.stalled_calls.insert(*call);
                }
                self.stalled_admin[usize::from(!what.frees_room())].push_back(what);
            }
        }
    }

    /// The batch's connection asks for much, or did, and some of that still waits: its batches keep their order.
    pub fn is_of_large(&self, batch: &Batch) -> bool {
        let row = self.rows.get(&batch.ask);
        row.is_some_and(|row| row.large || self.stalled.holds_large(row.conn))
    }

    /// Others wait already that go before it.
    pub fn is_behind(&self, what: &Stalled) -> bool {
        match what {
            Stalled::Batch(batch) => self.stalled.goes_before(self.is_of_large(batch)),
            Stalled::LogStart(..) | Stalled::Admin(..) => {
                !self.stalled_admin[usize::from(!what.frees_room())].is_empty()
            }
        }
    }

    /// What waits for room, may use the reserve and came first: of what deletes something, and of the rest.
    pub fn first_stalled(&self) -> impl Iterator<Item = &Stalled> {
        self.stalled_admin.iter().filter_map(VecDeque::front)
    }

    /// The first of these goes on.
    pub fn pop_stalled(&mut self, frees_room: bool) -> Option<Stalled> {
        let first = self.stalled_admin[usize::from(!frees_room)].pop_front();
        if let Some(Stalled::Admin(call, _)) = &first {
            self.stalled_calls.remove(call);
        }
        first
    }

    /// Nobody waits for this call any more: what it wants of the ledger goes, if that has not begun.
    pub fn withdraw(&mut self, call: CallOf) -> bool {
        let waits = self.stalled_calls.remove(&call);
        if waits {
            let of_call = |it: &Stalled| matches!(it, Stalled::Admin(of, _) if *of == call);
            let lanes = self.stalled_admin.iter_mut();
            lanes.for_each(|lane| lane.retain(|it| !of_call(it)));
        }
        waits
    }

    /// The next batches that wait for room, of connections that ask for much and of others, and which it is.
    pub fn first_batches(&self) -> impl Iterator<Item = (bool, &Batch)> {
        self.stalled.fronts()
    }

    /// The next of these goes on.
    pub fn pop_batch(&mut self, large: bool) -> Option<Batch> {
        self.stalled.pop(large)
    }

    /// So much of a partition can be seen: who waited for that is answered, and readers are woken if it is
    /// more than before.
    pub fn visible(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark, moved: bool) {
        self.release(turn, id, now, ErrorCode::NotLeaderOrFollower);
        if now.epoch < 0 {
            let waiting = self.interests.of(id);
            self.look_again(turn, waiting);
        } else if moved && !planted!(turn, ParkedFetchNotWoken) {
            let due = self.interests.moved(id);
            self.look_again(turn, due);
        }
    }

    /// Produces whose wait is over are answered; with this code where they may be committed or not.
    fn release(&mut self, turn: &mut Turn, id: PartitionId, now: Watermark, maybe: ErrorCode) {
        while let Some(((at, part), outcome)) = self.waits.release(id, now) {
            let part = match outcome {
                Outcome::Definite => part,
                Outcome::Maybe if planted!(turn, AckAfterEpochEnded) => part,
                Outcome::Maybe => PartitionRequest::Produce(bytes::Bytes::new()).failed(
                    id.index as i32,
                    maybe,
                    None,
                ),
            };
            self.done(turn, at, part);
        }
    }

    /// The partition is gone: whoever waits for it is told.
    pub fn gone(&mut self, turn: &mut Turn, id: PartitionId) {
        self.release(
            turn,
            id,
            Watermark::NONE,
            ErrorCode::UnknownTopicOrPartition,
        );
        if !planted!(turn, RemovalDoesNotWakeFetch) {
            let waiting = self.interests.of(id);
            self.look_again(turn, waiting);
        }
    }

    /// A fetch waits until these partitions have so many bytes for it. What is appended and not to be seen
    /// yet counts towards them: `hidden` tells how much that is.
    pub fn note_interest(
        &mut self,
        turn: &Turn,
        call: CallOf,
        mut ids: Vec<PartitionId>,
        (enough, hidden): (u64, impl Fn(PartitionId) -> u64),
    ) {
        if planted!(turn, FetchIgnoresFirstPartition) && ids.len() > 1 {
            ids.remove(0);
        }
        let hidden = match planted!(turn, InFlightBatchDoesNotWakeFetch) {
            true => 0,
            false => ids.iter().map(|id| hidden(*id)).sum(),
        };
        self.interests.note(call, ids, enough, hidden);
    }

    /// What there was for a fetch is read, and it has been told.
    fn has_read(&mut self, turn: &mut Turn, fetch: CallOf, enough: u64, bytes: u64) {
        if self.interests.read(fetch, enough, bytes) {
            self.look_again(turn, vec![fetch]);
        }
    }

    fn look_again(&mut self, turn: &mut Turn, fetches: Vec<CallOf>) {
        for (shard, token) in fetches {
            self.interests.forget(shard, token);
            let lost = planted!(turn, OtherShardsFetchNotWoken) && shard != turn.config.shard;
            if !lost {
                turn.tell(shard, NeighbourMessage::Wake { token });
            }
        }
    }

    /// Nothing is being worked on.
    pub fn is_idle(&self) -> bool {
        self.rows.is_empty()
    }

    /// Panics if an invariant is broken.
    pub fn check(&self, is_hosted: impl Fn(PartitionId) -> bool) {
        for id in self.waits.partitions() {
            assert!(is_hosted(id), "{id:?}: waits without a log");
        }
        let looking = self.looking.len() + self.reads.lookups();
        assert_eq!(looking, self.lookups.running(), "lookups are miscounted");
        self.intake.check();
    }

    /// What stands in tables that only work in progress fills. Every field is named, so that whoever adds a
    /// table decides whether a row that is left there is one too many.
    pub fn rows(&self) -> [(&'static str, usize); 9] {
        let Asks {
            rows,
            of_call,
            awaiting,
            turns,
            waits,
            stalled,
            stalled_admin,
            stalled_calls,
            interests,
            looking,
            lookups,
            intake,
            reads,
            next: _,
            next_work: _,
            grown: _,
        } = self;
        [
            ("reads", reads.len()),
            ("batches looked into", intake.len() + looking.len()),
            ("lookups", lookups.len()),
            ("asks", awaiting.len() + rows.len() + turns.len()),
            ("numbers of asks", of_call.len()),
            ("waits", waits.count()),
            (
                "stalled calls",
                stalled_admin.iter().map(VecDeque::len).sum::<usize>() + stalled_calls.len(),
            ),
            ("stalled batches", stalled.len()),
            ("interests", interests.len()),
        ]
    }
}
