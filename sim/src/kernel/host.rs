//! What the kernel needs from the world around one machine.

use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::{CloseReason, Effects, Halt, Input, Note};
use seedlog_core::disk::{DiskRequest, DiskResult};
use seedlog_core::ids::{ConnId, PartitionId};
use seedlog_core::time::Now;

use super::machine::{Event, Machine};
use super::trace::Trace;
use crate::choices::Choices;
use crate::draws::Draws;

/// What the kernel changes, borrowed together.
pub struct Parts<'a> {
    pub machine: &'a mut Machine,
    pub draws: &'a mut Draws,
    pub trace: &'a mut Trace,
}

/// A world as one of its machines sees it, for the time of one event.
pub trait Host: Sized {
    fn machine(&self) -> &Machine;
    fn parts(&mut self) -> Parts<'_>;
    fn now_us(&self) -> u64;
    /// The time by the machine's clocks.
    fn now(&self) -> Now;
    fn schedule(&mut self, at_us: u64, event: Event);
    /// The machine's events that are yet to happen, in order.
    fn events(&self) -> impl Iterator<Item = &Event>;

    fn count(&mut self, name: &'static str);
    fn violate(&mut self, rule: &'static str, text: String);
    /// The checks that look into shards are on.
    fn looks_inside(&self) -> bool;
    /// When a fetch at this isolation level could first read this offset here, from `from_us` on.
    fn readable_us(&self, isolation: i8, at: (PartitionId, i64), from_us: u64) -> Option<u64>;

    /// When the broker last removed a partition of this name.
    fn removed_us(&self, topic: &str, index: i32) -> Option<u64>;

    /// When the broker last learned of a new topic of this name, if that is known.
    fn created_us(&self, _topic: &str) -> Option<u64> {
        None
    }

    /// The base offset and the size of each known batch from this offset on.
    fn batch_sizes(&self, id: PartitionId, from: i64) -> impl Iterator<Item = (i64, u64)>;
    /// For how long the broker has stood still since then. `None` if a fault may explain any delay.
    fn stood_still_us(&self, since_us: u64) -> Option<u64>;

    /// The disk carries out an operation, with the faults that wait for it.
    fn run_disk(&mut self, shard: usize, request: &DiskRequest) -> DiskResult;
    /// When this operation ends, if a fault lets later ones overtake it.
    fn overtaken_until(&mut self, _request: &DiskRequest) -> Option<u64> {
        None
    }
    /// How long a CPU job takes, if a fault makes that long.
    fn long_job_us(&mut self, _draw: &mut Choices) -> Option<u64> {
        None
    }

    /// A shard is about to handle this input.
    fn handling(&mut self, _shard: usize, _input: &Input) {}

    /// A shard has settled, and its effects are about to be carried out.
    fn settled(&mut self, shard: usize, out: &Effects);
    /// The shard's turn is over.
    fn turned(&mut self, shard: usize);
    fn send_to_peer(&mut self, datagram: &Datagram);
    fn noted(&mut self, shard: usize, note: &Note);
    fn closed(&mut self, shard: usize, conn: ConnId, why: CloseReason);
    /// The broker's codec refuses what a client has sent.
    fn rejected(&mut self, _conn: ConnId, reason: String) {
        self.violate("wire", reason);
    }
    fn halted(&mut self, shard: usize, halt: Halt);
    /// Bytes of responses have reached the client's socket.
    fn reached_client(&mut self, conn: ConnId);

    fn deliver(&mut self, shard: usize, input: Input) {
        queue_input(self, shard, input);
    }

    /// When a message arrives that is sent now. Those of one `link` keep their order.
    fn in_order(&mut self, site: &'static str, link: (ConnId, bool), delay_us: (u64, u64)) -> u64 {
        let now_us = self.now_us();
        let Parts { machine, draws, .. } = self.parts();
        let key = link.0 .0 ^ (machine.index as u64) << 48;
        let at_us = now_us + draws.of(site, key).between(delay_us.0, delay_us.1);
        let free_us = machine.link_free.entry(link).or_default();
        *free_us = at_us.max(*free_us + 1);
        *free_us
    }
}

/// Gives a shard an input, and wakes it.
pub fn queue_input(host: &mut impl Host, shard: usize, input: Input) {
    let Parts { machine, draws, .. } = host.parts();
    let (life, delay_us) = (
        machine.life,
        draws.of("wake", machine.key(shard)).below(200),
    );
    let Some(thread) = machine.threads.get_mut(shard) else {
        return;
    };
    thread.inbox.push_back(input);
    if !std::mem::replace(&mut thread.is_scheduled, true) {
        host.schedule(host.now_us() + delay_us, Event::Turn { life, shard });
    }
}
