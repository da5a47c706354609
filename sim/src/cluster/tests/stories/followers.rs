//! Stories of followers that lag, are repaired, or come back to lead.

use super::*;

#[test]
fn a_follower_with_a_slower_disk_joins_under_load() {
    let plan = plan_of("hints_percent 100\njournal_kib 65536");
    let joins = |bug| {
        let mut world = without_clients(&plan, bug);
        for line in ["wait", "create n0 n1 n2", "cut-bulk n2", "produce n0"] {
            world.verb(line, 7_000);
        }
        world.verb("heal", 0);
        world.verb("slow-disk n2", 0);
        (0..1_500).any(|_| {
            let responses = world.verb("produce n0", 2);
            assert!(
                responses.iter().all(|it| it.starts_with("acknowledged")),
                "{responses:?}"
            );
            world.monitor.partitions().any(|(_, it)| it.isr.len() == 3)
        })
    };
    assert_eq!([0, 726].map(joins), [true, false]);
}

#[test]
fn a_follower_that_is_too_full_to_follow_deletes_what_its_leader_has() {
    let plan = plan_of("journal_kib 256");
    let deletes = |(bug, is_cut)| {
        let mut world = without_clients(&plan, bug);
        let mut run = |line, times, for_ms| {
            let responses = Vec::from_iter((0..times).flat_map(|_| world.verb(line, for_ms)));
            assert!(!responses.concat().contains("BROKEN"), "{responses:?}");
        };
        run("wait", 1, 2_000);
        run("create n0 n1 n2", 1, 500);
        run("produce-much n0", 30, 50);
        run("full-disk n2", 1, 0);
        run("produce-much n0", 60, 50);
        run("cut-bulk n2", is_cut, 0);
        run("retain-briefly n0", 1, 25_000);
        world.links.faults.clear();
        assert_eq!(world.verb("wait", 8_000), [""; 0]);
        let mut replicas = world.nodes[2].replicas();
        replicas.any(|it| it.log().id() != METADATA && it.log().start() >= 30)
    };
    assert_eq!([(0, 0), (0, 1), (727, 0)].map(deletes), [true, true, false]);
}

/// Seeds seldom find bug 722: rot must hit the few offsets of such a tail, and a repair tries a fenced broker last.
#[test]
fn a_repair_takes_nothing_of_a_former_leaders_tail() {
    // The late `rot` fault is there only because it makes the scrubber run faster.
    let plan = plan_of("observers 1\njournal_kib 256\nat 599000 rot n0 for 0 value 0");
    let broken_rule = |bug| {
        let mut world = without_clients(&plan, bug);
        let mut responses = Vec::new();
        for line in [
            "wait",
            "create n0 n1 n2",
            "cut-bulk n0",
            "produce n0",
            "hold-metadata n0",
            "mute n0",
            "wait",
        ] {
            responses.extend(world.verb(line, 1_000));
        }
        world
            .links
            .faults
            .retain(|it| it.kind == Kind::HoldMetadata);
        responses.extend((0..40).flat_map(|_| world.verb("produce-much n1", 50)));
        let (id, _) = world.monitor.partitions().next().expect("it was made");
        assert!(world.damage_batch(2, (id, 0, 0), false), "{responses:?}");
        responses.extend(
            ["cut-bulk n1", "heal"]
                .map(|line| world.verb(line, 5_000))
                .concat(),
        );
        assert!(
            bug != 0 || !responses.concat().contains("BROKEN"),
            "{responses:?}"
        );
        world.is_whole().and(world.audit()).err().map(|it| it.0)
    };
    assert_eq!([0, 722].map(broken_rule), [None, Some("audit")]);
}

#[test]
fn the_winner_of_an_unclean_election_gives_up_the_log_of_its_earlier_folder() {
    let plan = plan_of("brokers 5\nobservers 2");
    let is_level = |bug| {
        let mut world = without_clients(&plan, bug);
        world.options.clients_only = true;
        world.verbs(
            &[
                "wait",
                "create n0 n1",
                "produce n0",
                "produce n0",
                "crash n0",
            ],
            2_000,
        );
        let earlier = world.nodes[0].disk.clone();
        world.verbs(
            &[
                "wipe n0",
                "wipe n1",
                "start n0",
                "elect-unclean n2",
                "start n1",
            ],
            2_000,
        );
        world.verbs(
            &["produce n0", "produce n0", "produce n0", "crash n0"],
            2_000,
        );
        (world.nodes[0].disk, world.nodes[0].wipes) = (earlier, 0);
        world.verbs(&["start n0"], 6_000);
        let [back, other] = [0, 1].map(|node| world.replica_at(node).log());
        assert_eq!([back.end(), other.end()], [3, 3]);
        back.epochs() == other.epochs()
    };
    assert_eq!([0, 737].map(is_level), [true, false]);
}

#[test]
fn a_replica_that_is_back_after_a_blackout_leads_though_the_other_is_not() {
    let plan = plan_of("brokers 3");
    let takes_writes = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(
            &["wait", "create n0 n2", "need-one n0", "produce n0"],
            2_000,
        );
        world.verbs(
            &["crash n0", "crash n1", "crash n2", "start n0", "start n1"],
            1,
        );
        world.verbs(&["wait"], 5_000);
        world.verb("produce n0", 500) == ["acknowledged at 1"]
    };
    assert_eq!([0, 738].map(takes_writes), [true, false]);
}

/// Otherwise the last fetched batches of each partition would stay uncommitted in the follower's journal, and fill it.
#[test]
fn a_throttled_follower_hears_that_what_it_has_is_committed() {
    let plan = plan_of("journal_kib 256");
    let has_heard = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(
            &[
                "wait",
                "create n0 n1 n2",
                "throttle-followers n0",
                "throttle-rate n0",
            ],
            2_000,
        );
        world.verbs(&["cut-bulk n2"], 0);
        world.verbs(&["produce-much n0"; 8], 1_000);
        world.verbs(&["heal"], 6_000);
        let follower = world.replica_at(2);
        assert!(
            (1..8).contains(&follower.log().end()),
            "it is not throttled"
        );
        follower.high_watermark() == follower.log().end()
    };
    assert_eq!([0, 739].map(has_heard), [true, false]);
}

#[test]
fn a_batch_that_takes_seventy_seconds_on_the_wire_is_replicated() {
    let plan = plan_of("brokers 3");
    let end_of_follower = |bug| {
        let mut world = without_clients(&plan, bug);
        world.verbs(&["wait", "create n0 n1"], 2_000);
        world.links.us_per_byte = 9_000;
        world.disturb(1 << 50);
        world.verbs(&["need-one n0"], 500);
        world.verbs(&["produce-much n0"], 100_000);
        world.replica_at(1).log().end()
    };
    assert_eq!([0, 740].map(end_of_follower), [1, 0]);
}
