//! Runs each file under `scenarios/` as a test of its own name, such as `stories/power-loss.sim`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};
use seedlog_core::config::Knobs;
use seedlog_core::planted::Bug;
use seedlog_sim::plan::{FaultKind, Plan, unmet};
use seedlog_sim::run::{Mode, Watch, on_a_thread};
use seedlog_sim::{cluster, scenario};

/// A change of the broker's timing deals all draws anew. So a scenario may show its bug under any of so many seeds.
const SEEDS_FOR_A_BUG: u64 = 40;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios")
}

/// Each scenario as `folder/file`.
fn names() -> Vec<String> {
    let entries = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let name = |it: &std::fs::DirEntry| it.file_name().to_string_lossy().into_owned();
    let mut names = Vec::new();
    for folder in entries(root()) {
        let files = entries(folder.path());
        names.extend(files.map(|file| format!("{}/{}", name(&folder), name(&file))));
    }
    names.sort();
    names
}

fn meets_its_expectations(plan: &cluster::Plan) {
    let found = cluster::run(plan, cluster::Options::default());
    assert_eq!(
        plan.unmet(&found),
        [""; 0],
        "{:?}\n{}",
        found.violation,
        found.dump
    );
    if found.violation.is_none() {
        let records = found.records;
        assert_eq!(
            (records.read_back + records.deleted, records.lost),
            (records.acknowledged, 0)
        );
    }
}

fn of_a_cluster(plan: &cluster::Plan, text: &str) {
    meets_its_expectations(plan);
    let lines = text.lines();
    for bug in lines.filter_map(|it| it.strip_prefix("# Fails with --bug ")) {
        shows_its_bug(plan, bug);
    }
}

fn shows_its_bug(plan: &cluster::Plan, bug: &str) {
    let options = cluster::Options {
        bug: Bug::find(bug).expect("a planted bug").number(),
        ..Default::default()
    };
    let mut timings = (0..SEEDS_FOR_A_BUG).map(|nth| plan.with_seed(plan.seed + nth));
    let shown = timings.find(|it| cluster::run(it, options).violation.is_some());
    let shown = shown.unwrap_or_else(|| panic!("no seed shows {bug}"));
    if shown != *plan {
        meets_its_expectations(&shown);
    }
}

fn of_a_single_broker(name: &str, text: &str) {
    let plan = Plan::from_text(text).expect("a plan");
    assert_eq!(Plan::format(text).as_deref(), Ok(text), "seedlog-sim fmt");
    assert!(
        plan.expect.len() >= 2,
        "it must expect a verdict and a mark"
    );
    let report = on_a_thread(plan.clone(), Knobs::default(), Mode::Madsim, Watch::All);
    assert_eq!(unmet(&plan.expect, &report), [""; 0]);
    assert!(report.events > 1_000);
    if name.starts_with("smoke/") {
        assert!(report.acks > 100 && report.reads > 100);
        assert_eq!(report.unknown, 0, "without a fault every outcome is known");
    }
    if let Some(kind) = FaultKind::ALL.iter().find(|it| name == file_of(**it)) {
        assert!(
            report.marks.get(kind.name()) > Some(&0),
            "its fault did not fire"
        );
    }
}

fn file_of(kind: FaultKind) -> String {
    format!("faults/{}.sim", kind.name())
}

fn run(name: &str) {
    let file = root().join(name);
    let text = scenario::read_text(&file).expect("it is text");
    match scenario::cluster_plan(&file).expect("it is a scenario") {
        Some(plan) => of_a_cluster(&plan, &text),
        None => of_a_single_broker(name, &text),
    }
}

fn each_single_broker_fault_has_a_scenario() {
    let files = FaultKind::ALL.iter().copied().map(file_of);
    assert_eq!(
        Vec::from_iter(files.filter(|it| !root().join(it).exists())),
        [""; 0]
    );
}

fn the_index_lists_each_story_and_folder() {
    let index = std::fs::read_to_string(root().join("README.md")).expect("the index");
    for name in names() {
        let (folder, _) = name.split_once('/').expect("it is in a folder");
        let entry = if folder == "stories" { &name } else { folder };
        assert!(index.contains(&format!("]({entry})")), "{entry}");
    }
}

fn trial(name: String, test: impl FnOnce() + Send + 'static) -> Trial {
    Trial::test(name, move || {
        test();
        Ok(())
    })
}

fn main() -> ExitCode {
    let mut trials = vec![
        trial(
            "each_single_broker_fault_has_a_scenario".into(),
            each_single_broker_fault_has_a_scenario,
        ),
        trial(
            "the_index_lists_each_story_and_folder".into(),
            the_index_lists_each_story_and_folder,
        ),
    ];
    trials.extend(
        names()
            .into_iter()
            .map(|name| trial(name.clone(), move || run(&name))),
    );
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}
