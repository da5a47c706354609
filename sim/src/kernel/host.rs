//! The interface through which the kernel uses the world around one machine.

use seedlog_core::api::{FetchRequest, FetchResponse};
use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{
    CloseReason, Effects, Halt, Input, Note, RemoteOpId, RemoteRequest, TierEvent,
};
use seedlog_core::disk::{DiskRequest, DiskResult};
use seedlog_core::ids::{CallId, ConnId, PartitionId};
use seedlog_core::time::Now;

use super::machine::{Event, Machine, Thread};
use super::trace::Trace;
use crate::choices::Choices;
use crate::draws::Draws;

/// The state that the kernel changes, borrowed together.
pub struct Parts<'a> {
    pub machine: &'a mut Machine,
    pub draws: &'a mut Draws,
    pub trace: &'a mut Trace,
}

/// A world as one of its machines sees it during one event.
pub trait Host: Sized {
    /// After this wait for memory, a connection goes before those that have waited less. A real broker always takes
    /// them in that order, but the core must not depend on it.
    const LONG_WAIT_US: u64 = u64::MAX;

    fn machine(&self) -> &Machine;
    fn parts(&mut self) -> Parts<'_>;
    fn now_us(&self) -> u64;
    /// Returns the time on the machine's clocks.
    fn now(&self) -> Now;
    fn schedule(&mut self, at_us: u64, event: Event);
    /// Returns the machine's pending events, in order.
    fn events(&self) -> impl Iterator<Item = &Event>;

    fn count(&mut self, name: &'static str);
    fn violate(&mut self, rule: &'static str, text: String);
    /// Whether the checks that look inside shards are on.
    fn looks_inside(&self) -> bool;
    /// Returns the first time from `from_us` on at which a fetch at this isolation level could read this offset here.
    fn readable_us(&self, isolation: i8, at: (PartitionId, i64), from_us: u64) -> Option<u64>;

    /// Returns the time at which the broker last removed this partition.
    fn removed_us(&self, topic: &str, index: i32) -> Option<u64>;

    /// Returns the time at which the broker last learned of a new topic with this name, if known.
    fn created_us(&self, _topic: &str) -> Option<u64> {
        None
    }

    /// Returns the base offset and the size of each known batch from this offset on.
    fn batch_sizes(&self, id: PartitionId, from: i64) -> impl Iterator<Item = (i64, u64)>;
    /// Returns how long faults have held up the broker since `since_us`. `None` if a fault may explain any delay.
    fn stood_still_us(&self, since_us: u64) -> Option<u64>;

    /// Carries out a disk operation, subject to the pending faults.
    fn run_disk(&mut self, shard: usize, request: &DiskRequest) -> DiskResult;
    /// Returns the completion time of this operation if a fault lets later operations overtake it.
    fn overtaken_until(&mut self, _request: &DiskRequest) -> Option<u64> {
        None
    }
    /// Returns the duration of a CPU job if a fault makes the job slow.
    fn long_job_us(&mut self, _draw: &mut Choices) -> Option<u64> {
        None
    }

    /// The request and the response of this turn's fetch in a session, as if both named all its partitions.
    fn take_whole_fetch(
        &mut self,
        _conn: ConnId,
        _call: CallId,
    ) -> Option<(FetchRequest, FetchResponse)> {
        None
    }

    /// Called just before a shard handles this input.
    fn handling(&mut self, _shard: usize, _input: &Input) {}

    /// Called after a shard has settled, and before its effects are carried out.
    fn settled(&mut self, shard: usize, out: &Effects);
    /// Called at the end of a shard's turn.
    fn turned(&mut self, shard: usize);
    fn send_to_peer(&mut self, datagram: &Datagram);
    /// Starts an operation on the remote store. Only a machine that has one calls this.
    fn send_to_store(&mut self, _shard: usize, _op: RemoteOpId, _request: RemoteRequest) {}
    /// The longest time that a healthy store takes to serve this offset; 0 if a disk has it.
    fn remote_read_us(&self, _id: PartitionId, _offset: i64) -> u64 {
        0
    }
    fn noted_tier_event(&mut self, _shard: usize, _event: &TierEvent) {}
    fn noted(&mut self, shard: usize, note: &Note);
    fn closed(&mut self, shard: usize, conn: ConnId, why: CloseReason);
    /// Called when the broker's codec refuses a client's bytes.
    fn rejected(&mut self, _conn: ConnId, reason: String) {
        self.violate("wire", reason);
    }
    fn halted(&mut self, shard: usize, halt: Halt);
    /// Called when response bytes reach the client's socket.
    fn reached_client(&mut self, conn: ConnId);

    fn deliver(&mut self, shard: usize, input: Input) {
        queue_input(self, shard, input);
    }

    /// Draws the arrival time of a message that is sent now. Messages on one `link` keep their order.
    fn in_order(&mut self, site: &'static str, link: (ConnId, bool), delay_us: (u64, u64)) -> u64 {
        let now_us = self.now_us();
        let Parts { machine, draws, .. } = self.parts();
        let key = link.0.0 ^ (machine.index as u64) << 48;
        let at_us = now_us + draws.of(site, key).between(delay_us.0, delay_us.1);
        let free_us = machine.link_free.entry(link).or_default();
        *free_us = at_us.max(*free_us + 1);
        *free_us
    }
}

/// Queues an input for a shard, and schedules a turn unless one is already scheduled.
pub fn queue_input(host: &mut impl Host, shard: usize, input: Input) {
    wake(host, shard, |thread| thread.inbox.push_back(input));
}

pub(super) fn wake(host: &mut impl Host, shard: usize, give: impl FnOnce(&mut Thread)) {
    let Parts { machine, draws, .. } = host.parts();
    let life = machine.life;
    let delay_us = draws.of("wake", machine.key(shard)).below(200);
    let Some(thread) = machine.threads.get_mut(shard) else {
        return;
    };
    give(thread);
    if !std::mem::replace(&mut thread.is_scheduled, true) {
        host.schedule(host.now_us() + delay_us, Event::Turn { life, shard });
    }
}
