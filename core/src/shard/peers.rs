//! Runs the cluster's part of a turn: the election, replication, and applying committed metadata.

use super::{turn, Shard};
use crate::contract::{Effects, HaltCause};
use crate::disk::DiskResult;
use crate::metadata::METADATA;
use crate::time::Now;

impl Shard {
    /// Acts on the messages of other brokers, and sends them this broker's news.
    pub(super) fn step_cluster(&mut self, now: Now, out: &mut Effects) {
        self.elect(now, out);
        self.replicate(now, out);
        self.apply_metadata(now, None, out);
        self.run_pending(now, 0, out);
        if self.member.is_none() || self.storage.is_halted() {
            // The journal may not be open yet.
            return;
        }
        while let (Some(member), Some(image)) = (&mut self.member, self.controller.hard(METADATA)) {
            let turn = turn!(self, now, out);
            let room = self.storage.admin_space(false);
            match member.next_command(turn, image, room.map(|it| self.publisher.space(it))) {
                Some((caller, command)) => self.command(now, caller, command, out),
                None => break,
            }
        }
        let turn = turn!(self, now, out);
        let published = self.publisher.published();
        let answers = self.member.as_mut().map(|it| it.published(turn, published));
        for (caller, response) in answers.into_iter().flatten() {
            self.publisher.answer(turn, caller, published, response);
        }
    }

    fn replicate(&mut self, now: Now, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let mut changed = self.storage.take_changed();
        for (id, learned) in self.replication.begin(turn, &self.storage, &mut changed) {
            self.storage.apply_update(id, learned);
        }
        while let Some(mut answer) = self.replication.next_response() {
            let stop = answer.apply(turn, &mut self.storage).err();
            self.replication.response_applied(turn, answer, stop);
        }
        for copy in self.replication.take_copies() {
            self.storage.take_copy(turn, &copy);
        }
        if !self.replication.request_copy(turn, &self.storage) {
            self.storage.copy_unavailable(turn);
        }
        while !changed.is_empty() || self.storage.has_changed() {
            for id in changed {
                for learned in self.replication.poll(turn, &self.storage, id) {
                    self.storage.apply_update(id, learned);
                }
            }
            changed = self.storage.take_changed();
        }
        for (ask, part) in self.replication.send(turn, &self.storage) {
            self.requests.done(turn, ask, part);
        }
    }

    fn elect(&mut self, now: Now, out: &mut Effects) {
        let (Some(member), Some(replica)) = (&mut self.member, self.storage.replica(METADATA))
        else {
            return;
        };
        let turn = turn!(self, now, out);
        member.set_unhealthy(turn, self.storage.is_unhealthy(METADATA));
        let (facts, quorum) = member.advance(turn, replica, self.startup.durable());
        facts
            .into_iter()
            .for_each(|it| self.startup.store(turn, it));
        if let Some(quorum) = quorum {
            self.replication.set_quorum(quorum);
            match member.leadership(turn) {
                Some(leadership) => self.storage.lead(METADATA, leadership),
                None => self.storage.resign(METADATA, quorum.epoch),
            }
        }
    }

    /// Applies newly committed metadata, or the result of reading it, and publishes it to all shards.
    pub(super) fn apply_metadata(&mut self, now: Now, read: Option<DiskResult>, out: &mut Effects) {
        let (Some(member), Some(replica)) = (&mut self.member, self.storage.replica_mut(METADATA))
        else {
            return;
        };
        let turn = turn!(self, now, out);
        let outcome = self
            .committed
            .step(turn, replica, read)
            .map_err(HaltCause::Metadata)
            .and_then(|(from, records)| {
                if records.is_empty() {
                    return Ok(());
                }
                member.observe(turn, from, &records);
                if member.applied(turn, self.committed.hard())? {
                    self.publisher
                        .follow(turn, from, records, self.committed.hard());
                }
                Ok(())
            });
        outcome.unwrap_or_else(|reason| self.storage.fail(turn, reason));
    }
}
