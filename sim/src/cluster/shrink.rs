//! A failing plan is made small by deleting lines.

use super::plan::Plan;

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
        attempt(&mut plan, &|it| it.shards = 1);
        attempt(&mut plan, &|it| it.chaos_ms = it.chaos_ms / 1_500 * 1_000);
        if plan == before {
            return plan;
        }
    }
}
