//! Carries out a shard's effects.

use bytes::Bytes;
use seedlog_core::api::Response;
use seedlog_core::contract::{Effects, Input};
use seedlog_core::disk::{DiskOp, DiskRequest};
use seedlog_core::ids::{CallId, ConnId, ShardId};

use super::host::{Host, Parts};
use super::machine::Event;
use super::prompt;
use super::sockets::Sockets;
use super::trace::{Actor, Kind, short, words};
use crate::disk::path_of;
use crate::draws::number_of;

fn link_between(from: ShardId, to: ShardId) -> ConnId {
    ConnId(u64::MAX - u64::from(from.0) * 64 - u64::from(to.0))
}

impl super::Machine {
    /// Delays the metadata shard's messages to the first shard until this time.
    pub fn hold_metadata(&mut self, until_us: u64) {
        if let Some(shard) = self.shards.first() {
            let link = link_between(shard.config().quorum(), ShardId(0));
            let free_us = self.link_free.entry((link, true)).or_default();
            *free_us = until_us.max(*free_us);
        }
    }
}

pub fn carry_out(host: &mut impl Host, shard: usize, out: Effects) {
    let machine = host.machine();
    let life = machine.life;
    let key = machine.key(shard);
    let actor = machine.actor(shard);
    if out != Effects::default() {
        host.parts()
            .trace
            .event(actor, Kind::Effects, &out, || short(&out));
    }
    for op in out.disk {
        let done_us = disk_done_us(host, &op.request);
        host.schedule(done_us, Event::Disk { life, shard, op });
    }
    for job in out.work {
        let mut draw = host.parts().draws.of("work-time", key);
        let took_us = host
            .long_job_us(&mut draw)
            .unwrap_or_else(|| draw.between(20, 3_000));
        host.schedule(host.now_us() + took_us, Event::Work { life, shard, job });
    }
    for job in out.logins {
        let took_us = host.parts().draws.of("login-time", key).between(20, 20_000);
        host.schedule(host.now_us() + took_us, Event::Login { life, shard, job });
    }
    for (conn, is_paused) in out.pauses {
        if let Some(link) = host.link(conn) {
            link.server.set_paused(is_paused);
        }
    }
    for (to, message) in out.neighbours {
        let from = ShardId(shard as u16);
        let shard = usize::from(to.0);
        let link = link_between(from, to);
        let at_us = host.in_order("neighbour", (link, true), (1, 60));
        let input = Input::Neighbour { from, message };
        host.schedule(at_us, Event::Input { life, shard, input });
    }
    out.peers.iter().for_each(|it| host.send_to_peer(it));
    for note in out.notes {
        host.parts()
            .trace
            .event(actor, Kind::Note, (), || words::noted(&note));
        host.noted(shard, &note);
    }
    for (conn, call, response) in out.replies {
        prompt::check(host, shard, conn, call, &response);
        reply(host, conn, call, response);
    }
    for (conn, why) in out.closes {
        host.closed(shard, conn, why);
    }
    if let Some(halt) = out.halt {
        host.parts()
            .trace
            .event(actor, Kind::Halt, (), || short(&halt));
        host.halted(shard, halt);
    }
}

/// Returns the time at which a disk operation completes. Operations on one file complete in order.
fn disk_done_us(host: &mut impl Host, request: &DiskRequest) -> u64 {
    if let Some(done_us) = host.overtaken_until(request) {
        return done_us;
    }
    let now_us = host.now_us();
    let path = number_of(path_of(request));
    let Parts { machine, draws, .. } = host.parts();
    let times = if now_us < machine.slow.0 {
        machine.slow.1
    } else {
        1
    };
    let mut draw = draws.of("disk-time", path ^ machine.index as u64);
    let took_us = draw.between(50, machine.disk_us) * times;
    let done_us = machine.last_done.entry(path).or_default();
    *done_us = (now_us.max(machine.stalled_until) + took_us).max(*done_us + 1);
    if times > 1 {
        // An operation that is queued behind a stall may complete long after the slow period has ended.
        machine.slow_end = machine.slow_end.max(*done_us);
    }
    *done_us
}

pub fn end_disk_op(host: &mut impl Host, shard: usize, op: &DiskOp) {
    let read = match &op.request {
        DiskRequest::Read { file, .. } => file,
        _ => "",
    };
    if read.ends_with(".log") {
        host.count("cold-read");
    }
    let result = host.run_disk(shard, &op.request);
    if read.ends_with(".seal") && result.is_ok() && host.looks_inside() {
        let thread = host.parts().machine.threads.get_mut(shard);
        thread
            .into_iter()
            .for_each(|it| it.rows_given.push(read.into()));
    }
    host.deliver(shard, Input::Disk { op: op.op, result });
}

/// Counts the disk faults that have struck since the last call.
pub fn count_fired(host: &mut impl Host) {
    for name in std::mem::take(&mut host.parts().machine.disk.fired) {
        host.count(name);
    }
}

/// Encodes a response, and queues it on its connection.
fn reply(host: &mut impl Host, conn: ConnId, call: CallId, response: Response) {
    let Parts { machine, trace, .. } = host.parts();
    let Some(link) = machine.links.get_mut(&conn) else {
        return;
    };
    let held = response.held_bytes();
    let said = trace.keeps().then(|| words::told(&response));
    link.server.reply(call, response);
    let bytes = Bytes::from(link.server.take_output().concat());
    let client = Actor::Client(link.client as u16);
    trace.event(client, Kind::Reply, &bytes, || said.unwrap_or_default());
    host.respond_on_link(conn, bytes, held);
}
