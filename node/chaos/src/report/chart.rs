//! Draws the timeline as SVG: a lane for each broker, for the command and for each client.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write};
use std::time::Duration;

use seedlog_base::logging::escape;

use super::verdict::Report;
use crate::findings::{Level, Seconds};
use crate::history::{Lane, Operation, Strike};
use crate::story::BROKERS;

const WIDTH: f64 = 1_100.0;
/// The room for the lanes' names.
const LEFT: f64 = 150.0;
const RIGHT: f64 = 20.0;
/// The room for the axis and the findings' numbers.
const TOP: f64 = 44.0;
/// The height of a row of faults, and of a row of one client's activity.
const FAULT_ROW: f64 = 26.0;
const ACTIVITY_ROW: f64 = 12.0;
const ACTIVITIES: [&str; 3] = ["produce", "fetch", "commit"];
const CLIENTS_MAX: usize = 12;
const NAME_CHARS: usize = 20;
/// The width of a character of a label.
const CHAR: f64 = 6.7;

/// Text that stays text in HTML and SVG.
pub struct Escaped<'a>(pub &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        escape::line(self.0).chars().try_for_each(|it| match it {
            '&' | '<' | '>' | '"' | '\'' => write!(f, "&#{};", u32::from(it)),
            _ => f.write_char(it),
        })
    }
}

pub fn lane_name(lane: &Lane) -> String {
    match lane {
        Lane::Node(node) => format!("broker n{node}"),
        Lane::App => "command".into(),
        Lane::Client(id) if id.is_empty() => "(no client id)".into(),
        Lane::Client(id) => id.to_string(),
    }
}

struct Chart<'a> {
    report: &'a Report,
    from: Duration,
    /// The top of each lane.
    lanes: BTreeMap<Lane, f64>,
    height: f64,
    svg: String,
}

impl Chart<'_> {
    fn x(&self, at: Duration) -> f64 {
        let length = self
            .report
            .seconds
            .0
            .saturating_sub(self.from)
            .as_secs_f64()
            .max(1e-3);
        LEFT + (at.saturating_sub(self.from).as_secs_f64() / length).min(1.0)
            * (WIDTH - LEFT - RIGHT)
    }

    fn axis(&mut self) -> fmt::Result {
        let (from, to) = (
            self.from.as_millis() as u64,
            self.report.seconds.0.as_millis() as u64,
        );
        let mut steps = (0..12).flat_map(|it| [1, 2, 5].map(|digit| digit * 10u64.pow(it)));
        let step = steps
            .find(|it| to.saturating_sub(from) / it <= 12)
            .unwrap_or(u64::MAX);
        for ms in (from.div_ceil(step)..=to / step).map(|it| it * step) {
            let (x, height, seconds) = (
                self.x(Duration::from_millis(ms)),
                self.height,
                ms as f64 / 1e3,
            );
            write!(self.svg, r#"<path class="grid" d="M{x:.1} 16V{height}"/>"#)?;
            write!(
                self.svg,
                r#"<text class="soft" x="{x:.1}" y="11" text-anchor="middle">{seconds} s</text>"#
            )?;
        }
        for (lane, top) in &self.lanes {
            let name = lane_name(lane);
            let short = String::from_iter(name.chars().take(NAME_CHARS));
            let (name, short, y) = (Escaped(&name), Escaped(&short), top + 17.0);
            write!(
                self.svg,
                r#"<path class="grid" d="M0 {top}H{WIDTH}"/><text y="{y}">{short}<title>{name}</title></text>"#
            )?;
            for (row, label) in ACTIVITIES
                .iter()
                .enumerate()
                .filter(|_| matches!(lane, Lane::Client(_)))
            {
                let (x, y) = (
                    LEFT - 8.0,
                    top + FAULT_ROW + ACTIVITY_ROW * row as f64 + 8.0,
                );
                write!(
                    self.svg,
                    r#"<text class="soft" x="{x}" y="{y}" text-anchor="end">{label}</text>"#
                )?;
            }
        }
        Ok(())
    }

    fn activities(&mut self) -> fmt::Result {
        // One mark for each pixel keeps the page small.
        let mut marks = BTreeMap::<_, BTreeSet<_>>::new();
        for it in &self.report.timeline.activities {
            let row = match it.operation {
                Operation::Produce => 0,
                Operation::Fetch => 1,
                Operation::Commit(_) | Operation::Reject(_) => 2,
            };
            marks
                .entry((&it.origin.client, row))
                .or_default()
                .insert(self.x(it.origin.at) as u32);
        }
        for ((client, row), pixels) in marks {
            if let Some(top) = self.lanes.get(&Lane::Client(client.clone())) {
                let y = top + FAULT_ROW + ACTIVITY_ROW * row as f64;
                let path = String::from_iter(pixels.iter().map(|x| format!("M{x} {y}v8")));
                write!(
                    self.svg,
                    r#"<path class="{}" d="{path}"/>"#,
                    ACTIVITIES[row]
                )?;
            }
        }
        Ok(())
    }

    fn faults(&mut self) -> fmt::Result {
        let (report, from) = (self.report, self.from);
        let strikes = report.timeline.strikes.iter().filter(|it| it.at >= from);
        for (lane, top) in self.lanes.clone() {
            let own = Vec::from_iter(strikes.clone().filter(|it| it.lanes.contains(&lane)));
            for (position, strike) in own.iter().enumerate() {
                let next = own.get(position + 1).map_or(WIDTH, |it| self.x(it.at));
                self.fault(strike, top, next)?;
            }
        }
        Ok(())
    }

    /// Draws a fault, and its name if that ends before `next`.
    fn fault(&mut self, strike: &Strike, top: f64, next: f64) -> fmt::Result {
        let left = self.x(strike.at);
        let width = (self.x(strike.until.get().copied().unwrap_or(Duration::MAX)) - left).max(3.0);
        let (y, at, text) = (top + 4.0, Seconds(strike.at), Escaped(&strike.text));
        write!(
            self.svg,
            r#"<g><title>{at}: {text}</title>
            <rect class="fault" x="{left:.1}" y="{y}" width="{width:.1}" height="18"/>"#
        )?;
        if left + 6.0 + CHAR * strike.name.len() as f64 <= next {
            write!(
                self.svg,
                r#"<text x="{:.1}" y="{}">{}</text>"#,
                left + 6.0,
                y + 13.0,
                strike.name
            )?;
        }
        write!(self.svg, "</g>")
    }

    fn findings(&mut self) -> fmt::Result {
        let numbered = Vec::from_iter((1..).zip(&self.report.findings));
        // Errors come first in the list, and must lie on top.
        for (number, finding) in numbered
            .into_iter()
            .rev()
            .filter(|it| it.1.level != Level::Allowed)
        {
            let Some(at) = finding.at.filter(|it| it.0 >= self.from) else {
                continue;
            };
            let (x, height, level, summary) = (
                self.x(at.0),
                self.height,
                finding.level.name(),
                Escaped(&finding.summary),
            );
            write!(
                self.svg,
                r##"<a class="{level}" href="#finding-{number}"><title>{at}: {summary}</title>
                <path d="M{x:.1} 38V{height}"/><circle cx="{x:.1}" cy="29" r="10"/>
                <text x="{x:.1}" y="33" text-anchor="middle">{number}</text></a>"##
            )?;
        }
        Ok(())
    }
}

pub fn render(report: &Report) -> Result<String, fmt::Error> {
    let timeline = &report.timeline;
    let blamed = report
        .findings
        .iter()
        .filter_map(|it| Some(Lane::client(it.client.as_ref()?)));
    let active = timeline
        .activities
        .iter()
        .map(|it| Lane::Client(it.origin.client.clone()));
    let struck = timeline.strikes.iter().flat_map(|it| it.lanes.clone());
    let mut lanes = BTreeSet::from_iter((0..BROKERS).map(Lane::Node).chain([Lane::App]));
    for lane in blamed.chain(struck).chain(active) {
        if lanes.len() < BROKERS + 1 + CLIENTS_MAX {
            lanes.insert(lane);
        }
    }
    let oldest = timeline
        .activities
        .front()
        .filter(|_| timeline.is_truncated);
    let mut chart = Chart {
        report,
        from: oldest.map(|it| it.origin.at).unwrap_or_default(),
        lanes: BTreeMap::new(),
        height: TOP,
        svg: String::new(),
    };
    for lane in lanes {
        let rows = if matches!(lane, Lane::Client(_)) {
            ACTIVITIES.len() as f64 + 0.5
        } else {
            0.0
        };
        chart.lanes.insert(lane, chart.height);
        chart.height += FAULT_ROW + ACTIVITY_ROW * rows;
    }
    chart.axis()?;
    chart.activities()?;
    chart.findings()?;
    chart.faults()?;
    let label = "Timeline. The table of events lists the same faults.";
    Ok(format!(
        r#"<svg viewBox="0 0 {WIDTH} {}" role="group" aria-label="{label}">{}</svg>"#,
        chart.height, chart.svg
    ))
}
