//! The white box of the controller's decisions: it takes nothing from a healthy broker, and forgets no eligible replica.

use std::collections::BTreeMap;

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::metadata::{Image, PartitionState};

use super::findings::{require, Verdict};
use super::monitor::{min_isr, partitions_of};

/// The nodes that had trouble when each batch of the metadata log was appended. Its commit may come much later.
#[derive(Clone, Debug, Default)]
pub struct Decisions {
    /// A bit for each such node, by the end of the controller's log and its epoch.
    troubled: BTreeMap<(i64, i32), u8>,
}

fn has_any(mask: u8, nodes: &[NodeId]) -> bool {
    nodes.iter().any(|it| mask & 1 << it.0 != 0)
}

impl Decisions {
    /// Records the troubles at a controller's append. A controller that has trouble itself may misjudge any node.
    pub fn appended(&mut self, controller: NodeId, end_and_epoch: (i64, i32), troubled: u8) {
        let troubled = match has_any(troubled, &[controller]) {
            true => u8::MAX,
            false => troubled,
        };
        self.troubled.entry(end_and_epoch).or_insert(troubled);
    }

    /// Judges the decisions between two images. `replaced` has a bit for each node that has lost its directory.
    pub fn check(&self, old: &Image, new: &Image, replaced: u8) -> Verdict {
        let since = self.troubled.range((old.offset() + 1, i32::MIN)..);
        let troubled = since.fold(0, |all, it| all | it.1);
        for node in new.members().keys().copied() {
            let is_fenced = old.unfenced(node).is_some() && new.unfenced(node).is_none();
            require!(
                !is_fenced || has_any(troubled, &[node]),
                "needless-fence",
                "{node:?} is fenced, and neither it nor the controller has had trouble"
            );
        }
        for (id, state) in partitions_of(new) {
            let Some(before) = old.partition(id).filter(|it| it.loss == state.loss) else {
                continue;
            };
            let has_left = |it: &&NodeId| state.replicas.contains(it) && !state.isr.contains(it);
            let left = before.isr.iter().find(has_left);
            require!(
                left.is_none() || has_any(troubled, &before.replicas),
                "needless-shrink",
                "{id:?}: {left:?} leaves the ISR, and no replica has had trouble"
            );
            let least = min_isr(old, id).min(min_isr(new, id));
            if state.isr.len() < least && state.partition_epoch == before.partition_epoch + 1 {
                keeps_eligible(id, before, state, replaced)?;
            }
        }
        Ok(())
    }
}

/// Below min ISR nothing is committed, so each replica that could lead still can (KIP-966).
fn keeps_eligible(
    id: PartitionId,
    before: &PartitionState,
    state: &PartitionState,
    replaced: u8,
) -> Verdict {
    for node in before.isr.iter().chain(&before.elr) {
        let is_gone = !state.replicas.contains(node) || has_any(replaced, &[*node]);
        require!(
            is_gone || state.isr.contains(node) || state.elr.contains(node),
            "elr-lacks",
            "{id:?}: {node:?} has every committed record, and is no longer eligible: {before:?}, then {state:?}"
        );
    }
    Ok(())
}
