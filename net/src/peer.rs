//! What brokers tell each other: our own messages, in the flexible form. Nothing sends them before there is
//! replication, so they may still change without a new version.

use seedlog_core::ids::Uuid;
use seedlog_core::schema;

schema! {
    /// A follower asks its leader for what follows the ends of its logs.
    pub struct Position {
        /// Offset of the metadata that the follower acts on; a leader that is behind catches up first.
        metadata_offset: i64;
        /// Bytes of batches that the answer may have, the first batch excepted.
        max_bytes: i32;
        /// Per partition.
        partitions: Vec<PartitionPosition>;
    }

    /// Where a follower's log ends.
    pub struct PartitionPosition {
        /// The topic.
        topic: Uuid;
        /// Partition index.
        index: u32;
        /// The epoch in which it takes the receiver for the leader.
        leader_epoch: i32;
        /// Offset after its last batch.
        end_offset: i64;
        /// Epoch of that batch, by which the leader finds where the logs diverge (KIP-595); -1 if there is none.
        last_epoch: i32 = -1;
    }
}
