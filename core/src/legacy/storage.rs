//! The released names of `seedlog_core::storage`.

use bytes::Bytes;

use crate::contract::HaltCause;
use crate::format::checkpoint::Manifest;
use crate::ids::{NodeId, PartitionId, ShardId, WorkId};
use crate::image::{Image, Record};
use crate::log::OffsetRange;
use crate::partition::Watermark;
use crate::storage::Storage;
use crate::turn::Turn;

pub use crate::storage::AppendOutcome as Appending;

/// The names that `seedlog_core::shard` passes on from `broker`.
pub mod shard {
    pub use crate::broker::standalone_local_store as lone_local_store;
}

#[doc(hidden)]
impl Storage {
    pub fn heard(&mut self, id: PartitionId, from: NodeId, told: Watermark) {
        self.receive_watermark(id, from, told)
    }

    pub fn has_room_to_truncate(&self) -> bool {
        self.has_space_to_truncate()
    }

    pub fn note_range(&mut self, id: PartitionId, range: OffsetRange, faulty: bool) {
        self.report_range(id, range, faulty)
    }

    pub fn is_own(id: WorkId) -> bool {
        Self::owns_work(id)
    }

    pub fn metadata_ends(&mut self, offset: i64) {
        self.metadata_rolled_back(offset)
    }

    pub fn is_leaving(&self) -> bool {
        self.is_rebooting()
    }

    pub fn leave_next(&mut self) {
        self.begin_reboot()
    }

    pub fn end(&mut self) -> bool {
        self.try_finish_stop()
    }

    pub fn rows(&self) -> [(&'static str, usize); 8] {
        self.pending_counts()
    }

    pub fn busy(&self) -> Option<String> {
        self.busy_partition()
    }

    pub fn note_misdirected(&mut self, turn: &Turn, producer_id: Option<i64>) {
        self.record_misdirected(turn, producer_id)
    }

    pub fn note_unless_led(&mut self, turn: &Turn, id: PartitionId, records: &Bytes) {
        self.record_if_misdirected(turn, id, records)
    }

    pub fn has_room_for(&self, bytes: usize, large: bool) -> bool {
        self.has_space_for(bytes, large)
    }

    pub fn admin_room(&self, frees_room: bool) -> Option<u64> {
        self.admin_space(frees_room)
    }

    pub fn begin_rehoming(&mut self, turn: &mut Turn) {
        self.begin_reshard(turn)
    }

    pub fn arrives(&mut self, from: ShardId, id: PartitionId, manifest: Manifest) {
        self.partition_arrives(from, id, manifest)
    }

    pub fn moved(&mut self, turn: &mut Turn, id: PartitionId) {
        self.partition_moved(turn, id)
    }

    pub fn leave(&mut self, turn: &mut Turn) {
        self.advance_reboot(turn)
    }

    pub fn tell_applied(&mut self, turn: &mut Turn) {
        self.report_applied(turn)
    }

    pub fn is_unfit(&self, id: PartitionId) -> bool {
        self.is_unhealthy(id)
    }

    pub fn lack_copy(&mut self, turn: &mut Turn) {
        self.copy_unavailable(turn)
    }

    pub fn halt(&mut self, turn: &mut Turn, reason: String) {
        self.fail(turn, HaltCause::Other(reason))
    }

    pub fn follow(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        (first, offset): (bool, i64),
        records: &[Record],
    ) {
        self.apply_metadata(turn, image, first, offset, records)
    }
}
