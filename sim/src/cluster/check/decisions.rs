//! Checks the controller's decisions. It must not demote a healthy broker, nor forget an eligible leader replica.

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata;
use seedlog_core::metadata::{Image, PartitionState, decode_records};

use super::commits::Commits;
use super::monitor::{min_isr, partitions_of};
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{Verdict, require};

fn has_any(mask: u8, nodes: &[NodeId]) -> bool {
    nodes.iter().any(|it| mask & 1 << it.0 != 0)
}

/// Checks that a sound cluster keeps its controller, and fences or drops from an ISR only nodes in the mask `frozen`.
pub fn check_undisturbed(old: &Image, new: &Image, frozen: u8) -> Verdict {
    require!(
        old.controller() == new.controller(),
        "unseated",
        "a sound cluster elects another controller"
    );
    for node in new.members().keys().copied() {
        let is_fenced = old.unfenced(node).is_some() && new.unfenced(node).is_none();
        require!(
            !is_fenced || has_any(frozen, &[node]),
            "needless-fence",
            "{node:?} is fenced in a sound cluster"
        );
    }
    for (id, state) in partitions_of(new) {
        for node in old.partition(id).iter().flat_map(|it| &it.isr) {
            let has_left = state.replicas.contains(node) && !state.isr.contains(node);
            require!(
                !has_left || has_any(frozen, &[*node]),
                "needless-shrink",
                "{id:?}: {node:?} leaves the ISR in a sound cluster"
            );
        }
    }
    Ok(())
}

/// Checks that a build of the cluster's feature level can read every record, and that a downgrade loses no topic.
pub fn check_levels(log: &Commits, old: &Image, new: &Image) -> Verdict {
    let judge = |old: &Image, new: &Image| {
        let level = old.level().max(new.level());
        for (header, body) in log.overlapping(old.offset()..new.offset()) {
            let values = records_in(header, body)?.into_iter();
            let mut records = values.filter_map(|it| decode_records(it.value?)).flatten();
            // A snapshot replaces the record of a downgrade.
            require!(
                records.all(|it| it.level() <= level || matches!(it, metadata::Record::Level(_))),
                "feature-level",
                "the metadata at offset {} needs a higher level than {level}",
                header.base_offset
            );
        }
        require!(
            old.level() == new.level() || old.names() == new.names(),
            "feature-level",
            "a change of the level changes the topics"
        );
        require!(
            new.level() >= 5 || new.named(TRANSACTIONS_TOPIC).is_none(),
            "feature-level",
            "the cluster has transactions at level {}",
            new.level()
        );
        Ok(())
    };
    log.judge_each_decision(old, new, judge).map(drop)
}

/// Judges the ELR of each partition that has changed once between two images. `replaced` is the bit mask of the nodes
/// that have lost their directory.
pub fn check_eligible(old: &Image, new: &Image, replaced: u8) -> Verdict {
    for (id, state) in partitions_of(new) {
        let is_previous = |it: &&PartitionState| {
            it.loss == state.loss && it.partition_epoch + 1 == state.partition_epoch
        };
        let is_below_min_isr = || state.isr.len() < min_isr(old, id).min(min_isr(new, id));
        let before = old.partition(id).filter(is_previous);
        if let Some(before) = before.filter(|_| is_below_min_isr()) {
            keeps_eligible(id, before, state, replaced)?;
        }
    }
    Ok(())
}

/// Checks that each replica stays eligible to lead, because nothing is committed below min ISR (KIP-966).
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
    use crate::cluster::Plan;
    use crate::cluster::check::balance::{self, DefaultFactors};
    use crate::cluster::clients::probes;
    use crate::cluster::scenario::workload::PLAIN;
    use crate::cluster::world::{Options, World};

    /// Returns the metadata of three healthy brokers, and a partition that has all of them in its ISR.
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

    /// Returns the rule that this decision breaks while the nodes in the bit mask `frozen` are broken.
    fn rule(old: &Image, new: &Image, frozen: u8) -> Option<&'static str> {
        let verdict = check_undisturbed(old, new, frozen).and(check_eligible(old, new, 0));
        verdict.err().map(|it| it.0)
    }

    #[test]
    fn only_a_topic_that_named_no_factor_grows() {
        let (new, id) = healthy();
        let mut state = new.partition(id).expect("it exists").clone();
        state.replicas.pop();
        let range = PartitionsRecord {
            topic: id.topic,
            first: id.index,
            count: 1,
            state,
        };
        let old = after(&new, Record::Partitions(range));
        let rule = |it: &DefaultFactors| balance::check(&old, &new, Some(it)).map_err(|it| it.0);
        let mut defaults = DefaultFactors::default();
        assert_eq!(rule(&defaults), Err("factor-changed"));
        defaults.note(&probes::new_topic(PLAIN, false));
        assert_eq!(rule(&defaults), Ok(()));
    }

    #[test]
    fn only_a_broken_broker_is_fenced() {
        let (old, _) = healthy();
        let mut member = old.members()[&NodeId(1)].clone();
        member.fenced_at = old.offset();
        let new = after(&old, Record::Member(member));
        let rules = [0b010, 0b100].map(|it| rule(&old, &new, it));
        assert_eq!(rules, [None, Some("needless-fence")]);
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
        assert_eq!(rule(&old, &shrunk(2, 0), 0b111), None);
        assert_eq!(rule(&old, &shrunk(1, 2), 0b111), None);
        assert_eq!(rule(&old, &shrunk(1, 1), 0b111), Some("elr-lacks"));
    }
}
