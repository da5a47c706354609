//! A shard's turns: it is woken by inputs and timers, takes some of them, settles, and is looked at.

use seedlog_core::contract::{Effects, Input, Note};
use seedlog_core::ids::ShardId;

use super::event::Event;
use super::overdue;
use super::view::View;
use crate::check::watch::Watch;
use crate::net::Host;
use crate::trace::stray::Stray;
use crate::trace::{short, Actor, Kind};

/// A shard's indexes are built anew and compared every so many turns: an entry that is wrong stays.
const CHECK_ALL_EVERY: u64 = 16;

/// A shard is in a busy loop after so many idle turns in a row, each due within so many microseconds.
const SPINS_MAX: u32 = 100;
const SPIN_US: u64 = 1_000;

impl View<'_> {
    pub(super) fn deliver(&mut self, shard: usize, input: Input) {
        let mut draw = self.draws.of("wake", shard as u64);
        let delay = draw.below(200);
        if self.diverges(Stray::ExtraDraw) {
            self.draws.of("wake", shard as u64);
        }
        let Some(broker) = &mut self.node.broker else {
            return;
        };
        broker.inboxes[shard].push_back(input);
        if !std::mem::replace(&mut broker.scheduled[shard], true) {
            let life = self.node.life;
            self.at(self.now_us + delay, Event::Turn { life, shard });
        }
    }

    pub(super) fn timer(&mut self, shard: usize, at: u64) {
        let Some(broker) = &mut self.node.broker else {
            return;
        };
        // A timer that was set again for an earlier time is void.
        if broker.timers[shard] == at {
            broker.timers[shard] = u64::MAX;
            self.turn_or_owe(shard);
        }
    }

    /// One turn of a shard: some of its inputs, settle, and the lanes handed out.
    pub(super) fn turn(&mut self, shard: usize) {
        if self.node.paused_until > self.now_us {
            let life = self.node.life;
            return self.at(self.node.paused_until, Event::Turn { life, shard });
        }
        let now = self.now();
        let mut draw = self.draws.of("turn", shard as u64);
        let size = match draw.chance(1, 3) {
            true => 1,
            false => draw.between(1, 16),
        };
        let Some(broker) = &mut self.node.broker else {
            return;
        };
        broker.scheduled[shard] = false;
        let room = broker.shards[shard].appetite();
        self.node
            .prompt
            .look(self.now_us, shard, &broker.shards[shard]);
        if room.large_bytes.contains(&0) {
            broker.full_us[shard] = self.now_us;
        }
        let (idle, stalled) = (
            broker.inboxes[shard].is_empty(),
            broker.shards[shard].waits_for_room(),
        );
        let mut out = Effects::default();
        for _ in 0..size {
            let Some(input) = broker.inboxes[shard].pop_front() else {
                break;
            };
            let actor = Actor::Shard(shard as u16);
            self.trace
                .event(actor, Kind::Input, &input, || short(&input));
            self.node.prompt.given(self.now_us, &input);
            broker.shards[shard].handle(now, input, &mut out);
            self.report.events += 1;
        }
        broker.shards[shard].settle(now, &mut out);
        if !stalled && broker.shards[shard].waits_for_room() {
            self.mark("ring-stalled");
        }
        self.judge_turn(shard);
        self.go_on(shard, idle && out == Effects::default());
        let silent = out.replies.is_empty() && out.neighbours.is_empty();
        if silent && out.notes.contains(&Note::DuplicateSequence) {
            self.mark("parked-duplicate");
        }
        self.carry_out(shard, out);
        self.look_after_turn(shard);
    }

    /// The shard's next turn: soon if it has more inputs, and when its next deadline comes.
    /// `idle`: it has taken and done nothing in this one.
    fn go_on(&mut self, shard: usize, idle: bool) {
        let life = self.node.life;
        let Some(broker) = &mut self.node.broker else {
            return;
        };
        let deadline = broker.shards[shard].next_deadline();
        let deadline = deadline.map(|at| self.node.clock.when_us(at).max(self.now_us + 1));
        let spins = &mut broker.spins[shard];
        *spins = match idle && deadline.is_some_and(|at| at < self.now_us + SPIN_US) {
            true => *spins + 1,
            false => 0,
        };
        if *spins == SPINS_MAX {
            self.progress.aborted = true;
            let text = format!("shard {shard} takes turn after turn, and does nothing");
            return self.history.violate("busy-loop", text);
        }
        let timer = deadline.filter(|at| *at < broker.timers[shard]);
        if let Some(at) = timer {
            broker.timers[shard] = at;
        }
        let more = !broker.inboxes[shard].is_empty();
        broker.scheduled[shard] |= more;
        if more {
            self.at(self.now_us + 1, Event::Turn { life, shard });
        }
        if let Some(at) = timer {
            self.at(at, Event::Timer { life, shard, at });
        }
    }

    /// What a turn has left in the shard is right, and nothing waits there without need.
    fn judge_turn(&mut self, shard: usize) {
        let Some(broker) = &mut self.node.broker else {
            return;
        };
        let state = &broker.shards[shard];
        // What a cut may take of an opted-out topic is known from here, whoever judges.
        let losses = self.node.monitor.losses;
        let looked = self
            .node
            .monitor
            .look(self.now_us, ShardId(shard as u16), state);
        self.node.prompt.look(self.now_us, shard, state);
        if self.settings.watch != Watch::All {
            return;
        }
        broker.turns[shard] += 1;
        match broker.turns[shard] % CHECK_ALL_EVERY {
            0 => state.check(),
            _ => state.check_turn(),
        }
        let turns = &mut broker.in_vain[shard];
        *turns = match state.waits_in_vain() {
            true => *turns + 1,
            false => 0,
        };
        if *turns == 3 {
            let text = format!("shard {shard}: something waits for room that is there");
            self.history.violate("waits-in-vain", text);
        }
        let known = (&self.node.monitor, &self.node.troubles);
        let late = overdue::overdue(
            self.now_us,
            ShardId(shard as u16),
            known,
            self.node.slow_end,
        );
        for (rule, text) in looked.into_iter().chain(late) {
            self.history.violate(rule, text);
        }
        if self.node.monitor.losses > losses && !self.node.loss_told {
            let text = "acknowledged records are gone, and no start has said so";
            self.history.violate("lossy-restart", text.to_string());
        }
    }

    fn look_after_turn(&mut self, shard: usize) {
        self.close_damage(shard);
        self.look_at_rows(shard);
        self.look_at_waiting_links(shard);
        self.look_at_ending();
    }
}
