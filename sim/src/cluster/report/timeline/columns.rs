//! The events of one partition or group as text, with a column for each node.

use super::event::{Event, Kind, Lane, seconds};
use super::explanation::Explanation;
use crate::cluster::check::commits::ReplicaOffsets;

/// The number of events before a failure that are shown even if they are routine.
const LAST_EVENTS: usize = 12;

/// The state of a node that its column shows.
#[derive(Clone, Copy, Default)]
struct Cell {
    is_up: bool,
    replica: Option<ReplicaOffsets>,
}

fn replica_text(replica: Option<ReplicaOffsets>) -> String {
    replica.map_or(".".into(), |it| {
        let role = it.leads.map_or("F".into(), |epoch| format!("L{epoch}"));
        format!("{role} {}/{}", it.watermark, it.end)
    })
}

impl Cell {
    fn text(self) -> String {
        if self.is_up {
            replica_text(self.replica)
        } else {
            "down".into()
        }
    }
}

impl Explanation {
    /// Returns for each event whether the output shows it.
    fn selection(&self, log: &str) -> Vec<bool> {
        let is_near = |it: &Event| it.concerns(&self.subject) || it.concerns(log);
        let is_news = |it: &Event| {
            let is_general = it.subjects.is_empty() && it.kind != Kind::Call;
            !it.is_routine && (is_general || is_near(it))
        };
        let mut is_shown = Vec::from_iter(self.events.iter().map(is_news));
        if self.findings.violation.is_some() {
            let all = self.events.iter().enumerate().rev();
            // Requests are omitted, because each response repeats the subject of its request.
            let is_request = |it: &Event| matches!(it.lane, Lane::Client(_));
            let near =
                all.filter(|(_, it)| is_near(it) && it.kind != Kind::Heartbeat && !is_request(it));
            let last = near.take(LAST_EVENTS).map(|it| it.0);
            let latest = |is_wanted: &dyn Fn(&Event) -> bool, count| {
                let all = self.events.iter().enumerate().rev();
                Vec::from_iter(
                    all.filter(|(_, it)| is_wanted(it))
                        .take(count)
                        .map(|it| it.0),
                )
            };
            let checkpoints = latest(&|it| it.is_checkpoint && is_near(it), self.nodes);
            let is_of_queue = |it: &Event| {
                self.queue
                    .as_ref()
                    .is_some_and(|queue| it.facts.contains(queue))
            };
            let values = latest(&is_of_queue, LAST_EVENTS);
            let all = last.chain(self.earlier).chain(checkpoints).chain(values);
            all.for_each(|at| is_shown[at] = true);
        }
        is_shown
    }

    fn heading(&self, log: &str, width: usize) -> Vec<String> {
        let title = if self.subject == log {
            format!("Partition {log}, seed {}.", self.seed)
        } else {
            format!(
                "Group {}, whose coordinator leads {log}, seed {}.",
                self.subject, self.seed
            )
        };
        let names = (0..self.nodes).map(|node| format!("{:width$}", format!("n{node}")));
        vec![
            title,
            "A column shows a replica: L and its epoch for a leader, or F; then high watermark/log end.".into(),
            String::new(),
            format!("{:>11}  {}", "seconds", String::from_iter(names).trim_end()),
        ]
    }

    /// Returns the events of the partition or group in focus. Omits routine events, except the last before a failure.
    pub fn columns(&self) -> String {
        let log = Explanation::log_of(&self.subject);
        let events = self.events.iter().filter(|it| it.concerns(&log));
        let widths = events.map(|it| replica_text(it.replica).len());
        let width = widths.fold("down".len(), usize::max) + 2;
        let mut lines = self.heading(&log, width);
        let mut cells = vec![Cell::default(); self.nodes];
        // A client that retries gets the same error many times. The error is shown again only after another event.
        let mut shown_calls = Vec::new();
        for ((at, event), is_shown) in self.events.iter().enumerate().zip(self.selection(&log)) {
            if let Lane::Node(node) = event.lane {
                match event.kind {
                    Kind::Start | Kind::Death => {
                        let is_up = event.kind == Kind::Start;
                        cells[node] = Cell {
                            is_up,
                            replica: None,
                        };
                    }
                    _ if event.concerns(&log) => {
                        cells[node].replica = event.replica.or(cells[node].replica)
                    }
                    _ => {}
                }
            }
            if !is_shown {
                continue;
            }
            let sentence = self.sentence(event);
            let is_earlier = self.earlier == Some(at);
            match event.kind {
                Kind::Call if event.is_routine || is_earlier => {}
                Kind::Call | Kind::Replication
                    if !event.is_routine && shown_calls.contains(&sentence) =>
                {
                    continue;
                }
                Kind::Call | Kind::Replication => shown_calls.push(sentence.clone()),
                Kind::State if event.is_routine || event.subjects.is_empty() => {}
                _ => shown_calls.clear(),
            }
            let states = String::from_iter(cells.iter().map(|it| format!("{:width$}", it.text())));
            let mark = if is_earlier { "EARLIER " } else { "" };
            let at = seconds(event.at_us);
            lines.push(format!("{at:>11}  {states}{mark}{sentence}"));
        }
        lines.join("\n") + "\n"
    }
}
