//! Parks DeleteRecords beyond the last stable offset: deleting records of an open transaction would tear its commit.
//!
//! The wait is usually short, because a commit is acknowledged just before its markers are written.

use crate::contract::PartitionRequest;
use crate::ids::{PartId, PartitionId};
use crate::partition::Replica;
use crate::requests::Requests;

impl Requests {
    /// Parks the part if it must wait for a marker, and returns whether it has. A shed request waits no longer.
    pub fn parks_delete(&mut self, at: PartId, offset: i64, replica: &Replica) -> bool {
        // -1 is resolved once. Otherwise overlapping transactions could hold the request back forever.
        let offset = match offset {
            -1 => replica.high_watermark(),
            offset => offset,
        };
        replica.leader_epoch() >= 0
            && (replica.last_stable_offset() + 1..=replica.high_watermark()).contains(&offset)
            && self.park_delete(at, replica.log().id(), offset)
    }

    /// Parks the part until the partition changes, unless its request is shed. Returns whether it has.
    pub(super) fn park_delete(&mut self, at: PartId, id: PartitionId, start: i64) -> bool {
        let waits = self.pending.get(&at.request).is_some_and(|it| !it.is_shed);
        if waits {
            self.parked_deletes.entry(id).or_default().push((at, start));
        }
        waits
    }

    /// Starts the parked parts of this partition again.
    pub(in crate::requests) fn resume_deletes(&mut self, id: PartitionId) {
        for (at, offset) in self.parked_deletes.remove(&id).unwrap_or_default() {
            if let Some(pending) = self.pending.get(&at.request) {
                self.queue
                    .push(pending.conn, [(at, id, PartitionRequest::Delete(offset))]);
            }
        }
    }

    /// Starts the parked parts of this request again.
    pub(in crate::requests) fn resume_deletes_of(&mut self, request: u64) {
        let all = self.parked_deletes.iter();
        let own = all.filter(|(_, parts)| parts.iter().any(|(at, _)| at.request == request));
        for id in Vec::from_iter(own.map(|(id, _)| *id)) {
            self.resume_deletes(id);
        }
    }
}
