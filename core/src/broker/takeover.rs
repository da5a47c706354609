//! Rewrites the local store of a stopped node so that it is the only voter, for `seedlog recover`.

use bytes::Bytes;
use thiserror::Error;

use super::local_store::{NodeState, Stored};
use crate::contract::HaltCause;
use crate::contract::peer::{Recovery, VoterSet};
use crate::format::ring::PAGE;
use crate::ids::{NodeId, Uuid};
use crate::metadata::removal::EPOCH_MARGIN;

/// Why a node cannot take its cluster over.
#[derive(Clone, Debug, PartialEq, Error)]
#[non_exhaustive]
pub enum RecoveryRefusal {
    /// The node's local store cannot be used.
    #[error(transparent)]
    Store(#[from] HaltCause),
    /// The node has never followed a controller.
    #[error("this node has never been part of a working cluster")]
    NoCluster,
    /// The node is the only voter already.
    #[error("this node is the only voter already, so it needs no recovery: start it")]
    SoleVoter,
    /// The given node is to be kept, but is not one of the other voters.
    #[error("node {} is not one of the other voters; observers are kept unless --lost names them", .0.0)]
    NoVoter(NodeId),
    /// The nodes that are left are a majority of the voters.
    #[error(
        "the nodes that are left are a majority of the voters, so they need no recovery: start them"
    )]
    Majority,
}

/// The change of the local store that makes a node the only voter.
#[derive(Clone, Debug)]
pub struct Takeover {
    /// The nodes that are given up.
    pub lost: Vec<NodeId>,
    /// The last epoch and the end of the node's metadata log.
    pub log: (i32, i64),
    /// The file offsets and the bytes to write at each. Each write must be durable before the next begins.
    pub writes: Vec<(u64, Bytes)>,
}

impl Takeover {
    /// Plans the takeover by the node whose local store has the bytes `file`. The voters in `keep` become observers,
    /// and the observers in `also_lost` are given up like the other voters.
    ///
    /// # Errors
    /// If the store cannot be used, or no recovery is needed.
    pub fn new(
        file: Bytes,
        node: NodeId,
        directory: Uuid,
        log: (i32, i64),
        keep: &[NodeId],
        also_lost: &[NodeId],
    ) -> Result<Takeover, RecoveryRefusal> {
        let page = |nth: usize| {
            let bound = |nth: usize| file.len().min(nth * PAGE as usize);
            Some(file.slice(bound(nth)..bound(nth + 1)))
        };
        let (stored, trusted) = Stored::newest([page(0), page(1)], directory)?;
        let before = stored.state;
        let mut lost = lost_voters(&before.voter_set, node, keep)?;
        lost.extend(also_lost);
        lost.sort();
        lost.dedup();
        let (last_epoch, end) = log;
        let epoch = before.vote_epoch.saturating_add(EPOCH_MARGIN);
        let state = NodeState {
            vote_epoch: epoch,
            voted_for: node,
            is_voter: true,
            voter_set: VoterSet {
                epoch,
                nodes: vec![node],
                ..before.voter_set
            },
            recovery: Recovery {
                epoch,
                previous_epoch: before.recovery.epoch,
                survivor: node,
                directory,
                last_epoch,
                end,
                lost: lost.clone(),
            },
            ..before
        };
        let next = Stored {
            directory,
            sequence: stored.sequence + 1,
            state,
        };
        let writes = [1 - trusted, trusted].map(|it| (it * PAGE, next.encode()));
        Ok(Takeover {
            lost,
            log,
            writes: writes.into(),
        })
    }
}

fn lost_voters(
    set: &VoterSet,
    me: NodeId,
    keep: &[NodeId],
) -> Result<Vec<NodeId>, RecoveryRefusal> {
    let others = Vec::from_iter(set.nodes.iter().copied().filter(|it| *it != me));
    let lost = Vec::from_iter(others.iter().copied().filter(|it| !keep.contains(it)));
    match keep.iter().find(|it| !others.contains(it)) {
        _ if set.epoch == 0 => Err(RecoveryRefusal::NoCluster),
        _ if others.is_empty() => Err(RecoveryRefusal::SoleVoter),
        Some(node) => Err(RecoveryRefusal::NoVoter(*node)),
        None if 2 * lost.len() < set.nodes.len() => Err(RecoveryRefusal::Majority),
        None => Ok(lost),
    }
}
