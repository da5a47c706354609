//! The controller's view of the nodes: the metadata image combined with their latest heartbeats.

use std::collections::BTreeSet;

use super::election::{Election, Vote};
use crate::contract::peer::{Recovery, Registration};
use crate::ids::NodeId;
use crate::image::{Image, LEVEL, LevelRecord, MemberRecord, Record};
use crate::metadata::{brokers, removal};
use crate::turn::Turn;

/// A running node, as its last heartbeat describes it.
#[derive(Clone, Copy)]
pub struct Process<'a> {
    pub incarnation: u64,
    pub registration: &'a Registration,
    /// The metadata offset that it has applied.
    pub applied: i64,
}

/// The inputs of one decision of the controller.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub turn: &'a Turn<'a>,
    /// The metadata, including uncommitted records.
    pub image: &'a Image,
    pub election: &'a Election,
    /// The election's state in the local store.
    pub durable: &'a Vote,
    pub own: Process<'a>,
    /// The high watermark of the metadata log.
    pub committed: i64,
    /// Whether the disk of that log is full or damaged.
    pub is_unhealthy: bool,
    /// The last recovery of the cluster.
    pub recovery: &'a Recovery,
}

impl View<'_> {
    pub fn voters(&self) -> &[NodeId] {
        &self.election.vote().voters.nodes
    }

    /// The running process of `node`, if that follows the controller now or is the controller.
    pub fn process(&self, node: NodeId) -> Option<Process<'_>> {
        if node == self.turn.config.node {
            return Some(self.own);
        }
        let (incarnation, status) = self.election.follower(self.turn, node)?;
        let is_removed = self.image.is_removed(node, status.registration.directory);
        if is_removed && !planted!(self.turn, RemovedDirectoryRegisters) {
            return None;
        }
        Some(Process {
            incarnation,
            registration: &status.registration,
            applied: status.applied,
        })
    }

    /// The nodes that are registered, vote, or ask to register. A build of feature level 1 talks only to voters.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        let heard = self.election.statuses().map(|(node, ..)| node);
        let new = heard.filter(|it| self.image.level() > 1 && self.process(*it).is_some());
        let known = self.image.members().keys().chain(self.voters());
        known.copied().chain(new).collect()
    }

    /// Whether the broker has restarted, and its former incarnation is not fenced yet.
    fn is_restarted(&self, node: NodeId, Process { incarnation, .. }: Process) -> bool {
        let former = self
            .image
            .unfenced(node)
            .filter(|_| !planted!(self.turn, FormerIncarnationIgnored));
        former.is_some_and(|it| it.incarnation != incarnation)
    }

    /// Whether the controller must now fence this broker's registered incarnation.
    ///
    /// A broker that returns with its directory waits until each other broker follows or has expired. Brokers that are
    /// fenced together all stay eligible. Otherwise, after a power cut, its ISRs would shrink to brokers that are down.
    fn is_gone(&self, node: NodeId) -> bool {
        let View { turn, image, .. } = *self;
        let session_ms = image.broker_session_ms();
        let has_expired = |it| self.election.has_expired(turn, it, session_ms);
        let Some(process) = self.process(node) else {
            return has_expired(node);
        };
        let is_known = |other: &NodeId| {
            image.unfenced(*other).is_none()
                || self.process(*other).is_some()
                || has_expired(*other)
        };
        let before = image.brokers().get(&node);
        let has_other_directory =
            before.is_some_and(|it| it.directory != process.registration.directory);
        self.is_restarted(node, process)
            && (has_other_directory || image.members().keys().all(is_known))
    }

    /// Whether this process is in a controlled shutdown. A node that is unhealthy asks to be fenced for that reason.
    fn is_stopping(&self, member: &MemberRecord) -> bool {
        let View { turn, image, .. } = *self;
        let node = member.node;
        let Some(process) = self.process(node) else {
            return image.stopping(node).is_some()
                && !self
                    .election
                    .has_expired(turn, node, image.broker_session_ms());
        };
        process.registration.wants_fence
            && process.incarnation == member.incarnation
            && !self.election.is_unhealthy(node)
            && !self.is_only_node()
    }

    /// Whether the controller is the whole cluster, and no other node asks to join.
    pub fn is_only_node(&self) -> bool {
        self.nodes().into_iter().eq([self.turn.config.node])
    }

    /// The records with which this controller begins its epoch, unless they are appended.
    ///
    /// A cluster's only node starts with this one batch, which also converts the metadata of a standalone directory.
    /// It takes the level of its build, as no other node can lack it. A downgrade therefore lasts until the next start.
    pub fn begin_epoch(&self) -> Vec<Record> {
        let image = self.image;
        let config = self.turn.config;
        let own = self.own;
        let epoch = self.election.vote().epoch;
        // A voter that was not heard since this start is assumed to have the controller's own registration.
        let founder = |node: &NodeId| {
            let status = self.election.status_of(*node);
            let registration = status.map_or(own.registration, |it| &it.registration);
            (*node, registration)
        };
        let founders = self.voters().iter().map(founder);
        let mut records = brokers::begin_epoch(config, image, epoch, founders);
        let last = image.controller();
        if last.is_some_and(|it| it.epoch < self.recovery.epoch) {
            records.extend(removal::begin_recovery(image, &self.recovery.lost));
        }
        if last.is_some_and(|it| it.epoch == epoch) || !self.is_only_node() {
            return records;
        }
        if last.is_some() && image.level() < LEVEL {
            records.push(Record::Level(LevelRecord { level: LEVEL }));
        }
        let member = image.members().get(&config.node);
        if image.level() <= LEVEL && member.is_none_or(|it| it.incarnation != own.incarnation) {
            records.extend(brokers::register_only_node(
                image,
                config.node,
                own.incarnation,
                own.registration,
            ));
        }
        records
    }

    /// Returns the next records that begin the epoch, continue a recovery, or fence or register a broker. They change
    /// up to `most` partitions. All fencing comes before any ISR shrinks.
    pub fn next_broker_records(&self, most: usize) -> Vec<Record> {
        let View { turn, image, .. } = *self;
        let gone = image.members().keys().filter(|node| self.is_gone(**node));
        let fences = gone.map(|node| brokers::fence(image, *node));
        let registrations = self.nodes().into_iter().filter_map(|node| {
            let process = self
                .process(node)
                .filter(|it| !self.is_restarted(node, *it))?;
            Some(brokers::register(
                turn,
                image,
                node,
                process.incarnation,
                process.registration,
                process.applied,
                most,
            ))
        });
        let recovery = || removal::next_of_recovery(image, turn.config.node, most);
        // A stopping broker is marked before it is fenced, so that Metadata lists it without a gap.
        let stopping = || {
            let members = image.members().values();
            Vec::from_iter(image.set_stopping(members.filter(|it| self.is_stopping(it))))
        };
        let mut each = [self.begin_epoch()]
            .into_iter()
            .chain(std::iter::once_with(recovery))
            .chain(fences)
            .chain(std::iter::once_with(stopping))
            .chain(registrations);
        each.find(|it| !it.is_empty()).unwrap_or_default()
    }
}
