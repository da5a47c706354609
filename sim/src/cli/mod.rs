//! The command line. Exit codes are the same everywhere: 0 it holds, 1 a rule is broken or too little
//! was seen, 2 undecided, 3 two runs differ, 64 usage.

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
/// Exit codes: 0 it holds, 1 a rule is broken or too little was seen, 2 undecided, 3 two runs differ,
/// 64 usage.
#[derive(Debug, Parser)]
#[command(name = "seedlog-sim", version, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run seeds A..B (B excluded), or fresh ones for some time, with all checkers.
    Run(campaign::Asked),
    /// Run one seed, or a plan from a file, and print its hash.
    Replay {
        #[command(flatten)]
        which: Which,
        /// Run a cluster's scenario under each of the seeds A..B (B excluded).
        #[arg(long, value_parser = which::range, conflicts_with = "seed")]
        seeds: Option<(u64, u64)>,
        /// Seeds at a time.
        #[arg(short, default_value_t = 2, requires = "seeds")]
        jobs: u64,
    },
    /// Print the plan of a seed, or of a file, in canonical form.
    Plan {
        /// A seed or a scenario file.
        what: String,
        /// The world of a bare seed. A file names its own.
        #[arg(long, value_enum, default_value_t)]
        shape: Shape,
    },
    /// Bring scenario files into canonical form, and translate a cluster's `.plan` to `sim 3`.
    Fmt {
        /// The files.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Check that scenario files are valid and say what is expected of them: 1 if not.
    Check {
        /// The files.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Write down every event of a run, with the hash up to there.
    Trace {
        #[command(flatten)]
        which: Which,
        /// Write a trace file instead of lines.
        #[arg(short)]
        out: Option<PathBuf>,
    },
    /// Name the first event that differs between two runs: 0 none does, 3 one does.
    Diff {
        /// A trace file, a seed or a scenario file.
        a: String,
        /// The other.
        b: String,
        /// Step the second plainly instead of inside madsim.
        #[arg(long)]
        no_madsim: bool,
    },
    /// A run as a timeline: what changed, when, and the check that failed.
    Show {
        #[command(flatten)]
        which: Which,
        /// Tell about this partition of a cluster, such as orders/0, or this group. The default is that of the failure.
        #[arg(long)]
        about: Option<String>,
        /// Write the run of a cluster to this file, as a page for a browser.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
    },
    /// Make a failing plan small while it fails in the same way.
    Shrink {
        #[command(flatten)]
        which: Which,
        /// Write the small plan to this file.
        #[arg(short)]
        out: Option<PathBuf>,
        /// Seconds to spend.
        #[arg(long, default_value_t = 300)]
        budget: u64,
    },
    /// List the planted bugs, and what finds each.
    Bugs,
    /// Plant bugs one at a time and see that a checker fails.
    Mutate {
        /// Only these, such as M1,M44.
        #[arg(long)]
        only: Option<String>,
        /// CPU seconds per bug and kind of checker.
        #[arg(long, default_value_t = 600)]
        budget: u64,
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        first: u64,
        /// Shrink the seed that showed each bug as well, and print the medians.
        #[arg(long)]
        shrink: bool,
    },
    /// Only that part of seeds in which leaders change: truncation, the commit rules, a toy ledger.
    Replicas {
        /// The first seed.
        first: u64,
        /// How many.
        #[arg(default_value_t = 1)]
        count: u64,
    },
    /// Whole clusters of one, three, five or seven brokers.
    Cluster(cluster::Asked),
    /// Judge what real clients have seen by the rules of simulated clusters.
    Judge {
        /// The history, one JSON object a line: see docs/simulation.md.
        file: PathBuf,
    },
    /// Events per second and time per seed.
    Bench {
        /// Seeds.
        #[arg(long, default_value_t = 40)]
        seeds: u64,
        /// Compare with this build of the simulator: the same seeds, in turns.
        #[arg(long)]
        against: Option<PathBuf>,
    },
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
    let done = match cli.command {
        Command::Run(asked) => campaign::run(&asked),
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
        Command::Cluster(asked) => cluster::run(&asked),
        Command::Judge { file } => cluster::judge(&file),
        Command::Bench { seeds, against } => bench::bench(seeds, against.as_deref()),
    };
    done.unwrap_or_else(|text| usage(&text))
}
