//! What the judge makes of a shard's turn, its disk operations, its messages to peers and its reports.

use bytes::Bytes;
use seedlog_core::codec::{Form, Reader, Writer};
use seedlog_core::contract::peer::{Datagram, Enlist, PeerMessage};
use seedlog_core::contract::{Effects, Input, NeighbourMessage, Note, TransactionEvent};
use seedlog_core::disk::{DiskError, DiskRequest, DiskResult};
use seedlog_core::metadata::{Image, METADATA};
use seedlog_core::time::Instant;

use super::balance;
use super::decisions::check_eligible;
use super::findings::{require, Verdict};
use super::node::{Place, LEASE_MS};
use super::world::{Event, World};
use crate::disk::path_of;
use crate::kernel::paths::dir_of;
use crate::kernel::{self, Host};

/// A shard is in a busy loop if it carries so many tails forward in a second: twenty times all that it has.
const CARRIES_MAX: u32 = 400;

impl World {
    pub fn look_at_turn(&mut self, place: Place, out: &Effects) -> Verdict {
        self.note_decisions(place);
        let shard = &self.nodes[place.node].shards[place.shard];
        let (newest, replaced) = (self.monitor.newest().offset(), self.monitor.unadmitted);
        let mut verdict = self.monitor.look(place, shard, &mut self.findings);
        if self.monitor.newest().offset() > newest {
            if let Some(old) = self.monitor.images.get(&newest) {
                let (new, keeps_factors) = (
                    self.monitor.newest(),
                    self.plan.balancer > 0 && self.plan.mover == 0,
                );
                let judge = |old: &Image, new: &Image| check_eligible(old, new, replaced);
                // Min ISR may have been lower between the two images.
                let log = || &self.monitor.commits[&METADATA];
                let one_by_one = |_| log().judge_each_decision(old, new, judge).map(drop);
                verdict = verdict.and(self.decisions.check(old, new));
                verdict = verdict.and(judge(old, new).or_else(one_by_one));
                verdict = verdict.and(balance::check(old, new, keeps_factors));
            }
            self.note_metadata();
        }
        for (_, _, response) in &out.replies {
            verdict = verdict.and(self.stored_groups.check_response(response, &self.monitor));
        }
        let verdict = verdict.and(self.look_at_transactions(place));
        self.observe_turn(place);
        let verdict = verdict.and(self.leases_are_earned(place, out));
        let verdict = verdict.and(self.show_turn(place, out));
        self.inside(verdict)
    }

    fn look_at_transactions(&mut self, place: Place) -> Verdict {
        if !self.plan.has_transactions() {
            return Ok(());
        }
        let (shard, findings) = (
            &self.nodes[place.node].shards[place.shard],
            &mut self.findings,
        );
        for log in shard.replicas().map(|it| it.log()) {
            let known = self.history.log(log.id());
            known.appended_to = known.appended_to.max(log.end());
        }
        let verdict = self
            .transactions
            .look((place, shard), &mut self.monitor, findings);
        if self.options.clients_only {
            return verdict;
        }
        let outcomes = &mut self.history.outcomes;
        self.transactions
            .tell_fates(outcomes, findings)
            .and(verdict)
    }

    /// If this shard is the controller, records who has trouble while it decides.
    fn note_decisions(&mut self, place: Place) {
        let node = &self.nodes[place.node];
        let replica = node.shards[place.shard].metadata_replica();
        if let Some(replica) = replica.filter(|it| it.leader_epoch() >= 0) {
            let unregistered = self.history.unregistered.iter();
            let troubled = self.history.troubles.may_be_unfit(self.now_us);
            let troubled = unregistered.fold(troubled, |all, it| all | 1 << it.0);
            let at = (replica.log().end(), replica.leader_epoch());
            self.decisions.appended(node.id, at, troubled);
        }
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

    pub fn disk_op(&mut self, place: Place, request: &DiskRequest) -> DiskResult {
        let node = &mut self.nodes[place.node];
        if node.full_until <= self.now_us {
            node.disk.room = None;
        }
        if let DiskRequest::Rename { from, to } = request {
            self.note_rename(place.node, from, to);
        }
        let result = match self.besiege(place.node, request) {
            true => Err(DiskError::Io),
            false => self.nodes[place.node].disk.run(request),
        };
        let node = &mut self.nodes[place.node];
        let (path, error) = (path_of(request), result.as_ref().err());
        self.findings
            .tell("disk", format_args!("n{} {path} {error:?}", place.node));
        if !node.disk.fired.is_empty() {
            self.damage.strike_file(place, path);
            self.history.troubles.fail_disk(place.node, self.now_us);
        }
        if error.is_some_and(|it| *it != DiskError::NotFound) {
            node.threads[place.shard].failed.push(request.clone());
            self.history.troubles.fail_disk(place.node, self.now_us);
        }
        kernel::count_fired(&mut self.host(place.node));
        result
    }

    pub fn send(&mut self, datagram: &Datagram) -> Verdict {
        let Datagram { to, message, .. } = datagram;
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
        if times.is_empty() {
            self.note_lost(datagram);
        }
        self.transmit(datagram, &times);
        if let Some((earlier, at_us)) = self.links.echo(datagram, self.now_us, &mut self.draws) {
            self.transmit(&earlier, &[at_us]);
        }
        self.inside(verdict)
    }

    /// A copy of this datagram arrives at each of these times.
    fn transmit(&mut self, datagram: &Datagram, times: &[u64]) {
        let Datagram { from, to, message } = datagram;
        self.observe_datagram(datagram, times);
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
            self.queue.push(*at_us, Event::Datagram(bytes.clone()));
        }
    }

    pub fn receive(&mut self, bytes: Bytes) -> Verdict {
        let datagram = Datagram::read(&mut Reader::new(bytes, 0, Form::Flexible));
        let datagram = datagram.map_err(|bad| ("datagram", bad.0.to_string()))?;
        if let PeerMessage::Enlist(it @ Enlist { adds: true, .. }) = &datagram.message {
            let pair = (it.producer_id, it.producer_epoch);
            self.history.outcomes.note_enlist(pair);
        }
        let node = &mut self.nodes[datagram.to.node.0 as usize];
        if let PeerMessage::Status(status) = &datagram.message {
            node.answered_at = node.answered_at.max(Instant(status.answers));
        }
        let node = &self.nodes[datagram.to.node.0 as usize];
        // A restored folder that hears only nodes which lag cannot tell what it is: that is beyond the contract.
        // A removed one has no registration that could tell it, and no vote to misuse.
        let is_removed = self.monitor.newest().is_removed(node.id, node.directory());
        if let (true, Some((_, starts)), PeerMessage::Status(status)) = (
            node.is_restored && !is_removed,
            &node.backup,
            &datagram.message,
        ) {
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
            let mut host = self.host(datagram.to.node.0 as usize);
            host.deliver(shard.0.into(), Input::Peer(Box::new(datagram)));
        }
        Ok(())
    }

    pub fn note(&mut self, place: Place, note: &Note) -> Verdict {
        self.findings.tell(
            "note",
            format_args!("n{}.{} {note:?}", place.node, place.shard),
        );
        self.observe_note(place, note);
        if self.note_damage(place, note)? {
            return Ok(());
        }
        let node = &mut self.nodes[place.node];
        let failed = &node.machine.threads[place.shard].failed;
        let has_failed = |dir: &str| failed.iter().any(|it| touches(it, dir));
        match note {
            Note::Ready if node.serves() => {
                (node.has_served, node.is_restored, node.damaged_journal) = (true, false, None)
            }
            Note::Restored if node.is_restored => self.findings.count("restored"),
            Note::Stalled(Some(_)) => self.findings.count("stalled"),
            Note::HandedOver => self.shut_down(place.node),
            Note::Transaction(event) => return self.note_transaction(place, event),
            Note::Compacted => self.findings.count("compacted"),
            Note::Carried => {
                self.findings.count("carried");
                let (carries, second) = (
                    node.carries.entry(place.shard).or_default(),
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
            | Note::Recovery { .. }
            | Note::Foreign(_)
            | Note::Quarantined { .. } => {
                return self.inside(Err(("alarm", format!("{place:?}: {note:?}"))))
            }
            _ => {}
        }
        Ok(())
    }

    fn note_transaction(&mut self, place: Place, event: &TransactionEvent) -> Verdict {
        if let TransactionEvent::TimedOut { id } = event {
            self.history.outcomes.note_timeout(id);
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
            // No marker and no coordinator's record is ever lost here.
            _ => return self.inside(Err(("alarm", format!("{place:?}: {event:?}")))),
        });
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
