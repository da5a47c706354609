//! The report as one HTML file without scripts.

use std::fmt::{self, Write};

use super::chart::{self, Escaped, lane_name};
use super::text;
use super::verdict::Report;
use crate::findings::Seconds;

const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
"#;

fn write_labelled(page: &mut String, lines: Vec<(&str, String)>) -> fmt::Result {
    *page += "<dl>";
    for (label, text) in lines {
        write!(page, "<dt>{label}<dd>{}", Escaped(&text))?;
    }
    writeln!(page, "</dl>")
}

fn write_events(page: &mut String, report: &Report) -> fmt::Result {
    let timeline = &report.timeline;
    let strikes = timeline.strikes.iter().map(|it| {
        let lanes = Vec::from_iter(it.lanes.iter().map(lane_name));
        (it.at, "fault", lanes.join(", "), it.text.clone())
    });
    let notes = timeline.notes.iter().map(|it| {
        let repeats = (it.count > 1).then(|| format!(", {} times", it.count));
        (
            it.at,
            "soft",
            lane_name(&it.lane),
            it.text.clone() + &repeats.unwrap_or_default(),
        )
    });
    let mut events = Vec::from_iter(strikes.chain(notes));
    events.sort_by_key(|it| it.0);
    *page += "<h2>Events</h2><table><tr><th>time<th>who<th>what\n";
    for (at, class, who, what) in events {
        writeln!(
            page,
            r#"<tr class="{class}"><td>{}<td>{}<td>{}"#,
            Seconds(at),
            Escaped(&who),
            Escaped(&what)
        )?;
    }
    writeln!(page, "</table>")
}

fn write_page(page: &mut String, report: &Report) -> fmt::Result {
    let (headline, style) = (text::headline(report), include_str!("page.css"));
    writeln!(
        page,
        "{HEAD}<title>seedlog chaos: {headline}</title>\n<style>{style}</style>"
    )?;
    writeln!(
        page,
        r#"<h1 class="{}">{headline}</h1>"#,
        if report.passed { "passed" } else { "error" }
    )?;
    write_labelled(page, text::totals(report))?;
    writeln!(
        page,
        r#"<div class="chart" tabindex="0">{}</div>"#,
        chart::render(report)?
    )?;
    *page += "<p class=\"soft\">Orange marks a fault, and a number a finding. Point at either to read it.</p>\n";
    if !report.findings.is_empty() {
        *page += "<h2>Findings</h2>\n";
    }
    for (number, finding) in (1..).zip(&report.findings) {
        let (level, kind, summary) = (
            finding.level.name(),
            finding.kind.name(),
            Escaped(&finding.summary),
        );
        write!(
            page,
            r#"<section class="{level}" id="finding-{number}"><h3><b>{number}. {level} {kind}:</b> {summary}</h3>"#
        )?;
        write_labelled(page, text::details(finding))?;
        *page += "</section>\n";
    }
    write_events(page, report)
}

pub fn render(report: &Report) -> String {
    let mut page = String::new();
    write_page(&mut page, report).expect("a string takes all");
    page
}
