//! Campaigns of cluster seeds through the command line: parts, JSON, resuming and kept failures.

use std::path::{Path, PathBuf};
use std::process::Command;

use seedlog_sim::cluster::Plan;
use serde_json::Value;

fn scratch(name: &str) -> PathBuf {
    let folder =
        std::env::temp_dir().join(format!("seedlog-campaign-{}-{name}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("created");
    folder
}

/// Runs a campaign. Returns the exit code, the seeds that ran, and the summary.
fn campaign(folder: &Path, name: &str, flags: &str) -> (i32, Vec<u64>, Value) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_seedlog-sim"));
    command
        .current_dir(folder)
        .args([name, "--json"])
        .args(flags.split(' '));
    let out = command.output().expect("the simulator runs");
    let lines = String::from_utf8(out.stdout).expect("text");
    let mut lines = Vec::from_iter(
        lines
            .lines()
            .map(|it| serde_json::from_str::<Value>(it).expect(it)),
    );
    let summary = lines.pop().expect("a summary");
    let seeds = lines.iter().map(|it| it["seed"].as_u64().expect("a seed"));
    (
        out.status.code().expect("no signal"),
        seeds.collect(),
        summary,
    )
}

#[test]
fn a_campaign_runs_its_part_and_resumes_after_half_a_line() {
    let folder = scratch("resumes");
    let (code, seeds, _) = campaign(&folder, "cluster", "--seeds 0..4 --part 1/2 --hashes h");
    assert_eq!((code, seeds), (0, vec![1, 3]));
    let text = std::fs::read_to_string(folder.join("h")).expect("text");
    std::fs::write(folder.join("h"), &text[..text.len() - 9]).expect("written");
    let (code, seeds, summary) = campaign(&folder, "cluster", "--seeds 0..4 --hashes h");
    assert_eq!(
        (code, seeds, &summary["held_before"]),
        (0, vec![0, 2, 3], &1.into())
    );
    let (_, seeds, summary) = campaign(&folder, "cluster", "--for 1s --hashes h --failures 1");
    assert!(
        seeds.iter().copied().eq((4..).take(seeds.len())),
        "{seeds:?}"
    );
    assert_eq!(summary["seeds"], seeds.len());
    std::fs::remove_dir_all(folder).expect("removed");
}

#[test]
fn a_campaign_groups_failures_by_rule_and_shrinks_the_first() {
    let folder = scratch("fails");
    let (code, seeds, summary) = campaign(
        &folder,
        "cluster",
        "--seeds 0..40 --bug ProgressBeforeSync --failures 2 --out kept",
    );
    let failures = summary["failures"].as_object().expect("by rule");
    let failed = failures
        .values()
        .map(|it| it["seeds"].as_array().expect("seeds").len());
    assert_eq!((code, failed.sum::<usize>()), (1, 2), "{seeds:?}");
    for (rule, failure) in failures {
        for seed in failure["seeds"].as_array().expect("seeds") {
            let kept = std::fs::read_to_string(folder.join(format!("kept/seeds/{seed}.sim")))
                .expect("kept");
            let drawn = Plan::of_seed(seed.as_u64().expect("a seed")).to_scenario();
            assert_eq!(kept.parse().map(|it: Plan| it.to_scenario()), Ok(drawn));
        }
        let text = std::fs::read_to_string(folder.join(format!("kept/{rule}.sim"))).expect("kept");
        assert!(
            text.starts_with(&format!("# fails {rule}")) && failure["scenario"] == text[..],
            "{text}"
        );
    }
    std::fs::remove_dir_all(folder).expect("removed");
}

#[test]
fn run_resumes_a_campaign_of_a_single_broker() {
    let folder = scratch("single");
    let flags = "--for 10m --failures 1 --seeds 7..9 -j 1 --hashes hashes";
    let (code, seeds, summary) = campaign(&folder, "run", flags);
    assert_eq!((code, seeds), (0, vec![7, 8]));
    assert!(summary["counters"]["power-cut-oracle"].as_u64() > Some(10));
    assert_eq!(campaign(&folder, "run", flags).2["held_before"], 2);
    std::fs::remove_dir_all(folder).expect("it was made");
}

#[test]
fn a_bare_seed_says_that_it_runs_the_old_world() {
    let warns = |words: &[&str]| {
        let command = Command::new(env!("CARGO_BIN_EXE_seedlog-sim"))
            .args(words)
            .output();
        let output = command.expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("frozen world")
    };
    assert!(warns(&["plan", "1"]));
    assert!(!warns(&["plan", "1", "--shape", "cluster"]));
}
