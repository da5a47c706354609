//! `seedlog-sim cluster`: runs a campaign, searches for planted bugs, or inspects one plan.

mod campaign;
mod hashes;
pub mod one;

use std::path::Path;
use std::process::ExitCode;

use seedlog_sim::campaign::side_by_side;
use seedlog_sim::cluster::{self, Options, Plan, TRACE_KINDS, planted};
use seedlog_sim::scenario::read_text;

use super::say::say;
use super::which::{Shape, Which};
pub use campaign::{Campaign, Flags};
use one::outcome;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("many").multiple(true).conflicts_with_all(["what", "plan", "shrink", "trace", "planted"])))]
pub struct Arguments {
    /// A seed or a scenario file. If the run fails, the state of every replica is printed.
    #[arg(required_unless_present_any = ["many", "planted"])]
    what: Option<String>,
    #[command(flatten)]
    campaign: Flags,
    /// How many seeds, or planted bugs, to run in parallel.
    #[arg(short, default_value_t = 1)]
    jobs: u64,
    /// Run the simulation directly instead of inside madsim.
    #[arg(long)]
    no_madsim: bool,
    /// Search for a seed that finds each planted bug (or only --bug), and print one table row per bug.
    /// With --shrink, the row also gives the number of faults in the shrunk plan.
    #[arg(long, conflicts_with = "what")]
    planted: bool,
    /// Search for every tenth planted bug only, starting at the position given by this number's last digit.
    #[arg(long, requires = "planted")]
    tenth: Option<usize>,
    /// Plant this bug, by name or number. `seedlog-sim bugs` lists them.
    #[arg(long, default_value_t = 0, value_parser = known_bug)]
    bug: u16,
    /// Judge the cluster only by what its clients see.
    #[arg(long)]
    clients_only: bool,
    /// Print the plan instead of running it.
    #[arg(long)]
    plan: bool,
    /// Print a small plan that breaks the same rule.
    #[arg(long)]
    shrink: bool,
    /// Print events of these kinds, separated by commas. The default is phase, fault, life, note, role and image.
    /// The other kinds are log, status, control, bulk, client and disk; `all` selects every kind.
    #[arg(long, num_args = 0..=1, default_missing_value = "phase,fault,life,note,role,image", value_parser = trace_kinds)]
    trace: Option<String>,
    /// With --trace, print only the lines that contain this text. Phase, fault and life events are not filtered.
    #[arg(long, default_value = "")]
    only: String,
}

fn known_bug(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(0u16) => Ok(0),
        _ => super::bugs::find(text).map(|bug| bug.number()),
    }
}

fn trace_kinds(text: &str) -> Result<String, String> {
    let mut kinds = text.split(',');
    match kinds.find(|it| *it != "all" && !TRACE_KINDS.contains(it)) {
        Some(kind) => Err(format!(
            "'{kind}' is no kind of event: one of {}, all",
            TRACE_KINDS.join(", ")
        )),
        None => Ok(text.into()),
    }
}

/// Runs `seedlog-sim judge`.
pub fn judge(file: &Path) -> Result<ExitCode, String> {
    let found = cluster::judge_history(&read_text(file)?);
    say(&match &found.violation {
        Some((rule, text)) => format!("fails {rule}: {text:.400}\n"),
        None => format!("holds: {:?}\n", found.counters),
    });
    Ok(ExitCode::from(u8::from(found.violation.is_some())))
}

pub fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let options = Options {
        bug: arguments.bug,
        trace: arguments.trace.is_some(),
        clients_only: arguments.clients_only,
    };
    let Some(what) = &arguments.what else {
        if arguments.planted {
            return Ok(search(arguments, options));
        }
        let campaign = Campaign {
            flags: &arguments.campaign,
            story: None,
            shape: Shape::Cluster,
            options,
            no_madsim: arguments.no_madsim,
            jobs: arguments.jobs,
        };
        return campaign.run();
    };
    let plan = match what.parse() {
        Ok(seed) => Plan::of_seed(seed),
        Err(_) => read_text(what.as_ref())?
            .parse()
            .map_err(|why| format!("{what}: {why}"))?,
    };
    if arguments.plan {
        say(&plan.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.shrink {
        let small = cluster::shrink_failure(plan, options).ok_or("it does not fail")?;
        let found = cluster::run(&small, options);
        say(&format!("# {}\n{small}", outcome(&found)));
        return Ok(ExitCode::SUCCESS);
    }
    let found = one::run(&plan, options, arguments.no_madsim);
    let kinds = arguments.trace.as_deref().unwrap_or_default();
    for line in found.trace.iter().flat_map(|it| it.split_inclusive('\n')) {
        let kind = line.split(' ').nth(1).unwrap_or_default();
        let is_meant = line.contains(&arguments.only) || ["phase", "fault", "life"].contains(&kind);
        if is_meant && kinds.split(',').any(|it| it == kind || it == "all") {
            say(line);
        }
    }
    say(&found.dump);
    if found.violation.is_some() {
        let which = Which::of_cluster(what, options);
        one::print_card(&cluster::explain(&plan, options), &which.words());
    }
    Ok(one::conclude(&plan, &found))
}

/// Runs `seedlog-sim replay FILE --seeds A..B`.
pub fn replay_seeds(
    which: &Which,
    plan: &Plan,
    seeds: (u64, u64),
    jobs: u64,
) -> Result<ExitCode, String> {
    let flags = Flags {
        seeds: Some(seeds),
        ..Flags::default()
    };
    let campaign = Campaign {
        flags: &flags,
        story: Some(plan),
        shape: Shape::Cluster,
        options: which.options()?,
        no_madsim: which.no_madsim,
        jobs,
    };
    campaign.run()
}

fn search(arguments: &Arguments, one: Options) -> ExitCode {
    let bugs = match arguments.tenth {
        _ if one.bug != 0 => vec![one],
        Some(first) => planted::all()
            .into_iter()
            .skip(first % 10)
            .step_by(10)
            .collect(),
        None => planted::all(),
    };
    let found = side_by_side(&bugs, arguments.jobs, |&options| {
        let mut name = options.bug.to_string();
        if options.clients_only {
            name += ", clients alone";
        }
        let Some((plan, rule)) = planted::search(options) else {
            say(&format!("| {name} | NO |\n"));
            return false;
        };
        let tried = planted::seeds(options.bug).into_iter();
        let seeds = tried.take_while(|it| *it != plan.seed).count() + 1;
        if planted::last_found(options.bug).all(|it| it != plan.seed) {
            eprintln!(
                "{}:{} goes into sim/src/cluster/last_found.txt",
                options.bug, plan.seed
            );
        }
        let small = arguments
            .shrink
            .then(|| cluster::shrink_failure(plan, options))
            .flatten();
        let lines = small.map_or(String::new(), |it| format!(" {} |", it.fault_lines()));
        say(&format!("| {name} | yes | {rule} | {seeds} |{lines}\n"));
        true
    });
    ExitCode::from(u8::from(found.contains(&false)))
}
