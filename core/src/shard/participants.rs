//! Connects a transaction's partitions to `storage/`: passes their writes through the verifier, and appends markers.

use std::sync::Arc;

use super::{turn, Shard};
use crate::api::Request;
use crate::batch::{parse_header, BatchHeader, Marker};
use crate::contract::peer::{Address, PartitionMarker};
use crate::contract::{Effects, PartitionRequest, TransactionEvent, TransactionRef};
use crate::error_code::ErrorCode;
use crate::group::Command;
use crate::ids::{Caller, PartId, PartitionId, ProducerIdAndEpoch};
use crate::partition::Watermark;
use crate::requests::{send_coordinator_response, unverified_error, Batch, Unverified};
use crate::time::Now;
use crate::transaction::{Released, Write};

/// The header of a batch that can open a transaction. The log refuses the other kinds of transactional batch.
fn header_in_transaction(batch: &Batch) -> Option<(BatchHeader, ProducerIdAndEpoch)> {
    let header = parse_header(&batch.records).ok()?;
    let producer = ProducerIdAndEpoch::new(header.producer_id, header.producer_epoch);
    let opens = header.is_transactional() && !header.is_control() && header.has_producer();
    opens.then_some((header, producer))
}

impl Shard {
    /// Starts a transactional batch, which may have to wait for a grant.
    pub(super) fn verify_batch(&mut self, now: Now, batch: Batch, out: &mut Effects) {
        let transaction = self.requests.transaction_of(batch.at).cloned();
        let Some((transaction, (_, producer))) = transaction.zip(header_in_transaction(&batch))
        else {
            return self.start_batch(now, batch, out);
        };
        let write = Write {
            transaction,
            producer,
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
            return self.groups.submit(id, Command::Client(request), caller);
        };
        if commit.group_id.is_empty() {
            return send_coordinator_response(
                turn!(self, now, out),
                caller,
                id,
                Err(ErrorCode::InvalidGroupId),
            );
        }
        let write = Write {
            transaction: TransactionRef {
                id: commit.transactional_id.as_str().into(),
                adds: commit.adds_partition,
                knows_abortable: commit.knows_abortable,
            },
            producer: ProducerIdAndEpoch::new(commit.producer_id, commit.producer_epoch),
            request: Unverified::Offsets(caller, id, request),
        };
        self.verify(now, write, out);
    }

    fn verify(&mut self, now: Now, write: Write<Unverified>, out: &mut Effects) {
        let turn = turn!(self, now, out);
        let (id, header) = match &write.request {
            Unverified::Batch(batch) => (batch.id, header_in_transaction(batch)),
            Unverified::Offsets(_, id, _) => (*id, None),
        };
        let admitted = match self.storage.replica(id) {
            Some(replica) => {
                let is_new = header.is_none_or(|(it, _)| replica.log().accepts_sequence(&it));
                self.verifier.admit(turn, replica, write, is_new)
            }
            None => Some(write.request),
        };
        match admitted {
            Some(Unverified::Batch(batch)) => self.start_batch(now, batch, out),
            Some(Unverified::Offsets(caller, id, request)) => {
                self.groups.submit(id, Command::Client(request), caller)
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

    /// Whether a transactional batch may go to the log now. Its transaction may have ended while it waited for
    /// validation or for journal space.
    pub(super) fn may_append(&mut self, now: Now, batch: &Batch, out: &mut Effects) -> bool {
        let log = self.storage.replica(batch.id).map(|it| it.log());
        let new = header_in_transaction(batch)
            .filter(|(it, _)| log.is_some_and(|log| log.accepts_sequence(it)));
        new.is_none_or(|(_, producer)| self.may_open(now, batch.id, producer, out))
    }

    /// Whether this producer may append a new batch. If it has a grant while an older epoch is still open, an unclean
    /// election has lost that transaction's marker. That transaction is aborted first.
    pub(super) fn may_open(
        &mut self,
        now: Now,
        id: PartitionId,
        producer: ProducerIdAndEpoch,
        out: &mut Effects,
    ) -> bool {
        let Some(replica) = self.storage.replica(id).filter(|it| it.leader_epoch() >= 0) else {
            return true;
        };
        if self.verifier.needs_grant(replica, producer) {
            return false;
        }
        let open = replica.log().open_transaction(producer.id);
        let Some(older) = open.filter(|it| it.producer_epoch < producer.epoch) else {
            return true;
        };
        let dir = replica.log().dir().to_string();
        let producer_id = producer.id;
        let marker = Marker {
            producer_id,
            producer_epoch: older.producer_epoch,
            is_commit: false,
            coordinator_epoch: self
                .verifier
                .granted(replica, producer_id)
                .map_or(-1, |it| it.epoch),
        };
        let Ok(until) = self.append_marker(now, id, marker, out) else {
            return false;
        };
        let event = TransactionEvent::HangingAborted { dir, producer_id };
        self.marker_writer.report_on_commit(id, until, event);
        true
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
        let granted = self.verifier.granted(replica, marker.producer_id);
        let new =
            self.marker_writer
                .receive(turn!(self, now, out), from, &marker, replica, granted);
        if let Some(Ok(until)) = new.map(|it| self.append_marker(now, marker.id, it, out)) {
            self.verifier.marked(&marker);
            self.marker_writer.appended(from, marker, until);
        }
    }

    /// Aborts an open transaction for an operator, who must name its epoch.
    pub(super) fn abort_for_operator(
        &mut self,
        now: Now,
        at: PartId,
        id: PartitionId,
        marker: Marker,
        out: &mut Effects,
    ) {
        let Some(replica) = self.storage.replica(id) else {
            return self.requests.unknown(
                turn!(self, now, out),
                at,
                id,
                &PartitionRequest::Abort(marker),
            );
        };
        let outcome = match replica.log().open_transaction(marker.producer_id) {
            None => Err(ErrorCode::InvalidTxnState),
            Some(open) if open.producer_epoch != marker.producer_epoch => {
                Err(ErrorCode::InvalidProducerEpoch)
            }
            Some(_) => self.append_marker(now, id, marker, out),
        };
        if outcome.is_ok() {
            self.verifier.revoke(id, marker.producer_id);
        }
        self.requests
            .aborted(turn!(self, now, out), at, id, outcome);
    }

    /// Appends a marker, and returns the watermark that commits it.
    fn append_marker(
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
