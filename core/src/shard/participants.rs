//! Connects the participants in transactions to `storage/`: passes them the writes, and appends their markers.

use std::sync::Arc;

use super::{Shard, turn};
use crate::api::Request;
use crate::batch::{BatchHeader, Marker};
use crate::contract::peer::{Address, PartitionMarker};
use crate::contract::{Effects, TransactionEvent};
use crate::error_code::ErrorCode;
use crate::group::Command;
use crate::ids::{Caller, PartitionId, ProducerIdAndEpoch};
use crate::partition::{Replica, Watermark};
use crate::requests::{Batch, Requester, Unverified, send_coordinator_response, unverified_error};
use crate::time::Now;
use crate::transaction::{Opening, Released, Write};

fn producer_of(header: BatchHeader) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch::new(header.producer_id, header.producer_epoch)
}

fn hanging_aborted(replica: &Replica, marker: Marker) -> TransactionEvent {
    TransactionEvent::HangingAborted {
        dir: replica.log().dir().into(),
        producer_id: marker.producer_id,
    }
}

impl Shard {
    /// Starts a transactional batch, which may have to wait for a grant.
    pub(super) fn verify_batch(&mut self, now: Now, batch: Batch, out: &mut Effects) {
        let transaction = self.requests.transaction_of(batch.at).cloned();
        let Some((transaction, header)) = transaction.zip(batch.header_in_transaction()) else {
            return self.start_batch(now, batch, out);
        };
        let write = Write {
            transaction,
            producer: producer_of(header),
            request: Unverified::Batch(batch),
        };
        self.verify(now, write, out);
    }

    /// Passes a request to its group coordinator. A TxnOffsetCommit may first have to wait for a grant.
    pub(super) fn submit_to_group(
        &mut self,
        now: Now,
        caller: Caller,
        id: PartitionId,
        request: Arc<Request>,
        out: &mut Effects,
    ) {
        let Request::TxnOffsetCommit(commit) = &*request else {
            return self
                .groups
                .submit(id, Command::Client(request), Requester::Client(caller));
        };
        match Unverified::Offsets(caller, id, request.clone()).of_commit(commit) {
            Ok(write) => self.verify(now, write, out),
            Err(code) => send_coordinator_response(turn!(self, now, out), caller, id, Err(code)),
        }
    }

    fn verify(&mut self, now: Now, write: Write<Unverified>, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let (id, header) = match &write.request {
            Unverified::Batch(batch) => (batch.id, batch.header_in_transaction()),
            Unverified::Offsets(_, id, _) => (*id, None),
        };
        let admitted = match self.storage.replica(id) {
            Some(replica) => self.participants.admit(turn, replica, write, header),
            None => Some(write.request),
        };
        match admitted {
            Some(Unverified::Batch(batch)) => self.start_batch(now, batch, out),
            Some(Unverified::Offsets(caller, id, request)) => {
                self.groups
                    .submit(id, Command::Client(request), Requester::Client(caller))
            }
            None => {}
        }
    }

    /// Continues or fails the writes that have waited for a grant.
    pub(super) fn resume_writes(
        &mut self,
        now: Now,
        released: Released<Unverified>,
        out: &mut Effects,
    ) {
        for (write, error) in released {
            match (error, &write.request) {
                (None, _) => self.verify(now, write, out),
                (Some(code), Unverified::Batch(batch)) => {
                    self.refuse_unverified(now, batch, code, out)
                }
                (Some(code), Unverified::Offsets(caller, id, _)) => {
                    send_coordinator_response(turn!(self, now, out), *caller, *id, Err(code))
                }
            }
        }
    }

    pub(super) fn refuse_unverified(
        &mut self,
        now: Now,
        batch: &Batch,
        code: ErrorCode,
        out: &mut Effects,
    ) {
        if code == ErrorCode::CoordinatorNotAvailable {
            self.storage.refuse(batch.id, &batch.records);
        }
        self.requests
            .refused(turn!(self, now, out), batch, unverified_error(code), -1);
    }

    /// Whether a transactional batch may go to the log now. One that the log will not append needs no grant.
    pub(super) fn may_append(&mut self, now: Now, batch: &Batch, out: &mut Effects) -> bool {
        let replica = self.storage.replica(batch.id);
        let is_new = |header: &BatchHeader| replica.is_some_and(|it| it.would_append(header));
        let new = batch.header_in_transaction().filter(is_new);
        new.is_none_or(|header| self.may_open(now, batch.id, producer_of(header), out))
    }

    /// Whether this producer may append a new batch. Appends the marker that must precede it, if there is one.
    pub(super) fn may_open(
        &mut self,
        now: Now,
        id: PartitionId,
        producer: ProducerIdAndEpoch,
        out: &mut Effects,
    ) -> bool {
        let Some(replica) = self.storage.replica(id) else {
            return true;
        };
        match self.participants.opening(replica, producer) {
            Opening::Allowed => true,
            Opening::Refused => false,
            Opening::AfterAbort(marker) => {
                let event = hanging_aborted(replica, marker);
                let Ok(until) = self.append_marker(now, id, marker, out) else {
                    return false;
                };
                self.participants.report_on_commit(id, until, event);
                true
            }
        }
    }

    /// Takes a coordinator's marker. If it cannot be appended now, the coordinator sends it again.
    pub(super) fn receive_marker(
        &mut self,
        now: Now,
        from: Address,
        marker: PartitionMarker,
        out: &mut Effects,
    ) {
        let Some(replica) = self.storage.replica(marker.id) else {
            return;
        };
        let turn = turn!(self, now, out);
        let new = self
            .participants
            .receive_marker(turn, from, &marker, replica);
        let Some(new) = new else {
            return;
        };
        let aborted = (marker.is_commit && !new.is_commit).then(|| hanging_aborted(replica, new));
        let Ok(until) = self.append_marker(now, marker.id, new, out) else {
            return;
        };
        self.participants.marker_appended(from, marker, until);
        if let Some(event) = aborted {
            self.participants.report_on_commit(marker.id, until, event);
        }
    }

    /// Appends a marker, and returns the watermark that commits it.
    pub(super) fn append_marker(
        &mut self,
        now: Now,
        id: PartitionId,
        marker: Marker,
        out: &mut Effects,
    ) -> Result<Watermark, ErrorCode> {
        let appended = self
            .storage
            .append_marker(turn!(self, now, out), id, marker)?;
        self.requests.marker_appended(id);
        self.groups
            .marker_appended(id, appended.base_offset, marker);
        Ok(Watermark {
            epoch: appended.leader_epoch,
            offset: appended.next_offset,
        })
    }
}
