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
    troubled: BTreeMap<(i64, i32), Troubled>,
    /// A bit for each node that has had trouble since the quorum was last well.
    undecided: u8,
}

/// Each field has a bit for each node.
#[derive(Clone, Copy, Debug, Default)]
struct Troubled {
    now: u8,
    /// While the quorum had trouble too. A leader's proposal from that time waits until a controller decides it.
    earlier: u8,
}

fn has_any(mask: u8, nodes: &[NodeId]) -> bool {
    nodes.iter().any(|it| mask & 1 << it.0 != 0)
}

impl Decisions {
    /// Records who has trouble now, and whether the quorum can decide.
    pub fn note_troubles(&mut self, troubled: u8, is_quorum_well: bool) {
        self.undecided = match is_quorum_well {
            true => 0,
            false => self.undecided | troubled,
        };
    }

    /// Records the troubles at a controller's append. A controller that has trouble itself may misjudge any node.
    pub fn appended(&mut self, controller: NodeId, end_and_epoch: (i64, i32), troubled: u8) {
        let now = match has_any(troubled, &[controller]) {
            true => u8::MAX,
            false => troubled,
        };
        let earlier = self.undecided;
        self.troubled
            .entry(end_and_epoch)
            .or_insert(Troubled { now, earlier });
    }

    /// Judges the decisions between two images.
    pub fn check(&self, old: &Image, new: &Image) -> Verdict {
        let since = self.troubled.range((old.offset() + 1, i32::MIN)..);
        let troubled = since.clone().fold(0, |all, it| all | it.1.now);
        let proposed = since.fold(troubled, |all, it| all | it.1.earlier);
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
            // One move may have removed a replica, and the next may have added it again.
            let is_added =
                |it: &NodeId| state.added_at >= old.offset() && state.added_replicas().contains(it);
            let has_left = |it: &&NodeId| {
                state.replicas.contains(it) && !state.isr.contains(it) && !is_added(it)
            };
            let left = before.isr.iter().find(has_left);
            require!(
                left.is_none() || has_any(proposed, &before.replicas),
                "needless-shrink",
                "{id:?}: {left:?} leaves the ISR, and no replica has had trouble"
            );
        }
        Ok(())
    }
}

/// Judges the ELR of each partition that has changed once between two images. `replaced` has a bit for each node that has
/// lost its directory.
pub fn check_eligible(old: &Image, new: &Image, replaced: u8) -> Verdict {
    for (id, state) in partitions_of(new) {
        let is_previous = |it: &&PartitionState| {
            it.loss == state.loss && it.partition_epoch + 1 == state.partition_epoch
        };
        let is_below_min_isr = || state.isr.len() < min_isr(old, id).min(min_isr(new, id));
        if let Some(before) = old
            .partition(id)
            .filter(|it| is_previous(it) && is_below_min_isr())
        {
            keeps_eligible(id, before, state, replaced)?;
        }
    }
    Ok(())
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
            "{id:?}: {node:?} has every committed record, and is no longer eligible: ISR {:?} and ELR {:?} have become {:?} and {:?}",
            before.isr,
            before.elr,
            state.isr,
            state.elr
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use seedlog_core::metadata::{PartitionsRecord, Record};

    use super::*;
    use crate::cluster::workload::PLAIN;
    use crate::cluster::world::{Options, World};
    use crate::cluster::Plan;

    /// The metadata of three healthy brokers, once a partition has all of them in its ISR.
    fn healthy() -> (Image, PartitionId) {
        let plan: Plan = format!("sim 3\ntopic {PLAIN}")
            .parse()
            .expect("it is valid");
        let mut world = World::new(&plan, Options::default());
        loop {
            world.step().expect("all is well");
            let image = world.monitor.newest();
            if let Some((id, _)) = partitions_of(image).find(|it| it.1.isr.len() == 3) {
                return (image.clone(), id);
            }
        }
    }

    fn after(image: &Image, record: Record) -> Image {
        let mut next = image.clone();
        next.apply(&[record], image.offset() + 1);
        next
    }

    /// The rule that controller n0 breaks with this decision, while the nodes of the mask have trouble.
    fn rule(old: &Image, new: &Image, troubled: u8) -> Option<&'static str> {
        let mut decisions = Decisions::default();
        decisions.appended(NodeId(0), (new.offset(), 1), troubled);
        let verdict = decisions.check(old, new).and(check_eligible(old, new, 0));
        verdict.err().map(|it| it.0)
    }

    #[test]
    fn only_its_own_trouble_or_the_controllers_explains_a_fenced_broker() {
        let (old, _) = healthy();
        let mut member = old.members()[&NodeId(1)].clone();
        member.fenced_at = old.offset();
        let new = after(&old, Record::Member(member));
        let rules = [0b001, 0b010, 0b100].map(|it| rule(&old, &new, it));
        assert_eq!(rules, [None, None, Some("needless-fence")]);
    }

    #[test]
    fn an_isr_shrinks_only_for_a_reason_and_below_min_isr_into_the_elr() {
        let (old, id) = healthy();
        let shrunk = |isr: usize, elr: usize| {
            let mut state = old.partition(id).expect("it exists").clone();
            state.elr = state.isr.split_off(isr)[..elr].to_vec();
            state.partition_epoch += 1;
            let range = PartitionsRecord {
                topic: id.topic,
                first: id.index,
                count: 1,
                state,
            };
            after(&old, Record::Partitions(range))
        };
        assert_eq!(rule(&old, &shrunk(2, 0), 0), Some("needless-shrink"));
        assert_eq!(rule(&old, &shrunk(2, 0), 0b100), None);
        let holds_after = |is_quorum_well| {
            let (mut decisions, new) = (Decisions::default(), shrunk(2, 0));
            decisions.note_troubles(0b100, false);
            decisions.note_troubles(0, is_quorum_well);
            decisions.appended(NodeId(0), (new.offset(), 1), 0);
            decisions.check(&old, &new).is_ok()
        };
        assert_eq!([false, true].map(holds_after), [true, false]);
        assert_eq!(rule(&old, &shrunk(1, 2), 0b100), None);
        assert_eq!(rule(&old, &shrunk(1, 1), 0b100), Some("elr-lacks"));
    }
}
