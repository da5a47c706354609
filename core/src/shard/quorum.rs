//! Drives the metadata shard: runs the broker's startup, passes commands to the controller, and appends its records.

use super::{turn, Shard};
use crate::api::{Request, Response};
use crate::broker::Step;
use crate::contract::{Effects, HaltCause};
use crate::disk::DiskResult;
use crate::format::frame::METADATA_DIR;
use crate::ids::Caller;
use crate::image::Image;
use crate::ledger::{Event, Preview, Proposal};
use crate::metadata::{Command, Controller, METADATA};
use crate::partition::Replica;
use crate::principal::Identity;
use crate::quorum::Member;
use crate::seed::Key;
use crate::time::Now;
use crate::turn::NO_IMAGE;

impl Shard {
    /// Loads the next piece of the metadata log, and takes the next step of the startup.
    pub(super) fn advance_startup(&mut self, now: Now, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let replica = self.storage.replica(METADATA);
        if let Some(replica) = self.controller.to_load().and(replica) {
            self.controller.load(turn, replica);
        }
        match self.startup.advance(turn, replica.map(Replica::log)) {
            Some(Step::Check) => {
                self.preview = Some(Preview::new());
                self.check_metadata(now, None, out);
                if !self.storage.is_halted() {
                    self.advance_startup(now, out);
                }
            }
            Some(Step::Join(facts)) => {
                self.storage.host_metadata(turn);
                self.storage.unlink_leftovers(turn);
                let listeners = self.gateway.advertised_listeners();
                let draws = self.seed.stream(Key::Quorum);
                self.member = Some(Member::new(turn, facts, listeners, draws));
            }
            Some(Step::Halt(reason)) => self.storage.fail(turn, reason),
            None => {}
        }
    }

    /// Reads on in a sole voter's metadata log, and halts if the broker must not append to it.
    pub(super) fn check_metadata(&mut self, now: Now, read: Option<DiskResult>, out: &mut Effects) {
        let (Some(preview), Some(replica)) =
            (&mut self.preview, self.storage.replica_mut(METADATA))
        else {
            return;
        };
        let turn = turn!(self, now, out);
        let fault = match preview.step(turn, replica, read) {
            Ok(None) => return,
            Ok(Some(image)) => fault_of(image).map(|it| format!("{METADATA_DIR}: {it}")),
            Err(reason) => Some(reason).filter(|_| !self.awaits_repair()),
        };
        self.preview = None;
        match fault {
            Some(reason) => self
                .storage
                .fail(turn!(self, now, out), HaltCause::Metadata(reason)),
            None => self.startup.metadata_checked(),
        }
    }

    /// Whether the metadata log is damaged, and another node may have a copy: one that the config names, or one that
    /// connects to this node's peer address.
    fn awaits_repair(&self) -> bool {
        let is_only_node = self
            .image
            .as_ref()
            .unwrap_or(&NO_IMAGE)
            .is_only_node(&self.config);
        self.storage.may_be_repaired(METADATA)
            && !(is_only_node && self.config.peer_address.is_empty())
    }

    /// Decides a request of a sole voter's own client. There is no other controller to forward it to.
    pub(super) fn decide_own(
        &mut self,
        now: Now,
        caller: Caller,
        client: &Identity,
        request: &Request,
        out: &mut Effects,
    ) {
        let (turn, Some(member)) = (turn!(self, now, out), &mut self.member) else {
            return;
        };
        let space = self
            .publisher
            .space(self.storage.admin_space(false).unwrap_or(0));
        let image = self.controller.hard(METADATA);
        match image.and_then(|it| member.own_command(turn, it, space, client, request)) {
            Some(command) => self.command(now, Some(caller), command, out),
            None => member.forward(turn, caller, client, request),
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
            (Err(_), Some(caller)) => self.reply(now, caller, Response::Nothing, out),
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
        match event {
            Event::Failed(_) if self.awaits_repair() => {}
            Event::Failed(reason) => self
                .storage
                .fail(turn!(self, now, out), HaltCause::Metadata(reason)),
            // Shards get the metadata from `apply_metadata`, on the controller as on any node.
            Event::Loaded | Event::Committed(..) | Event::Parked(_) => {}
            Event::Snapshot(start) => self.storage.stage_log_start(METADATA, start, None),
            Event::Reply(caller, response) => self.reply(now, caller, response, out),
            Event::Refused(caller, _) | Event::Maybe(caller) => {
                self.reply(now, caller, Response::Nothing, out)
            }
        }
    }

    /// Returns the controller's response. A forwarded request has this shard as its caller.
    fn reply(&mut self, now: Now, caller: Caller, response: Response, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let offset = self
            .storage
            .replica(METADATA)
            .map_or(0, Replica::high_watermark);
        match &mut self.member {
            Some(member) if caller.shard == turn.config.shard => {
                member.reply(turn, caller, offset, response)
            }
            _ => self.publisher.answer(turn, caller, offset, response),
        }
    }
}

/// Why a sole voter must not append to this metadata. A new cluster may have had a controller and no registration yet.
fn fault_of(image: &Image) -> Option<String> {
    let is_new = image.controller().is_some()
        && image.brokers().is_empty()
        && image.members().values().all(|it| it.incarnation == 0);
    image.fault().filter(|_| !is_new)
}
