//! Applies the shrinker to a cluster's failing plan.

use super::expect::Expectation;
use super::plan::Plan;
use super::shrinker::{Shrinkable, smallest};
use crate::cluster::world::driver::{run, run_until};
use crate::cluster::world::{Options, World};

impl Shrinkable for Plan {
    const TICK_US: u64 = 1_000;
    const HAS_OPAQUE_NUMBERS: bool = true;

    /// Writes the plan as a scenario with every time in milliseconds, so that the shrinker can compare times.
    fn write(&self) -> String {
        let in_ms = |word: &str| match word.strip_suffix('s').map(str::parse::<u64>) {
            Some(Ok(seconds)) => format!("{}ms", seconds * 1_000),
            _ => word.to_string(),
        };
        let text = self.to_scenario();
        let lines = text
            .lines()
            .map(|it| Vec::from_iter(it.split(' ').map(in_ms)).join(" ") + "\n");
        lines.collect()
    }

    fn read(text: &str) -> Option<Plan> {
        text.parse().ok()
    }
}

/// Returns a small plan that breaks the same rule as `plan`, if any. No attempt runs much longer than the original.
pub fn shrink_failure(plan: Plan, options: Options) -> Option<Plan> {
    shrink_while(plan, options, || true)
}

/// Like [`shrink_failure`], but returns the smallest plan so far once `has_time` is false.
///
/// If the original plan passes without the planted bug, the small plan must pass without it too.
pub fn shrink_while(mut plan: Plan, options: Options, has_time: impl Fn() -> bool) -> Option<Plan> {
    let found = run(&plan, options);
    let until_us = found.now_us + 2_000_000;
    let rule = Some(found.rule()?);
    let holds_without_bug = |it: &Plan| run(it, Options { bug: 0, ..options }).rule().is_none();
    let needs_bug = options.bug != 0 && holds_without_bug(&plan);
    let mut fails = |it: &Plan| {
        run_until(World::new(it, options), until_us).findings.rule() == rule
            && (!needs_bug || holds_without_bug(it))
    };
    plan.expected.clear();
    let whole = plan.clone();
    plan.faults.retain(|it| it.at_ms * 1_000 <= found.now_us);
    let first = if fails(&plan) { plan } else { whole };
    let mut small = smallest(&first, &mut fails, &has_time);
    small.is_sim_3 = first.is_sim_3;
    // An expectation also requires that each fault strikes as written, so add one only if they all do.
    let is_as_planned = run(&small, Options { bug: 0, ..options })
        .not_as_planned
        .is_empty();
    small
        .expected
        .extend(is_as_planned.then_some(Expectation::Holds));
    Some(small)
}
