//! Who takes each event, and what becomes of a shard's effects.

use bytes::Bytes;
use seedlog_core::api::Response;
use seedlog_core::contract::{Effects, Input, Note};
use seedlog_core::disk::DiskOp;
use seedlog_core::ids::{CallId, ConnId, ShardId};
use seedlog_core::work;

use super::cluster::Rest;
use super::event::Event;
use super::view::{View, SLOWEST_US};
use crate::disk::path_of;
use crate::draws::number_of;
use crate::net::Host;
use crate::trace::stray::Stray;
use crate::trace::{short, words, Actor, Kind};

/// A run is undecided if a round of its clients' work takes longer.
const END_US: u64 = 60_000_000;

impl View<'_> {
    /// The node starts, its clients act and its faults strike.
    pub(super) fn begin(&mut self) {
        self.at(0, Event::Restart);
        for client in 0..self.clients.len() {
            self.at(1000 + client as u64, Event::Act { client });
        }
        for fault in &self.plan.faults {
            self.at(fault.at_us, Event::Fault(*fault));
        }
    }

    /// Begin the run's next phase if this one is done. False if the run is over.
    pub(super) fn goes_on(&mut self) -> bool {
        self.progress.over |= self.is_cut() || self.progress.ending.is_over();
        if !self.progress.over && self.all_is_read() {
            match self.progress.rest {
                Rest::Over if self.is_to_idle() => self.stand_idle(),
                Rest::Over if self.progress.ending.begins() => self.begin_ending(),
                Rest::Over => self.progress.over = true,
                _ => self.come_to_rest(),
            }
        }
        !self.progress.over
    }

    /// An event is due.
    pub(super) fn take(&mut self, event: Event) {
        // Retention by time may take minutes after a clock was wrong. Coming to rest has a bound of its own, and to miss
        // that is a failure.
        let expires = matches!(
            self.progress.rest,
            Rest::By(_) | Rest::Expires | Rest::Emptied(_) | Rest::Idle
        );
        if self.now_us > self.history.round_us + END_US && !expires {
            (self.report.undecided, self.progress.over) = (true, true);
            return;
        }
        self.trace.at(self.now_us);
        assert!(!self.diverges(Stray::Panic), "planted");
        self.happen(event);
    }

    pub(super) fn turn_or_owe(&mut self, shard: usize) {
        if self.report.tasks {
            self.node.owed.insert(shard);
        } else {
            self.turn(shard);
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Turn { life, shard } if life == self.node.life => self.turn_or_owe(shard),
            Event::Disk { life, shard, op } if life == self.node.life => self.disk_op(shard, &op),
            Event::Neighbour { life, shard, input } if life == self.node.life => {
                self.deliver(shard, input)
            }
            Event::Work { life, shard, job } if life == self.node.life => {
                self.mark("work");
                let result = work::run(&job.request);
                self.deliver(shard, Input::Work { id: job.id, result });
            }
            Event::Timer { life, shard, at } if life == self.node.life => self.timer(shard, at),
            Event::Stopped { life } if life == self.node.life => self.stopped(),
            // Of a life that is over.
            Event::Turn { .. }
            | Event::Timer { .. }
            | Event::Neighbour { .. }
            | Event::Work { .. }
            | Event::Disk { .. }
            | Event::Stopped { .. } => {}
            Event::ToServer { conn } => self.at_server(conn),
            Event::LinkDies { conn } => self.reset_link(conn, 0),
            Event::ToClient { conn } => self.at_client_end(conn),
            Event::Act { client } => self.act(client),
            Event::Timeout { client } => self.timed_out(client),
            Event::Fault(fault) => self.fault(fault),
            Event::DiskFreed => self.node.disk.room = None,
            Event::FolderMended => self.node.disk.broken = None,
            Event::ClockPutRight => self.put_clock_right(),
            Event::Ending => self.ending(),
            Event::Resume => self.resume(),
            Event::Rest => self.look_for_rest(),
            Event::Restart => self.start_broker(),
        }
    }

    /// The disk takes its time over each operation, and those of one file end in their order.
    fn give_to_disk(&mut self, shard: usize, op: DiskOp) {
        let life = self.node.life;
        if let Some(done) = self.late_read(&op.request) {
            return self.at(done, Event::Disk { life, shard, op });
        }
        let path = number_of(path_of(&op.request));
        let times = match self.now_us < self.node.slow.0 {
            true => self.node.slow.1,
            false => 1,
        };
        let mut draw = self.draws.of("disk-time", path);
        let latency = draw.between(50, SLOWEST_US) * times;
        let start = self.now_us.max(self.node.stalled_until);
        let free = self.node.last_done.entry(path).or_default();
        *free = (start + latency).max(*free + 1);
        let done = *free;
        if times > 1 {
            // Behind a stall it ends long after the disk was slow.
            self.node.slow_end = self.node.slow_end.max(done);
        }
        self.at(done, Event::Disk { life, shard, op });
    }

    pub(super) fn carry_out(&mut self, shard: usize, out: Effects) {
        let life = self.node.life;
        let actor = Actor::Shard(shard as u16);
        if out != Effects::default() {
            self.trace.event(actor, Kind::Effects, &out, || short(&out));
        }
        for op in out.disk {
            self.give_to_disk(shard, op);
        }
        for job in out.work {
            let mut draw = self.draws.of("work-time", shard as u64);
            // Now and then a batch holds as much as it may, and others wait for it: not where all is well.
            let took = match draw.chance(1, 50) && !self.plan.faults.is_empty() {
                true => draw.between(100_000, 1_500_000),
                false => draw.between(20, 3_000),
            };
            let done = self.now_us + took;
            if took >= 100_000 {
                self.node.troubles.works_long(self.now_us, done);
                self.mark("long-job");
            }
            self.at(done, Event::Work { life, shard, job });
        }
        for (to, message) in out.neighbours {
            let from = ShardId(shard as u16);
            let key = (
                ConnId(u64::MAX - from.0 as u64 * 64 - u64::from(to.0)),
                true,
            );
            let time = self.in_order("neighbour", key, (1, 60));
            let input = Input::Neighbour { from, message };
            self.at(
                time,
                Event::Neighbour {
                    life,
                    shard: usize::from(to.0),
                    input,
                },
            );
        }
        for note in out.notes {
            self.trace
                .event(actor, Kind::Note, (), || words::noted(&note));
            self.note(&note);
        }
        for (conn, call, response) in out.replies {
            self.judge_promptness(shard, (conn, call), &response);
            self.reply((conn, call), response);
        }
        for (conn, why) in out.closes {
            self.closed_by_broker(conn, why);
        }
        if let Some(halt) = out.halt {
            self.trace.event(actor, Kind::Halt, (), || short(&halt));
            self.halted(shard, halt);
        }
    }

    /// An answer goes on its way to its client.
    fn reply(&mut self, (conn, call): (ConnId, CallId), response: Response) {
        let broker = self.node.broker.as_mut();
        let Some(link) = broker.and_then(|broker| broker.sockets.links.get_mut(&conn)) else {
            return;
        };
        let held = response.held_bytes();
        let said = self.trace.keeps().then(|| words::told(&response));
        link.server.reply(call, response);
        let bytes = Bytes::from(link.server.take_output().concat());
        let to = Actor::Client(link.client as u16);
        self.trace
            .event(to, Kind::Reply, &bytes, || said.unwrap_or_default());
        self.answer_on_link(conn, bytes, held);
    }

    fn note(&mut self, note: &Note) {
        match note {
            Note::Ready => {
                self.mark("ready");
                self.keep_first_journal();
                self.serves();
            }
            Note::Resharding => self.resharding(),
            Note::SegmentRolled => self.mark("segment-rolled"),
            Note::CannotRemove { .. } => self.mark("cannot-remove"),
            Note::Quarantined { dir } => self.quarantined(dir),
            Note::SetAside { .. } => self.mark("set-aside"),
            Note::Compacted => self.mark("compacted"),
            Note::CannotCompact { .. } => self.mark("cannot-compact"),
            Note::CannotLoad { .. } => self.mark("cannot-load"),
            Note::Carried => self.mark("carried"),
            Note::WrittenThrough { .. } => self.mark("written-through"),
            Note::Controller { .. }
            | Note::Scrubbed { .. }
            | Note::FaultyLogs(_)
            | Note::Repaired { .. }
            | Note::CannotRepair { .. }
            | Note::PeerAddress { .. }
            | Note::Voters(_)
            | Note::Restored
            | Note::SettingOverridden { .. }
            | Note::Foreign(_)
            | Note::ListenersUnregistered
            | Note::Unrepairable
            | Note::Stalled(_)
            | Note::HandedOver
            | Note::CannotReplicate { .. }
            | Note::DataLoss { .. } => {}
            Note::CannotWrite { dir } => self.cannot_write(dir),
            Note::Retained { .. } => {
                self.mark("retained");
                if self.node.troubles.writes_since(self.now_us, self.now_us) {
                    self.mark("retained-under-fault");
                }
            }
            Note::DuplicateSequence => self.mark("duplicate-sequence"),
            Note::TornTail { .. } => self.mark("torn-tail"),
            Note::FaultyRange { .. } => self.mark("faulty-range"),
            Note::SegmentsGrow => self.mark("segments-grow"),
            Note::ProducersForgotten => self.mark("producers-forgotten"),
            Note::DiskFull => self.mark("disk-full-seen"),
            Note::DiskFullOver => self.mark("disk-full-over"),
            Note::LossyRestart => {
                self.mark("lossy-restart");
                self.node.loss_told = true;
            }
        }
    }

    /// No fault of a plan takes metadata back: a partition that metadata does not know is deleted, or
    /// metadata is lost.
    fn quarantined(&mut self, dir: &str) {
        self.history.violate("quarantine", dir.to_string());
    }

    /// A time after the last message on this link: links do not reorder.
    pub(super) fn in_order(
        &mut self,
        site: &'static str,
        link: (ConnId, bool),
        (low, high): (u64, u64),
    ) -> u64 {
        let time = self.now_us + self.draws.of(site, link.0 .0).between(low, high);
        let free = self.node.link_free.entry(link).or_default();
        *free = time.max(*free + 1);
        *free
    }
}
