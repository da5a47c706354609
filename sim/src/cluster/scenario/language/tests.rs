//! Tests that the reader refuses lines that could not take effect, and reads back what the writer prints.

use super::faults::ROLES;
use super::format_scenario;
use super::read::read;
use crate::cluster::scenario::expect::COUNTS;
use crate::cluster::scenario::plan::{Cue, Kind, Plan};

const HEAD: &str = "sim 3\ntopic orders partitions=3\ngroup billing members=4\n";

#[test]
fn a_mistake_in_a_scenario_is_named_with_its_column_and_the_choices() {
    for (line, column, cause) in [
        ("at 2 crash n0", 4, "such as 300ms"),
        ("at 0.0001s crash n0", 4, "whole milliseconds"),
        ("at 11m crash n0", 4, "would never strike"),
        ("at 2s kill n0", 7, "one of crash"),
        (
            "at 2s crash leader of order/0",
            23,
            "did you mean 'orders'?",
        ),
        ("at 2s crash leader of orders/3", 23, "from 0 to 2"),
        ("at 2s crash leader of orders", 23, "such as orders/0"),
        ("at 2s crash orders/0", 13, "`leader of TOPIC/N`"),
        ("at 2s crash billing/4", 13, "from 0 to 3"),
        ("at 2s crash coordinator of biling", 28, "'billing'?"),
        ("at 2s crash coordinator of writer-0", 28, "one of billing"),
        (
            "at 2s crash coordinator billing",
            13,
            "`coordinator of GROUP`",
        ),
        ("at 2s rot billing/0", 11, "only crash and stop"),
        ("at 2s cut n1 n1", 14, "another node"),
        ("at 2s cut n1 n3", 14, "n0 to n2"),
        ("at 2s crash n1 n2", 16, "'n2' is left over"),
        ("topic orders", 7, "is taken"),
        ("topic partitions=2", 7, "a name comes first"),
        ("topic a replicas=4", 9, "from 1 to 3"),
        ("topic a replicas = 3", 9, "without spaces"),
        ("topic a flush.ms=5", 9, "one of partitions, replicas"),
        (
            "topic a retention.ms=5\nat 1s clock-jump n0",
            9,
            "right time",
        ),
        ("topic a retention.ms=5\nexact_clocks 0", 9, "right time"),
        ("topic a cleanup.policy=compat", 9, "'compact'?"),
        ("group g topic=sales", 9, "one of orders"),
        ("clients producers=0", 9, "from 1 to 8"),
        ("with transaction", 6, "'transactions'?"),
        ("with transactions writers=0", 19, "from 1 to 10"),
        ("with http clients=9", 11, "from 1 to 8"),
        ("at 1s hold-request n0", 7, "`with transactions`"),
        ("at 1s crash next-marker", 13, "`with transactions`"),
        ("members 2", 9, "standard topics"),
        ("chaos_ms 9000", 1, "`duration 9s`"),
        ("expect acknowledged > 5", 21, "'>='"),
        ("expect fails lsot", 14, "'lost'?"),
        ("expect verdict holds", 8, "one of holds, fails"),
        ("sim 3", 1, "must be the first line"),
        ("seed \u{1b}c", 6, "'\\u{1b}c' is no number"),
        ("seed 1 \u{1b}c", 8, "'\\u{1b}c' is left over"),
    ] {
        let error = read(&format!("{HEAD}{line}")).expect_err(line);
        assert_eq!((error.line, error.column), (4, column), "{line}: {error}");
        assert!(error.what.contains(cause), "{line}: {error}");
    }
}

#[test]
fn a_scenario_is_read_as_it_is_written() {
    let lines = "group late start=1.5s\nclients producers=3\nat 2s crash follower of orders/2 for 1s\n\
                 at 4s cut coordinator of copier-1 controller for 1500ms value 3\nat 5s stop billing/3\nat 6s power-loss all\n\
                 at 7s pause all for 1s\nexpect fails lost\nexpect consumed >= 1\n\
                 with http restart_ms=0\nwith transactions\n";
    let plan = read(&format!("{HEAD}{lines}")).expect("it is valid");
    assert_eq!((plan.faults.len(), plan.chaos_ms), (7, 10_000));
    assert_eq!(read(&plan.to_string()), Ok(plan));
    for plan in (0..300).map(Plan::of_seed) {
        let is_sim_3 = true;
        assert_eq!(read(&plan.to_scenario()), Ok(Plan { is_sim_3, ..plan }));
    }
}

#[test]
fn formatting_translates_a_plan_and_keeps_its_comments() {
    let old = "# Why.\n\nbrokers   5\nat 1500 blackout n0 for 1000 value 0   # all\n";
    let new = "# Why.\n\nsim 3\nduration 5s\nbrokers 5\nat 1500ms power-loss all for 1s # all\n";
    assert_eq!(format_scenario(old).as_deref(), Ok(new));
    assert_eq!(format_scenario(new).as_deref(), Ok(new));
}

#[test]
fn a_line_that_would_not_do_what_it_says_is_refused_with_its_place() {
    for (text, place, cause) in [
        ("at 1 cut n3 for 1 value 0", (1, 10), "nodes are n0 to n2"),
        ("at 1 cut n1 for 1 value 0\nbrokers 1", (1, 10), "no n1"),
        ("\nat 5000 crash n0 for 1 value 0", (2, 4), "raise chaos_ms"),
        (
            "pace_ms 40\n# why\npace_ms 60",
            (3, 1),
            "pace_ms is there twice",
        ),
        ("broker 3", (1, 1), "did you mean 'brokers'?"),
        ("expect holds", (1, 1), "begin the file with `sim 3`"),
        (
            "sim 3\nwith http\nwith http",
            (3, 6),
            "with http is there twice",
        ),
        ("brokers 9", (1, 9), "from 1 to 7"),
        ("brokers 3 5", (1, 11), "'5' is left over"),
        ("observers 3\ncontrollers 1", (1, 11), "fewer than the 3"),
        ("at 2s crash n0 for 1 value 0", (1, 4), "'2s' is no number"),
        ("at 1 kill leader for 1 value 0", (1, 6), "one of crash"),
        ("at 1 crash leeder for 1 value 0", (1, 12), "'leader'?"),
        ("at 1 crash leader", (1, 18), "'for' is missing"),
        ("at 1 cut n1 n2 for 1 value 0", (1, 13), "'for' is missing"),
        ("at 1 crash n1 for 1", (1, 20), "'value' is missing"),
        ("sim 2", (1, 5), "seedlog-sim replay"),
    ] {
        let error = read(text).expect_err(text);
        assert_eq!((error.line, error.column), place, "{text}: {error}");
        assert!(error.what.contains(cause), "{text}: {error}");
    }
    let header_last = "at 6000 crash n4 for 1 value 0 # why\nbrokers 5\nchaos_ms 6001";
    assert_eq!(read(header_last).map(|it| it.faults.len()), Ok(1));
}

#[test]
fn the_manual_lists_every_word_of_both_languages() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/scenarios.md");
    let manual = std::fs::read_to_string(path).expect("it is text");
    let old_manual = include_str!("../../../legacy/README.md");
    let words = (Plan::KEYS.iter().copied())
        .chain(Kind::ALL.iter().map(|it| it.name()))
        .chain(Cue::ALL.iter().map(|it| it.name()))
        .chain(COUNTS)
        .chain(ROLES.map(|it| it.0));
    let missing = Vec::from_iter(words.filter(|it| !manual.contains(&format!("`{it}`"))));
    assert_eq!(missing, [""; 0]);
    for kind in crate::disk::faults::FaultKind::ALL {
        assert!(
            old_manual.contains(&format!("`{}`", kind.name())),
            "{kind:?}"
        );
    }
}
