//! Stories in which the disks of all replicas are full.

use super::*;

#[test]
fn retention_frees_a_journal_whose_tail_is_larger_than_the_room_on_the_disk() {
    let plan = plan_of("journal_kib 512");
    let takes_writes = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(
            &["wait", "create n0", "roll-often n0", "retain-little n0"],
            2_000,
        );
        world.verbs(&["produce-much n0"; 80], 50);
        world.verbs(&["wait", "full-disk n0"], 12_000);
        world.verbs(&["produce-much n0"; 80], 10);
        assert_eq!(
            world.verb("produce-much n0", 12_000),
            ["answered KAFKA_STORAGE_ERROR"]
        );
        world.nodes[0].disk.room = Some(80_000);
        world.verbs(&["wait"], 30_000);
        world.verb("produce-much n0", 500)[0].starts_with("acknowledged")
    };
    assert_eq!([0, 741].map(takes_writes), [true, false]);
}

#[test]
fn where_all_disks_are_full_a_replica_that_can_be_read_leads() {
    // The late `rot` fault is there only because it makes the scrubber run faster.
    let plan = plan_of("brokers 5\nobservers 2\njournal_kib 256\nat 599000 rot n0 for 0 value 0");
    let leaders = |(bug, batches)| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n3 n4"], 2_000);
        world.verbs(&["produce-much n3"; 40], 50);
        world.verbs(&["full-disk n4", "full-disk n3"], 0);
        world.verbs(&["produce-much n3", "produce-much n4"].repeat(batches), 50);
        let state = |world: &World| {
            let (id, it) = world.monitor.partitions().next().expect("it was made");
            assert_eq!(it.isr.len(), 2);
            (id, it.leader, it.leader_epoch)
        };
        world.verbs(&["wait"], 6_000);
        let (id, leader, epoch) = state(&world);
        assert!(world.damage_batch(leader.0 as usize, (id, 0, 0), false));
        world.verbs(&["wait"], 20_000);
        let after = state(&world);
        (after.1 != leader, after.2 - epoch)
    };
    // After 20 batches, the journal has no space left to record the damage.
    for batches in [8, 20] {
        assert_eq!(
            [(0, batches), (742, batches)].map(leaders),
            [(true, 1), (false, 0)],
            "{batches}"
        );
    }
}

#[test]
fn a_damaged_leader_that_can_write_does_not_resign_for_a_full_disk() {
    // The late `rot` fault is there only because it makes the scrubber run faster.
    let plan = plan_of("brokers 5\nobservers 2\njournal_kib 256\nat 599000 rot n0 for 0 value 0");
    let changes_of_leader = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1", "need-one n0"], 2_000);
        world.verbs(&["produce-much n0"; 40], 50);
        world.verbs(&["full-disk n1"], 0);
        world.verbs(&["produce-much n0"; 8], 50);
        world.verbs(&["wait"], 2_000);
        let state = |world: &World| {
            let (id, it) = world.monitor.partitions().next().expect("it was made");
            (id, it.leader_epoch)
        };
        let (id, epoch) = state(&world);
        assert!(world.damage_batch(0, (id, 0, 0), false));
        world.verbs(&["wait"], 20_000);
        state(&world).1 - epoch
    };
    assert_eq!([0, 753].map(|it| changes_of_leader(it) > 0), [false, true]);
}
