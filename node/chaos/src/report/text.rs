//! The report for a terminal. The page uses the same sentences.

use std::collections::BTreeMap;
use std::fmt::Write;

use seedlog_base::logging::escape;

use super::verdict::Report;
use crate::findings::{records, Finding, Span};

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
    format!(
        "{seed}{verdict} after {:.1} s",
        report.seconds.0.as_secs_f64()
    )
}

/// The labelled lines about the whole run.
pub fn totals(report: &Report) -> Vec<(&'static str, String)> {
    let faults = Vec::from_iter(
        report
            .faults
            .iter()
            .map(|(name, count)| format!("{count} {name}")),
    );
    let it = &report.counts;
    let traffic = format!(
        "{}, {} fetched, {} refetched, {} commit{}",
        records(it.acknowledged, ["acknowledged"; 2]),
        it.fetched,
        it.refetched,
        it.commits,
        if it.commits == 1 { "" } else { "s" }
    );
    let faults = if faults.is_empty() {
        "none".into()
    } else {
        faults.join(", ")
    };
    let unchecked = report.unchecked.iter().map(|it| ("note", it.clone()));
    [("faults", faults), ("traffic", traffic)]
        .into_iter()
        .chain(unchecked)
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
