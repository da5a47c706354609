//! A run as one self-contained HTML page. `page.html` draws it from the JSON that this file embeds.

use serde_json::{Value, json};

use super::event::{Event, Lane};
use super::explanation::Explanation;

const PAGE: &str = include_str!("page.html");
const DATA_MARK: &str = "RUN_AS_JSON";

impl Explanation {
    /// Returns a lane's row on the page: the cluster comes first, then the nodes, then the clients.
    fn row(&self, lane: Lane) -> usize {
        match lane {
            Lane::World => 0,
            Lane::Node(node) => 1 + node,
            Lane::Client(client) => 1 + self.nodes + client,
        }
    }

    /// Encodes an event as an array, not an object, because a page may hold 100,000. `page.html` names the elements.
    fn event_json(&self, event: &Event) -> Value {
        let to = event.to.map(|it| (self.row(it.lane), it.at_us));
        let until_us = event.until_us.map(|it| it.min(self.findings.now_us));
        let replica = event.replica.map(|it| (it.leads, it.watermark, it.end));
        json!([
            event.at_us,
            self.row(event.lane),
            event.kind,
            self.sentence(event),
            event.subjects,
            event.is_routine,
            to,
            until_us,
            replica,
            until_us.map(|_| &event.text),
        ])
    }

    /// Returns the HTML page. It opens at the failure, or shows the whole run if there is none.
    pub fn html(&self) -> String {
        let nodes = (0..self.nodes).map(Lane::Node);
        let lanes = [Lane::World]
            .into_iter()
            .chain(nodes)
            .chain((0..self.clients.len()).map(Lane::Client));
        let subjects = self.subjects().into_iter().chain([&self.subject[..]]);
        let logs = subjects.map(|it| (it.to_string(), Explanation::log_of(it).into()));
        let run = json!({
            "seed": self.seed.to_string(),
            "card": self.card(),
            "records": self.findings.records.to_string(),
            "end": self.findings.now_us,
            "nodes": self.nodes,
            "lanes": Vec::from_iter(lanes.map(|it| self.lane_name(it))),
            "subject": self.subject,
            "logs": serde_json::Map::from_iter(logs),
            "earlier": self.earlier,
            "events": Vec::from_iter(self.events.iter().map(|it| self.event_json(it))),
        });
        // Without a literal `<`, no text of the run can end the script element.
        PAGE.replacen(DATA_MARK, &run.to_string().replace('<', "\\u003c"), 1)
    }
}
