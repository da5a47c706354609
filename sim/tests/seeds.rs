//! Runs a few seeds of a single broker in every `cargo test`.

use std::time::Instant;

use seedlog_core::config::Knobs;
use seedlog_sim::campaign::{Summary, run_all};
use seedlog_sim::plan::Plan;
use seedlog_sim::run::{Mode, Watch, on_a_thread};

use crate::seed_count::seed_count;

/// With 200 seeds or more, the summary also requires that they reach the rare states.
#[test]
fn seeds_hold_and_see_enough() {
    let seeds: Vec<u64> = (0..seed_count()).collect();
    let reports = run_all(&seeds, 2, Mode::Madsim, &|_| {});
    let summary = Summary::of(&reports, Instant::now(), None);
    assert_eq!(summary.seeds, seed_count());
    assert_eq!(summary.exit_code(), 0, "{summary}");
}

/// The simulator must find this planted bug: acknowledging before the sync loses records in a power cut.
#[test]
fn acknowledging_before_the_sync_is_caught() {
    let knobs = Knobs {
        ack_before_sync: true,
        ..Knobs::default()
    };
    let caught = (0..10).any(|n| {
        let report = on_a_thread(Plan::of(n * 16 + 15), knobs, Mode::Plain, Watch::All);
        report
            .violations
            .iter()
            .any(|(rule, _)| *rule == "power-cut")
    });
    assert!(caught);
}
