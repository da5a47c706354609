//! The commands that accept both a single broker's run and a cluster's. Each dispatches to the matching code.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use seedlog_sim::scenario;

use super::cluster::{one, replay_seeds};
use super::legacy::{mutate, replay as alone};
use super::say::say;
use super::which::Which;

fn needs_cluster(flags: &str) -> Result<ExitCode, String> {
    Err(format!(
        "only a cluster's run takes {flags}: name a `sim 3` file, or a seed with --shape cluster"
    ))
}

pub fn replay(which: &Which, seeds: Option<(u64, u64)>, jobs: u64) -> Result<ExitCode, String> {
    match (which.cluster_plan()?, seeds) {
        (Some(plan), Some(seeds)) => replay_seeds(which, &plan, seeds, jobs),
        (Some(plan), None) => one::replay(which, &plan),
        (None, Some(_)) => needs_cluster("--seeds"),
        (None, None) => alone::replay(which),
    }
}

pub fn plan(which: &Which) -> Result<ExitCode, String> {
    say(&match which.cluster_plan()? {
        Some(plan) => plan.to_scenario(),
        None => scenario::plan_of(&which.what)?.to_text(),
    });
    Ok(ExitCode::SUCCESS)
}

pub fn trace(which: &Which, out: Option<&Path>) -> Result<ExitCode, String> {
    match which.cluster_plan()? {
        Some(_) if out.is_some() => {
            Err("a cluster has no trace file: redirect the lines instead".into())
        }
        Some(plan) => one::trace(which, &plan),
        None => alone::trace(which, out),
    }
}

pub fn diff(a: &str, b: &str, no_madsim: bool) -> Result<ExitCode, String> {
    match (Which::of(a).cluster_plan()?, Which::of(b).cluster_plan()?) {
        (None, None) => alone::diff(a, b, no_madsim),
        (Some(a), Some(b)) if !no_madsim => Ok(one::diff([&a, &b])),
        (Some(_), Some(_)) => Err(
            "--no-madsim is for a single broker; a cluster's events are recorded without madsim"
                .into(),
        ),
        _ => Err("one of these is a cluster's run, and the other a single broker's".into()),
    }
}

pub fn show(which: &Which, about: Option<&str>, html: Option<&Path>) -> Result<ExitCode, String> {
    match which.cluster_plan()? {
        Some(plan) => one::show(which, &plan, about, html),
        None if about.is_some() || html.is_some() => needs_cluster("--about and --html"),
        None => alone::show(which),
    }
}

pub fn shrink(which: &Which, out: Option<&Path>, budget: Duration) -> Result<ExitCode, String> {
    match which.cluster_plan()? {
        Some(plan) => one::shrink(which, &plan, out, budget),
        None => mutate::shrink(which, out, budget),
    }
}
