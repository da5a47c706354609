//! Adds or removes one voter (AddRaftVoter and RemoveRaftVoter, KIP-853).
//!
//! A majority of one voter set overlaps every majority of the next set, but not of the one after that. So the leader
//! waits for two conditions before a change:
//!
//! 1. A majority has the current set in this leader's epoch, so no older set can elect a leader.
//! 2. A record appended after that is committed, so a majority of the current set holds everything that older sets
//!    committed.

use super::election::{Election, Vote};
use super::view::View;
use crate::api::Request;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::time::Instant;
use crate::turn::Turn;

/// The largest voter set.
const VOTERS_MAX: usize = 15;
/// The timeout of a change. The client is then told that the outcome is unknown.
const CHANGE_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Requested,
    /// The first condition holds.
    Ready,
    /// The second condition holds once the record at this offset is committed.
    Appended(i64),
    /// The leader has the new set. Another leader can undo that until a majority of the new voters has it.
    Changed,
}

/// A change of the voter set in progress.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Change {
    nodes: Vec<NodeId>,
    stage: Stage,
    until: Instant,
}

impl Change {
    /// Begins a change to this voter set.
    pub fn new(turn: &Turn, nodes: Vec<NodeId>) -> Change {
        Change {
            nodes,
            stage: Stage::Requested,
            until: turn.after_ms(CHANGE_MS),
        }
    }

    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// Whether the leader must now append the record of the second condition, at the log end `end`.
    pub fn needs_record(&mut self, end: i64) -> bool {
        let is_ready = self.stage == Stage::Ready;
        if is_ready {
            self.stage = Stage::Appended(end);
        }
        is_ready
    }

    /// Advances the change. Returns `Some(true)` once it is committed, and `Some(false)` at its timeout.
    pub fn advance(
        &mut self,
        turn: &Turn,
        election: &mut Election,
        durable: &Vote,
        committed: i64,
    ) -> Option<bool> {
        let is_settled =
            election.are_voters_committed(turn, durable) || planted!(turn, OverlappingVoterChanges);
        match self.stage {
            Stage::Changed if is_settled => return Some(true),
            _ if self.until <= turn.now.mono => return Some(false),
            Stage::Requested if is_settled => self.stage = Stage::Ready,
            Stage::Appended(offset)
                if offset < committed || planted!(turn, VoterChangeBeforeCommit) =>
            {
                election.change_voters(self.nodes.clone());
                self.stage = Stage::Changed;
            }
            Stage::Requested | Stage::Ready | Stage::Appended(_) | Stage::Changed => {}
        }
        None
    }
}

/// Returns the voter set that the request asks for, or the reason for refusing it. `None` for another API.
pub fn wanted(
    view: &View,
    request: &Request,
) -> Option<Result<Vec<NodeId>, (ErrorCode, &'static str)>> {
    let (cluster, node, directory, adds) = match request {
        Request::AddRaftVoter(it) => (&it.cluster_id, it.node, it.directory, true),
        Request::RemoveRaftVoter(it) => (&it.cluster_id, it.node, it.directory, false),
        _ => return None,
    };
    let image = view.image;
    let config = view.turn.config;
    let is_voter = view.voters().contains(&node);
    let is_named = directory.is_zero() || directory == image.directory_of(node);
    let others = view.voters().iter().copied().filter(|it| *it != node);
    let mut nodes = Vec::from_iter(others.chain(adds.then_some(node)));
    nodes.sort();
    let can_vote = |it: &&NodeId| {
        let follower = view.election.follower(view.turn, **it);
        **it == config.node || follower.is_some_and(|(_, status)| status.is_voter)
    };
    let is_foreign = |it: &String| *it != config.cluster_id.to_base64();
    Some(Err(if cluster.as_ref().is_some_and(is_foreign) {
        (
            ErrorCode::InconsistentClusterId,
            "this cluster has another id",
        )
    } else if image.level() < 2 {
        (
            ErrorCode::UnsupportedVersion,
            "voters are fixed below level 2 of seedlog.version",
        )
    } else if adds && is_voter {
        (ErrorCode::DuplicateVoter, "the node is already a voter")
    } else if !(adds || is_voter && is_named) {
        (
            ErrorCode::VoterNotFound,
            "no voter has that node id and directory id",
        )
    } else if adds && !(is_named && image.unfenced(node).is_some() && can_vote(&&node)) {
        (
            ErrorCode::RequestTimedOut,
            "no node with that id and directory id follows the controller: start it first",
        )
    } else if !(1..=VOTERS_MAX).contains(&nodes.len()) {
        (ErrorCode::InvalidRequest, "a cluster has 1 to 15 voters")
    } else if 2 * nodes.iter().filter(can_vote).count() <= nodes.len() {
        (
            ErrorCode::InvalidRequest,
            "too few of the other voters are up to make a majority",
        )
    } else {
        return Some(Ok(nodes));
    }))
}
