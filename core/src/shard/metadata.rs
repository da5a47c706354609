//! The components that work only on the metadata shard, and the values that pass between them and `storage/`.

use crate::api::{Request, Response};
use crate::broker::{Startup, Step};
use crate::contract::HaltCause;
use crate::disk::DiskResult;
use crate::format::frame::METADATA_DIR;
use crate::gateway::Gateway;
use crate::ids::Caller;
use crate::image::Image;
use crate::ledger::{Event, Following, Ledgers, Preview, Proposal};
use crate::metadata::{Command, Controller, METADATA, Publisher, creation_bytes};
use crate::partition::Replica;
use crate::principal::Identity;
use crate::quorum::Member;
use crate::replication::Replication;
use crate::seed::{Key, Seed};
use crate::storage::Storage;
use crate::turn::Turn;

/// The broker's startup, its part in the quorum, and the controller. On other shards they are idle.
#[derive(Clone, Debug)]
pub(super) struct MetadataShard {
    pub(super) startup: Startup,
    /// Set while the startup checks the metadata log.
    pub(super) preview: Option<Preview<Controller>>,
    /// Set once the startup has joined the quorum.
    pub(super) member: Option<Member>,
    pub(super) controller: Ledgers<Controller, Caller>,
    pub(super) committed: Following<Controller>,
    pub(super) publisher: Publisher,
    /// Whether the driver has a remote store.
    pub(super) has_store: bool,
    seed: Seed,
}

impl MetadataShard {
    pub fn new(seed: Seed) -> MetadataShard {
        MetadataShard {
            startup: Startup::default(),
            preview: None,
            member: None,
            controller: Ledgers::new(seed.stream(Key::Ledger)),
            committed: Following::new(),
            publisher: Publisher::default(),
            has_store: false,
            seed,
        }
    }

    /// Loads the next piece of the metadata log, and takes the next step of the startup.
    pub fn advance_startup(&mut self, turn: &mut Turn, storage: &mut Storage, gateway: &Gateway) {
        let replica = storage.replica(METADATA);
        if let Some(replica) = self.controller.to_load().and(replica) {
            self.controller.load(turn, replica);
        }
        match self.startup.advance(turn, replica.map(Replica::log)) {
            Some(Step::Check) => {
                self.preview = Some(Preview::new());
                self.check_log(turn, storage, None);
                if !storage.is_halted() {
                    self.advance_startup(turn, storage, gateway);
                }
            }
            Some(Step::Join(state)) => {
                storage.host_metadata(turn);
                storage.unlink_leftovers(turn);
                let listeners = gateway.advertised_listeners();
                let draws = self.seed.stream(Key::Quorum);
                self.member =
                    Some(Member::new(turn, state, listeners, draws).with_store(self.has_store));
            }
            Some(Step::Halt(reason)) => storage.fail(turn, reason),
            None => {}
        }
    }

    /// Continues reading a sole voter's metadata log, and halts if the broker must not append to it.
    pub fn check_log(&mut self, turn: &mut Turn, storage: &mut Storage, read: Option<DiskResult>) {
        let Some((preview, replica)) = self.preview.as_mut().zip(storage.replica_mut(METADATA))
        else {
            return;
        };
        let fault = match preview.step(turn, replica, read) {
            Ok(None) => return,
            Ok(Some(image)) => fault_of(image).map(|it| format!("{METADATA_DIR}: {it}")),
            Err(reason) => (!awaits_repair(turn, storage)).then_some(reason),
        };
        self.preview = None;
        match fault {
            Some(reason) => storage.fail(turn, HaltCause::Metadata(reason)),
            None => self.startup.metadata_checked(),
        }
    }

    /// Runs the election, and gives the metadata log the role that results.
    pub fn elect(&mut self, turn: &mut Turn, storage: &mut Storage, replication: &mut Replication) {
        let Some(member) = &mut self.member else {
            return;
        };
        let Some(replica) = storage.replica(METADATA) else {
            return;
        };
        member.set_unhealthy(turn, storage.is_unhealthy(METADATA));
        let (state, quorum) = member.advance(turn, replica, self.startup.durable());
        if let Some(state) = state {
            self.startup.store(turn, state);
        }
        if let Some(quorum) = quorum {
            replication.set_quorum(quorum);
            match member.leadership(turn) {
                Some(leadership) => storage.lead(METADATA, leadership),
                None => storage.resign(METADATA, quorum.epoch),
            }
        }
    }

    /// Applies newly committed metadata, or the result of reading it, and publishes it to all shards.
    pub fn publish(&mut self, turn: &mut Turn, storage: &mut Storage, read: Option<DiskResult>) {
        let Some(member) = &mut self.member else {
            return;
        };
        let Some(replica) = storage.replica_mut(METADATA) else {
            return;
        };
        let (from, records) = match self.committed.step(turn, replica, read) {
            Ok((_, records)) if records.is_empty() => return,
            Ok(applied) => applied,
            Err(reason) => return storage.fail(turn, HaltCause::Metadata(reason)),
        };
        let image = self.committed.hard();
        member.observe(turn, from, &records);
        match member.applied(turn, image) {
            Ok(true) => self.publisher.follow(turn, from, records, image),
            Ok(false) => {}
            Err(cause) => storage.fail(turn, cause),
        }
    }

    /// Runs the controller's commands that are due, and responds to the forwarded requests that are published.
    pub fn run_commands(&mut self, turn: &mut Turn, storage: &mut Storage) {
        while let (Some(member), Some(image)) = (&mut self.member, self.controller.hard(METADATA)) {
            let bytes = storage.admin_space(false);
            let waiting = bytes.and_then(|_| member.waiting_request());
            let wanted = waiting.map(|it| creation_bytes(image, turn.config, &it));
            if wanted.is_some_and(|it| storage.grows_for_admin(turn, it)) {
                break;
            }
            match member.next_command(turn, image, bytes.map(|it| self.publisher.space(it))) {
                Some((caller, command)) => self.command(turn, storage, caller, command),
                None => break,
            }
        }
        self.commit_tiers(turn, storage);
        if self.member.as_ref().is_some_and(Member::has_unhealthy_node) {
            let snapshot = self.controller.snapshot_for_journal(turn, METADATA);
            self.append_snapshot(turn, storage, snapshot);
        }
        let published = self.publisher.published();
        let responses = self.member.as_mut().map(|it| it.published(turn, published));
        for (caller, response) in responses.into_iter().flatten() {
            self.publisher.answer(turn, caller, published, response);
        }
    }

    /// Decides the leaders' proposals of pointers. They free disks, so they may use a part of the journal's reserve.
    fn commit_tiers(&mut self, turn: &mut Turn, storage: &mut Storage) {
        while let (Some(member), Some(image)) = (&mut self.member, self.controller.hard(METADATA)) {
            let commits = member.tier_commits();
            let space = (commits.len() > 0)
                .then(|| storage.pointer_space())
                .flatten();
            match space.map(|it| commits.next_records(turn, image, it)) {
                Some(records) if !records.is_empty() => {
                    self.command(turn, storage, None, Command::Append(records))
                }
                _ => break,
            }
        }
    }

    /// Decides a request of a sole voter's own client. There is no other controller to forward it to.
    pub fn decide_own(
        &mut self,
        turn: &mut Turn,
        storage: &mut Storage,
        caller: Caller,
        client: &Identity,
        request: &Request,
    ) {
        let Some(member) = &mut self.member else {
            return;
        };
        let bytes = storage.admin_space(false).unwrap_or(0);
        let space = self.publisher.space(bytes);
        let image = self.controller.hard(METADATA);
        // Only a forwarded request can wait, and a cluster's only node sends no datagram. Its client must retry.
        let image = image.filter(|it| {
            let grows = storage.grows_for_admin(turn, creation_bytes(it, turn.config, request));
            !grows || it.is_only_node(turn.config)
        });
        match image.and_then(|it| member.own_command(turn, it, space, client, request)) {
            Some(command) => self.command(turn, storage, Some(caller), command),
            None => member.forward(turn, caller, client, request),
        }
    }

    /// Passes a command to the controller, and appends the records that it decides on.
    fn command(
        &mut self,
        turn: &mut Turn,
        storage: &mut Storage,
        caller: Option<Caller>,
        command: Command,
    ) {
        let before = self.controller.hard(METADATA).map_or(0, Image::partitions);
        let decided = self.controller.decide(turn, METADATA, command, caller);
        match (decided, caller) {
            (Ok(proposal), _) => self.append(turn, storage, proposal),
            (Err(_), Some(caller)) => self.reply(turn, storage, caller, Response::Nothing),
            (Err(_), None) => {}
        }
        if let Some(image) = self.controller.hard(METADATA) {
            let deleted = before.saturating_sub(image.partitions());
            self.publisher.deleting(image.offset(), deleted);
        }
        let snapshot = self.controller.snapshot(turn, METADATA);
        self.append_snapshot(turn, storage, snapshot);
    }

    fn append_snapshot(
        &mut self,
        turn: &Turn,
        storage: &mut Storage,
        snapshot: Option<Proposal<Controller>>,
    ) {
        if let Some(snapshot) = snapshot.filter(|it| storage.has_space_for(it.bytes(), true)) {
            self.append(turn, storage, snapshot);
        }
    }

    fn append(&mut self, turn: &Turn, storage: &mut Storage, proposal: Proposal<Controller>) {
        match storage.append_own(turn, METADATA, proposal.batches(), proposal.is_snapshot()) {
            Ok(()) => self.controller.appended(turn, METADATA, proposal),
            Err(code) => self.controller.refused(turn, METADATA, proposal, code),
        }
    }

    pub fn controller_event(
        &mut self,
        turn: &mut Turn,
        storage: &mut Storage,
        event: Event<Controller, Caller>,
    ) {
        match event {
            Event::Failed(_) if awaits_repair(turn, storage) => {}
            Event::Failed(reason) => storage.fail(turn, HaltCause::Metadata(reason)),
            // Shards get the metadata from `publish`, on the controller as on any node.
            Event::Loaded | Event::Committed(..) | Event::Parked(_) => {}
            Event::Snapshot(start) => storage.stage_log_start(METADATA, start, None),
            Event::Reply(caller, response) => self.reply(turn, storage, caller, response),
            Event::Refused(caller, _) | Event::Maybe(caller) => {
                self.reply(turn, storage, caller, Response::Nothing)
            }
        }
    }

    /// Returns the controller's response. A forwarded request has this shard as its caller.
    fn reply(&mut self, turn: &mut Turn, storage: &Storage, caller: Caller, response: Response) {
        let offset = storage.replica(METADATA).map_or(0, Replica::high_watermark);
        match &mut self.member {
            Some(member) if caller.shard == turn.config.shard => {
                member.reply(turn, caller, offset, response)
            }
            _ => self.publisher.answer(turn, caller, offset, response),
        }
    }
}

/// Whether the metadata log is damaged, and another node may have a copy: one that the config names, or one that
/// connects to this node's peer address.
fn awaits_repair(turn: &Turn, storage: &Storage) -> bool {
    storage.may_be_repaired(METADATA)
        && !(turn.is_only_node() && turn.config.peer_address.is_empty())
}

/// Why a sole voter must not append to this metadata. A new cluster may have had a controller and no registration yet.
fn fault_of(image: &Image) -> Option<String> {
    let is_new = image.controller().is_some()
        && image.brokers().is_empty()
        && image.members().values().all(|it| it.incarnation == 0);
    image.fault().filter(|_| !is_new)
}
