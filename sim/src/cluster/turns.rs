//! A shard's turns, and what becomes of their effects.

use std::hash::Hash;

use bytes::Bytes;
use seedlog_core::codec::{Form, Reader, Writer};
use seedlog_core::contract::peer::{Datagram, PeerMessage};
use seedlog_core::contract::{Effects, Input, NeighbourMessage, Note};
use seedlog_core::disk::{DiskError, DiskOp, DiskRequest};
use seedlog_core::ids::ShardId;
use seedlog_core::time::Instant;
use seedlog_core::work;

use super::findings::{require, Verdict};
use super::node::Place;
use super::world::{Event, World};
use crate::disk::path_of;
use crate::draws::number_of;
use crate::net::Host;
use crate::world::paths::dir_of;

/// A shard's own invariants are asserted every so many turns.
const CHECK_EVERY: u64 = 8;

/// Shards that are tasks wake only at multiples of this, so that the scheduler often has several to choose from.
const TASK_TICK_US: u64 = 200;

/// A shard is in a busy loop after so many idle turns in a row, each due within so many microseconds.
const SPINS_MAX: u32 = 100;
const SPIN_US: u64 = 1_000;
/// And where it carries so many tails forward in a second: twenty times all that it has.
const CARRIES_MAX: u32 = 400;
/// What `docs/cluster.md` promises of a broker that is cut off.
const LEASE_MS: u64 = 1_500;

impl World {
    pub fn deliver(&mut self, place: Place, input: Input) {
        if !self.lives(place) {
            return;
        }
        let inbox = &mut self.nodes[place.node].threads[place.shard].inbox;
        inbox.push_back(input);
        if inbox.len() == 1 {
            let delay_us = self.draws.of("wake", actor(place)).below(200);
            self.wake(place, self.now_us + delay_us);
        }
    }

    pub fn wake(&mut self, place: Place, at_us: u64) {
        let at_us = match self.plan.tasks {
            0 => at_us,
            _ => at_us.next_multiple_of(TASK_TICK_US),
        };
        let thread = &mut self.nodes[place.node].threads[place.shard];
        if thread.due_us.is_none_or(|due_us| at_us < due_us) {
            thread.due_us = Some(at_us);
            self.queue.push(at_us, Event::Turn(place));
        }
    }

    pub fn turn(&mut self, place: Place) -> Verdict {
        let node = &mut self.nodes[place.node];
        let now = node.now(self.now_us);
        let (thread, shard) = (
            &mut node.threads[place.shard],
            &mut node.shards[place.shard],
        );
        if thread.has_halted || thread.due_us.take_if(|it| *it == self.now_us).is_none() {
            return Ok(());
        }
        let paused_until = thread.paused_until;
        if paused_until > self.now_us {
            self.wake(place, paused_until);
            return Ok(());
        }
        let size = match thread.inbox.len() {
            few @ (0 | 1) => few,
            many => many.min(self.draws.of("turn", actor(place)).pick(&[1, 3, 16, 64])),
        };
        let mut out = Effects::default();
        for input in thread.inbox.drain(..size) {
            input.hash(&mut self.hash);
            shard.handle(now, input, &mut out);
        }
        shard.settle(now, &mut out);
        (self.now_us, place, &out).hash(&mut self.hash);
        thread.turns += 1;
        if thread.turns % CHECK_EVERY == 0 && !self.options.clients_only {
            shard.check();
        }
        if shard.waits_for_room() {
            self.findings.count("ring-full");
        }
        let next_us = match thread.inbox.is_empty() {
            true => shard.next_deadline().map(|at| node.clock.when_us(at)),
            false => Some(0),
        };
        let is_idle = size == 0 && out == Effects::default();
        let spins = is_idle && next_us.is_some_and(|at| at < self.now_us + SPIN_US);
        thread.spins = if spins { thread.spins + 1 } else { 0 };
        require!(
            thread.spins < SPINS_MAX,
            "busy-loop",
            "{place:?} takes turns and does nothing"
        );
        let newest = self.monitor.newest().offset();
        let verdict = self.monitor.look(place, shard, &mut self.findings);
        if self.monitor.newest().offset() > newest {
            self.note_metadata();
        }
        self.observe_turn(place);
        let verdict = verdict.and(self.leases_are_earned(place, &out));
        self.inside(verdict)?;
        if let Some(at_us) = next_us {
            self.wake(place, at_us.max(self.now_us + 1));
        }
        self.carry_out(place, out)
    }

    fn leases_are_earned(&mut self, place: Place, out: &Effects) -> Verdict {
        let node = &mut self.nodes[place.node];
        if node.shards[place.shard]
            .metadata_replica()
            .is_some_and(|it| it.leader_epoch() >= 0)
        {
            node.answered_at = node.clock.mono(self.now_us);
        }
        let most = node.answered_at.plus_millis(LEASE_MS);
        let is_longer =
            |it: &(_, _)| matches!(it.1, NeighbourMessage::Lease(until) if until > most);
        require!(
            !out.neighbours.iter().any(is_longer),
            "long-lease",
            "{place:?} reads on after {most:?}"
        );
        Ok(())
    }

    pub fn carry_out(&mut self, place: Place, out: Effects) -> Verdict {
        for op in out.disk {
            self.give_to_disk(place, op);
        }
        for job in out.work {
            let took_us = self.draws.of("work", actor(place)).between(20, 3_000);
            let (id, result) = (job.id, work::run(&job.request));
            self.after(took_us, Event::Input(place, Input::Work { id, result }));
        }
        for (to, message) in out.neighbours {
            let (from, shard) = (ShardId(place.shard as u16), usize::from(to.0));
            self.deliver(Place { shard, ..place }, Input::Neighbour { from, message });
        }
        for datagram in &out.peers {
            self.send(datagram)?;
        }
        for note in &out.notes {
            self.note(place, note)?;
        }
        for (conn, call, response) in out.replies {
            self.reply(place.node, (conn, call), response);
        }
        for (conn, why) in out.closes {
            self.closed_by_broker(place, conn, why)?;
        }
        self.machine(place.node).look_at_waiting_links(place.shard);
        self.spring_faults(place.node);
        out.halt.map_or(Ok(()), |halt| self.halted(place, &halt))
    }

    /// The disk takes its time over each operation, and those of one file end in their order.
    fn give_to_disk(&mut self, place: Place, op: DiskOp) {
        let node = &mut self.nodes[place.node];
        let path = number_of(path_of(&op.request));
        let took_us = self
            .draws
            .of("disk", path ^ place.node as u64)
            .between(50, 4_000);
        let slowed_us = (self.now_us + took_us * 100).min(node.slow_until);
        let done_us = node.busy_until.entry(path).or_default();
        *done_us = (self.now_us.max(slowed_us).max(node.stalled_until) + took_us).max(*done_us);
        self.queue.push(*done_us, Event::Disk(place, op));
    }

    pub fn disk_op(&mut self, place: Place, DiskOp { op, request }: DiskOp) {
        let node = &mut self.nodes[place.node];
        node.disk.room.take_if(|_| node.full_until <= self.now_us);
        if let DiskRequest::Rename { from, to } = &request {
            self.note_rename(place.node, from, to);
        }
        let fails = self.besiege(place.node, &request);
        let node = &mut self.nodes[place.node];
        let result = if fails {
            Err(DiskError::Io)
        } else {
            node.disk.run(&request)
        };
        let (id, error) = (node.id, result.as_ref().err());
        self.findings.tell(
            "disk",
            format_args!("{id:?} {} {error:?}", path_of(&request)),
        );
        if matches!(&request, DiskRequest::Read { file, .. } if file.ends_with(".log")) {
            self.findings.count("cold-read");
        }
        let has_failed = error.is_some_and(|it| *it != DiskError::NotFound);
        if !std::mem::take(&mut node.disk.fired).is_empty() {
            self.damage.strike_file(place, path_of(&request));
            self.history.troubles.fail_disk(place.node, self.now_us);
        }
        if has_failed {
            node.threads[place.shard].failed.push(request);
            self.history.troubles.fail_disk(place.node, self.now_us);
        }
        self.deliver(place, Input::Disk { op, result });
    }

    fn send(&mut self, datagram: &Datagram) -> Verdict {
        let Datagram { from, to, message } = datagram;
        let is_voter = (0..self.plan.brokers as i32).contains(&to.node.0);
        require!(is_voter, "datagram", "to nobody: {datagram:?}");
        self.datagrams += 1;
        if let PeerMessage::Pulled(pulled) = message {
            for it in pulled.continuations.iter().filter(|it| it.restart_at >= 0) {
                let log = self.history.log(it.position.id);
                log.restarted_at = log.restarted_at.max(it.restart_at);
            }
        }
        let verdict = self.monitor.overhear(datagram, &mut self.findings);
        let times =
            self.links
                .arrivals(datagram, self.now_us, self.plan.latency_us, &mut self.draws);
        self.observe_datagram(datagram, &times);
        self.inside(verdict)?;
        let kind = match message {
            PeerMessage::Status(_) => "status",
            _ if datagram.is_bulk() => "bulk",
            _ => "control",
        };
        let (near, far) = (from.shard as i16, to.shard as i16);
        let (from, to) = (from.node, to.node);
        self.findings.tell(
            kind,
            format_args!("{from:?}.{near}>{to:?}.{far} due {times:?} {message:?}"),
        );
        let mut writer = Writer::new(0, Form::Flexible);
        datagram.write(&mut writer);
        let bytes = writer.into_bytes();
        for at_us in times {
            self.queue.push(at_us, Event::Datagram(bytes.clone()));
        }
        Ok(())
    }

    pub fn receive(&mut self, bytes: Bytes) -> Verdict {
        let datagram = Datagram::read(&mut Reader::new(bytes, 0, Form::Flexible));
        let datagram = datagram.map_err(|bad| ("datagram", bad.0.to_string()))?;
        let node = &mut self.nodes[datagram.to.node.0 as usize];
        if let PeerMessage::Status(status) = &datagram.message {
            node.answered_at = node.answered_at.max(Instant(status.answers));
        }
        let node = &self.nodes[datagram.to.node.0 as usize];
        // A restored folder that hears only nodes which lag cannot tell what it is: that is beyond the contract.
        if let (true, Some((_, starts)), PeerMessage::Status(status)) =
            (node.is_restored, &node.backup, &datagram.message)
        {
            if status.receiver.starts <= *starts && status.receiver.directory == node.directory()
                || status.receiver.incarnation == 0
            {
                return Ok(());
            }
        }
        let quorum = node.shards.first().map(|it| it.config().quorum());
        if let Some(shard) = quorum.and_then(|it| datagram.receiver(it)) {
            let stale = self.monitor.is_past(datagram.to) || self.monitor.is_past(datagram.from);
            self.findings
                .count(if stale { "stale-datagram" } else { "datagram" });
            self.deliver(node.place(shard.0.into()), Input::Peer(Box::new(datagram)));
        }
        Ok(())
    }

    fn note(&mut self, place: Place, note: &Note) -> Verdict {
        self.findings.tell(
            "note",
            format_args!("n{}.{} {note:?}", place.node, place.shard),
        );
        self.observe_note(place, note);
        if self.note_damage(place, note)? {
            return Ok(());
        }
        let node = &mut self.nodes[place.node];
        let failed = &node.threads[place.shard].failed;
        let has_failed = |dir: &str| failed.iter().any(|it| touches(it, dir));
        match note {
            Note::Ready if node.serves() => {
                (node.has_served, node.is_restored, node.damaged_journal) = (true, false, None)
            }
            Note::Restored if node.is_restored => self.findings.count("restored"),
            Note::Stalled(Some(_)) => self.findings.count("stalled"),
            Note::HandedOver => self.shut_down(place.node),
            Note::Compacted => self.findings.count("compacted"),
            Note::Carried => {
                self.findings.count("carried");
                let (carries, second) = (
                    &mut node.threads[place.shard].carries,
                    self.now_us / 1_000_000,
                );
                *carries = (
                    second,
                    if carries.0 == second {
                        carries.1 + 1
                    } else {
                        1
                    },
                );
                require!(
                    carries.1 < CARRIES_MAX,
                    "busy-loop",
                    "{place:?} writes its tails again and again"
                );
            }
            Note::WrittenThrough { .. } => self.findings.count("written-through"),
            Note::DuplicateSequence => self.findings.count("duplicate-sequence"),
            Note::TornTail { .. } => self.findings.count("torn-tail"),
            Note::CannotWrite { dir } | Note::CannotCompact { dir, .. } if has_failed(dir) => {}
            // Nothing has damaged what is stored there, or taken it back.
            Note::CannotWrite { .. }
            | Note::CannotCompact { .. }
            | Note::CannotLoad { .. }
            | Note::CannotReplicate { .. }
            | Note::FaultyRange { .. }
            | Note::Repaired { .. }
            | Note::CannotRepair { .. }
            | Note::LossyRestart
            | Note::Restored
            | Note::Foreign(_)
            | Note::Quarantined { .. } => {
                return self.inside(Err(("alarm", format!("{place:?}: {note:?}"))))
            }
            _ => {}
        }
        Ok(())
    }
}

/// The operation is on this directory, or on a file in it.
fn touches(request: &DiskRequest, dir: &str) -> bool {
    let is_in = |path: &str| path == dir || dir_of(path) == dir;
    match request {
        DiskRequest::SyncMany { files, dirs } => files.iter().chain(dirs).any(|it| is_in(it)),
        _ => is_in(path_of(request)),
    }
}

fn actor(place: Place) -> u64 {
    (place.node << 8 | place.shard) as u64
}
