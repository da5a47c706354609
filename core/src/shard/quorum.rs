//! Drives the metadata shard: runs the broker's startup, passes commands to the controller, and appends its records.

use super::{turn, Shard};
use crate::api::Response;
use crate::broker::Step;
use crate::contract::{Effects, HaltCause};
use crate::ids::Caller;
use crate::image::Image;
use crate::ledger::{Event, Proposal};
use crate::metadata::{Command, Controller, METADATA};
use crate::partition::{Leadership, Replica};
use crate::quorum::Member;
use crate::seed::Key;
use crate::time::Now;

impl Shard {
    /// Loads the next piece of the metadata log, and takes the next step of the startup.
    pub(super) fn advance_startup(&mut self, now: Now, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let replica = self.storage.replica(METADATA);
        if let Some(replica) = self.controller.to_load().and(replica) {
            self.controller.load(turn, replica);
        }
        match self.startup.advance(
            turn,
            replica.map(Replica::log),
            self.controller.hard(METADATA),
        ) {
            Some(Step::Load(epoch)) => {
                self.storage.host_metadata(turn);
                self.storage.lead(METADATA, Leadership::of_one_voter(epoch));
            }
            Some(Step::Join(facts)) => {
                self.storage.host_metadata(turn);
                self.storage.unlink_leftovers(turn);
                let (listeners, draws) = (
                    self.gateway.advertised_listeners(),
                    self.seed.stream(Key::Quorum),
                );
                self.member = Some(Member::new(turn, facts, listeners, draws));
            }
            Some(Step::Register(records)) => {
                self.storage.unlink_leftovers(turn);
                self.storage.begin_epoch(METADATA);
                self.command(now, None, Command::Append(records), out);
            }
            Some(Step::Halt(reason)) => self.storage.fail(turn, reason),
            None => {}
        }
    }

    /// Passes a command to the controller, and appends the records that it decides on.
    pub(super) fn command(
        &mut self,
        now: Now,
        caller: Option<Caller>,
        command: Command,
        out: &mut Effects,
    ) {
        let before = self.controller.hard(METADATA).map_or(0, Image::partitions);
        let turn = turn!(self, now, out);
        match (
            self.controller.decide(turn, METADATA, command, caller),
            caller,
        ) {
            (Ok(proposal), _) => self.append(now, proposal, out),
            (Err(_), Some(caller)) => self.publisher.answer(turn, caller, Response::Nothing),
            (Err(_), None) => {}
        }
        let turn = turn!(self, now, out);
        if let Some(image) = self.controller.hard(METADATA) {
            self.publisher
                .deleting(image.offset(), before.saturating_sub(image.partitions()));
        }
        let snapshot = self.controller.snapshot(turn, METADATA);
        if let Some(snapshot) = snapshot.filter(|it| self.storage.has_space_for(it.bytes(), true)) {
            self.append(now, snapshot, out);
        }
    }

    fn append(&mut self, now: Now, proposal: Proposal<Controller>, out: &mut Effects) {
        let turn = turn!(self, now, out);
        match self
            .storage
            .append_own(turn, METADATA, proposal.batches(), proposal.is_snapshot())
        {
            Ok(()) => self.controller.appended(turn, METADATA, proposal),
            Err(code) => self.controller.refused(turn, METADATA, proposal, code),
        }
    }

    pub(super) fn controller_event(
        &mut self,
        now: Now,
        event: Event<Controller, Caller>,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        match event {
            // The startup sees the loaded ledger at the end of this turn.
            Event::Loaded | Event::Parked(_) => {}
            Event::Failed(_) if self.storage.may_be_repaired(METADATA) => {}
            Event::Failed(reason) => self.storage.fail(turn, HaltCause::Metadata(reason)),
            Event::Committed(offset, records) => {
                if let (Some(image), None) = (self.controller.hard(METADATA), &self.member) {
                    self.publisher.publish(turn, offset, records, image);
                }
            }
            Event::Snapshot(start) => self.storage.stage_log_start(METADATA, start, None),
            Event::Reply(caller, response) => {
                match (&mut self.member, self.storage.replica(METADATA)) {
                    (Some(member), Some(it)) => {
                        member.reply(turn, caller, it.high_watermark(), response)
                    }
                    _ => self.publisher.answer(turn, caller, response),
                }
            }
            Event::Refused(caller, _) | Event::Maybe(caller) => {
                self.controller_event(now, Event::Reply(caller, Response::Nothing), out)
            }
        }
    }
}
