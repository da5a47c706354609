//! Checks each shard's turns, disk operations, datagrams and events.

use bytes::Bytes;
use seedlog_core::codec::{Form, Reader, Writer};
use seedlog_core::contract::peer::{Datagram, PeerMessage};
use seedlog_core::contract::{Effects, Input, NeighbourMessage, Note, TransactionEvent};
use seedlog_core::disk::{DiskError, DiskRequest, DiskResult};
use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::{Image, METADATA, OFFSETS_TOPIC};
use seedlog_core::partition::Replica;
use seedlog_core::time::Instant;

use super::node::{LEASE_MS, METADATA_JOURNAL, ShardAddress};
use super::{Event, World};
use crate::cluster::check::commits::ReplicaOffsets;
use crate::cluster::check::decisions::{check_eligible, check_levels, check_undisturbed};
use crate::cluster::check::monitor::partitions_of;
use crate::cluster::check::{balance, transactions};
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::Cue;
use crate::cluster::scenario::workload::UNCLEAN;
use crate::disk::path_of;
use crate::kernel::paths::dir_of;
use crate::kernel::trace::words;
use crate::kernel::{self, Host};

/// The number of tails carried forward in one second that counts as a busy loop: twenty times all tails of a shard.
const CARRIES_MAX: u32 = 400;
const NAME_MAX: usize = 255;

impl World {
    pub fn look_at_input(&mut self, place: ShardAddress, input: &Input) -> Verdict {
        match input {
            Input::Client {
                conn,
                call,
                request,
                held,
            } => self.note_request(place, (*conn, *call), request, *held),
            // New metadata may remove a replica that has committed earlier in this turn, so its log is read first.
            Input::Neighbour {
                message: NeighbourMessage::Published { .. },
                ..
            } => {
                let has_moved = |it: &Replica| {
                    let known = self.monitor.offsets_on(place.node, it.log().id());
                    known.is_some_and(|known| known != ReplicaOffsets::of(it, place.life))
                };
                let shard = &self.nodes[place.node].shards[place.shard];
                if shard.replicas().any(has_moved) {
                    let verdict = self.look_at_logs(place);
                    return self.inside(verdict);
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub fn look_at_turn(&mut self, place: ShardAddress, out: &Effects) -> Verdict {
        if self.nodes[place.node].is_lost {
            require!(
                !self.nodes[place.node].is_ready(),
                "recovery",
                "n{} serves from a directory that was given up",
                place.node
            );
            return Ok(());
        }
        self.look_at_queues(place);
        let pools = self.nodes[place.node].shards[place.shard].pools();
        self.responses.note_pools(place, pools, self.now_us);
        let mut verdict = self.look_at_logs(place);
        if !self.options.clients_only {
            let shard = &self.nodes[place.node].shards[place.shard];
            let found = verdict.and_then(|()| {
                self.transactions
                    .look(place, shard, &self.monitor, &mut self.findings)
            });
            verdict = self
                .transactions
                .report_outcomes(&mut self.history.outcomes, &mut self.findings)
                .and(found);
        }
        self.monitor.changed.clear();
        self.note_disk_cues(place, out);
        self.observe_turn(place);
        let verdict = verdict
            .and(self.leases_are_earned(place, out))
            .and(self.show_turn(place, out));
        self.inside(verdict)?;
        self.check_responses(place, out)
    }

    fn note_disk_cues(&mut self, place: ShardAddress, out: &Effects) {
        let shard = &self.nodes[place.node].shards[place.shard];
        let is_hosted = |file| shard.replicas().any(|it| it.log().dir() == dir_of(file));
        for op in out.disk.iter().filter(|_| shard.is_ready()) {
            self.monitor.cues.extend(match &op.request {
                DiskRequest::Allocate { file, .. } if file.ends_with(".ring") => Some(Cue::Grows),
                DiskRequest::Unlink { file } if file.starts_with("topics/") && !is_hosted(file) => {
                    Some(Cue::Removes)
                }
                _ => None,
            });
        }
    }

    /// Records whether a node's request pools are full, once the groups must become stable.
    fn note_congestion(&mut self, index: usize) {
        if self.plan.small_pools > 0 && self.history.sound_us.is_some() {
            let node = &self.nodes[index];
            let is_congested = node
                .shards
                .iter()
                .any(|it| !it.pools().requests.has_space());
            let drills = &mut self.history.drills;
            drills.note_congestion(node.id, self.now_us, is_congested);
        }
    }

    /// Reads what a shard has newly committed, and passes it to the checkers.
    fn look_at_logs(&mut self, place: ShardAddress) -> Verdict {
        self.note_congestion(place.node);
        let shard = &self.nodes[place.node].shards[place.shard];
        let newest = self.monitor.newest().offset();
        let replaced = self.monitor.unadmitted;
        let voters = self.monitor.voters.newest();
        let mut verdict = self.monitor.look(place, shard, &mut self.findings);
        // An operator's request may take effect long after it was sent, and a controller that is removed resigns.
        if self.monitor.voters.newest() != voters {
            self.disturb(self.now_us);
        }
        if self.monitor.newest().offset() > newest {
            verdict = verdict.and(self.check_decisions(newest, replaced));
            self.note_metadata();
        }
        let has_pointers =
            self.plan.workload.tiering.is_some() && self.monitor.newest().offset() > newest;
        if has_pointers {
            // Most of these rules also hold without the white box, whose verdict the caller may drop.
            let found = self.check_pointers().err();
            self.broken = self.broken.take().or(found);
        }
        if self.plan.workload.tiering.is_some() && self.plan.unclean > 0 {
            verdict = verdict.and(self.check_unclean_log_start(place));
        }
        for nth in 0..self.monitor.changed.len() {
            let id = self.monitor.changed[nth];
            verdict = verdict
                .and(self.transactions.catch_up(id, &mut self.monitor))
                .and(self.check_log_start(place.node, id))
                .and(self.read_letters(id))
                .and(self.check_mirror_topic(id));
            if id == METADATA {
                verdict = verdict.and(self.monitor.check_snapshot(place.node));
            }
            if self.monitor.name_of(id) == OFFSETS_TOPIC {
                verdict = verdict.and(self.groups.catch_up(id, &self.monitor, &mut self.findings));
            }
        }
        // A queue is judged by its partition's log, which may have changed in the same turn.
        for nth in 0..self.monitor.changed.len() {
            let id = self.monitor.changed[nth];
            if self.monitor.name_of(id) == OFFSETS_TOPIC {
                verdict = verdict.and(self.replay_queues(id));
            }
        }
        verdict
    }

    /// Checks the controller's decisions since offset `from`. `replaced` has a bit for each node that lost its disk.
    fn check_decisions(&mut self, from: i64, replaced: u8) -> Verdict {
        let (Some(old), new) = (self.monitor.images.get(&from), self.monitor.newest()) else {
            return Ok(());
        };
        self.availability.note_changes(old, new);
        if self.history.sound_us.is_some() {
            check_undisturbed(old, new, self.history.frozen)?;
        }
        let log = &self.monitor.commits[&METADATA];
        if self.plan.upgrader > 0 {
            check_levels(log, old, new)?;
        }
        let judge = |old: &Image, new: &Image| check_eligible(old, new, replaced);
        // Min ISR may have been lower between the two images.
        judge(old, new).or_else(|_| log.judge_each_decision(old, new, judge).map(drop))?;
        let defaults = &self.default_factors;
        let grown = partitions_of(new).any(|(id, _)| defaults.has_grown(old, new, id));
        self.findings.count_if("topic-grew", grown);
        let keeps_factors = self.plan.balancer > 0 && self.plan.mover == 0;
        balance::check(old, new, keeps_factors.then_some(defaults))
    }

    fn leases_are_earned(&mut self, place: ShardAddress, out: &Effects) -> Verdict {
        let node = &mut self.nodes[place.node];
        let replica = node.shards[place.shard].metadata_replica();
        if replica.is_some_and(|it| it.leader_epoch() >= 0) {
            node.answered_at = node.clock.mono(self.now_us);
        }
        let most = node.answered_at.plus_millis(LEASE_MS);
        let is_longer =
            |it: &(_, _)| matches!(it.1, NeighbourMessage::Lease(until) if until > most);
        require!(
            !out.neighbours.iter().any(is_longer),
            "long-lease",
            "{} grants a lease that is too long",
            place.words()
        );
        Ok(())
    }

    pub fn disk_op(&mut self, place: ShardAddress, request: &DiskRequest) -> DiskResult {
        let node = &mut self.nodes[place.node];
        if node.full_until <= self.now_us {
            node.disk.room = None;
        }
        if let DiskRequest::Rename { from, to } = request {
            self.note_rename(place.node, from, to);
        }
        let path = path_of(request);
        if path.split('/').any(|it| it.len() > NAME_MAX) {
            self.broken = Some(("alarm", format!("no file system takes the name {path}")));
        }
        let result = if self.apply_disk_outage(place.node, request) {
            Err(DiskError::Io)
        } else {
            self.nodes[place.node].disk.run(request)
        };
        let node = &mut self.nodes[place.node];
        let error = result.as_ref().err();
        self.findings
            .trace("disk", format_args!("n{} {path} {error:?}", place.node));
        if !node.disk.fired.is_empty() {
            self.damage.strike_file(place, path);
        }
        if error == Some(&DiskError::Io) && matches!(request, DiskRequest::List { .. }) {
            self.damage.failed_scans.insert((place.node, path.into()));
        }
        // A full disk stops writes, but must not halt a broker that has started.
        let is_survivable = error == Some(&DiskError::NoSpace)
            && path.starts_with("journal/")
            && node.shards[place.shard].is_ready();
        if error.is_some_and(|it| *it != DiskError::NotFound) && !is_survivable {
            node.threads[place.shard].failed.push(request.clone());
        }
        self.plan_restart(place.node, request);
        kernel::count_fired(&mut self.host(place.node));
        result
    }

    pub fn send(&mut self, datagram: &Datagram) -> Verdict {
        let Datagram { to, message, .. } = datagram;
        let is_voter = (0..self.plan.brokers as i32).contains(&to.node.0);
        require!(is_voter, "datagram", "{} does not exist", to.node.words());
        self.datagrams += 1;
        if let PeerMessage::Pulled(pulled) = message {
            let sender = &self.nodes[datagram.from.node.0 as usize].shards;
            let image = sender
                .get(usize::from(datagram.from.shard))
                .and_then(|it| it.image());
            // The leader of a tiered partition sends the producers that a restarted log would lack.
            let is_tiered = |id: PartitionId| {
                image.is_some_and(|it| it.archives().of_topic(id.topic).is_some())
            };
            for it in pulled.continuations.iter().filter(|it| it.restart_at >= 0) {
                if is_tiered(it.position.id) {
                    self.findings.count("tiered-log-restarted");
                    continue;
                }
                let log = self.history.log(it.position.id);
                log.restarted_at = log.restarted_at.max(it.restart_at);
            }
        }
        let verdict = self.monitor.observe_datagram(datagram, &mut self.findings);
        let times =
            self.links
                .arrivals(datagram, self.now_us, self.plan.latency_us, &mut self.draws);

        self.transmit(datagram, &times);
        if let Some((earlier, at_us)) = self.links.echo(datagram, self.now_us, &mut self.draws) {
            self.transmit(&earlier, &[at_us]);
        }
        self.inside(verdict)
    }

    /// Encodes a datagram, and schedules the arrival of one copy at each of these times.
    fn transmit(&mut self, datagram: &Datagram, times: &[u64]) {
        let Datagram { from, to, message } = datagram;
        self.observe_datagram(datagram, times);
        let kind = match message {
            PeerMessage::Status(_) => "status",
            _ if datagram.is_bulk() => "bulk",
            _ => "control",
        };
        let near = from.shard as i16;
        let far = to.shard as i16;
        let from = from.node;
        let to = to.node;
        let text = format_args!("{from:?}.{near}>{to:?}.{far} due {times:?} {message:?}");
        self.findings.trace(kind, text);
        let mut writer = Writer::new(0, Form::Flexible);
        datagram.write(&mut writer);
        let bytes = writer.into_bytes();
        for at_us in times {
            self.queue.push(*at_us, Event::Datagram(bytes.clone()));
        }
    }

    pub fn receive(&mut self, bytes: Bytes) -> Verdict {
        let datagram = Datagram::read(&mut Reader::new(bytes, 0, Form::Flexible));
        let datagram = datagram.map_err(|bad| ("datagram", bad.0.to_string()))?;
        let node = &mut self.nodes[datagram.to.node.0 as usize];
        if let PeerMessage::Status(status) = &datagram.message {
            node.answered_at = node.answered_at.max(Instant(status.answers));
        }
        let node = &self.nodes[datagram.to.node.0 as usize];
        // A restored node that hears only lagging peers cannot detect the restore, so their statuses are dropped.
        // That case is outside the guarantees. A removed node has no registration to compare, and no vote to misuse.
        let is_removed = self.monitor.newest().is_removed(node.id, node.directory());
        if let (true, Some((_, starts)), PeerMessage::Status(status)) = (
            node.is_restored && !is_removed,
            &node.backup,
            &datagram.message,
        ) && (status.receiver.starts <= *starts && status.receiver.directory == node.directory()
            || status.receiver.incarnation == 0)
        {
            return Ok(());
        }
        let quorum = node.shards.first().map(|it| it.config().quorum());
        if let Some(shard) = quorum.and_then(|it| datagram.receiver(it)) {
            let stale = self.monitor.is_past(datagram.to) || self.monitor.is_past(datagram.from);
            self.findings
                .count(if stale { "stale-datagram" } else { "datagram" });
            let mut host = self.host(datagram.to.node.0 as usize);
            host.deliver(shard.0.into(), Input::Peer(Box::new(datagram)));
        }
        Ok(())
    }

    fn note_carry(&mut self, place: ShardAddress) -> Verdict {
        self.findings.count("carried");
        let carries = &mut self.nodes[place.node].carries;
        let (second, count) = carries.entry(place.shard).or_default();
        if *second != self.now_us / 1_000_000 {
            *second = self.now_us / 1_000_000;
            *count = 0;
        }
        *count += 1;
        require!(
            *count < CARRIES_MAX,
            "busy-loop",
            "{} writes its tails again and again",
            place.words()
        );
        Ok(())
    }

    pub fn note(&mut self, place: ShardAddress, note: &Note) -> Verdict {
        let text = format_args!("n{}.{} {note:?}", place.node, place.shard);
        self.findings.trace("note", text);
        self.observe_note(place, note);
        if self.note_damage(place, note)? {
            return Ok(());
        }
        let node = &mut self.nodes[place.node];
        let failed = &node.machine.threads[place.shard].failed;
        let has_failed = |dir: &str| failed.iter().any(|it| touches(it, dir));
        match note {
            Note::Ready if node.serves() => {
                if node.first_journal.is_none() {
                    node.first_journal = node.disk.bytes(METADATA_JOURNAL);
                }
                (node.has_served, node.is_restored, node.damaged_journal) = (true, false, None)
            }
            Note::Resharding => node.is_resharding = true,
            Note::Restored if node.is_restored => self.findings.count("restored"),
            Note::Stalled(Some(_)) => self.findings.count("stalled"),
            Note::Rebalance { group, epoch, .. } => {
                self.groups.rebalances.insert(group.clone(), *epoch);
            }
            Note::HandedOver => self.linger(place.node),
            Note::Transaction(event) => return self.note_transaction(place, event),
            Note::Compacted => self.findings.count("compacted"),
            Note::Carried => return self.note_carry(place),
            Note::WrittenThrough { .. } => self.findings.count("written-through"),
            Note::DuplicateSequence => self.findings.count("duplicate-sequence"),
            Note::TornTail { .. } => self.findings.count("torn-tail"),
            Note::CannotWrite { dir } | Note::CannotCompact { dir, .. } if has_failed(dir) => {}
            // No injected fault has damaged or rolled back this data, so each of these events is a violation.
            Note::CannotWrite { .. }
            | Note::CannotCompact { .. }
            | Note::CannotLoad { .. }
            | Note::CannotReplicate { .. }
            | Note::FaultyRange { .. }
            | Note::Repaired { .. }
            | Note::CannotRepair { .. }
            | Note::LossyRestart
            | Note::Restored
            | Note::Recovery { .. }
            | Note::Foreign(_)
            | Note::Quarantined { .. } => {
                let text = format!("{}: {}", place.words(), words::noted(note));
                return self.inside(Err(("alarm", text)));
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that a transaction got its whole timeout. It began after the last record of its id that is not Ongoing.
    fn check_timeout(&self, place: ShardAddress, id: &str) -> Verdict {
        let home = self.history.metadata.coordinator_of(id);
        let versions = self.transactions.ledgers.versions.get(id);
        let Some((commits, versions)) = self.monitor.commits.get(&home).zip(versions) else {
            return Ok(());
        };
        let offsets = self.monitor.offsets_on(place.node, home);
        let known = offsets.map_or(0, |it| it.watermark);
        let mut values = versions
            .since(0)
            .iter()
            .filter_map(|(offset, it)| Some((*offset, it.as_ref()?)));
        let before =
            values.rfind(|(offset, it)| *offset < known && !transactions::is_unfinished(it));
        // The fastest clock gains 2 %.
        let due_us = before.map_or(0, |(offset, it)| {
            commits.appended_us(offset) + it.timeout_ms as u64 * 970
        });
        require!(
            self.now_us >= due_us,
            "early-timeout",
            "n{} aborts the transaction of {id} before its timeout",
            place.node
        );
        Ok(())
    }

    fn note_transaction(&mut self, place: ShardAddress, event: &TransactionEvent) -> Verdict {
        if let TransactionEvent::TimedOut { id } = event {
            self.history.outcomes.timed_out.insert(id.clone());
            self.inside(self.check_timeout(place, id))?;
        }
        self.findings.count(match event {
            TransactionEvent::Committed => "transaction-committed",
            TransactionEvent::Aborted => "transaction-aborted",
            TransactionEvent::TimedOut { .. } => "transaction-timed-out",
            TransactionEvent::Fenced { .. } => "transaction-fenced",
            TransactionEvent::NewProducerId => "new-producer-id",
            TransactionEvent::LateEndTxn { .. } => "late-end-refused",
            TransactionEvent::LateMarker => "late-marker",
            TransactionEvent::VoidGrant => "void-grant",
            TransactionEvent::HangingAborted { dir, .. } if dir.contains(UNCLEAN) => {
                "hanging-aborted"
            }
            _ => {
                let text = format!("{} aborts a hanging transaction", place.words());
                return self.inside(Err(("alarm", text)));
            }
        });
        Ok(())
    }
}

/// Whether the operation is on this directory, or on a file in it.
pub fn touches(request: &DiskRequest, dir: &str) -> bool {
    let is_in = |path: &str| path == dir || dir_of(path) == dir;
    match request {
        DiskRequest::SyncMany { files, dirs } => files.iter().chain(dirs).any(|it| is_in(it)),
        _ => is_in(path_of(request)),
    }
}
