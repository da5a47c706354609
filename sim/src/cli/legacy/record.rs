//! `run --record`: appends a campaign's seeds, build and result to a table in the repository's root.
//!
//! Git ignores the file. It is a developer's own record of which seeds have run on which code.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use seedlog_sim::campaign::{JUDGED_FROM, Summary};
use seedlog_sim::report::Report;

const FILE: &str = "campaigns.md";
const HEADING: &str = "| seeds | build | result |\n|---|---|---|\n";
/// Added to the tree's number by `.ci/fresh-range`, to keep away from the range that is always run.
const FRESH_FROM: u64 = 1_000_000;

fn output(program: &str, args: &[&str]) -> Result<String, String> {
    let done = Command::new(program).args(args).output();
    let done = done.map_err(|error| format!("{program}: {error}"))?;
    if !done.status.success() {
        let text = String::from_utf8_lossy(&done.stderr);
        return Err(format!("{program} {}: {text}", args.join(" ")));
    }
    Ok(String::from_utf8_lossy(&done.stdout).trim().to_string())
}

/// Returns the repository's root, and a label with the commit and the tree number that `.ci/fresh-range` derives.
fn build() -> Result<(PathBuf, String), String> {
    let root = PathBuf::from(output("git", &["rev-parse", "--show-toplevel"])?);
    let commit = output("git", &["rev-parse", "--short", "HEAD"])?;
    let script = root.join(".ci/fresh-range");
    let fresh = output(&script.to_string_lossy(), &["1"])?;
    let first = fresh.split("..").next().and_then(|n| n.parse::<u64>().ok());
    let tree = first.ok_or(".ci/fresh-range gives no range")? - FRESH_FROM;
    let inputs = [":/core", ":/net", ":/sim", ":/scenarios"];
    let status = output(
        "git",
        &[&["status", "--porcelain", "--"], &inputs[..]].concat(),
    )?;
    let changed = if status.is_empty() {
        ""
    } else {
        ", changed since"
    };
    Ok((root, format!("{commit} (tree {tree:011x}{changed})")))
}

/// The table row for a campaign: its seeds, its build and its result.
fn row(
    (from, to): (u64, u64),
    percent: Option<u64>,
    build: &str,
    summary: &Summary,
    reports: &[Report],
) -> String {
    let mut result = Vec::new();
    for (name, seeds) in [
        ("failed", &summary.failed),
        ("undecided", &summary.undecided),
    ] {
        result.push(match seeds.len() {
            0 => format!("none {name}"),
            some => format!("{some} {name} ({})", list(seeds)),
        });
    }
    for (name, met, floor) in &summary.short {
        result.push(format!("too few {name}: {met} of {floor}"));
    }
    if summary.short.is_empty() && summary.seeds >= JUDGED_FROM {
        result.push("every floor met".into());
    }
    let events: u64 = reports.iter().map(|report| report.events).sum();
    let part = percent.map_or(String::new(), |percent| format!(", {percent} % of them"));
    format!(
        "| {from}..{to}{part} | {build} | {}; {:.1} million events |",
        result.join(", "),
        events as f64 / 1e6
    )
}

fn list(seeds: &[u64]) -> String {
    let first = seeds.iter().take(5).map(u64::to_string);
    let mut names: Vec<String> = first.collect();
    if seeds.len() > names.len() {
        names.push("...".into());
    }
    names.join(", ")
}

/// Appends `row` to `file`, and starts a new file with the table's heading.
fn append_row(file: &Path, row: &str) -> std::io::Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(file)?;
    let heading = match file.metadata()?.len() {
        0 => HEADING,
        _ => "",
    };
    file.write_all(format!("{heading}{row}\n").as_bytes())
}

/// Records a campaign, and returns the line to print.
pub fn append(
    seeds: (u64, u64),
    percent: Option<u64>,
    summary: &Summary,
    reports: &[Report],
) -> Result<String, String> {
    let (root, build) = build()?;
    let file = root.join(FILE);
    let row = row(seeds, percent, &build, summary, reports);
    append_row(&file, &row).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(format!("{}: {row}\n", file.display()))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn the_first_row_creates_the_table_and_later_rows_follow() {
        let file = std::env::temp_dir().join(format!("seedlog-{}-{FILE}", std::process::id()));
        append_row(&file, "| 1 |").expect("a new file");
        append_row(&file, "| 2 |").expect("the same file");
        let text = std::fs::read_to_string(&file).expect("text");
        std::fs::remove_file(&file).expect("removed");
        assert_eq!(text, format!("{HEADING}| 1 |\n| 2 |\n"));
    }

    #[test]
    fn git_ignores_the_file() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../.gitignore");
        let ignored = std::fs::read_to_string(path).expect("the list");
        assert!(ignored.lines().any(|line| line == format!("/{FILE}")));
    }

    #[test]
    fn a_row_tells_what_failed() {
        let report = |seed, violations| Report {
            seed,
            violations,
            events: 2_000_000,
            ..Report::default()
        };
        let reports = [
            report(4, vec![("H1", String::new())]),
            report(5, Vec::new()),
        ];
        let summary = Summary::of(&reports, Instant::now(), None);
        assert_eq!(
            row((4, 6), None, "abc", &summary, &reports),
            "| 4..6 | abc | 1 failed (4), none undecided; 4.0 million events |"
        );
    }
}
