//! The reports that a driver can read from a shard about its state. Reading one changes nothing.

use crate::ids::NodeId;
use crate::time::Instant;

/// The metadata quorum, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuorumReport {
    /// The controller that this node hears from.
    pub leader: Option<NodeId>,
    /// The highest epoch that this node knows.
    pub epoch: i32,
    /// The voters.
    pub voters: Vec<NodeId>,
    /// This node's metadata log is damaged, or its disk is full or stalled.
    pub is_unhealthy: bool,
    /// The other nodes that this incarnation has heard from.
    pub peers: Vec<PeerReport>,
}

/// The last heartbeat of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerReport {
    /// The node.
    pub node: NodeId,
    /// When the heartbeat arrived; `None` once the node's process has ended.
    pub heard_at: Option<Instant>,
    /// The node's epoch.
    pub epoch: i32,
    /// The controller that the node hears from, or -1.
    pub leader: NodeId,
    /// Whether the node's vote counts. A new or restored data directory has no vote until it is admitted.
    pub has_vote: bool,
    /// See [`QuorumReport::is_unhealthy`].
    pub is_unhealthy: bool,
    /// The node asks to be fenced, because it is stopping, stalled or unable to follow the metadata.
    pub wants_fence: bool,
}

/// The space in a shard's journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalReport {
    /// The bytes that new blocks cannot reuse until the next checkpoint.
    pub used_bytes: u64,
    /// The present size of the ring, which may grow.
    pub size_bytes: u64,
    /// Whether old frames are due to be erased from the file, and are still there.
    pub is_wiping: bool,
}
