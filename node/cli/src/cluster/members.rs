//! `seedlog cluster members`: prints the voters and observers, with their metadata lag and replica counts.

use seedlog_base::logging::escape;
use seedlog_client::cluster;
use seedlog_client::routing::Client;
use seedlog_core::api::DescribedBroker;
use serde_json::{Value, json};

use super::model;
use crate::error::CommandError;
use crate::output::{Output, or_dash, print_json, print_line, print_table};

struct Member<'a> {
    id: i32,
    role: &'static str,
    /// The number of metadata records that the node lacks, if the controller knows it.
    lag: Option<i64>,
    /// `None` for a node that is only a controller.
    broker: Option<&'a DescribedBroker>,
    replicas: usize,
    leads: usize,
    is_decommissioning: bool,
}

impl Member<'_> {
    fn state(&self) -> Option<&'static str> {
        self.broker
            .map(|it| if it.is_fenced { "fenced" } else { "up" })
    }

    fn address(&self) -> Option<String> {
        self.broker.map(cluster::address_of)
    }

    fn rack(&self) -> Option<&str> {
        self.broker?.rack.as_deref()
    }

    fn line(&self) -> String {
        let Member {
            id,
            role,
            replicas,
            leads,
            ..
        } = self;
        let lag = self.lag.map_or("?".into(), |it| it.to_string());
        let mut line = format!("{id}\t{role:10}\tlag={lag}");
        if let Some((state, address)) = self.state().zip(self.address()) {
            line += &format!(
                "\t{state}\t{}\treplicas={replicas} leads={leads}",
                escape::line(&address)
            );
        }
        line.extend(self.rack().map(|it| format!(" rack={}", escape::line(it))));
        line.extend(self.is_decommissioning.then_some(" decommissioning"));
        line
    }

    fn cells(&self) -> [String; 8] {
        [
            self.id.to_string(),
            self.role.into(),
            or_dash(self.lag),
            or_dash(self.state())
                + if self.is_decommissioning {
                    ", decommissioning"
                } else {
                    ""
                },
            or_dash(self.address()),
            self.replicas.to_string(),
            self.leads.to_string(),
            or_dash(self.rack()),
        ]
    }

    fn json(&self) -> Value {
        json!({
            "id": self.id,
            "role": self.role,
            "lag": self.lag,
            "state": self.state(),
            "address": self.address(),
            "replicas": self.replicas,
            "leads": self.leads,
            "rack": self.rack(),
            "decommissioning": self.is_decommissioning,
        })
    }
}

/// Runs `cluster members`.
pub fn members(client: &mut Client, output: Output) -> Result<(), CommandError> {
    let quorum = cluster::quorum(client)?;
    let (brokers, all) = (
        cluster::cluster(client)?.brokers,
        cluster::partitions(client)?,
    );
    let decommissioning = model::decommissioning(client)?;
    let role = |node| {
        if node == quorum.leader {
            "controller"
        } else {
            "voter"
        }
    };
    let voters = quorum.voters.iter().map(|it| (it, role(it.node)));
    let observers = quorum.observers.iter().map(|it| (it, "observer"));
    let mut members = voters.chain(observers).map(|(member, role)| Member {
        id: member.node.0,
        role,
        lag: (member.log_end_offset >= 0)
            .then(|| (quorum.high_watermark - member.log_end_offset).max(0)),
        broker: brokers.iter().find(|it| it.node == member.node),
        replicas: all
            .values()
            .filter(|it| it.replicas.contains(&member.node))
            .count(),
        leads: all.values().filter(|it| it.leader == member.node).count(),
        is_decommissioning: decommissioning.contains(&member.node),
    });
    let headings = [
        "ID", "ROLE", "LAG", "STATE", "ADDRESS", "REPLICAS", "LEADS", "RACK",
    ];
    match output {
        Output::Terminal => print_table(headings, members.map(|it| it.cells())),
        Output::Piped => members.try_for_each(|it| print_line(&it.line())),
        Output::Json => print_json(&members.map(|it| it.json()).collect()),
    }
}
