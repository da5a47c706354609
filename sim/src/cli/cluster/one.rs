//! The commands that take one plan of a cluster: `replay`, `show`, `trace`, `diff` and `shrink`.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use seedlog_sim::cluster::{self, Explanation, Findings, Options, Plan};

use crate::cli::say::say;
use crate::cli::which::Which;

pub fn run(plan: &Plan, options: Options, no_madsim: bool) -> Findings {
    if no_madsim {
        cluster::run(plan, options)
    } else {
        cluster::run_inside_madsim(plan, options)
    }
}

pub fn outcome(found: &Findings) -> String {
    let seconds = found.now_us as f64 / 1e6;
    match &found.violation {
        Some((rule, text)) => format!("fails {rule} at {seconds:.6}: {}", text.replace('\n', " ")),
        None => format!("holds for {seconds:.2} s, hash {:016x}", found.hash),
    }
}

pub fn write_file(file: &Path, text: &str) -> Result<(), String> {
    std::fs::write(file, text).map_err(|error| format!("{}: {error}", file.display()))
}

/// Prints the failure card and the commands to try next. `words` are the arguments that name the run.
pub fn print_card(run: &Explanation, words: &str) {
    if let Some(card) = run.card() {
        say(&card);
        say(&format!(
            "  shrink   seedlog-sim shrink {words} -o small.sim\n"
        ));
        say(&format!(
            "  show     seedlog-sim show {words} --html run.html\n"
        ));
    }
}

/// Prints the outcome of a run, and returns the matching exit code.
pub fn conclude(plan: &Plan, found: &Findings) -> ExitCode {
    for fault in &found.not_as_planned {
        say(&format!("NOT AS PLANNED {fault}\n"));
    }
    let unmet = plan.unmet(found);
    let is_new = |it: &&String| plan.has_expectations() && !found.not_as_planned.contains(it);
    for line in unmet.iter().filter(is_new) {
        say(&format!("UNMET {line}\n"));
    }
    say(&format!("{}\n{}\n", found.records, outcome(found)));
    ExitCode::from(u8::from(!unmet.is_empty()))
}

pub fn replay(which: &Which, plan: &Plan) -> Result<ExitCode, String> {
    let options = which.options()?;
    let found = run(plan, options, which.no_madsim);
    say(&format!("hash={:016x}\n", found.hash));
    for (&name, count) in &found.counters {
        // This counter counts batches. Rename it, because `expect acknowledged` and the summary count records.
        let name = if name == "acknowledged" {
            "acknowledged-batches"
        } else {
            name
        };
        say(&format!("  {name:<22} {count}\n"));
    }
    if found.violation.is_some() {
        print_card(&cluster::explain(plan, options), &which.words());
    }
    Ok(conclude(plan, &found))
}

pub fn show(
    which: &Which,
    plan: &Plan,
    about: Option<&str>,
    html: Option<&Path>,
) -> Result<ExitCode, String> {
    let mut run = cluster::explain(plan, which.options()?);
    about.map_or(Ok(()), |subject| run.focus(subject))?;
    match html {
        Some(file) => write_file(file, &run.html())?,
        None => say(&(run.columns() + "\n")),
    }
    let summary = || format!("{}\n{}\n", run.findings.records, outcome(&run.findings));
    say(&run.card().unwrap_or_else(summary));
    Ok(ExitCode::from(u8::from(run.findings.violation.is_some())))
}

pub fn trace(which: &Which, plan: &Plan) -> Result<ExitCode, String> {
    let run = cluster::explain(plan, which.options()?);
    run.lines().for_each(|line| say(&(line + "\n")));
    Ok(ExitCode::from(u8::from(run.findings.violation.is_some())))
}

pub fn diff(plans: [&Plan; 2]) -> ExitCode {
    let lines_of = |plan| Vec::from_iter(cluster::explain(plan, Options::default()).lines());
    let [a, b] = plans.map(lines_of);
    let Some(at) = (0..a.len().max(b.len())).find(|at| a.get(*at) != b.get(*at)) else {
        say(&format!("{} events, all the same\n", a.len()));
        return ExitCode::SUCCESS;
    };
    let [a, b] = [&a, &b].map(|it| it.get(at).map_or("the run has ended", |it| &it[..]));
    say(&format!("event {at} differs\n  a  {a}\n  b  {b}\n"));
    ExitCode::from(3)
}

/// Shrinks a failing plan. Returns the small plan, and its text with the failure as a comment. `None` if it passes.
pub fn small_scenario(plan: &Plan, options: Options, budget: Duration) -> Option<(Plan, String)> {
    let started = Instant::now();
    let small = cluster::shrink_while(plan.clone(), options, || started.elapsed() < budget)?;
    let found = cluster::run(&small, options);
    let text = format!("# {:.200}\n{}", outcome(&found), small.to_scenario());
    Some((small, text))
}

pub fn shrink(
    which: &Which,
    plan: &Plan,
    out: Option<&Path>,
    budget: Duration,
) -> Result<ExitCode, String> {
    // Silence panic messages: hundreds of the shrinker's runs may panic.
    std::panic::set_hook(Box::new(|_| {}));
    let options = which.options()?;
    let Some((small, text)) = small_scenario(plan, options, budget) else {
        say("it holds: there is nothing to shrink\n");
        return Ok(ExitCode::SUCCESS);
    };
    match out {
        Some(file) => write_file(file, &text)?,
        None => say(&text),
    }
    // Print the remarks as comments, so that redirected output is still a valid scenario.
    say(&format!(
        "# {} of {} faults are left\n",
        small.fault_lines(),
        plan.fault_lines()
    ));
    if options.bug != 0 {
        say(match cluster::run(&small, Options::default()).rule() {
            None => "# it holds without the bug\n",
            Some(_) => "# IT FAILS WITHOUT THE BUG TOO\n",
        });
    }
    if let Some(file) = out {
        let words = which.of_file(file).words();
        say(&format!("# next: seedlog-sim show {words}\n"));
    }
    Ok(ExitCode::from(1))
}
