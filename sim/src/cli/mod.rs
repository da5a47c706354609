//! The command line. All commands share the exit codes that the help text of `Cli` lists.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use seedlog_sim::scenario;

use clap::{Parser, Subcommand};
use legacy::{bench, campaign, mutate};
use say::say;
use which::{Shape, Which};

mod any_world;
mod bugs;
mod cluster;
mod legacy;
mod say;
mod which;

/// Deterministic simulation of Seedlog under seeded faults.
///
/// Exit codes: 0 every rule holds, 1 a rule is broken or a campaign exercised too little, 2 the run did not end
/// within its bound, 3 two runs differ, 64 wrong usage.
#[derive(Debug, Parser)]
#[command(name = "seedlog-sim", version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run seeds A..B (B excluded), or fresh seeds for a given time, with all checkers.
    Run(campaign::Arguments),
    /// Run one seed, or a plan from a file, and print its hash.
    Replay {
        #[command(flatten)]
        which: Which,
        /// Run a cluster's scenario under each of the seeds A..B (B excluded).
        #[arg(long, value_parser = which::range, conflicts_with = "seed")]
        seeds: Option<(u64, u64)>,
        /// How many seeds to run in parallel.
        #[arg(short, default_value_t = 2, requires = "seeds")]
        jobs: u64,
    },
    /// Print the plan of a seed, or of a file, in canonical form.
    Plan {
        /// A seed or a scenario file.
        what: String,
        /// Whether a seed means a single broker or a cluster. A file says so itself.
        #[arg(long, value_enum, default_value_t)]
        shape: Shape,
    },
    /// Rewrite scenario files in canonical form, and translate a cluster's `.plan` to `sim 3`.
    Fmt {
        /// The scenario files to rewrite.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Check that scenario files are valid and have an `expect` line. Exit with 1 if not.
    Check {
        /// The scenario files to check.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Print every event of a run, with the run's hash up to that event.
    Trace {
        #[command(flatten)]
        which: Which,
        /// Write a trace file instead of printing lines. Only for a single broker.
        #[arg(short)]
        out: Option<PathBuf>,
    },
    /// Print the first event that differs between two runs. Exit with 3 if there is one.
    Diff {
        /// The first run: a trace file, a seed or a scenario file.
        a: String,
        /// The second run.
        b: String,
        /// Simulate the second run directly instead of inside madsim.
        #[arg(long)]
        no_madsim: bool,
    },
    /// Show a run as a timeline of what changed and when, with the check that failed.
    Show {
        #[command(flatten)]
        which: Which,
        /// Follow this partition (such as orders/0) or group of a cluster. The default is the one in the failure.
        #[arg(long)]
        about: Option<String>,
        /// Write a cluster's run to this file as an HTML page.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
    /// Reduce a failing plan to a small one that fails in the same way.
    Shrink {
        #[command(flatten)]
        which: Which,
        /// Write the small plan to this file.
        #[arg(short)]
        out: Option<PathBuf>,
        /// The time limit in seconds.
        #[arg(long, default_value_t = 300)]
        budget: u64,
    },
    /// List the planted bugs, and the tests that find each.
    Bugs,
    /// Plant bugs one at a time, and check that a checker finds each.
    Mutate {
        /// Plant only these bugs, such as M1,M44.
        #[arg(long)]
        only: Option<String>,
        /// The limit in CPU seconds for each bug and kind of checker.
        #[arg(long, default_value_t = 600)]
        budget: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        first: u64,
        /// Also shrink the seed that found each bug, and print the medians.
        #[arg(long)]
        shrink: bool,
    },
    /// Run only the model of replicas whose leaders change: truncation, the commit rules and a toy ledger.
    Replicas {
        /// The first seed.
        first: u64,
        /// The number of seeds.
        #[arg(default_value_t = 1)]
        count: u64,
    },
    /// Simulate clusters of one, three, five or seven brokers.
    Cluster(cluster::Arguments),
    /// Check a history from real clients by the rules for simulated clusters.
    Judge {
        /// The history, with one JSON object per line. See docs/simulation.md.
        file: PathBuf,
    },
    /// Measure the simulator's events per second and its time per seed.
    Bench {
        /// The number of seeds.
        #[arg(long, default_value_t = 40)]
        seeds: u64,
        /// Compare with this other build of the simulator. The two builds take turns on the same seeds.
        #[arg(long)]
        against: Option<PathBuf>,
    },
}

impl Command {
    /// Whether the command names a seed, and no cluster.
    fn has_bare_seed(&self) -> bool {
        let is_bare = |what: &str, shape| shape == Shape::Alone && what.parse::<u64>().is_ok();
        match self {
            Command::Replay { which, .. }
            | Command::Trace { which, .. }
            | Command::Show { which, .. }
            | Command::Shrink { which, .. } => is_bare(&which.what, which.shape),
            Command::Plan { what, shape } => is_bare(what, *shape),
            Command::Diff { a, b, .. } => is_bare(a, Shape::Alone) || is_bare(b, Shape::Alone),
            Command::Run(arguments) => arguments.shape == Shape::Alone,
            _ => false,
        }
    }
}

fn each_file(files: &[PathBuf], act: impl Fn(&Path) -> Result<(), String>) -> ExitCode {
    let faults: Vec<String> = files.iter().filter_map(|file| act(file).err()).collect();
    faults.iter().for_each(|fault| eprintln!("{fault}"));
    ExitCode::from(u8::from(!faults.is_empty()))
}

fn replicas(first: u64, count: u64) -> ExitCode {
    let mut failed = 0;
    for seed in first..first.saturating_add(count) {
        let through_bytes = seedlog_sim::plan::Plan::of(seed).through_bytes();
        let ran = std::panic::catch_unwind(|| {
            seedlog_sim::replicas::run(seed, Default::default(), through_bytes)
        });
        if let Err((rule, text)) = ran.unwrap_or(Err(("invariant", "see above".into()))) {
            say(&format!("seed {seed} fails {rule}: {text}\n"));
            failed += 1;
        }
    }
    say(&format!("{count} seeds, {failed} failed\n"));
    ExitCode::from(u8::from(failed > 0))
}

fn usage(text: &str) -> ExitCode {
    eprintln!("seedlog-sim: {text}");
    ExitCode::from(64)
}

pub fn main() -> ExitCode {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { 64 } else { 0 });
        }
    };
    if cli.command.has_bare_seed() {
        eprintln!(
            "seedlog-sim: a bare seed runs the old, frozen world of one broker. A seed of `seedlog-sim cluster` needs \
             --shape cluster"
        );
    }
    let done = match cli.command {
        Command::Run(arguments) => campaign::run(&arguments),
        Command::Replay { which, seeds, jobs } => any_world::replay(&which, seeds, jobs),
        Command::Plan { what, shape } => any_world::plan(&Which {
            shape,
            ..Which::of(&what)
        }),
        Command::Fmt { files } => Ok(each_file(&files, |file| {
            if scenario::format(file)? {
                say(&format!("{}\n", file.display()));
            }
            Ok(())
        })),
        Command::Check { files } => Ok(each_file(&files, scenario::check)),
        Command::Trace { which, out } => any_world::trace(&which, out.as_deref()),
        Command::Diff { a, b, no_madsim } => any_world::diff(&a, &b, no_madsim),
        Command::Show { which, about, html } => {
            any_world::show(&which, about.as_deref(), html.as_deref())
        }
        Command::Shrink { which, out, budget } => {
            any_world::shrink(&which, out.as_deref(), Duration::from_secs(budget))
        }
        Command::Bugs => Ok(bugs::list()),
        Command::Mutate {
            only,
            budget,
            first,
            shrink,
        } => mutate::mutate(only.as_deref(), Duration::from_secs(budget), first, shrink),
        Command::Replicas { first, count } => Ok(replicas(first, count)),
        Command::Cluster(arguments) => cluster::run(&arguments),
        Command::Judge { file } => cluster::judge(&file),
        Command::Bench { seeds, against } => bench::bench(seeds, against.as_deref()),
    };
    done.unwrap_or_else(|text| usage(&text))
}
