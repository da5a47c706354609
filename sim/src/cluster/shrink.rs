//! A failing plan is made small by deleting lines.

use super::driver::{run, run_until};
use super::expect::Expectation;
use super::plan::Plan;
use super::world::{Options, World};
use crate::choices::Choices;
use crate::shrink::FAULTS_MAX;

/// Variants that are tried of a plan that stays large.
const VARIANTS: u64 = 1_500;

/// A small plan that breaks the same rule, if this one breaks any. No attempt runs much longer than the original.
pub fn shrink_failure(plan: Plan, options: Options) -> Option<Plan> {
    shrink_while(plan, options, || true)
}

/// Like [`shrink_failure`], but returns the smallest plan so far once `has_time` is false.
///
/// With a planted bug, it keeps only plans that hold without the bug, if the original does.
pub fn shrink_while(mut plan: Plan, options: Options, has_time: impl Fn() -> bool) -> Option<Plan> {
    let found = run(&plan, options);
    let until_us = found.now_us + 2_000_000;
    let rule = Some(found.rule()?);
    let holds_without_bug = |it: &Plan| run(it, Options { bug: 0, ..options }).rule().is_none();
    let needs_bug = options.bug != 0 && holds_without_bug(&plan);
    let fails = |it: &Plan| {
        has_time()
            && run_until(World::new(it, options), until_us).findings.rule() == rule
            && (!needs_bug || holds_without_bug(it))
    };
    plan.expected.clear();
    let whole = plan.clone();
    plan.faults.retain(|it| it.at_ms * 1_000 <= found.now_us);
    let mut small = shrink(if fails(&plan) { plan } else { whole }, fails);
    // An expectation also requires that each fault strikes as written.
    let is_as_planned = run(&small, Options { bug: 0, ..options })
        .not_as_planned
        .is_empty();
    small
        .expected
        .extend(is_as_planned.then_some(Expectation::Holds));
    Some(small)
}

/// A plan that still `fails`, from which no single fault can be taken.
pub fn shrink(mut plan: Plan, fails: impl Fn(&Plan) -> bool) -> Plan {
    let attempt = |plan: &mut Plan, edit: &dyn Fn(&mut Plan)| {
        let mut smaller = plan.clone();
        edit(&mut smaller);
        if smaller != *plan && fails(&smaller) {
            *plan = smaller;
        }
    };
    loop {
        let before = plan.clone();
        for lines in [64, 8, 3, 1] {
            for first in (0..plan.faults.len()).step_by(lines).rev() {
                let end = plan.faults.len().min(first + lines);
                attempt(&mut plan, &|it| drop(it.faults.drain(first..end)));
            }
        }
        attempt(&mut plan, &|it| (it.dead, it.frozen) = (0, 0));
        attempt(&mut plan, &|it| {
            (it.pipeliners, it.members, it.classic_members) = (0, 0, 0)
        });
        attempt(&mut plan, &|it| (it.mixed_clients, it.sessions) = (0, 0));
        for key in [
            "tombstones",
            "unclean",
            "sessions",
            "small_pools",
            "nap_ms",
            "idle_s",
        ] {
            attempt(&mut plan, &|it| {
                it.setting(key).into_iter().for_each(|it| *it.0 = 0)
            });
        }
        attempt(&mut plan, &|it| it.shards = 1);
        attempt(&mut plan, &|it| it.tasks = 0);
        attempt(&mut plan, &|it| {
            it.chaos_ms = it.chaos_ms / 1_500 * 1_000;
            it.faults.retain(|fault| fault.at_ms < it.chaos_ms);
            let groups = it.workload.groups.iter_mut();
            groups.for_each(|group| group.start_ms = group.start_ms.min(it.chaos_ms));
        });
        if plan == before && plan.faults.len() > FAULTS_MAX {
            plan = (0..VARIANTS)
                .map(|nth| variant(&before, nth))
                .find(&fails)
                .unwrap_or(plan);
        }
        if plan == before {
            return plan;
        }
    }
}

/// Where two events have to meet, any fault that is left out moves them apart. Under another seed fewer may do: the last ones, or any.
fn variant(plan: &Plan, seed: u64) -> Plan {
    let (mut draw, mut plan) = (
        Choices::new(seed, "cluster-shrink", 0),
        Plan {
            seed,
            ..plan.clone()
        },
    );
    while plan.faults.len() > FAULTS_MAX {
        let among = draw.below(plan.faults.len() as u64) * (seed % 2);
        plan.faults.remove(draw.below(among + 1) as usize);
    }
    plan
}
