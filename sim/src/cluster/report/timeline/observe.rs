//! Records a world's events in its timeline. Each method does nothing in a run without a timeline.

use seedlog_core::api::{Request, Response};
use seedlog_core::contract::Note;
use seedlog_core::contract::peer::{Datagram, PeerMessage};
use seedlog_core::contract::{Audit, AuditEvent};
use seedlog_core::ids::{CallId, ConnId, NodeId, PartitionId};
use seedlog_core::image::{Image, PartitionState};

use super::event::{Arrival, Event, Kind, Lane, METADATA_NAME, name_of};
use super::{calls, messages, transactions};
use crate::cluster::check::commits::ReplicaOffsets;
use crate::cluster::history::Phase;
use crate::cluster::report::facts::Fact;
use crate::cluster::world::World;
use crate::cluster::world::node::{ShardAddress, replicas_of};
use crate::kernel::trace::words::noted;

/// The transit time that a timeline shows for a client's request or response.
const CALL_US: u64 = 50;

fn nodes(all: &[NodeId]) -> String {
    Vec::from_iter(all.iter().map(|it| format!("n{}", it.0))).join(" ")
}

fn partition_text(name: &str, it: &PartitionState) -> String {
    let leader = match it.leader.0 {
        ..0 => "no leader".into(),
        node => format!("leader n{node}"),
    };
    let lists = [
        ("ISR", &it.isr),
        ("ELR", &it.elr),
        ("replicas", &it.replicas),
        ("moving to", &it.target),
    ];
    let lists = lists.iter().filter(|it| !it.1.is_empty());
    let lists = String::from_iter(lists.map(|(what, all)| format!(", {what} {}", nodes(all))));
    format!("{name} has {leader} in epoch {}{lists}", it.leader_epoch)
}

/// Describes a replica's change between two turns, and returns whether the change is routine.
fn replica_text(name: &str, old: Option<ReplicaOffsets>, new: ReplicaOffsets) -> (String, bool) {
    let Some(old) = old else {
        let role = new.leads.map_or(String::new(), |epoch| {
            format!(", and leads it in epoch {epoch}")
        });
        let text = format!("opens {name} with log end {}{role}", new.end);
        return (text, false);
    };
    let mut phrases = Vec::new();
    match new.leads {
        Some(epoch) if old.leads != new.leads => {
            phrases.push(format!("leads {name} in epoch {epoch}"))
        }
        None if old.leads.is_some() => phrases.push(format!("stops leading {name}")),
        _ => {}
    }
    if new.end < old.end {
        phrases.push(format!("truncates {name} from {} to {}", old.end, new.end));
    }
    if new.start > old.end {
        phrases.push(format!("discards {name}, which ended at {}", old.end));
    } else if new.start > old.start && new.leads.is_some() {
        phrases.push(format!("deletes old records of {name}"));
    }
    let is_routine = phrases.is_empty() && new.watermark >= old.watermark;
    let changes = [
        (new.follows && !old.follows, "follows from offset", new.end),
        (new.end > old.end, "appends up to", new.end),
        (new.durable > old.durable, "has synced up to", new.durable),
        (
            new.watermark != old.watermark,
            "moves the high watermark to",
            new.watermark,
        ),
        (new.start != old.start, "moves the log start to", new.start),
        (
            new.durable_start != old.durable_start,
            "has synced the log start",
            new.durable_start,
        ),
    ];
    let changes = changes.iter().filter(|it| it.0);
    phrases.extend(changes.map(|(_, what, offset)| format!("{what} {offset}")));
    let text = if phrases.is_empty() {
        format!("has no leader to follow in {name}")
    } else if is_routine {
        format!("{} in {name}", phrases.join(", "))
    } else {
        phrases.join(", ")
    };
    (text, is_routine)
}

/// Describes an event that a shard reports to its operator, and returns whether the event is routine.
fn note_text(note: &Note, shard: usize) -> (String, bool) {
    match note {
        Note::Ready if shard == 0 => ("serves clients".into(), false),
        Note::Ready => (format!("has shard {shard} ready"), true),
        Note::Controller {
            leader: Some(node),
            epoch,
        } => (
            format!("knows n{} as the controller of epoch {epoch}", node.0),
            true,
        ),
        Note::Controller { epoch, .. } => (format!("knows no controller in epoch {epoch}"), true),
        Note::Voters(voters) => (format!("takes the voters to be {}", nodes(voters)), false),
        Note::Repaired { file } => (format!("has repaired {file}"), false),
        Note::CannotRepair { dir, why } => (format!("cannot repair {dir}: {why}"), false),
        Note::CannotCompact { dir, why } => (format!("cannot compact {dir}: {why}"), false),
        Note::CannotLoad { why } => (format!("cannot load {why}"), false),
        Note::CannotReplicate { why } => (format!("cannot replicate {why}"), false),
        Note::Unrepairable => ("cannot use a file that no peer can repair".into(), false),
        Note::HandedOver => ("has handed over its leaderships".into(), false),
        Note::Stalled(Some(shard)) => (format!("finds its shard {} stalled", shard.0), false),
        Note::Stalled(None) => ("finds no shard stalled any more".into(), false),
        Note::Transaction(event) => transactions::noted(event),
        Note::DuplicateSequence => ("recognises a producer's retry".into(), true),
        Note::Audit(audit) => (audit_text(audit), true),
        Note::Carried => ("carries a tail forward in its journal".into(), true),
        Note::Compacted => ("has compacted a log".into(), true),
        Note::FaultyLogs(count) => (format!("has {count} damaged logs"), true),
        Note::PeerAddress { node, address } => (format!("finds n{} at {address}", node.0), true),
        Note::Rebalance { group, epoch, .. } => {
            (format!("rebalances {group} for epoch {epoch}"), true)
        }
        Note::Retained { segments } => (format!("deletes {segments} old segments"), true),
        Note::Scrubbed { bytes } => (format!("has scrubbed {bytes} bytes"), true),
        Note::SegmentRolled => ("rolls a segment".into(), true),
        Note::WrittenThrough { bytes } => (format!("writes {bytes} bytes through"), true),
        Note::DataLoss { dir, end } => (format!("has lost {dir} from offset {end} on"), false),
        Note::Restored => ("finds that its directory is an old copy".into(), false),
        Note::Recovery { survivor, lost } => {
            let text = format!(
                "learns that n{} has recovered the quorum without {}",
                survivor.0,
                nodes(lost)
            );
            (text, false)
        }
        _ => (noted(note), false),
    }
}

fn audit_text(audit: &Audit) -> String {
    let user = audit.identity.principal.name();
    match &audit.event {
        AuditEvent::Login { .. } => format!("logs {user} in"),
        AuditEvent::LoginFailed { why, .. } => format!("refuses a login: {why}"),
        AuditEvent::Denied { api, .. } => format!("finds that {user} lacks a right for {api}"),
        _ => format!("audits {user}"),
    }
}

impl World {
    fn record(&mut self, event: impl FnOnce(&Self) -> Event) {
        let event = self.timeline.is_some().then(|| event(self));
        if let (Some(timeline), Some(event)) = (&mut self.timeline, event) {
            let at_us = self.now_us;
            timeline.events.push(Event { at_us, ..event });
        }
    }

    fn record_state(&mut self, lane: Lane, kind: Kind, text: impl FnOnce() -> String) {
        self.record(|_| Event {
            lane,
            kind,
            text: text(),
            ..Event::default()
        });
    }

    pub fn observe_phase(&mut self, phase: Phase) {
        let text = match phase {
            Phase::Chaos | Phase::Over => return,
            Phase::Minority => "faults end, but a minority stays broken",
            Phase::Healed => "all faults have ended; clients wait for the replicas to converge",
            Phase::Idle => "the cluster is idle",
            Phase::Writing => "clients write to every partition",
            Phase::Reading => "clients read every partition from its start",
            Phase::Resting => "clients stop",
            Phase::Expiring => "days pass without power",
        };
        self.record_state(Lane::World, Kind::State, || text.into());
        if let Some(timeline) = self.timeline.as_mut().filter(|_| phase == Phase::Healed) {
            let of_nodes = timeline
                .events
                .iter_mut()
                .filter(|it| matches!(it.lane, Lane::Node(_)));
            for until_us in of_nodes.filter_map(|it| it.until_us.as_mut()) {
                *until_us = self.now_us.min(*until_us);
            }
        }
    }

    pub fn observe_start(&mut self, node: usize) {
        self.record_state(Lane::Node(node), Kind::Start, || "starts".into());
    }

    pub fn observe_death(&mut self, node: usize) {
        self.record_state(Lane::Node(node), Kind::Death, || "is down".into());
    }

    pub fn observe_halt(&mut self, node: usize, reason: &str) {
        self.record_state(Lane::Node(node), Kind::State, || format!("halts: {reason}"));
    }

    pub fn observe_node_fault(&mut self, node: usize, what: &str, until_us: u64) {
        self.observe_fault(Lane::Node(node), what, until_us);
    }

    pub fn observe_blackout(&mut self, until_us: u64) {
        for node in 0..self.nodes.len() {
            self.observe_node_fault(node, "power-loss", until_us);
        }
    }

    pub fn observe_client_fault(&mut self, client: usize, what: &str, until_us: u64) {
        self.observe_fault(Lane::Client(client), what, until_us);
    }

    fn observe_fault(&mut self, lane: Lane, what: &str, until_us: u64) {
        self.record(|_| Event {
            lane,
            kind: Kind::Fault,
            text: what.into(),
            until_us: Some(until_us),
            ..Event::default()
        });
    }

    pub fn observe_note(&mut self, place: ShardAddress, note: &Note) {
        self.record(|_| {
            let (text, is_routine) = note_text(note, place.shard);
            Event {
                lane: Lane::Node(place.node),
                text,
                is_routine,
                ..Event::default()
            }
        });
    }

    pub fn observe_datagram(&mut self, datagram: &Datagram, arrivals_us: &[u64]) {
        let Some(timeline) = &mut self.timeline else {
            return;
        };
        let node = datagram.from.node.0 as usize;
        if let PeerMessage::Status(status) = &datagram.message {
            let epoch = status.epoch;
            let candidate = status.voted_for.0;
            let is_new =
                timeline.votes.insert(node, (epoch, candidate)) != Some((epoch, candidate));
            if is_new && candidate >= 0 {
                self.record(|_| Event {
                    lane: Lane::Node(node),
                    text: format!("votes for n{candidate} in epoch {epoch}"),
                    subjects: vec![METADATA_NAME.into()],
                    facts: vec![Fact::Vote(node)],
                    ..Event::default()
                });
            }
        }
        self.record(|world| Event {
            lane: Lane::Node(node),
            to: Some(Arrival {
                lane: Lane::Node(datagram.to.node.0 as usize),
                at_us: arrivals_us.first().copied(),
            }),
            ..messages::sent(&datagram.message, &world.monitor.names)
        });
    }

    pub fn observe_request(
        &mut self,
        client: usize,
        call: (ConnId, CallId),
        node: usize,
        request: &Request,
    ) {
        if let Some(timeline) = &mut self.timeline {
            timeline.calls.insert(call, (node, request.clone()));
        }
        self.record(|world| Event {
            lane: Lane::Client(client),
            to: Some(Arrival {
                lane: Lane::Node(node),
                at_us: Some(world.now_us + CALL_US),
            }),
            ..calls::describe_request(request, &world.monitor.names)
        });
    }

    /// Records that a response reaches `client`. Without `response`, the client abandons this connection's requests.
    pub fn observe_response(
        &mut self,
        client: usize,
        conn: ConnId,
        response: Option<&(CallId, Response)>,
    ) {
        let Some(timeline) = &mut self.timeline else {
            return;
        };
        let last = timeline
            .calls
            .range(..=(conn, CallId(u64::MAX)))
            .next_back();
        let last = last.map_or(CallId(0), |it| it.0.1);
        let call = (conn, response.map_or(last, |it| it.0));
        let Some((node, request)) = timeline.calls.remove(&call) else {
            return;
        };
        let names = &self.monitor.names;
        let event = match response {
            Some((_, response)) => Event {
                at_us: self.now_us - CALL_US,
                lane: Lane::Node(node),
                to: Some(Arrival {
                    lane: Lane::Client(client),
                    at_us: Some(self.now_us),
                }),
                ..calls::describe_response(&request, response, names)
            },
            None => Event {
                at_us: self.now_us,
                lane: Lane::Client(client),
                text: format!("gets no response from n{node} to {}", request.api().name),
                is_routine: false,
                ..calls::describe_request(&request, names)
            },
        };
        timeline.events.push(event);
    }

    /// Records that a group's coordinator has committed a value of a queue, or has deleted it.
    pub fn observe_queue(
        &mut self,
        group: &str,
        id: PartitionId,
        value: impl FnOnce() -> Option<String>,
    ) {
        self.record(|world| {
            let name = name_of(id, &world.monitor.names);
            let coordinator = world
                .monitor
                .last_leader(world.history.metadata.offsets_partition_of(group));
            let what = value().map_or("is deleted".into(), |it| format!("has {it}"));
            Event {
                lane: coordinator.map_or(Lane::World, Lane::Node),
                text: format!("commits that the queue of {group} in {name} {what}"),
                subjects: vec![group.into(), name],
                is_routine: true,
                facts: vec![Fact::Queue(group.into(), id)],
                ..Event::default()
            }
        });
    }

    /// Records that a checkpoint has freed blocks of a shard's journal, whose frames a start then no longer replays.
    fn observe_journal(&mut self, place: ShardAddress) {
        let shard = &self.nodes[place.node].shards[place.shard];
        let used = shard.journal().used_bytes;
        let before = self
            .timeline
            .as_mut()
            .and_then(|it| it.journals.insert(place, used));
        let Some(freed) = before.filter(|it| *it > used).map(|it| it - used) else {
            return;
        };
        let logs = replicas_of(shard).map(|it| (it.log().id(), it.log().tail_start()));
        for (id, tail_start) in Vec::from_iter(logs) {
            self.record(|world| {
                let name = name_of(id, &world.monitor.names);
                let text = format!(
                    "frees {freed} bytes of journal {} after a checkpoint; {name} has segments up to offset {tail_start}",
                    place.shard
                );
                Event {
                    lane: Lane::Node(place.node),
                    text,
                    subjects: vec![name],
                    is_routine: true,
                    is_checkpoint: true,
                    ..Event::default()
                }
            });
        }
    }

    /// Records what a shard's turn has changed in the metadata and in its replicas.
    pub fn observe_turn(&mut self, place: ShardAddress) {
        if self.timeline.is_none() {
            return;
        }
        self.observe_metadata();
        self.observe_journal(place);
        let shard = &self.nodes[place.node].shards[place.shard];
        let replicas = replicas_of(shard).filter(|_| shard.has_recovered());
        let replicas =
            Vec::from_iter(replicas.map(|it| (it.log().id(), ReplicaOffsets::of(it, place.life))));
        for (id, offsets) in replicas {
            self.observe_replica(place.node, id, offsets);
        }
    }

    fn observe_replica(&mut self, node: usize, id: PartitionId, new: ReplicaOffsets) {
        let timeline = self.timeline.as_mut();
        let known = timeline.and_then(|it| it.replicas.insert((node, id), new));
        if known == Some(new) {
            return;
        }
        let old = known.filter(|it| it.life == new.life);
        let before = old.unwrap_or_default();
        let leader = new.leads.filter(|_| before.leads != new.leads);
        let mut facts = Vec::from_iter(leader.map(|epoch| Fact::Leader(id, epoch)));
        facts.push(Fact::Committed(id, before.watermark..new.watermark));
        let name = name_of(id, &self.monitor.names);
        let (text, is_routine) = replica_text(&name, old, new);
        self.record(|_| Event {
            lane: Lane::Node(node),
            text,
            subjects: vec![name],
            is_routine,
            replica: Some(new),
            facts,
            ..Event::default()
        });
    }

    fn observe_metadata(&mut self) {
        let (Some(timeline), new) = (&mut self.timeline, self.monitor.newest()) else {
            return;
        };
        if timeline.image.offset() == new.offset() {
            return;
        }
        let old = std::mem::replace(&mut timeline.image, new.clone());
        let mut changes = broker_changes(&old, new);
        let partitions = self.monitor.partitions();
        for (id, state) in partitions.filter(|(id, it)| old.partition(*id) != Some(*it)) {
            let name = name_of(id, &self.monitor.names);
            changes.push((partition_text(&name, state), Some(name)));
        }
        let topics = old.topics().iter();
        for (_, topic) in topics.filter(|(id, _)| !new.topics().contains_key(id)) {
            let text = format!("topic {} is deleted", topic.name());
            changes.push((text, Some(METADATA_NAME.into())));
        }
        let events = changes.into_iter().map(|(text, subject)| Event {
            at_us: self.now_us,
            text: format!("metadata: {text}"),
            subjects: Vec::from_iter(subject),
            ..Event::default()
        });
        timeline.events.extend(events);
    }
}

/// Describes the changes of controller and of fencing between two images. They concern every partition.
fn broker_changes(old: &Image, new: &Image) -> Vec<(String, Option<String>)> {
    let mut texts = Vec::new();
    if let Some(it) = new.controller().filter(|it| old.controller() != Some(it)) {
        let node = it.node.0;
        texts.push(format!("n{node} is the controller in epoch {}", it.epoch));
    }
    for node in new.members().keys() {
        match (old.unfenced(*node).is_some(), new.unfenced(*node).is_some()) {
            (true, false) => texts.push(format!("n{} is fenced", node.0)),
            (false, true) => texts.push(format!("n{} is unfenced", node.0)),
            _ => {}
        }
    }
    texts.into_iter().map(|it| (it, None)).collect()
}
