//! Runs the ledgers of one kind on one shard: one per partition that the broker leads, for one leader epoch.
//!
//! | from | when | to |
//! |---|---|---|
//! | | this broker becomes the leader | loading |
//! | loading | the log is applied up to its end | leading |
//! | loading | a record cannot be read | failed |
//! | failed | some seconds have passed, or the log is repaired | loading |
//! | any | the leader epoch ends | unloaded |
//!
//! Unloading is immediate. It drops hard and soft state, ends every open request with an unknown outcome, and ignores
//! the result of a running read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::leading::{Leading, Proposal};
use super::loading::{Loading, Progress};
use super::rules::{Ledger, Reads, Ticket};
use crate::batch::Marker;
use crate::disk::DiskResult;
use crate::error_code::ErrorCode;
use crate::ids::{OpId, PartitionId, ShardId};
use crate::log::ColdRead;
use crate::partition::{Outcome, Replica, Waiters, Watermark};
use crate::seed::Stream;
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// A load that failed is tried again after so long, ms, and after twice as long each time up to 64 times that.
const RETRY_MS: u64 = 2_000;

/// What has become of a partition's ledger, in order. `C` names who asked.
#[derive(Clone, Debug)]
pub enum Event<L: Ledger, C> {
    /// It takes requests.
    Loaded,
    /// It cannot be loaded: the text names the file and the reason. Told once in an epoch.
    Failed(String),
    /// Its log is committed up to this offset, and with it these records.
    Committed(i64, Vec<L::Record>),
    /// Its log may start at this offset.
    Snapshot(i64),
    /// The request waits for others, or for a timer.
    Parked(C),
    /// An answer may go out.
    Reply(C, L::Reply),
    /// The request ends with this error, and nothing was appended for it.
    Refused(C, ErrorCode),
    /// The leadership ended, or the partition fell below min ISR, before it was answered. It may take effect or not.
    Maybe(C),
}

#[derive(Clone, Debug)]
enum State<L: Ledger> {
    /// With the read that is out.
    Loading(Loading<L>, Option<(OpId, ColdRead)>),
    Leading(Leading<L>),
    /// It is loaded anew then.
    Failed(Instant),
}

#[derive(Clone, Debug)]
struct Coordinator<L: Ledger, C> {
    epoch: i32,
    state: State<L>,
    /// Who waits for an answer that is not decided yet.
    callers: BTreeMap<Ticket, C>,
    failures: u32,
    /// As [`Ledgers::index`] last found them.
    wake_at: Option<Instant>,
    bytes: u64,
}

/// All ledgers of one kind that a shard hosts.
#[derive(Clone, Debug)]
pub struct Ledgers<L: Ledger, C> {
    coordinators: BTreeMap<PartitionId, Coordinator<L, C>>,
    /// What follows from the rooms, so that a turn need not look at each.
    wakes: Timers<PartitionId>,
    loading: BTreeSet<PartitionId>,
    bytes: u64,
    /// Requests that are not decided yet, in order.
    asked: VecDeque<(PartitionId, L::Request, C)>,
    /// A proposal that waits for room in the journal, which all rooms share: none decides meanwhile.
    held: Option<(PartitionId, Proposal<L>)>,
    /// Shards through which no heartbeat passes: no timer is due while there is one.
    congested: BTreeSet<ShardId>,
    /// Until then requests could not be heard or decided; for ever while a shard is congested.
    held_until: Instant,
    next_ticket: u64,
    waiters: Waiters<(C, L::Reply)>,
    events: VecDeque<(PartitionId, Event<L, C>)>,
    draws: Stream,
}

impl<L: Ledger, C: Clone> Ledgers<L, C> {
    /// None is loaded.
    pub fn new(draws: Stream) -> Self {
        Ledgers {
            coordinators: BTreeMap::new(),
            wakes: Timers::default(),
            loading: BTreeSet::new(),
            bytes: 0,
            asked: VecDeque::new(),
            held: None,
            congested: BTreeSet::new(),
            held_until: Instant(0),
            next_ticket: 0,
            waiters: Waiters::default(),
            events: VecDeque::new(),
            draws,
        }
    }

    /// What has come about since, first things first.
    pub fn next_event(&mut self) -> Option<(PartitionId, Event<L, C>)> {
        self.events.pop_front()
    }

    /// Something has.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// No heartbeat passes through this shard from now on, or they do again. Sessions stand still meanwhile.
    pub fn congested(&mut self, turn: &Turn, shard: ShardId, is_so: bool) {
        if self.congested.is_empty() && self.held.is_none() {
            // The time up to now counts: else short congestions, one after the other, would keep the dead for good.
            for coordinator in self.coordinators.values_mut() {
                if let State::Leading(coordinator) = &mut coordinator.state {
                    coordinator.read_clock(turn, self.held_until);
                }
            }
        }
        match is_so {
            true => self.congested.insert(shard),
            false => self.congested.remove(&shard),
        };
        self.held_until = match self.congested.is_empty() {
            true => turn.now.mono,
            false => Instant(u64::MAX),
        };
    }

    /// A room has changed.
    fn index(&mut self, id: PartitionId) {
        let Some(coordinator) = self.coordinators.get_mut(&id) else {
            return;
        };
        let (wake_at, bytes) = match &coordinator.state {
            State::Loading(..) => (None, 0),
            State::Leading(it) => (it.wake_at(), it.memory()),
            State::Failed(at) => (Some(*at), 0),
        };
        self.bytes = self.bytes + bytes - std::mem::replace(&mut coordinator.bytes, bytes);
        self.wakes.shift(
            std::mem::replace(&mut coordinator.wake_at, wake_at),
            wake_at,
            id,
        );
        match coordinator.state {
            State::Loading(..) => self.loading.insert(id),
            State::Leading(_) | State::Failed(_) => self.loading.remove(&id),
        };
    }

    /// The role or the high watermark of a ledger's partition may have changed, or its replica is gone.
    pub fn follow(&mut self, turn: &Turn, id: PartitionId, replica: Option<&Replica>) {
        let now = replica.map_or(Watermark::NONE, Replica::watermark);
        match self.coordinators.get_mut(&id) {
            Some(coordinator) if coordinator.epoch == now.epoch => {
                let is_whole = || {
                    replica.is_some_and(|it| !it.log().is_in_doubt_from(0))
                        && !planted!(turn, LedgerNotLoadedAfterRepair)
                };
                if matches!(coordinator.state, State::Failed(_)) && is_whole() {
                    coordinator.state = State::Loading(Loading::anew(), None);
                }
                if let State::Leading(coordinator) = &mut coordinator.state {
                    if self.held.is_none() {
                        coordinator.read_clock(turn, self.held_until);
                    }
                    let committed = coordinator.commit(now.offset);
                    let committed = committed.map(|(end, records)| Event::Committed(end, records));
                    let start = coordinator.committed_snapshot(now.offset);
                    let start = planted!(turn, LogStartsInsideSnapshot => start.map(|it| it + 1), else start);
                    let start = start.map(Event::Snapshot);
                    self.events
                        .extend(committed.into_iter().chain(start).map(|event| (id, event)));
                }
            }
            Some(coordinator) if planted!(turn, LedgerOutlivesEpoch) => {
                coordinator.epoch = now.epoch
            }
            _ => {
                self.unload(id);
                let coordinator = replica.filter(|_| now.epoch >= 0).map(|it| Coordinator {
                    epoch: now.epoch,
                    state: State::Loading(Loading::new(it.log()), None),
                    callers: BTreeMap::new(),
                    failures: 0,
                    wake_at: None,
                    bytes: 0,
                });
                self.coordinators
                    .extend(coordinator.map(|coordinator| (id, coordinator)));
            }
        }
        self.index(id);
        while let Some(((caller, reply), outcome)) = self.waiters.release(id, now) {
            self.events.push_back(match outcome {
                Outcome::Maybe if !planted!(turn, EndedEpochReportsCommit) => {
                    (id, Event::Maybe(caller))
                }
                Outcome::Maybe | Outcome::Definite => (id, Event::Reply(caller, reply)),
            });
        }
    }

    /// Ends the requests that wait for a commit in a partition that `is_stuck`. Their memory is not freed before that,
    /// so their retries would fill the pool for all other requests.
    pub(crate) fn end_waits(&mut self, is_stuck: impl Fn(PartitionId) -> bool) {
        for id in Vec::from_iter(self.waiters.partitions().filter(|it| is_stuck(*it))) {
            let ended = self.waiters.withdraw(id, |_| true).into_iter();
            self.events
                .extend(ended.map(|(caller, _)| (id, Event::Maybe(caller))));
        }
    }

    fn unload(&mut self, id: PartitionId) {
        let Some(coordinator) = self.coordinators.remove(&id) else {
            return;
        };
        self.bytes -= coordinator.bytes;
        self.wakes.shift(coordinator.wake_at, None, id);
        self.loading.remove(&id);
        self.held.take_if(|(of, _)| *of == id);
        self.events.extend(
            coordinator
                .callers
                .into_values()
                .map(|it| (id, Event::Maybe(it))),
        );
    }

    /// A partition whose load can go on: [`Ledgers::load`].
    pub fn to_load(&self) -> Option<PartitionId> {
        // Every turn asks several times, and even an empty iterator is costly to set up.
        self.loading.first()?;
        let goes_on =
            |id: &PartitionId| matches!(self.coordinators[id].state, State::Loading(_, None));
        self.loading.iter().copied().find(goes_on)
    }

    /// Fold the next piece of its log, or ask the disk for it. True if that took some time.
    pub fn load(&mut self, turn: &mut Turn, replica: &Replica) -> bool {
        let id = replica.log().id();
        let Some(coordinator) = self.coordinators.get_mut(&id) else {
            return false;
        };
        let State::Loading(loading, out @ None) = &mut coordinator.state else {
            return false;
        };
        match loading.step(replica) {
            Ok(Progress::More) => return true,
            Ok(Progress::Read(read)) => *out = Some((turn.disk(read.request()), read)),
            Ok(Progress::Over) => {
                let loaded = std::mem::replace(loading, Loading::new(replica.log()));
                let (mut fold, bytes) = loaded.finish();
                fold.commit(replica.high_watermark());
                let soft = L::lead(fold.hard(), turn, self.draws.split());
                coordinator.state = State::Leading(Leading::new(fold, soft, bytes, turn.now.mono));
                self.events.push_back((id, Event::Loaded));
                self.index(id);
            }
            Err(reason) => self.fail(turn, id, reason),
        }
        false
    }

    fn fail(&mut self, turn: &Turn, id: PartitionId, reason: String) {
        if let Some(coordinator) = self.coordinators.get_mut(&id) {
            coordinator.state = State::Failed(
                turn.now
                    .mono
                    .plus_millis(RETRY_MS << coordinator.failures.min(6)),
            );
            self.events
                .extend((coordinator.failures == 0).then_some((id, Event::Failed(reason))));
            coordinator.failures += 1;
        }
        self.index(id);
    }

    /// The partition that this operation loads.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        let is_it = |id: &PartitionId| matches!(self.coordinators[id].state, State::Loading(_, Some((out, _))) if out == op);
        self.loading.iter().copied().find(is_it)
    }

    /// That operation has ended.
    pub fn read_done(&mut self, turn: &mut Turn, replica: &mut Replica, result: DiskResult) {
        let id = replica.log().id();
        let Some(State::Loading(loading, read)) =
            self.coordinators.get_mut(&id).map(|it| &mut it.state)
        else {
            return;
        };
        match read
            .take()
            .map(|(_, read)| loading.read_done(replica, &read, result, turn.now.mono))
        {
            Some(Err(reason)) => self.fail(turn, id, reason),
            // At once: rows that were read may not be kept beyond this turn.
            Some(Ok(())) | None => drop(self.load(turn, replica)),
        }
    }

    fn leading(&self, id: PartitionId) -> Option<&Leading<L>> {
        match &self.coordinators.get(&id)?.state {
            State::Leading(coordinator) => Some(coordinator),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// The hard state of a ledger that is loaded, with all that was appended.
    pub fn hard(&self, id: PartitionId) -> Option<&L::Hard> {
        self.leading(id)
            .map(|coordinator| coordinator.fold().hard())
    }

    /// It is loaded, and all of it is committed.
    pub fn is_committed(&self, id: PartitionId) -> bool {
        self.leading(id)
            .is_some_and(|coordinator| coordinator.fold().awaited(&Reads::All).is_none())
    }

    /// The soft state of a loaded ledger, so that its owner can collect what decisions have left there.
    pub(crate) fn soft_mut(&mut self, id: PartitionId) -> Option<&mut L::Soft> {
        match &mut self.coordinators.get_mut(&id)?.state {
            State::Leading(leading) => Some(leading.soft_mut()),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// A request is to be decided, behind those before it: see [`Ledgers::next_proposal`].
    pub fn submit(&mut self, id: PartitionId, request: L::Request, caller: C) {
        self.asked.push_back((id, request, caller));
    }

    /// What is to be appended next: the proposal that was held, or that of the next request, or, behind all requests
    /// and if `timers` may fire, that of a timer. A request that finds no ledger loaded is [`Event::Refused`].
    pub fn next_proposal(
        &mut self,
        turn: &Turn,
        timers: bool,
    ) -> Option<(PartitionId, Proposal<L>)> {
        if self.held.is_some() {
            self.held_until = self.held_until.max(turn.now.mono);
            return self.held.take();
        }
        while let Some((id, request, caller)) = self.asked.pop_front() {
            match self.decide(turn, id, request, Some(caller.clone())) {
                Ok(proposal) => return Some((id, proposal)),
                Err(code) => self.events.push_back((id, Event::Refused(caller, code))),
            }
        }
        let timers = timers && self.congested.is_empty();
        while let Some(id) = timers.then(|| self.wakes.pop_due(turn.now.mono)).flatten() {
            if let Some(request) = self.wake(turn, id) {
                return self.decide(turn, id, request, None).ok().map(|it| (id, it));
            }
        }
        None
    }

    /// Look at a room whose time has come. Returns what its timer asks, if one is due.
    fn wake(&mut self, turn: &Turn, id: PartitionId) -> Option<L::Request> {
        let coordinator = self.coordinators.get_mut(&id)?;
        coordinator.wake_at = None;
        let request = match &mut coordinator.state {
            State::Leading(leading) => {
                leading.read_clock(turn, self.held_until);
                leading.timer()
            }
            State::Loading(..) | State::Failed(_) => {
                coordinator.state = State::Loading(Loading::anew(), None);
                None
            }
        };
        self.index(id);
        request
    }

    /// Decide a request now. Its answer goes to `caller` once it has one, and what that rests on is committed.
    ///
    /// # Errors
    /// COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR, or COORDINATOR_NOT_AVAILABLE if the log cannot be read.
    pub fn decide(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        request: L::Request,
        caller: Option<C>,
    ) -> Result<Proposal<L>, ErrorCode> {
        let coordinator = self
            .coordinators
            .get_mut(&id)
            .ok_or(ErrorCode::NotCoordinator)?;
        let leading = match &mut coordinator.state {
            State::Leading(leading) => leading,
            State::Loading(..) => return Err(ErrorCode::CoordinatorLoadInProgress),
            State::Failed(_) => return Err(ErrorCode::CoordinatorNotAvailable),
        };
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        coordinator.callers.extend(caller.map(|it| (ticket, it)));
        leading.read_clock(turn, self.held_until);
        Ok(leading.decide(turn, ticket, self.bytes, request))
    }

    /// See [`Ledger::snapshot`].
    pub fn snapshot(&mut self, turn: &Turn, id: PartitionId) -> Option<Proposal<L>> {
        match &mut self.coordinators.get_mut(&id)?.state {
            State::Leading(coordinator) => coordinator.snapshot(turn),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// The log has the batches of this proposal.
    pub fn appended(&mut self, turn: &Turn, id: PartitionId, proposal: Proposal<L>) {
        let Some(Coordinator {
            epoch,
            state: State::Leading(coordinator),
            callers,
            ..
        }) = self.coordinators.get_mut(&id)
        else {
            return;
        };
        let early = proposal.batches().is_empty() && planted!(turn, LedgerReadSkipsUncommittedKey)
            || planted!(turn, LedgerAnswersBeforeCommit);
        let parked = proposal.parks().and_then(|ticket| callers.get(&ticket));
        self.events
            .extend(parked.map(|caller| (id, Event::Parked(caller.clone()))));
        let (replies, awaited) = coordinator.appended(proposal);
        for (ticket, reply) in replies {
            match (callers.remove(&ticket), awaited.filter(|_| !early)) {
                (Some(caller), Some(offset)) => {
                    let epoch = *epoch;
                    self.waiters
                        .park(id, Watermark { epoch, offset }, (caller, reply));
                }
                (Some(caller), None) => self.events.push_back((id, Event::Reply(caller, reply))),
                (None, _) => {}
            }
        }
        self.index(id);
    }

    /// A transaction's marker was appended to the ledger's log at this offset. A ledger that is loading will read it.
    pub fn marker_appended(&mut self, id: PartitionId, offset: i64, marker: Marker) {
        let state = self.coordinators.get_mut(&id).map(|it| &mut it.state);
        if let (Some(State::Leading(leading)), Some(record)) = (state, L::marker(marker)) {
            leading.marker_appended(offset, record);
            self.index(id);
        }
    }

    /// The log does not take them: all who would have been answered are told this instead.
    pub fn refused(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        proposal: Proposal<L>,
        code: ErrorCode,
    ) {
        if let Some(Coordinator {
            state: State::Leading(coordinator),
            callers,
            ..
        }) = self.coordinators.get_mut(&id)
        {
            let ended = coordinator
                .refused(turn, proposal)
                .into_iter()
                .filter_map(|it| callers.remove(&it));
            self.events
                .extend(ended.map(|caller| (id, Event::Refused(caller, code))));
        }
        self.index(id);
    }

    /// The journal will have room for them later.
    pub fn hold(&mut self, id: PartitionId, proposal: Proposal<L>) {
        self.held = Some((id, proposal));
    }

    /// Bytes of a proposal that waits for room.
    pub fn held_bytes(&self) -> Option<usize> {
        self.held.as_ref().map(|(_, proposal)| proposal.bytes())
    }

    /// When a turn is needed even without input; for `timers` too, or not.
    pub fn next_deadline(&self, timers: bool) -> Option<Instant> {
        match self.held {
            _ if timers && self.to_load().is_some() => Some(Instant(0)),
            Some(_) => None,
            None if !self.asked.is_empty() => Some(Instant(0)),
            None => self
                .wakes
                .next()
                .filter(|_| timers && self.congested.is_empty()),
        }
    }

    /// Requests that have no answer yet, and events that nobody has taken.
    pub fn unfinished(&self) -> usize {
        let undecided = self.asked.len() + usize::from(self.held.is_some());
        let parked = self
            .coordinators
            .values()
            .map(|coordinator| coordinator.callers.len());
        undecided + parked.sum::<usize>() + self.waiters.count() + self.events.len()
    }
}
