//! Connects the transaction coordinator to its callers, to the sender of its markers, and to the participants.

use super::{Shard, turn};
use crate::contract::peer::{CoordinatorPosition, PeerMessage};
use crate::contract::{Effects, ShardEvent, ShardMessage, ShardResponse};
use crate::datagrams;
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId};
use crate::ledger::Event;
use crate::requests::{Requester, send_coordinator_response};
use crate::time::{Instant, Now};
use crate::transaction::{Record, Reply, TransactionCoordinator};

impl Shard {
    /// Sends this turn's requests for grants, markers and confirmations, and runs what follows from them on this shard.
    pub(super) fn step_transactions(&mut self, now: Now, out: &mut Effects) {
        if self.stopping.is_requested() {
            let released = self.participants.stop();
            return self.resume_writes(now, released, out);
        }
        // A confirmation to this shard completes its transaction in the second round, in the same journal block.
        for _ in 0..2 {
            if self.next_datagram_at().is_none_or(|at| at > now.mono) {
                return;
            }
            let turn = turn!(self, now, out);
            self.participants.send_confirmations(turn);
            for (id, position, command) in self.marker_sender.send(turn) {
                self.transactions
                    .submit(id, command, Requester::Markers(position));
            }
            let released = self.participants.request_grants(turn);
            self.resume_writes(now, released, out);
            self.run_pending(now, 1, out);
        }
    }

    /// When the next marker, confirmation or verification request is due. During a shutdown only the writes that await
    /// verification count, so that they can be failed.
    pub(super) fn next_datagram_at(&self) -> Option<Instant> {
        let runs = !self.stopping.is_requested();
        let markers = self.marker_sender.next_deadline().filter(|_| runs);
        let others = self.participants.next_deadline(runs);
        markers.into_iter().chain(others).min()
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
            Event::Failed(why) => return turn.note(ShardEvent::CannotLoad { why }),
            Event::Parked(Requester::Client(Caller { shard, token })) => {
                return turn.send_to_shard(shard, ShardMessage::Parked { token });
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
            (Requester::Client(caller), Ok(Reply::LateEndTxn)) => {
                turn.respond(caller, ShardResponse::LateEndTxn(id.index))
            }
            (Requester::Client(caller), other) => {
                let code = other.err().unwrap_or(ErrorCode::CoordinatorNotAvailable);
                send_coordinator_response(turn, caller, id, Err(code))
            }
            (Requester::Leader(leader), Ok(Reply::Enlisted(mut response))) => {
                let epoch = self.storage.replica(id).map_or(-1, |it| it.leader_epoch());
                (response.position.index, response.position.epoch) = (id.index, epoch);
                datagrams::send(turn, leader, PeerMessage::Enlisted(response))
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
        let committed = replica.high_watermark();
        for transactional_id in ids {
            let prepared = hard.prepared(transactional_id);
            if let Some((offset, value)) = prepared.filter(|(offset, _)| *offset < committed) {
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
