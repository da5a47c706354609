//! The soft state of a transaction coordinator: timeouts, parked requests, and each transaction's newest connection.
//!
//! It begins anew with every leadership. So a load gives every open transaction its full timeout again, and a jump of
//! the wall clock aborts nothing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::record::TransactionState;
use super::requests::Command;
use crate::ledger::Ticket;
use crate::time::Instant;
use crate::timers::Timers;

/// A request that waits for the markers of its id's last transaction.
#[derive(Clone, Debug)]
pub struct Parked {
    pub ticket: Ticket,
    pub command: Command,
    /// It fails at this time of the ledger's clock.
    pub until: Instant,
    /// The same time on the monotonic clock, which never stops. Its caller waits no longer.
    pub abandoned_at: Instant,
}

/// An id that has a transaction or parked requests.
#[derive(Clone, Debug, Default)]
struct Active {
    times_out_at: Instant,
    /// When the newest connection was accepted that has added to the open transaction.
    connected_at: Instant,
    parked: VecDeque<Parked>,
    due: Option<Instant>,
}

/// The active ids of one partition of `__transaction_state`.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    ids: BTreeMap<Arc<str>, Active>,
    timers: Timers<Arc<str>>,
    parked_bytes: u64,
}

impl Activity {
    /// Starts the timeout of a transaction. [`Activity::schedule`] follows this and every other change.
    pub fn begin(&mut self, id: &Arc<str>, times_out_at: Instant) {
        let active = self.ids.entry(id.clone()).or_default();
        (active.times_out_at, active.connected_at) = (times_out_at, Instant(0));
    }

    /// Lets the transaction time out no earlier than this.
    pub fn postpone(&mut self, id: &str, until: Instant) {
        if let Some(active) = self.ids.get_mut(id) {
            active.times_out_at = active.times_out_at.max(until);
        }
    }

    /// Records that a connection has added to the open transaction.
    pub fn added_by(&mut self, id: &str, connected_at: Instant) {
        if let Some(active) = self.ids.get_mut(id) {
            active.connected_at = active.connected_at.max(connected_at);
        }
    }

    /// Whether a newer connection than this one has added to the open transaction.
    pub fn is_replaced(&self, id: &str, connected_at: Instant) -> bool {
        let active = self.ids.get(id);
        active.is_some_and(|it| connected_at < it.connected_at)
    }

    pub fn has_parked(&self, id: &str) -> bool {
        self.ids.get(id).is_some_and(|it| !it.parked.is_empty())
    }

    /// Parks a request. One that `resumed` keeps its place at the front.
    pub fn park(&mut self, id: &Arc<str>, request: Parked, resumed: bool) {
        self.parked_bytes += request.command.bytes();
        let parked = &mut self.ids.entry(id.clone()).or_default().parked;
        if resumed {
            parked.push_front(request)
        } else {
            parked.push_back(request)
        }
    }

    /// Takes the id's oldest parked request.
    pub fn unpark(&mut self, id: &str) -> Option<Parked> {
        let first = self.ids.get_mut(id)?.parked.pop_front()?;
        self.parked_bytes -= first.command.bytes();
        Some(first)
    }

    pub fn parked_bytes(&self) -> u64 {
        self.parked_bytes
    }

    /// Sets the id's timer for the state that it has now.
    pub fn schedule(&mut self, id: &Arc<str>, state: TransactionState) {
        let Some(active) = self.ids.get_mut(id) else {
            return;
        };
        let due = match active.parked.front() {
            Some(first) if state.is_prepared() => Some(first.until),
            Some(_) => Some(Instant(0)),
            None => (state == TransactionState::Ongoing).then_some(active.times_out_at),
        };
        let before = std::mem::replace(&mut active.due, due);
        self.timers.shift(before, due, id.clone());
        if due.is_none() && state.is_idle() {
            self.ids.remove(id);
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Takes an id whose timer is due.
    pub fn pop_due(&mut self, now: Instant) -> Option<Arc<str>> {
        let id = self.timers.pop_due(now)?;
        self.ids.get_mut(&id)?.due = None;
        Some(id)
    }
}
