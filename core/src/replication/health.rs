//! Moves leadership away from unhealthy replicas: those with a damaged range, a full disk or an unwritable directory
//! (CTRL, FAST '18).
//!
//! An unhealthy leader names a successor. An unhealthy follower leaves the ISR until it recovers, unless the ISR would
//! become too small; that is safe, because what it accepts is durable and what it cannot read is never reported as
//! absent. If all replicas are unhealthy, a damaged leader that can write stays. One that cannot hands over to a
//! readable replica.

use crate::contract::peer::{IsrChange, Progress};
use crate::ids::{NodeId, PartitionId};
use crate::turn::Turn;

/// Whether an ISR of this size is too small to commit, or to survive its leader. Feature level 1 has no repair, so
/// there the ISR always keeps its unhealthy replicas.
pub fn needs_unhealthy(turn: &Turn, id: PartitionId, in_sync: usize) -> bool {
    let known = turn.image.topic_of(id).zip(turn.image.partition(id));
    turn.image.level() < 2
        || known.is_none_or(|(topic, state)| in_sync < topic.min_isr(state).max(2))
}

/// Returns the ISR change that a leader proposes. `proposal` is the replica and incarnation that it would propose if all
/// replicas were healthy. `can_write` says whether the leader's own disk takes writes.
pub fn propose(
    turn: &Turn,
    id: PartitionId,
    proposal: Option<(NodeId, u64)>,
    can_write: bool,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> Option<IsrChange> {
    let state = turn.image.partition(id)?;
    let me = turn.config.node;
    let is_unfit = |node| progress(node).map(|it| it.is_unfit);
    let first = |predicate: fn(Progress) -> bool| {
        let mut isr = state.isr.iter().copied();
        isr.find(|it| progress(*it).is_some_and(predicate))
    };
    let unchanged = IsrChange {
        id,
        partition_epoch: state.partition_epoch,
        node: NodeId::NONE,
        ..IsrChange::default()
    };
    let proposal = proposal.map(|(node, incarnation)| IsrChange {
        node,
        incarnation,
        ..unchanged
    });
    match proposal {
        _ if turn.image.level() < 2 => proposal,
        // Otherwise the unhealthy replica would lead as soon as it joins, if it is the preferred one.
        Some(it) if it.incarnation != 0 && is_unfit(it.node) == Some(true) => Some(IsrChange {
            successor: me,
            ..it
        }),
        Some(_) => proposal,
        None if is_unfit(me) == Some(true) => {
            let is_faulty =
                progress(me)?.is_faulty && !planted!(turn, DamagedLeaderStaysOnFullDisks);
            // A replica that is unhealthy without damage takes no writes, and a repair can read from it as a follower.
            let keeps_writes = can_write && !planted!(turn, DamagedLeaderYieldsToFullDisk);
            let readable = || first(|it| !it.is_faulty).filter(|_| is_faulty && !keeps_writes);
            let successor = first(|it| !it.is_unfit).or_else(readable)?;
            Some(IsrChange {
                successor,
                ..unchanged
            })
        }
        None => first(|it| it.is_unfit)
            .filter(|_| !needs_unhealthy(turn, id, state.isr.len() - 1))
            .map(|node| IsrChange { node, ..unchanged }),
    }
}
