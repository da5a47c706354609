//! The report for a terminal. The page uses the same sentences.

use std::collections::BTreeMap;
use std::fmt::Write;

use seedlog_base::logging::escape;

use super::verdict::Report;
use crate::findings::{Finding, Span, records};

/// The most findings of one kind that are printed.
const FINDINGS_MAX: usize = 3;
const COLUMNS: usize = 100;
/// The width of a finding's labels, with their indent.
const LABEL_COLUMNS: usize = 11;

pub fn headline(report: &Report) -> String {
    let seed = report
        .seed
        .map(|it| format!("seed {it}: "))
        .unwrap_or_default();
    let verdict = match (report.interrupted, report.passed) {
        (true, _) => "interrupted",
        (false, true) => "passed",
        (false, false) => "FAILED",
    };
    let caveat = match (report.untried().len(), report.moments.len()) {
        (0, _) => String::new(),
        _ if !report.passed => String::new(),
        (untried, all) => format!(", with {untried} of {all} dangerous moments untried"),
    };
    let seconds = report.seconds.0.as_secs_f64();
    format!("{seed}{verdict} after {seconds:.1} s{caveat}")
}

/// Counts the faults by name. Those of the application come last.
fn faults(report: &Report) -> String {
    let of_app = |name| report.app_faults.get(name).copied().unwrap_or(0);
    let others = report
        .faults
        .iter()
        .map(|(name, count)| (count - of_app(name), name, ""));
    let of_app = report
        .app_faults
        .iter()
        .map(|(name, count)| (*count, name, " app"));
    let all = others.chain(of_app).filter(|it| it.0 > 0);
    let all = Vec::from_iter(all.map(|(count, name, target)| format!("{count} {name}{target}")));
    if all.is_empty() {
        "none".into()
    } else {
        all.join(", ")
    }
}

/// The labelled lines about the whole run.
pub fn totals(report: &Report) -> Vec<(&'static str, String)> {
    let it = &report.counts;
    let traffic = format!(
        "{}, {} fetched, {} refetched, {} commit{}",
        records(it.acknowledged, ["acknowledged"; 2]),
        it.fetched,
        it.refetched,
        it.commits,
        if it.commits == 1 { "" } else { "s" }
    );
    let tried = report.moments.iter().filter(|it| *it.1 > 0);
    let tried = Vec::from_iter(tried.map(|(moment, count)| format!("{count} {}", moment.name())));
    let mut untried = report.untried().join(", ");
    if report.is_of_job && !untried.is_empty() {
        untried += " (--up-to tries them on a service)";
    }
    let lines = [
        ("faults", faults(report)),
        ("tried", tried.join(", ")),
        ("untried", untried),
        ("traffic", traffic),
    ];
    let notes = report.unchecked.iter().map(|it| ("note", it.clone()));
    lines
        .into_iter()
        .chain(notes)
        .filter(|it| !it.1.is_empty())
        .collect()
}

fn offsets(finding: &Finding) -> String {
    let (mut text, mut previous) = (String::new(), None);
    for Span {
        topic,
        partition,
        first,
        last,
    } in &finding.offsets
    {
        match previous.replace((topic, partition)) {
            Some(it) if it == (topic, partition) => text += ", ",
            Some(_) => text += &format!("; {topic}/{partition} at "),
            None => text += &format!("{topic}/{partition} at "),
        }
        text += &if first == last {
            first.to_string()
        } else {
            format!("{first}-{last}")
        };
    }
    text + if finding.has_more_offsets {
        ", and more"
    } else {
        ""
    }
}

/// The labelled lines of a finding.
pub fn details(finding: &Finding) -> Vec<(&'static str, String)> {
    let fault = finding
        .fault
        .as_ref()
        .map(|it| format!("{}: {}", it.at, it.text));
    let all = [
        ("client", finding.client.clone().unwrap_or_default()),
        ("offsets", offsets(finding)),
        ("fault", fault.unwrap_or_default()),
        ("why", finding.evidence.clone()),
        ("remedy", finding.remedy.into()),
    ];
    all.into_iter().filter(|it| !it.1.is_empty()).collect()
}

fn write_labelled(out: &mut String, lines: Vec<(&str, String)>) {
    for (label, text) in lines {
        let mut line = format!("  {label:<0$}", LABEL_COLUMNS - 3);
        for word in escape::line(&text).split(' ') {
            if line.len() > LABEL_COLUMNS && line.chars().count() + word.chars().count() >= COLUMNS
            {
                *out += &(std::mem::replace(&mut line, " ".repeat(LABEL_COLUMNS - 1)) + "\n");
            }
            line = line + " " + word;
        }
        *out += &(line + "\n");
    }
}

pub fn render(report: &Report) -> String {
    let mut out = headline(report) + "\n";
    write_labelled(&mut out, totals(report));
    let mut seen = BTreeMap::<_, usize>::new();
    for finding in &report.findings {
        let (level, kind) = (finding.level.name(), finding.kind.name());
        let count = seen.entry(kind).or_default();
        *count += 1;
        if *count <= FINDINGS_MAX {
            let _ = writeln!(out, "\n{level} {kind}: {}", escape::line(&finding.summary));
            write_labelled(&mut out, details(finding));
        } else if *count == FINDINGS_MAX + 1 {
            let _ = writeln!(
                out,
                "\n{level} {kind}: {} more like these",
                report.kinds[kind] - FINDINGS_MAX
            );
        }
    }
    out
}
