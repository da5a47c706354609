//! Routes the datagrams of other brokers, and runs the cluster's part of a turn.

use super::{Shard, turn};
use crate::contract::Effects;
use crate::contract::peer::{Datagram, PeerMessage};
use crate::datagrams::is_for_this_shard;
use crate::requests::Requester;
use crate::time::Now;
use crate::transaction::{Command, coordinator_of};

impl Shard {
    /// Passes a datagram to the component that handles it.
    pub(super) fn receive_datagram(&mut self, now: Now, datagram: Datagram, out: &mut Effects) {
        // A shard that stops ignores the datagrams of transactions and queues, and their senders repeat them.
        let serves = self.is_ready() && !self.stopping.is_requested();
        let turn = turn!(self, now, out);
        let is_of_queues = matches!(datagram.message, PeerMessage::Queues(_));
        if (datagram.is_of_transactions() || is_of_queues)
            && !(serves && is_for_this_shard(turn, &datagram))
        {
            return;
        }
        match datagram.message {
            PeerMessage::Enlist(request) => {
                let id = coordinator_of(turn.image, &request.transactional_id);
                if let Some(id) = id.filter(|_| turn.has_lease()) {
                    let leader = Requester::Leader(datagram.from);
                    self.transactions
                        .submit(id, Command::Enlist(request), leader);
                }
            }
            PeerMessage::Enlisted(response) => {
                let released = self.participants.receive_grants(turn, &response);
                self.resume_writes(now, released, out);
            }
            PeerMessage::Markers(all) => {
                for marker in all.markers {
                    self.receive_marker(now, datagram.from, marker, out);
                }
            }
            PeerMessage::Marked(all) => {
                for marker in &all.markers {
                    self.marker_sender.marked(turn, marker);
                }
            }
            PeerMessage::Queues(it) => self.receive_of_queues(now, datagram.from, it.0, out),
            PeerMessage::Pull(_)
            | PeerMessage::Pulled(_)
            | PeerMessage::CopyWanted(_)
            | PeerMessage::Copied(_)
            | PeerMessage::Status(_)
            | PeerMessage::Leaving(_)
            | PeerMessage::Request(_)
            | PeerMessage::Response(_)
            | PeerMessage::AlterIsr(_)
            | PeerMessage::HighWatermarksWanted(_)
            | PeerMessage::HighWatermarks(_)
            | PeerMessage::Proxied(_)
            | PeerMessage::ProxiedResponse(_) => {
                let other = self.replication.receive(turn, datagram);
                if let (Some(datagram), Some(member)) = (other, &mut self.metadata.member) {
                    let received = member.receive(turn, datagram);
                    received.unwrap_or_else(|reason| self.storage.fail(turn, reason));
                }
            }
        }
    }

    /// Runs the election, replication and the controller, and publishes the committed metadata.
    pub(super) fn step_cluster(&mut self, now: Now, out: &mut Effects) {
        let turn = turn!(self, now, out);
        self.metadata
            .elect(turn, &mut self.storage, &mut self.replication);
        self.replicate(now, out);
        let turn = turn!(self, now, out);
        self.metadata.publish(turn, &mut self.storage, None);
        self.run_pending(now, 0, out);
        // Before the node has joined the quorum, the journal may not be open.
        if self.metadata.member.is_some() && !self.storage.is_halted() {
            let turn = turn!(self, now, out);
            self.metadata.run_commands(turn, &mut self.storage);
        }
    }

    fn replicate(&mut self, now: Now, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let mut changed = self.storage.take_changed();
        for (id, update) in self.replication.begin(turn, &self.storage, &mut changed) {
            self.storage.apply_update(id, update);
        }
        while let Some(mut response) = self.replication.next_response() {
            let stop = response.apply(turn, &mut self.storage).err();
            self.replication.response_applied(turn, response, stop);
        }
        for copy in self.replication.take_copies() {
            self.storage.take_copy(turn, &copy);
        }
        if !self.replication.request_copy(turn, &self.storage) {
            self.storage.copy_unavailable(turn);
        }
        while !changed.is_empty() || self.storage.has_changed() {
            for id in changed {
                for update in self.replication.poll(turn, &self.storage, id) {
                    self.storage.apply_update(id, update);
                }
            }
            changed = self.storage.take_changed();
        }
        for (at, part) in self.replication.send(turn, &self.storage) {
            self.requests.done(turn, at, part);
        }
    }
}
