//! Checks each peer's status for signs that this data directory, or the peer's, no longer belongs to the quorum's history.
//!
//! Two operations cut that history. A directory that is restored from an older copy has forgotten its promises. And
//! `seedlog recover` begins a new quorum from one survivor, which may lack what the former voters have committed.

use std::collections::BTreeMap;

use super::election::{LogEnd, SESSION_MS, within};
use crate::broker::NodeState;
use crate::contract::peer::{Address, FormerProcess, Recovery, Registration, Status};
use crate::contract::{HaltCause, ShardEvent};
use crate::ids::NodeId;
use crate::time::Instant;
use crate::turn::Turn;

/// This node's knowledge of quorum recoveries, and of its own and its peers' earlier incarnations.
#[derive(Clone, Debug)]
pub struct Lineage {
    /// The last recovery that this node is part of, and the one in its local store.
    recovery: Recovery,
    durable: Recovery,
    /// The nodes that do not know that recovery, and when they were last heard.
    outdated: BTreeMap<NodeId, Instant>,
    /// The last epoch and the end of the metadata log, once it is open.
    log: Option<LogEnd>,
    /// The progress that this node found in its directory at its start.
    at_start: FormerProcess,
    /// The progress of each peer's previous incarnation.
    former: BTreeMap<NodeId, FormerProcess>,
}

impl Lineage {
    pub fn new(turn: &Turn, state: &NodeState) -> Lineage {
        Lineage {
            recovery: state.recovery.clone(),
            durable: state.recovery.clone(),
            outdated: BTreeMap::new(),
            log: None,
            at_start: FormerProcess {
                directory: turn.config.directory_id,
                epoch: state.vote_epoch,
                has_voted: state.voted_for != NodeId::NONE,
                applied: 0,
            },
            former: BTreeMap::new(),
        }
    }

    /// The recovery to write to the local store.
    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// The recovery in the local store, which this node's statuses name.
    pub fn durable(&self) -> &Recovery {
        &self.durable
    }

    /// Records the metadata log's last epoch and end, and what the local store holds unless it is being written.
    pub fn advance(&mut self, turn: &mut Turn, log: LogEnd, stored: Option<&NodeState>) {
        if self.log.replace(log).is_none() {
            self.at_start.applied = log.offset;
            let is_unfinished = log.epoch < self.recovery.epoch && self.recovery.epoch > 0;
            if is_unfinished {
                turn.note(event_of(&self.recovery));
            }
        }
        if let Some(stored) = stored.filter(|it| it.recovery != self.durable) {
            self.durable = stored.recovery.clone();
        }
    }

    /// Whether the sender of a status that names `theirs` is in the same quorum. This node joins a newer recovery if its
    /// log holds nothing that the survivor lacked.
    ///
    /// # Errors
    /// The cause of the halt if it cannot join.
    pub fn meet(
        &mut self,
        turn: &mut Turn,
        from: NodeId,
        theirs: &Recovery,
    ) -> Result<bool, HaltCause> {
        let Some(log) = self.log else {
            return Ok(false);
        };
        let age = |it: &Recovery| (it.epoch, it.directory);
        if age(theirs) < age(&self.recovery) {
            self.outdated.insert(from, turn.now.mono);
            return Ok(false);
        }
        if age(theirs) > age(&self.recovery) {
            let is_new = log.offset == 0;
            if !is_new && theirs.lost.contains(&turn.config.node) {
                return Err(HaltCause::LostInRecovery(theirs.survivor));
            }
            if log > LogEnd::new(theirs.last_epoch, theirs.end) {
                return Err(HaltCause::AheadOfRecovery(theirs.survivor));
            }
            // This node has missed a recovery, and its log may have been ahead of that one's survivor.
            if !is_new && theirs.previous_epoch != self.recovery.epoch {
                return Err(HaltCause::MissedRecovery(theirs.survivor));
            }
            self.recovery = theirs.clone();
            turn.note(event_of(theirs));
        }
        Ok(true)
    }

    /// The nodes that must be told of the recovery, although nothing else counts them.
    pub fn outdated<'a>(&'a self, turn: &'a Turn) -> impl Iterator<Item = NodeId> + 'a {
        let heard = self.outdated.iter();
        heard.filter_map(|(node, at)| within(Some(*at), SESSION_MS, turn).then_some(*node))
    }

    /// Remembers the progress of a peer's incarnation, because a new one has replaced it.
    pub fn remember(&mut self, node: NodeId, former: FormerProcess) {
        self.former.insert(node, former);
    }

    /// The progress of the previous incarnation of `node`, if this incarnation has heard it.
    pub fn former(&self, node: NodeId) -> FormerProcess {
        self.former.get(&node).copied().unwrap_or_default()
    }

    /// Whether a peer's status shows that an earlier process had more on its disk than this one found there. Everything that
    /// a status names is durable before it is sent.
    pub fn has_forgotten(&self, turn: &Turn, status: &Status) -> bool {
        let then = status.receiver_before;
        let now = self.at_start;
        let has_forgotten_vote = (then.epoch, then.has_voted) > (now.epoch, now.has_voted);
        then.directory == now.directory
            && (has_forgotten_vote || then.applied > now.applied)
            && !planted!(turn, CopyOfLastRunPasses)
    }
}

/// Whether a peer's metadata has a start of this node that its own directory does not count. `registered_at` is the offset
/// of the last registration that the directory knows.
pub fn has_later_start(
    status: &Status,
    me: Address,
    own: &Registration,
    registered_at: i64,
) -> bool {
    let known = status.receiver;
    status.applied >= registered_at
        && ![0, me.incarnation].contains(&known.incarnation)
        && (known.directory != own.directory || known.starts >= own.starts)
}

/// The durable progress of a status's sender.
pub fn progress_of(status: &Status) -> FormerProcess {
    FormerProcess {
        directory: status.registration.directory,
        epoch: status.epoch,
        has_voted: status.voted_for != NodeId::NONE,
        applied: status.applied,
    }
}

fn event_of(recovery: &Recovery) -> ShardEvent {
    ShardEvent::Recovery {
        survivor: recovery.survivor,
        lost: recovery.lost.clone(),
    }
}
