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
use crate::ids::{OpId, OpOwner, PartitionId, ShardId};
use crate::log::ColdRead;
use crate::partition::{Outcome, Replica, Waiters, Watermark};
use crate::seed::Stream;
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// The wait before a failed load is retried. It doubles with each failure, up to 64 times this value.
const RETRY_MS: u64 = 2_000;

/// An event of one partition's ledger. Events come in order, and `C` identifies the sender of a request.
#[derive(Clone, Debug)]
pub enum Event<L: Ledger, C> {
    /// The ledger is loaded and accepts requests.
    Loaded,
    /// The load has failed; the text names the file and the reason. Reported once per leader epoch.
    Failed(String),
    /// The log is committed up to this offset, which newly commits these records.
    Committed(i64, Vec<L::Record>),
    /// A snapshot is committed, so the log may start at this offset.
    Snapshot(i64),
    /// The request waits for other requests or for a timer.
    Parked(C),
    /// The response may be sent.
    Reply(C, L::Reply),
    /// The request ends with this error, and nothing was appended for it.
    Refused(C, ErrorCode),
    /// The leadership ended, or the partition fell below min ISR, before the response. The request's effect is unknown.
    Maybe(C),
}

#[derive(Clone, Debug)]
enum State<L: Ledger> {
    /// The load, and its disk read in flight.
    Loading(Loading<L>, Option<(OpId, ColdRead)>),
    Leading(Leading<L>),
    /// The load has failed, and is retried at this time.
    Failed(Instant),
}

#[derive(Clone, Debug)]
struct Coordinator<L: Ledger, C> {
    epoch: i32,
    state: State<L>,
    /// The senders of the requests that have no decided response yet.
    callers: BTreeMap<Ticket, C>,
    failures: u32,
    /// The wake time and the memory that [`Ledgers::update_summaries`] last recorded.
    wake_at: Option<Instant>,
    bytes: u64,
}

/// All ledgers of one kind that a shard hosts.
#[derive(Clone, Debug)]
pub struct Ledgers<L: Ledger, C> {
    coordinators: BTreeMap<PartitionId, Coordinator<L, C>>,
    /// Summaries of the coordinators (wake times, running loads, memory), so that a turn need not visit each one.
    wakes: Timers<PartitionId>,
    loading: BTreeSet<PartitionId>,
    bytes: u64,
    /// The undecided requests, in arrival order.
    undecided: VecDeque<(PartitionId, L::Request, C)>,
    /// A proposal that waits for journal space. All ledgers share the journal, so none decides meanwhile.
    held: Option<(PartitionId, Proposal<L>)>,
    /// The shards that cannot pass heartbeats on. No timer fires while there is one.
    congested: BTreeSet<ShardId>,
    /// The time until which requests could not be read or decided; the maximum while a shard is congested.
    held_until: Instant,
    next_ticket: u64,
    waiters: Waiters<(C, L::Reply)>,
    events: VecDeque<(PartitionId, Event<L, C>)>,
    draws: Stream,
    owner: OpOwner,
}

impl<L: Ledger, C: Clone> Ledgers<L, C> {
    /// Creates a runtime with no ledger loaded.
    pub fn new(draws: Stream) -> Self {
        Self::owned_by(OpOwner::Controller, draws)
    }

    /// [`Ledgers::new`] for a shard with several runtimes. Its disk reads name this owner.
    pub(crate) fn owned_by(owner: OpOwner, draws: Stream) -> Self {
        Ledgers {
            coordinators: BTreeMap::new(),
            wakes: Timers::default(),
            loading: BTreeSet::new(),
            bytes: 0,
            undecided: VecDeque::new(),
            held: None,
            congested: BTreeSet::new(),
            held_until: Instant(0),
            next_ticket: 0,
            waiters: Waiters::default(),
            events: VecDeque::new(),
            draws,
            owner,
        }
    }

    /// Takes the oldest event.
    pub fn next_event(&mut self) -> Option<(PartitionId, Event<L, C>)> {
        self.events.pop_front()
    }

    /// Whether an event waits to be taken.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Records that a shard has stopped or resumed passing heartbeats on. No session expires while it is congested.
    pub fn congested(&mut self, turn: &Turn, shard: ShardId, is_congested: bool) {
        if self.congested.is_empty() && self.held.is_none() {
            // Count the time up to now. Otherwise repeated short congestions would keep dead sessions forever.
            for coordinator in self.coordinators.values_mut() {
                if let State::Leading(coordinator) = &mut coordinator.state {
                    coordinator.read_clock(turn, self.held_until);
                }
            }
        }
        if is_congested {
            self.congested.insert(shard);
        } else {
            self.congested.remove(&shard);
        }
        self.held_until = if self.congested.is_empty() {
            turn.now.mono
        } else {
            Instant(u64::MAX)
        };
    }

    /// Updates `wakes`, `loading` and `bytes` after a coordinator has changed.
    fn update_summaries(&mut self, id: PartitionId) {
        let Some(coordinator) = self.coordinators.get_mut(&id) else {
            return;
        };
        let (wake_at, bytes) = match &coordinator.state {
            State::Loading(..) => (None, 0),
            State::Leading(it) => (it.wake_at(), it.memory()),
            State::Failed(at) => (Some(*at), 0),
        };
        self.bytes = self.bytes + bytes - std::mem::replace(&mut coordinator.bytes, bytes);
        let before = std::mem::replace(&mut coordinator.wake_at, wake_at);
        self.wakes.shift(before, wake_at, id);
        match coordinator.state {
            State::Loading(..) => self.loading.insert(id),
            State::Leading(_) | State::Failed(_) => self.loading.remove(&id),
        };
    }

    /// Updates a ledger after its partition's role or high watermark may have changed, or its replica was removed.
    pub fn follow(&mut self, turn: &Turn, id: PartitionId, replica: Option<&Replica>) {
        let now = replica.map_or(Watermark::NONE, Replica::watermark);
        match self.coordinators.get_mut(&id) {
            Some(coordinator) if coordinator.epoch == now.epoch => {
                let is_repaired = || {
                    replica.is_some_and(|it| !it.log().is_in_doubt_from(0))
                        && !planted!(turn, LedgerNotLoadedAfterRepair)
                };
                if matches!(coordinator.state, State::Failed(_)) && is_repaired() {
                    coordinator.state = State::Loading(Loading::unstarted(), None);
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
        self.update_summaries(id);
        while let Some(((caller, reply), outcome)) = self.waiters.release(id, now) {
            self.events.push_back(match outcome {
                Outcome::Maybe if !planted!(turn, EndedEpochReportsCommit) => {
                    (id, Event::Maybe(caller))
                }
                Outcome::Maybe | Outcome::Definite => (id, Event::Reply(caller, reply)),
            });
        }
    }

    /// Ends the requests that wait for a commit in a partition that `is_stuck`. A waiting request keeps its memory, so
    /// retries would otherwise fill the pool that all other requests need.
    pub(crate) fn end_waits(&mut self, is_stuck: impl Fn(PartitionId) -> bool) {
        if self.waiters.is_empty() {
            return;
        }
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
        assert!(
            self.bytes == 0 || !self.coordinators.is_empty(),
            "memory of no ledger"
        );
        self.held.take_if(|(of, _)| *of == id);
        for caller in coordinator.callers.into_values() {
            self.events.push_back((id, Event::Maybe(caller)));
        }
    }

    /// Returns a partition for which [`Ledgers::load`] can make progress.
    pub fn to_load(&self) -> Option<PartitionId> {
        // Every turn calls this several times, and even an empty iterator is costly to set up.
        self.loading.first()?;
        let can_continue =
            |id: &PartitionId| matches!(self.coordinators[id].state, State::Loading(_, None));
        self.loading.iter().copied().find(can_continue)
    }

    /// Applies the next piece of the replica's log, or starts a disk read. Returns true if it applied a piece.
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
            Ok(Progress::Read(read)) => {
                *out = Some((turn.disk_for(self.owner, read.request()), read))
            }
            Ok(Progress::Done) => {
                let loaded = std::mem::replace(loading, Loading::new(replica.log()));
                let (mut applied, size) = loaded.finish();
                applied.commit(replica.high_watermark());
                let soft = L::lead(applied.hard(), turn, self.draws.split());
                coordinator.state =
                    State::Leading(Leading::new(applied, soft, size, turn.now.mono));
                self.events.push_back((id, Event::Loaded));
                self.update_summaries(id);
            }
            Err(reason) => self.fail(turn, id, reason),
        }
        false
    }

    fn fail(&mut self, turn: &Turn, id: PartitionId, reason: String) {
        if let Some(coordinator) = self.coordinators.get_mut(&id) {
            let retry_at = turn.after_ms(RETRY_MS << coordinator.failures.min(6));
            coordinator.state = State::Failed(retry_at);
            self.events
                .extend((coordinator.failures == 0).then_some((id, Event::Failed(reason))));
            coordinator.failures += 1;
        }
        self.update_summaries(id);
    }

    /// Returns the partition whose load waits for this disk operation.
    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        let has_this_read = |id: &PartitionId| matches!(self.coordinators[id].state, State::Loading(_, Some((out, _))) if out == op);
        self.loading.iter().copied().find(has_this_read)
    }

    /// Continues a load with the result of its disk read.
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
            // Continue at once: the index entries that were read may be evicted after this turn.
            Some(Ok(())) | None => drop(self.load(turn, replica)),
        }
    }

    fn leading(&self, id: PartitionId) -> Option<&Leading<L>> {
        match &self.coordinators.get(&id)?.state {
            State::Leading(coordinator) => Some(coordinator),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// Returns the hard state of a loaded ledger, uncommitted records included.
    pub fn hard(&self, id: PartitionId) -> Option<&L::Hard> {
        self.leading(id)
            .map(|coordinator| coordinator.applied().hard())
    }

    /// Whether the ledger is loaded and all its records are committed.
    pub fn is_committed(&self, id: PartitionId) -> bool {
        self.leading(id)
            .is_some_and(|coordinator| coordinator.applied().awaited(&Reads::All).is_none())
    }

    /// Returns the soft state of a loaded ledger, so that its owner can collect the events that decisions left there.
    pub(crate) fn soft_mut(&mut self, id: PartitionId) -> Option<&mut L::Soft> {
        match &mut self.coordinators.get_mut(&id)?.state {
            State::Leading(leading) => Some(leading.soft_mut()),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// Queues a request. [`Ledgers::next_proposal`] decides the requests in order.
    pub fn submit(&mut self, id: PartitionId, request: L::Request, caller: C) {
        self.undecided.push_back((id, request, caller));
    }

    /// Whether there is an event, or [`Ledgers::next_proposal`] has a source. A shard tests this many times in a turn.
    #[inline]
    pub(crate) fn has_work(&self, timers_at: Option<Instant>) -> bool {
        self.has_events()
            || self.held.is_some()
            || !self.undecided.is_empty()
            || timers_at.is_some_and(|now| self.wakes.is_due(now))
    }

    /// Returns the next proposal to append: the held one, else that of the next request, else that of a due timer if
    /// `timers` is set. A request whose ledger is not loaded ends with [`Event::Refused`].
    pub fn next_proposal(
        &mut self,
        turn: &Turn,
        timers: bool,
    ) -> Option<(PartitionId, Proposal<L>)> {
        if self.held.is_some() {
            self.held_until = self.held_until.max(turn.now.mono);
            return self.held.take();
        }
        while let Some((id, request, caller)) = self.undecided.pop_front() {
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

    /// Wakes a coordinator: retries its failed load, or returns the request of a timer that is due.
    fn wake(&mut self, turn: &Turn, id: PartitionId) -> Option<L::Request> {
        let coordinator = self.coordinators.get_mut(&id)?;
        coordinator.wake_at = None;
        let request = match &mut coordinator.state {
            State::Leading(leading) => {
                leading.read_clock(turn, self.held_until);
                leading.timer()
            }
            State::Loading(..) | State::Failed(_) => {
                coordinator.state = State::Loading(Loading::unstarted(), None);
                None
            }
        };
        self.update_summaries(id);
        request
    }

    /// Decides a request now. `caller` gets the response once it is decided and the records behind it are committed.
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
        let Some(coordinator) = self.coordinators.get_mut(&id) else {
            return Err(ErrorCode::NotCoordinator);
        };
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

    /// Proposes a snapshot if one is due. See [`Ledger::snapshot`].
    pub fn snapshot(&mut self, turn: &Turn, id: PartitionId) -> Option<Proposal<L>> {
        match &mut self.coordinators.get_mut(&id)?.state {
            State::Leading(coordinator) => coordinator.snapshot(turn),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// See [`Leading::snapshot_for_journal`].
    pub(crate) fn snapshot_for_journal(
        &mut self,
        turn: &Turn,
        id: PartitionId,
    ) -> Option<Proposal<L>> {
        match &mut self.coordinators.get_mut(&id)?.state {
            State::Leading(coordinator) => coordinator.snapshot_for_journal(turn),
            State::Loading(..) | State::Failed(_) => None,
        }
    }

    /// Applies a proposal whose batches the log has appended. Its responses then wait for their commit.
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
        let parked = proposal.parked_ticket().and_then(|it| callers.get(&it));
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
        self.update_summaries(id);
    }

    /// Applies a transaction marker that was appended at this offset. A loading ledger reads it from the log instead.
    pub fn marker_appended(&mut self, id: PartitionId, offset: i64, marker: Marker) {
        let state = self.coordinators.get_mut(&id).map(|it| &mut it.state);
        if let (Some(State::Leading(leading)), Some(record)) = (state, L::marker(marker)) {
            leading.marker_appended(offset, record);
            self.update_summaries(id);
        }
    }

    /// Drops a proposal that the log has refused. Every request that depends on the proposal fails with `code`.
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
            let ended = coordinator.refused(turn, proposal);
            for caller in ended.iter().filter_map(|it| callers.remove(it)) {
                self.events.push_back((id, Event::Refused(caller, code)));
            }
        }
        self.update_summaries(id);
    }

    /// Holds a proposal until the journal has space for it.
    pub fn hold(&mut self, id: PartitionId, proposal: Proposal<L>) {
        assert!(self.held.is_none(), "a held proposal is lost");
        self.held = Some((id, proposal));
    }

    /// Returns the bytes of the proposal that waits for journal space.
    pub fn held_bytes(&self) -> Option<usize> {
        self.held.as_ref().map(|(_, proposal)| proposal.bytes())
    }

    /// Returns when a turn is needed even without input. Timers and loads count only if `timers` is set.
    pub fn next_deadline(&self, timers: bool) -> Option<Instant> {
        match self.held {
            _ if timers && self.to_load().is_some() => Some(Instant(0)),
            Some(_) => None,
            None if !self.undecided.is_empty() => Some(Instant(0)),
            None if timers && self.congested.is_empty() => self.wakes.next(),
            None => None,
        }
    }

    /// Counts the requests that have no response yet, and the events that have not been taken.
    pub fn unfinished(&self) -> usize {
        let undecided = self.undecided.len() + usize::from(self.held.is_some());
        let parked = self.coordinators.values().map(|it| it.callers.len());
        undecided + parked.sum::<usize>() + self.waiters.count() + self.events.len()
    }
}
