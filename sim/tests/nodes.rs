//! Tests that the world has no global state, and that nothing in it assumes a single node.

use seedlog_core::config::Knobs;
use seedlog_sim::plan::{Clock, FaultKind, Plan};
use seedlog_sim::report::Report;
use seedlog_sim::run::plainly;
use seedlog_sim::trace::Kind;
use seedlog_sim::world::{Step, World};

fn alone(plan: &Plan) -> Report {
    plainly(|| World::new([plan.clone()], Knobs::default()))
}

/// One node's crashes, stalls and clock affect no other node: each has the same events as when it runs alone.
#[test]
fn three_nodes_run_side_by_side() {
    let plans = [0, 1, 2].map(|node| Plan {
        node,
        clock: Clock {
            uptime_s: 1_000 * node as u64,
            skew_ms: 700 - 900 * i64::from(node),
            drift_ppm: 400 * i64::from(node - 1),
        },
        ..Plan::of(2 + node as u64)
    });
    let mut world = World::new(plans.clone(), Knobs::default());
    let mut all_up = 0;
    let mut one_down = 0;
    while world.step() != Step::Over {
        match (0..3).filter_map(|node| world.life(node)).count() {
            3 => all_up += 1,
            2 => one_down += 1,
            _ => {}
        }
    }
    assert!(all_up > 10_000 && one_down > 1_000, "{all_up}, {one_down}");
    for (node, plan) in plans.iter().enumerate() {
        let report = world.finish(node);
        assert_eq!(report.verdict(), "holds", "node {node}");
        assert!(report.acks > 1_000 && report.crashes() > 0, "node {node}");
        assert_eq!(report.hash, alone(plan).hash, "node {node}");
    }
}

#[test]
fn a_copy_of_the_world_goes_on_as_the_world_does() {
    let mut world = World::new([Plan::of(3)], Knobs::default());
    let mut copies = Vec::new();
    for steps in [0, 10, 5_000, 20_000] {
        (0..steps).for_each(|_| assert_ne!(world.step(), Step::Over));
        copies.push(world.clone());
    }
    let hash = plainly(|| world).hash;
    for copy in copies {
        assert_eq!(plainly(|| copy).hash, hash);
    }
}

#[test]
fn a_fault_less_leaves_the_others_and_all_before_it_as_they_were() {
    let trace = |plan: Plan| {
        let mut world = World::new([plan], Knobs::default());
        world.keep_trace();
        plainly(|| world).trace
    };
    let mut plan = Plan::of(3);
    // Later faults may come after the clients have finished.
    plan.faults.retain(|fault| fault.at_us < 4_000_000);
    let whole = trace(plan.clone());
    let place = plan
        .faults
        .iter()
        .position(|it| it.kind == FaultKind::Disconnect && it.at_us > 500_000);
    let gone = plan.faults.remove(place.expect("a disconnect"));
    let fewer = trace(plan);
    let before = whole.partition_point(|event| event.at_us < gone.at_us);
    assert!(before > 1_000 && whole[..before] == fewer[..before]);
    let [whole, fewer] = [whole, fewer].map(|trace| {
        let later = trace
            .into_iter()
            .filter(|it| it.kind == Kind::Fault && it.at_us > gone.at_us);
        later.map(|it| (it.at_us, it.what)).collect::<Vec<_>>()
    });
    assert!(whole.len() > 5);
    assert_eq!(whole, fewer);
}
