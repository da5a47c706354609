//! Connects the transaction coordinator to `storage/`, to its callers and to the sender of its markers.

use super::{turn, Shard};
use crate::contract::peer::{CoordinatorPosition, Datagram, PeerMessage};
use crate::contract::{Effects, ShardEvent, ShardMessage, ShardResponse};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId};
use crate::ledger::Event;
use crate::requests::{send_coordinator_response, Requester};
use crate::time::{Instant, Now};
use crate::transaction::{self, Command, Record, Reply, TransactionCoordinator};

impl Shard {
    /// Takes a datagram of a coordinator or a leader. A shard that stops ignores them, and their senders repeat them.
    pub(super) fn receive_of_transactions(
        &mut self,
        now: Now,
        datagram: Datagram,
        out: &mut Effects,
    ) {
        let serves = self.is_ready() && !self.stopping.is_requested();
        let turn = turn!(self, now, out);
        if !serves || !transaction::is_for_this_shard(turn, &datagram) {
            return;
        }
        match datagram.message {
            PeerMessage::Enlist(question) if turn.has_lease() => {
                if let Some(id) =
                    transaction::coordinator_of(turn.image, &question.transactional_id)
                {
                    let requester = Requester::Leader(datagram.from);
                    self.transactions
                        .submit(id, Command::Enlist(question), requester);
                }
            }
            PeerMessage::Enlisted(response) => {
                let released = self.verifier.answered(turn, &response);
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
            _ => {}
        }
    }

    /// Sends this turn's questions, markers and confirmations, and runs what follows from them on this shard.
    pub(super) fn step_transactions(&mut self, now: Now, out: &mut Effects) {
        if self.stopping.is_requested() {
            let released = self.verifier.stop();
            return self.resume_writes(now, released, out);
        }
        // A confirmation to this shard leads to a Complete record in the second round, and so in the same journal block.
        for _ in 0..2 {
            if self.next_datagram_at().is_none_or(|at| at > now.mono) {
                return;
            }
            let turn = turn!(self, now, out);
            self.marker_writer.send(turn);
            for (id, position, command) in self.marker_sender.send(turn) {
                self.transactions
                    .submit(id, command, Requester::Markers(position));
            }
            let released = self.verifier.send(turn);
            self.resume_writes(now, released, out);
            self.run_pending(now, 1, out);
        }
    }

    fn next_datagram_at(&self) -> Option<Instant> {
        let confirmations = self.marker_writer.has_confirmations().then_some(Instant(0));
        let all = [
            self.marker_sender.next_deadline(),
            self.verifier.next_deadline(),
            confirmations,
        ];
        all.into_iter().flatten().min()
    }

    /// When transactions need a turn without input.
    pub(super) fn transactions_deadline(&self) -> Option<Instant> {
        let runs = !self.stopping.is_requested();
        let resumes = self.transactions.held_bytes().is_some() && !self.transactions_wait();
        let decisions = resumes
            .then_some(Instant(0))
            .or(self.transactions.next_deadline(runs));
        let datagrams = if runs {
            self.next_datagram_at()
        } else {
            self.verifier.next_deadline()
        };
        decisions.into_iter().chain(datagrams).min()
    }

    /// Whether a decision waits for journal space. That blocks all transactional ids of the shard.
    pub(super) fn transactions_wait(&self) -> bool {
        let held = self.transactions.held_bytes();
        held.is_some_and(|bytes| self.storage.must_wait(&self.config, bytes, false))
    }

    /// Decides the next request, or a due timer if `timers`, and appends the records. Returns false if there was none.
    pub(super) fn coordinate_transactions(
        &mut self,
        now: Now,
        timers: bool,
        out: &mut Effects,
    ) -> bool {
        if self.transactions_topic.is_none() || self.transactions_wait() {
            return false;
        }
        let turn = turn!(self, now, out);
        let Some((id, proposal)) = self.transactions.next_proposal(turn, timers) else {
            return self.transactions.has_events();
        };
        let bytes = proposal.bytes();
        if bytes > 0 && self.storage.must_wait(turn.config, bytes, false) {
            self.transactions.hold(id, proposal);
            return true;
        }
        let appended = if proposal.records().iter().any(Record::ends_transaction) {
            self.storage.append_outcome(turn, id, proposal.batches())
        } else {
            self.storage.append_decided(turn, id, proposal.batches())
        };
        match appended {
            Err(code) => self.transactions.refused(turn, id, proposal, code),
            Ok(()) => {
                self.requests.appended(id, bytes);
                self.transactions.appended(turn, id, proposal);
            }
        }
        if let Some(soft) = self.transactions.soft_mut(id) {
            let events = soft.take_events().into_iter();
            turn.out.notes.extend(events.map(ShardEvent::Transaction));
        }
        true
    }

    pub(super) fn transaction_event(
        &mut self,
        now: Now,
        id: PartitionId,
        event: Event<TransactionCoordinator, Requester>,
        out: &mut Effects,
    ) {
        let turn = turn!(self, now, out);
        let (requester, outcome) = match event {
            Event::Loaded => return self.send_markers(id, None),
            Event::Committed(_, records) => return self.send_markers(id, Some(&records)),
            Event::Failed(why) => return turn.out.notes.push(ShardEvent::CannotLoad { why }),
            Event::Parked(Requester::Client(Caller { shard, token })) => {
                return turn.send_to_shard(shard, ShardMessage::Parked { token })
            }
            Event::Parked(_) | Event::Snapshot(_) => return,
            Event::Reply(requester, reply) => (requester, Ok(reply)),
            Event::Refused(requester, code) => (requester, Err(code)),
            Event::Maybe(requester) => (requester, Err(ErrorCode::NotCoordinator)),
        };
        match (requester, outcome) {
            (Requester::Client(caller), Ok(Reply::Client(response))) => {
                send_coordinator_response(turn, caller, id, Ok(response))
            }
            (Requester::Client(Caller { shard, token }), Ok(Reply::LateEndTxn)) => {
                let answer = ShardResponse::LateEndTxn(id.index);
                turn.send_to_shard(shard, ShardMessage::Answer { token, answer })
            }
            (Requester::Client(caller), other) => {
                let code = other.err().unwrap_or(ErrorCode::CoordinatorNotAvailable);
                send_coordinator_response(turn, caller, id, Err(code))
            }
            (Requester::Leader(leader), Ok(Reply::Enlisted(mut response))) => {
                let epoch = self.storage.replica(id).map_or(-1, |it| it.leader_epoch());
                (response.position.index, response.position.epoch) = (id.index, epoch);
                transaction::send(turn, leader, PeerMessage::Enlisted(response))
            }
            // The leader asks again.
            (Requester::Leader(_), _) => {}
            (Requester::Markers(position), Ok(_)) => self.marker_sender.completed(position),
            (Requester::Markers(position), Err(_)) => {
                self.marker_sender.not_completed(turn, position)
            }
        }
    }

    /// Starts the markers for each committed Prepare record: among these records, or of all ids after a load.
    fn send_markers(&mut self, id: PartitionId, records: Option<&[Record]>) {
        let Some((hard, replica)) = self.transactions.hard(id).zip(self.storage.replica(id)) else {
            return;
        };
        let ids = match records {
            Some(records) => Vec::from_iter(records.iter().map(|it| &*it.id)),
            None => Vec::from_iter(hard.all().map(|(id, _)| id)),
        };
        for transactional_id in ids {
            let prepared = hard.prepared(transactional_id);
            if let Some((offset, value)) = prepared.filter(|it| it.0 < replica.high_watermark()) {
                let position = CoordinatorPosition {
                    index: id.index,
                    epoch: replica.leader_epoch(),
                    offset,
                };
                self.marker_sender.begin(position, transactional_id, value);
            }
        }
    }
}
