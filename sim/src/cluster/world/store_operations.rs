//! Carries operations to the remote store and back, with delays and faults.
//!
//! An operation takes effect at one moment, also if its process has died meanwhile. Its result arrives later, or earlier
//! if the operation has timed out.

use seedlog_core::contract::{RemoteError, RemoteOpId, RemoteRequest, RemoteResult, TierEvent};
use seedlog_core::format::archive::Key;

use super::node::ShardAddress;
use super::store::{DEADLINE_US, LATE_US, LATENCY_US, Operation, Outcome, run};
use super::{Event, World};
use crate::choices::Choices;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::{Cue, Kind};
use crate::kernel;

impl World {
    pub fn inject_store_fault(
        &mut self,
        kind: Kind,
        node: usize,
        until_us: u64,
        mut draw: Choices,
    ) {
        let strikes_all = kind != Kind::PrivateStore && draw.chance(1, 2);
        let nodes = if strikes_all { u8::MAX } else { 1 << node };
        self.store.faults.push((kind, until_us, nodes));
        self.store.failing_until_us = self.store.failing_until_us.max(until_us + LATE_US);
        if kind == Kind::PrivateStore {
            // Only a start changes a broker's store.
            self.kill(node, self.now_us);
            self.queue.push(until_us, Event::MendStore(node));
        }
    }

    /// Tells a process that starts which store it has.
    pub fn choose_store(&mut self, node: usize) {
        let fault = self
            .store
            .fault_until(Kind::PrivateStore, node, self.now_us);
        // The store of a sole node is the cluster's, whichever it is.
        self.nodes[node].has_private_store =
            fault.is_some() && self.monitor.newest().brokers().len() > 1;
    }

    /// Ends the faults of the store.
    pub fn heal_store(&mut self) {
        self.store.faults.clear();
        (0..self.nodes.len()).for_each(|it| self.mend_store(it));
    }

    pub fn mend_store(&mut self, node: usize) {
        if std::mem::take(&mut self.nodes[node].has_private_store) {
            self.kill(node, self.now_us);
        }
    }

    pub fn send_to_store(
        &mut self,
        place: ShardAddress,
        op: RemoteOpId,
        request: RemoteRequest,
    ) -> Verdict {
        let is_private = self.nodes[place.node].has_private_store;
        let verdict = self.check_store_request(place, &request, is_private);
        let (now_us, mut draw) = (self.now_us, self.draws.of("store", place.node as u64));
        let fault = |kind| self.store.fault_until(kind, place.node, now_us);
        let mut due_us = now_us + draw.between(100, LATENCY_US);
        let mut outcome = Outcome::Sound;
        let mut failure = None;
        if let Some(until_us) = fault(Kind::StoreOutage) {
            let (error, at_us) = match draw.below(3) {
                0 => (RemoteError::Denied("the key has expired".into()), due_us),
                1 => (RemoteError::Unknown("connection refused".into()), due_us),
                _ => (
                    RemoteError::Unknown("timed out".into()),
                    until_us.min(now_us + DEADLINE_US),
                ),
            };
            self.answer(place, op, Err(error), at_us);
            return verdict;
        } else if let Some(until_us) = fault(Kind::SlowStore) {
            let longest_us = draw.pick(&[50_000, 500_000, DEADLINE_US]);
            due_us += draw.below(longest_us.min(until_us - now_us));
        } else if fault(Kind::FlakyStore).is_some() && draw.chance(1, 4) {
            (outcome, failure) = (Outcome::Unknown, Some(due_us));
            due_us += draw.below(2) * draw.below(LATE_US - LATENCY_US);
        } else if fault(Kind::LyingStore).is_some() && draw.chance(1, 4) {
            outcome = Outcome::Damaged(draw.below(1 << 30));
        }
        if let Some(at_us) = failure {
            self.answer(
                place,
                op,
                Err(RemoteError::Unknown("connection reset".into())),
                at_us,
            );
        }
        let operation = Operation {
            place,
            op,
            request,
            is_private,
            outcome,
        };
        self.queue.push(due_us, Event::Store(Box::new(operation)));
        verdict
    }

    fn answer(&mut self, place: ShardAddress, op: RemoteOpId, result: RemoteResult, at_us: u64) {
        let ShardAddress { node, life, shard } = place;
        let event = kernel::Event::Remote {
            life,
            shard,
            op,
            result,
        };
        self.queue.push(at_us, Event::Kernel(node, event));
    }

    pub fn run_in_store(&mut self, operation: &Operation) -> Verdict {
        let Operation { place, request, .. } = operation;
        let objects = if operation.is_private {
            self.store.private.entry(place.node).or_default()
        } else {
            &mut self.store.objects
        };
        let (counter, verdict) = match request {
            RemoteRequest::Put { .. } => ("store-put", Ok(())),
            RemoteRequest::Get { .. } => ("store-get", Ok(())),
            RemoteRequest::List { .. } => ("store-list", Ok(())),
            _ => (
                "store-delete",
                self.tiers
                    .check_deletion(objects, &self.monitor, request.key()),
            ),
        };
        let archives = self.monitor.newest().archives();
        let is_live = |key: Key| {
            archives
                .iter()
                .any(|it| it.id() == key.archive.id() && !it.is_deleted())
        };
        if counter == "store-delete" && !Key::parse(request.key()).is_some_and(is_live) {
            self.store
                .emptied
                .extend(objects.remove_entry(request.key()));
        }
        let result = run(objects, request, operation.outcome);
        self.findings.count(counter);
        let text = format_args!(
            "n{} {counter} {} {:?}",
            place.node,
            request.key(),
            (operation.outcome, result.as_ref().err())
        );
        self.findings.trace("disk", text);
        if operation.outcome != Outcome::Unknown {
            let at_us = self.now_us
                + self
                    .draws
                    .of("store", place.node as u64)
                    .between(100, LATENCY_US);
            self.answer(*place, operation.op, result, at_us);
        }
        if counter == "store-put" && request.key().contains("/index/") {
            self.monitor.cues.push(Cue::PutsIndex);
            self.trigger_faults(place.node);
        }
        verdict
    }

    pub fn note_tier_event(&mut self, place: ShardAddress, event: &TierEvent) -> Verdict {
        self.findings.trace(
            "note",
            format_args!("n{}.{} {event:?}", place.node, place.shard),
        );
        match event {
            TierEvent::Failed { reason, .. } => {
                self.findings.count("tier-failure");
                let is_sound = self.history.is_sound_since(self.now_us)
                    && self.store.failing_until_us < self.now_us
                    && self.history.frozen == 0;
                require!(
                    !is_sound,
                    "alarm",
                    "{} fails with a sound store: {reason}",
                    place.words()
                );
            }
            TierEvent::Forked { partition, .. } => {
                self.findings.count("tier-forked");
                require!(
                    self.history.is_recovered || self.tiers.was_overtaken(*partition),
                    "alarm",
                    "{} forks, and no metadata has gone back",
                    place.words()
                );
            }
            TierEvent::Emptied { .. } => self.findings.count("archive-emptied"),
            _ => {}
        }
        Ok(())
    }
}
