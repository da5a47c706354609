//! A timeline leaves its run unchanged, finds the contradicted observation, and keeps the run's text as text.

use seedlog_core::planted::Bug;

use super::event::Event;
use super::explain;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::{Options, run};

const OUTAGE: &str =
    "sim 3\npace_ms 10\ntopic orders\ngroup billing\nat 2s power-loss all for 200ms\n";

fn outage() -> Plan {
    OUTAGE.parse().expect("it is valid")
}

#[test]
fn observing_a_run_does_not_change_it() {
    for plan in [outage(), Plan::of_seed(3), Plan::of_seed(5)] {
        let observed = explain(&plan, Options::default()).findings;
        assert_eq!(observed.hash, run(&plan, Options::default()).hash);
    }
}

#[test]
fn an_account_tells_of_the_partition_or_group_in_focus() {
    let mut run = explain(&outage(), Options::default());
    assert_eq!(run.card(), None);
    let text = run.columns();
    for wanted in [
        "FAULT on n1: power-loss",
        "n1 is down",
        "leads orders/0 in epoch",
    ] {
        assert!(text.contains(wanted), "{wanted} in {text}");
    }
    assert!(!text.contains("assigned"), "{text}");
    run.focus("billing").expect("it is a group");
    assert!(
        run.columns().contains("assigned orders/0"),
        "{}",
        run.columns()
    );
    assert!(
        run.focus("orders/1")
            .is_err_and(|it| it.contains("orders/0"))
    );
}

#[test]
fn a_card_names_the_observation_that_a_failure_contradicts() {
    let options = Options {
        bug: Bug::UncleanElection.number(),
        clients_only: true,
        trace: false,
    };
    let story = "sim 3\nbrokers 5\ntopic orders replicas=2 min.insync.replicas=1\n\
                 at 1s isolate follower for 3s\nat 3900ms crash leader for 4s";
    let plan: Plan = story.parse().expect("it is valid");
    let inside = explain(
        &plan,
        Options {
            clients_only: false,
            ..options
        },
    )
    .card();
    assert!(
        inside
            .as_ref()
            .is_some_and(|it| it.contains("moves the high watermark")),
        "{inside:?}"
    );
    let mut runs = (0..40).map(|seed| explain(&plan.with_seed(seed), options));
    // Under some timings a producer notices the loss first, by an error that contradicts no single observation.
    let run = runs
        .find(|it| it.findings.rule().is_some_and(|it| it != "implausible"))
        .expect("the bug shows");
    let card = run.card().expect("it has failed");
    let earlier = card.lines().find(|it| it.starts_with("  earlier"));
    assert!(
        earlier.is_some_and(|it| it.contains("orders/0 offset")),
        "{card}"
    );
    assert!(
        card.contains("  rule ") && run.columns().contains("EARLIER n"),
        "{card}"
    );
}

#[test]
fn text_of_a_run_cannot_end_the_script_of_its_page() {
    let mut run = explain(&outage(), Options::default());
    let tags = |page: String| page.matches('<').count();
    let before = tags(run.html());
    run.events[0].text = "</script><img src=x>".into();
    run.findings.violation = Some(("lost", "<!--<script>".into()));
    assert!(run.html().contains("\\u003c/script>"));
    assert_eq!(tags(run.html()), before);
}

#[test]
fn a_card_names_the_producer_and_the_marker_of_an_aborted_read() {
    let options = Options {
        bug: Bug::AbortsFromTailOnly.number(),
        clients_only: true,
        trace: false,
    };
    let plan: Plan = "sim 3\ntail_kib 8\ntopic orders\nwith transactions"
        .parse()
        .expect("it is valid");
    let mut runs = (0..20).map(|seed| explain(&plan.with_seed(seed), options));
    let run = runs.find(|it| it.findings.rule() == Some("aborted-read"));
    let card = run.and_then(|it| it.card()).expect("the bug shows");
    let (record, rest) = card
        .split_once("its abort marker is at offset")
        .expect(&card);
    assert!(
        record.contains("is from producer") && rest.contains("high watermark"),
        "{card}"
    );
}

#[test]
fn a_fault_strikes_the_node_that_answers_as_the_coordinator() {
    for (name, request) in [("billing", "OffsetCommit"), ("writer-0", "EndTxn")] {
        let text = format!(
            "sim 3\nbrokers 5\nduration 3s\ntopic orders\ngroup billing\n\
             with transactions writers=2\nat 2900ms pause coordinator of {name}"
        );
        let run = explain(&text.parse().expect("it is valid"), Options::default());
        let fault = run
            .events
            .iter()
            .position(|it| it.until_us.is_some())
            .expect("it strikes");
        let is_request = |it: &&Event| {
            run.lane_name(it.lane).replace(' ', "-").starts_with(name) && it.text.contains(request)
        };
        let last = run.events[..fault]
            .iter()
            .rfind(is_request)
            .and_then(|it| it.to);
        assert_eq!(
            last.map(|it| it.lane),
            Some(run.events[fault].lane),
            "{name}"
        );
    }
}
