//! `seedlog doctor`: measures a directory's sync latency, and names the settings of its host that will hurt a broker.
//!
//! It takes no lock and opens none of a broker's files, so a broker may be running on the directory.

mod file_system;
mod finding;
mod host;
mod syncs;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Args;
use seedlog_base::logging::escape;
use serde_json::json;

use crate::error::CommandError;
use crate::output::{Output, OutputFlags, print_json, print_line};
use finding::{Finding, Verdict};

#[derive(Args, Debug)]
pub struct Doctor {
    /// Data directory, or the place for one.
    #[arg(default_value = "./seedlog-data")]
    data: PathBuf,
    #[command(flatten)]
    printing: OutputFlags,
}

/// Runs `doctor`. Warnings do not fail it.
pub fn run(options: &Doctor) -> Result<(), CommandError> {
    let mut findings = examine_disks(&options.data)?;
    findings.extend(host::Host::read().findings());
    let count = |verdict| findings.iter().filter(|it| it.verdict == verdict).count();
    let (warnings, problems) = (count(Verdict::Warning), count(Verdict::Problem));
    let printed = match options.printing.output() {
        Output::Json => {
            print_json(&json!({"findings": findings, "warnings": warnings, "problems": problems}))
        }
        Output::Terminal | Output::Piped => findings
            .iter()
            .try_for_each(print_finding)
            .and_then(|()| print_line(&format!("warnings={warnings} problems={problems}"))),
    };
    match problems {
        0 => printed,
        _ => Err(CommandError::failed(format!(
            "{}: a broker here would fail, or could lose acknowledged records",
            options.data.display()
        ))),
    }
}

fn examine_disks(data: &Path) -> Result<Vec<Finding>, CommandError> {
    let failed = |error| CommandError::io(data.display(), error);
    let wanted = std::path::absolute(data).map_err(failed)?;
    // A path that cannot be looked up is not taken for a missing one. Examining it reports the reason.
    let is_missing = |path: &Path| {
        path.symlink_metadata()
            .is_err_and(|it| it.kind() == std::io::ErrorKind::NotFound)
    };
    let dir = wanted
        .ancestors()
        .find(|it| !is_missing(it))
        .unwrap_or(&wanted);
    let metadata = dir.metadata().map_err(failed)?;
    if !metadata.is_dir() {
        return Err(failed(std::io::ErrorKind::NotADirectory.into()));
    }
    let mut findings = Vec::new();
    if dir != wanted {
        let found = format!(
            "{} does not exist, so {} is examined",
            wanted.display(),
            dir.display()
        );
        findings.push(
            Finding::new("directory", found)
                .warning_if(true, "If it gets a disk of its own, mount that first."),
        );
    }
    // The journal may have a disk of its own, and on btrfs attributes of its own.
    let journal = wanted.join("journal");
    let journal_device = journal
        .metadata()
        .ok()
        .filter(|it| it.is_dir())
        .map(|it| it.dev());
    let places = match journal_device {
        None => vec![(dir, true)],
        Some(device) if device == metadata.dev() => vec![(journal.as_path(), true)],
        Some(_) => vec![(journal.as_path(), true), (dir, false)],
    };
    for (dir, holds_journal) in places {
        let found = file_system::FileSystem::of(dir)
            .map_err(|error| CommandError::io(dir.display(), error))?;
        findings.extend(found.findings(holds_journal));
        findings.extend(syncs::examine(dir, found.free_bytes));
    }
    Ok(findings)
}

fn print_finding(finding: &Finding) -> Result<(), CommandError> {
    let verdict = match finding.verdict {
        Verdict::Ok => "ok",
        Verdict::Warning => "WARNING",
        Verdict::Problem => "PROBLEM",
    };
    print_line(&format!(
        "{verdict:<9}{:<14}{}",
        finding.check,
        escape::line(&finding.found)
    ))?;
    let mut advice = finding.advice.iter();
    advice.try_for_each(|it| print_line(&format!("{:<23}{it}", "")))
}
