//! The ledgers of one kind on one shard, by partition and leader epoch.
//!
//! | from | when | to |
//! |---|---|---|
//! | | this broker leads in an epoch | loading |
//! | loading | the log is folded up to its end | leading |
//! | loading | a record cannot be read | failed |
//! | any | the epoch ends | unloading |
//!
//! Unloading takes no time: hard and soft state are dropped, every parked answer ends as a "maybe", and a read that is
//! still out finds nobody.

use std::collections::{BTreeMap, VecDeque};

use super::leading::{Leading, Proposal};
use super::loading::{Loading, Progress};
use super::rules::{Ledger, Reads};
use crate::disk::DiskResult;
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId};
use crate::log::ColdRead;
use crate::partition::{Outcome, Replica, Waiters, Watermark};
use crate::seed::Stream;
use crate::time::Instant;
use crate::turn::Turn;

/// What has become of a partition's ledger, in order. `C` names who asked.
#[derive(Clone, Debug)]
pub enum Event<L: Ledger, C> {
    /// It takes requests.
    Loaded,
    /// It cannot be loaded: the text names the file and the reason.
    Failed(String),
    /// Its log is committed up to this offset, and with it these records.
    Committed(i64, Vec<L::Record>),
    /// Its log may start at this offset.
    Snapshot(i64),
    /// An answer may go out.
    Reply(C, L::Reply),
    /// The leadership ended before it could: what was asked may take effect or not.
    Maybe(C),
}

#[derive(Clone, Debug)]
enum State<L: Ledger> {
    /// With the read that is out.
    Loading(Loading<L>, Option<(OpId, ColdRead)>),
    Leading(Leading<L>),
    Failed,
}

/// All ledgers of one kind that a shard hosts.
#[derive(Clone, Debug)]
pub struct Ledgers<L: Ledger, C> {
    /// Each with its leader epoch.
    rooms: BTreeMap<PartitionId, (i32, State<L>)>,
    waiters: Waiters<(C, L::Reply)>,
    events: VecDeque<(PartitionId, Event<L, C>)>,
    draws: Stream,
}

impl<L: Ledger, C> Ledgers<L, C> {
    /// None is loaded.
    pub fn new(draws: Stream) -> Self {
        Ledgers {
            rooms: BTreeMap::new(),
            waiters: Waiters::default(),
            events: VecDeque::new(),
            draws,
        }
    }

    /// What has come about since, first things first.
    pub fn next_event(&mut self) -> Option<(PartitionId, Event<L, C>)> {
        self.events.pop_front()
    }

    /// The role or the high watermark of a ledger's partition may have changed, or its replica is gone.
    pub fn follow(&mut self, turn: &Turn, id: PartitionId, replica: Option<&Replica>) {
        let now = replica.map_or(Watermark::NONE, Replica::watermark);
        match self.rooms.get_mut(&id) {
            Some((epoch, State::Leading(room))) if *epoch == now.epoch => {
                let committed = room
                    .commit(now.offset)
                    .map(|(end, records)| Event::Committed(end, records));
                let start = room
                    .committed_snapshot(now.offset)
                    .map(|from| Event::Snapshot(from + i64::from(turn.has_bug(206))));
                self.events
                    .extend(committed.into_iter().chain(start).map(|event| (id, event)));
            }
            Some((epoch, _)) if *epoch == now.epoch || turn.has_bug(415) => *epoch = now.epoch,
            _ => {
                self.rooms.remove(&id);
                let loading = replica
                    .filter(|_| now.epoch >= 0)
                    .map(|it| Loading::new(it.log()));
                self.rooms
                    .extend(loading.map(|it| (id, (now.epoch, State::Loading(it, None)))));
            }
        }
        while let Some(((caller, reply), outcome)) = self.waiters.release(id, now) {
            self.events.push_back(match outcome {
                Outcome::Maybe if !turn.has_bug(422) => (id, Event::Maybe(caller)),
                Outcome::Maybe | Outcome::Definite => (id, Event::Reply(caller, reply)),
            });
        }
    }

    /// A partition whose load can go on: [`Ledgers::load`].
    pub fn to_load(&self) -> Option<PartitionId> {
        let mut rooms = self.rooms.iter();
        rooms.find_map(|(id, (_, state))| matches!(state, State::Loading(_, None)).then_some(*id))
    }

    /// Fold the next piece of its log, or ask the disk for it.
    pub fn load(&mut self, turn: &mut Turn, replica: &Replica) {
        let id = replica.log().id();
        let Some((_, state)) = self.rooms.get_mut(&id) else {
            return;
        };
        *state = match std::mem::replace(state, State::Failed) {
            State::Loading(mut loading, None) => match loading.step(replica) {
                Ok(Progress::More) => State::Loading(loading, None),
                Ok(Progress::Read(read)) => {
                    State::Loading(loading, Some((turn.disk(read.request()), read)))
                }
                Ok(Progress::Over) => {
                    let (mut fold, bytes) = loading.finish();
                    fold.commit(replica.high_watermark());
                    let soft = L::lead(fold.hard(), turn.now.mono, self.draws.split());
                    self.events.push_back((id, Event::Loaded));
                    State::Leading(Leading::new(fold, soft, bytes))
                }
                Err(reason) => {
                    self.events.push_back((id, Event::Failed(reason)));
                    State::Failed
                }
            },
            other => other,
        };
    }

    /// The partition that this operation loads.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        let is_it =
            |state: &State<L>| matches!(state, State::Loading(_, Some((out, _))) if *out == op);
        self.rooms
            .iter()
            .find_map(|(id, (_, state))| is_it(state).then_some(*id))
    }

    /// That operation has ended.
    pub fn read_done(&mut self, turn: &mut Turn, replica: &mut Replica, result: DiskResult) {
        let id = replica.log().id();
        let Some((_, state)) = self.rooms.get_mut(&id) else {
            return;
        };
        let State::Loading(loading, read) = state else {
            return;
        };
        match read
            .take()
            .map(|(_, read)| loading.read_done(replica, &read, result, turn.now.mono))
        {
            Some(Err(reason)) => {
                *state = State::Failed;
                self.events.push_back((id, Event::Failed(reason)));
            }
            // At once: rows that were read may not be kept beyond this turn.
            Some(Ok(())) | None => self.load(turn, replica),
        }
    }

    fn leading(&self, id: PartitionId) -> Result<&Leading<L>, ErrorCode> {
        match self.rooms.get(&id).map(|(_, state)| state) {
            Some(State::Leading(room)) => Ok(room),
            Some(State::Loading(..)) => Err(ErrorCode::CoordinatorLoadInProgress),
            Some(State::Failed) | None => Err(ErrorCode::NotCoordinator),
        }
    }

    /// The hard state of a ledger that is loaded, with all that was appended.
    pub fn hard(&self, id: PartitionId) -> Option<&L::Hard> {
        self.leading(id).ok().map(|room| room.fold().hard())
    }

    /// It is loaded, and all of it is committed.
    pub fn is_committed(&self, id: PartitionId) -> bool {
        self.leading(id)
            .is_ok_and(|room| room.fold().awaited(&Reads::All).is_none())
    }

    /// Decide a request.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS or NOT_COORDINATOR; both are definite.
    pub fn decide(
        &self,
        turn: &Turn,
        id: PartitionId,
        request: L::Request,
    ) -> Result<Proposal<L>, ErrorCode> {
        self.leading(id).map(|room| room.decide(turn, request))
    }

    /// See [`Ledger::snapshot`].
    pub fn snapshot(&mut self, turn: &Turn, id: PartitionId) -> Option<Proposal<L>> {
        match self.rooms.get_mut(&id)? {
            (_, State::Leading(room)) => room.snapshot(turn),
            (_, State::Loading(..) | State::Failed) => None,
        }
    }

    /// The log has the batches of this proposal. Its answer goes to `caller` once what it rests on is committed.
    pub fn appended(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        proposal: Proposal<L>,
        caller: Option<C>,
    ) {
        let Some((epoch, State::Leading(room))) = self.rooms.get_mut(&id) else {
            return;
        };
        let early = proposal.batches().is_empty() && turn.has_bug(417);
        match room.appended(turn.now.mono, proposal).zip(caller) {
            Some(((reply, Some(offset)), caller)) if !early => self.waiters.park(
                id,
                Watermark {
                    epoch: *epoch,
                    offset,
                },
                (caller, reply),
            ),
            Some(((reply, _), caller)) => self.events.push_back((id, Event::Reply(caller, reply))),
            None => {}
        }
    }

    /// The first timer of all: when it is due, whose it is, and what is to be decided then.
    pub fn timer(&self) -> Option<(Instant, PartitionId, L::Request)> {
        let each = self.rooms.keys().filter_map(|id| {
            self.leading(*id)
                .ok()?
                .timer()
                .map(|(at, request)| (at, *id, request))
        });
        each.min_by_key(|(at, ..)| *at)
    }

    /// Answers that wait, and events that nobody has taken.
    pub fn unfinished(&self) -> usize {
        self.waiters.count() + self.events.len()
    }
}
