//! `seedlog-sim cluster`: many seeds, or a close look at one plan.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};

use seedlog_sim::campaign::{cpu_seconds, side_by_side, JUDGED_FROM};
use seedlog_sim::cluster::{self, planted, Findings, Options, Plan, TRACE_KINDS};
use seedlog_sim::scenario::read_text;

use super::campaign::range;
use super::say::say;

#[derive(Debug, clap::Args)]
pub struct Asked {
    /// A seed or a plan's file. If it fails, the state of every replica is printed.
    #[arg(required_unless_present_any = ["seeds", "planted"])]
    what: Option<String>,
    /// Run seeds A..B (B excluded).
    #[arg(long, conflicts_with_all = ["what", "plan", "shrink", "trace"], value_parser = range)]
    seeds: Option<(u64, u64)>,
    /// Seeds, or planted bugs, at a time.
    #[arg(short, default_value_t = 1)]
    jobs: u64,
    /// Step the world plainly instead of inside madsim.
    #[arg(long)]
    no_madsim: bool,
    /// Append each seed's hash and verdict to this file. Seeds that this build has held there are not run again.
    #[arg(long, requires = "seeds")]
    hashes: Option<PathBuf>,
    /// Compare with such a file: exit 3 if a hash or a verdict differs.
    #[arg(long, requires = "seeds", conflicts_with = "hashes")]
    expect: Option<PathBuf>,
    /// Search seeds for each planted bug, or that of --bug, and print a row of the table. With --shrink, its fault lines too.
    #[arg(long, conflicts_with_all = ["what", "seeds"])]
    planted: bool,
    /// Only every tenth of them, from this number's last digit on.
    #[arg(long, requires = "planted")]
    tenth: Option<usize>,
    /// Stop after so many of them have failed.
    #[arg(long, default_value_t = 20)]
    failures: u64,
    /// Plant this bug, by name or number. `seedlog-sim bugs` lists them.
    #[arg(long, default_value_t = 0, value_parser = known_bug)]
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
    #[arg(long, num_args = 0..=1, default_missing_value = "phase,fault,life,note,role,image", value_parser = trace_kinds)]
    trace: Option<String>,
    /// Of those, only lines with this text, beside phases, faults and lives.
    #[arg(long, default_value = "")]
    only: String,
}

impl Asked {
    fn run(&self, plan: &Plan, options: Options) -> Findings {
        match self.no_madsim {
            true => cluster::run(plan, options),
            false => cluster::run_inside_madsim(plan, options),
        }
    }
}

fn known_bug(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(0u16) => Ok(0),
        _ => super::bugs::find(text).map(|bug| bug.number()),
    }
}

fn trace_kinds(text: &str) -> Result<String, String> {
    match text
        .split(',')
        .find(|it| *it != "all" && !TRACE_KINDS.contains(it))
    {
        Some(kind) => Err(format!(
            "'{kind}' is no kind of event: one of {}, all",
            TRACE_KINDS.join(", ")
        )),
        None => Ok(text.into()),
    }
}

/// `seedlog-sim judge`.
pub fn judge(file: &Path) -> Result<ExitCode, String> {
    let found = cluster::judge_history(&read_text(file)?);
    say(&match &found.violation {
        Some((rule, text)) => format!("fails {rule}: {text:.400}\n"),
        None => format!("holds: {:?}\n", found.counters),
    });
    Ok(ExitCode::from(u8::from(found.violation.is_some())))
}

pub fn run(asked: &Asked) -> Result<ExitCode, String> {
    let options = Options {
        bug: asked.bug,
        trace: asked.trace.is_some(),
        clients_only: asked.clients_only,
    };
    let Some(what) = &asked.what else {
        return match asked.seeds {
            Some(seeds) => campaign(asked, seeds, options),
            None => Ok(search(asked, options)),
        };
    };
    let plan = match what.parse() {
        Ok(seed) => Plan::of_seed(seed),
        Err(_) => read_text(what.as_ref())?
            .parse()
            .map_err(|why| format!("{what}: {why}"))?,
    };
    if asked.plan {
        say(&plan.to_string());
        return Ok(ExitCode::SUCCESS);
    }
    if asked.shrink {
        let small = cluster::shrink_failure(plan, options).ok_or("it does not fail")?;
        say(&format!(
            "# {}\n{small}",
            outcome(&cluster::run(&small, options))
        ));
        return Ok(ExitCode::SUCCESS);
    }
    let found = asked.run(&plan, options);
    let kinds = asked.trace.as_deref().unwrap_or_default();
    for line in found.trace.iter().flat_map(|it| it.split_inclusive('\n')) {
        let kind = line.split(' ').nth(1).unwrap_or_default();
        let is_meant = line.contains(&asked.only) || ["phase", "fault", "life"].contains(&kind);
        if is_meant && kinds.split(',').any(|it| it == kind || it == "all") {
            say(line);
        }
    }
    say(&found.dump);
    for fault in &found.not_as_planned {
        say(&format!("NOT AS PLANNED {fault}\n"));
    }
    say(&format!("{}\n{}\n", found.records, outcome(&found)));
    Ok(ExitCode::from(u8::from(found.violation.is_some())))
}

fn outcome(found: &Findings) -> String {
    let seconds = found.now_us as f64 / 1e6;
    match &found.violation {
        Some((rule, text)) => format!("fails {rule} at {seconds:.6}: {}", text.replace('\n', " ")),
        None => format!("holds for {seconds:.2} s, hash {:016x}", found.hash),
    }
}

fn search(asked: &Asked, one: Options) -> ExitCode {
    let bugs = match asked.tenth {
        _ if one.bug != 0 => vec![one],
        Some(first) => planted::all()
            .into_iter()
            .skip(first % 10)
            .step_by(10)
            .collect(),
        None => planted::all(),
    };
    let found = side_by_side(&bugs, asked.jobs, |&options| {
        let name = format!(
            "{}{}",
            options.bug,
            if options.clients_only {
                ", clients alone"
            } else {
                ""
            }
        );
        let Some((plan, rule)) = planted::search(options) else {
            say(&format!("| {name} | NO |\n"));
            return false;
        };
        let seeds = plan.seed + 1;
        let small = asked
            .shrink
            .then(|| cluster::shrink_failure(plan, options))
            .flatten();
        let lines = small.map_or(String::new(), |it| format!(" {} |", it.fault_lines()));
        say(&format!("| {name} | yes | {rule} | {seeds} |{lines}\n"));
        true
    });
    ExitCode::from(u8::from(found.contains(&false)))
}

/// A file of hashes to append to, and what it has. Its first line tells the build and the options that it is of.
fn resume(path: &Path, options: Options) -> std::io::Result<(File, String)> {
    let build = crc32c::crc32c(&fs::read(std::env::current_exe()?)?);
    let head = format!("# build {build:08x} {options:?}\n");
    let mut file = File::options().append(true).create(true).open(path)?;
    let text = fs::read_to_string(path)?;
    if text.is_empty() {
        file.write_all(head.as_bytes())?;
    } else if !text.starts_with(&head) {
        return Err(std::io::Error::other(
            "it is of another build, or of other options",
        ));
    }
    Ok((file, text))
}

fn by_seed(text: &str) -> BTreeMap<u64, &str> {
    text.split_inclusive('\n')
        .filter_map(|line| Some((line.split(' ').next()?.parse().ok()?, line)))
        .collect()
}

fn campaign(asked: &Asked, (first, end): (u64, u64), options: Options) -> Result<ExitCode, String> {
    let unwritable = |error| format!("the file of hashes: {error}");
    let kept = asked
        .hashes
        .as_ref()
        .map(|it| resume(it, options))
        .transpose()
        .map_err(unwritable)?;
    let expected = asked.expect.as_deref().map(read_text).transpose()?;
    let (before, expected) = (
        by_seed(kept.as_ref().map_or("", |it| &it.1)),
        expected.as_deref().map(by_seed),
    );
    let (held, seeds): (Vec<u64>, Vec<u64>) =
        (first..end).partition(|it| before.get(it).is_some_and(|it| it.ends_with(" holds\n")));
    let (failed, differ) = (AtomicU64::new(0), AtomicU64::new(0));
    let all = side_by_side(&seeds, asked.jobs, |seed| {
        if failed.load(Ordering::Relaxed) >= asked.failures.max(1) {
            return None;
        }
        let found = asked.run(&Plan::of_seed(*seed), options);
        let line = format!(
            "{seed} {:016x} {}\n",
            found.hash,
            found.rule().unwrap_or("holds")
        );
        if found.violation.is_some() {
            say(&format!("seed {seed} {:.300}\n", outcome(&found)));
            failed.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(other) = expected
            .as_ref()
            .map(|it| it.get(seed))
            .filter(|it| *it != Some(&&line[..]))
        {
            say(&format!("{line:?} was {other:?}\n"));
            differ.fetch_add(1, Ordering::Relaxed);
        }
        let written = kept
            .as_ref()
            .map_or(Ok(()), |it| (&it.0).write_all(line.as_bytes()));
        Some(written.map(|()| found.counters))
    });
    let all = all
        .into_iter()
        .flatten()
        .collect::<Result<Vec<_>, _>>()
        .map_err(unwritable)?;
    let mut counters = BTreeMap::<_, u64>::new();
    for (name, count) in all.iter().flatten() {
        *counters.entry(*name).or_default() += count;
    }
    let (ran, failed, differ) = (all.len() as u64, failed.into_inner(), differ.into_inner());
    let short = if ran >= JUDGED_FROM {
        cluster::too_few(&counters, ran)
    } else {
        Vec::new()
    };
    short.iter().for_each(|it| say(&format!("TOO FEW {it}\n")));
    let (held, cpu) = (held.len(), cpu_seconds().unwrap_or_default());
    say(&format!("{counters:?}\n{ran} seeds, {failed} failed, {differ} differ, {held} held before, {cpu:.0} CPU s\n"));
    Ok(ExitCode::from(if differ > 0 {
        3
    } else {
        u8::from(failed > 0 || !short.is_empty())
    }))
}
