//! `seedlog-sim cluster`: many seeds, or a close look at one plan.

use std::collections::BTreeMap;
use std::process::ExitCode;

use seedlog_sim::cluster::{self, Findings, Options, Plan};

use super::say::say;

#[derive(Debug, clap::Args)]
pub struct Asked {
    /// A seed or a plan's file. If it fails, the state of every replica is printed.
    #[arg(required_unless_present = "seeds")]
    what: Option<String>,
    /// Run seeds A..B (B excluded).
    #[arg(long, conflicts_with_all = ["what", "plan", "shrink", "trace"])]
    seeds: Option<String>,
    /// Stop after so many of them have failed.
    #[arg(long, default_value_t = 20)]
    failures: u64,
    /// Plant the bug of this number.
    #[arg(long, default_value_t = 0)]
    bug: u16,
    /// Leave the white box out.
    #[arg(long)]
    clients_only: bool,
    /// Print the plan.
    #[arg(long)]
    plan: bool,
    /// Print a small plan that breaks the same rule.
    #[arg(long)]
    shrink: bool,
    /// Print these kinds of events: phase, fault, life, note, role, image (the default); log, status, control, bulk,
    /// client, disk; or all.
    #[arg(long, num_args = 0..=1, default_missing_value = "phase,fault,life,note,role,image")]
    trace: Option<String>,
    /// Of those, only lines with this text, beside phases, faults and lives.
    #[arg(long, default_value = "")]
    only: String,
}

pub fn run(asked: &Asked) -> Result<ExitCode, String> {
    let options = Options {
        bug: asked.bug,
        trace: asked.trace.is_some(),
        clients_only: asked.clients_only,
    };
    let Some(what) = &asked.what else {
        return campaign(asked, options);
    };
    let plan = match what.parse() {
        Ok(seed) => Plan::of_seed(seed),
        Err(_) => std::fs::read_to_string(what)
            .map_err(|error| format!("{what}: {error}"))?
            .parse()?,
    };
    if asked.plan {
        say(&plan.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    let found = cluster::run(&plan, options);
    if asked.shrink {
        let rule = found.rule().ok_or("it does not fail")?;
        let small = cluster::shrink(plan, |it| cluster::run(it, options).rule() == Some(rule));
        say(&format!(
            "# {}\n{small}",
            outcome(&cluster::run(&small, options))
        ));
        return Ok(ExitCode::SUCCESS);
    }
    let kinds = asked.trace.as_deref().unwrap_or_default();
    for line in found.trace.iter().flat_map(|it| it.split_inclusive('\n')) {
        let kind = line.split(' ').nth(1).unwrap_or_default();
        let is_meant = line.contains(&asked.only) || ["phase", "fault", "life"].contains(&kind);
        if is_meant && kinds.split(',').any(|it| it == kind || it == "all") {
            say(line);
        }
    }
    say(&format!("{}{}\n", found.dump, outcome(&found)));
    Ok(ExitCode::from(u8::from(found.violation.is_some())))
}

fn outcome(found: &Findings) -> String {
    let seconds = found.now_us as f64 / 1e6;
    match &found.violation {
        Some((rule, text)) => format!("fails {rule} at {seconds:.6}: {}", text.replace('\n', " ")),
        None => format!("holds for {seconds:.2} s, hash {:016x}", found.hash),
    }
}

fn campaign(asked: &Asked, options: Options) -> Result<ExitCode, String> {
    let ends = asked.seeds.as_ref().and_then(|it| it.split_once(".."));
    let seeds = ends.and_then(|(first, end)| Some(first.parse::<u64>().ok()?..end.parse().ok()?));
    let (mut ran, mut failed, mut counters) = (0, 0, BTreeMap::<_, u64>::new());
    for seed in seeds
        .filter(|it| !it.is_empty())
        .ok_or("seeds are given as A..B")?
    {
        let found = cluster::run(&Plan::of_seed(seed), options);
        ran += 1;
        for (name, count) in &found.counters {
            *counters.entry(*name).or_default() += count;
        }
        if found.violation.is_some() {
            say(&format!("seed {seed} {:.300}\n", outcome(&found)));
            failed += 1;
            if failed == asked.failures {
                break;
            }
        }
    }
    say(&format!("{counters:?}\n{ran} seeds, {failed} failed\n"));
    Ok(ExitCode::from(u8::from(failed > 0)))
}
