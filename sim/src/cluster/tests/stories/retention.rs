//! Stories in which a replica is copied while its records grow old.

use super::*;

#[test]
fn a_copy_does_not_restart_retention() {
    let plan = plan_of("");
    // Retention is 10 s, and is checked every 5 s. The replica is copied after 9 s.
    let start = |level: &[&str]| {
        let mut world = without_clients(&plan, 0);
        world.verbs(&["wait", "create n0", "retain-briefly n0"], 2_000);
        world.verbs(level, 2_000);
        world.verbs(&["produce n0"; 3], 10);
        world.verbs(&["wait"], 9_000);
        world.verbs(&["reassign n1"], 900);
        world.verbs(&["wait"], 6_500);
        let mut replicas = world.nodes[1].replicas();
        let copy = replicas
            .find(|it| it.log().id() != METADATA)
            .expect("it was copied");
        (copy.log().start(), copy.log().end())
    };
    assert_eq!(start(&[]), (3, 3));
    assert_eq!(start(&["downgrade n0"]), (0, 3));
}

#[test]
fn a_consumer_at_the_start_of_a_log_that_began_anew_has_not_diverged() {
    let plan = plan_of("hints_percent 100");
    let response = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(
            &["wait", "create n0 n1 n2", "crash n1", "produce n0"],
            2_000,
        );
        world.verbs(&["retain-briefly n0"], 25_000);
        world.verbs(&["start n1", "crash n0"], 4_000);
        let replica = world.replica_at(1);
        assert!(replica.log().start() == 1 && replica.leader_epoch() > 1);
        world.verb("fetch-after-one n1", 500).concat()
    };
    assert_eq!(
        [0, 748].map(response),
        ["answered NONE", "BROKEN: diverging"]
    );
}
