//! Stories of the cluster's timeouts, and of requests that wait for a partition below its min ISR.

use super::*;

#[test]
fn the_configs_say_when_a_broker_is_fenced_and_when_a_follower_leaves_the_isr() {
    let plan = plan_of("brokers 3");
    for (config, fault) in [
        ("long-session n0", "isolate n2"),
        ("long-lag n0", "cut-bulk n2"),
    ] {
        let in_sync_after_7_and_12_s = |config| {
            let mut world = without_clients(&plan, 0);
            world.verbs(&["wait", "create n0 n1 n2", config], 1_000);
            world.verbs(&[fault], 1);
            let first = if fault == "isolate n2" {
                "wait"
            } else {
                "produce n0"
            };
            [(first, 7_000), ("wait", 5_000)].map(|(verb, for_ms)| {
                world.verbs(&[verb], for_ms);
                world
                    .monitor
                    .partitions()
                    .next()
                    .expect("it was made")
                    .1
                    .isr
                    .len()
            })
        };
        assert_eq!(
            ["wait", config].map(in_sync_after_7_and_12_s),
            [[2, 2], [3, 2]],
            "{config}"
        );
    }
}

#[test]
fn requests_for_a_partition_below_min_isr_leave_the_pool_to_others() {
    let mut world = without_clients(&plan_of("brokers 3\nsmall_pools 1\njournal_kib 65536"), 0);
    world.verbs(&["wait", "create n0 n1"], 1_000);
    world.verbs(&["isolate n1"], 1);
    let has_room = |world: &World| world.nodes[0].shards[0].read_budget().large_bytes[0] > 0;
    let is_filled = (0..100).any(|_| {
        world.verbs(&["produce-much n0"], 5);
        !has_room(&world)
    });
    assert!(is_filled);
    let responses = world.verb("wait", 5_000);
    assert!(
        responses.contains(&"answered REQUEST_TIMED_OUT".into()),
        "{responses:?}"
    );
    assert!(has_room(&world));
}

#[test]
fn a_follower_that_catches_up_before_its_removal_reaches_the_controller_stays() {
    let mut world = without_clients(&plan_of("brokers 3"), 0);
    world.verbs(&["wait", "create n0 n1 n2", "long-session n0"], 1_000);
    let epoch = |world: &World| Some(world.monitor.partitions().next()?.1.partition_epoch);
    let before = epoch(&world).expect("it was made");
    world.verbs(&["cut-bulk n2", "produce n0", "cut-control n0"], 3_500);
    world.links.faults.retain(|it| it.kind != Kind::CutBulk);
    assert_eq!(world.verb("wait", 2_000), ["acknowledged at 0"]);
    world.verbs(&["heal"], 3_000);
    assert_eq!(epoch(&world), Some(before));
}
