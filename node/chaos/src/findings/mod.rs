//! Compares the history with the brokers' logs, and finds what the application did wrong.
//!
//! A false accusation is worse than a missed mistake. Where the evidence allows an innocent reading, there is no error.

pub mod copies;
mod copy_causes;
pub mod exits;
mod finding;
pub mod groups;
mod order;
mod producers;
mod settings;
mod side;
pub mod transactions;

use seedlog_client::routing::Client;

use crate::error::ChaosError;
use crate::history::History;
use crate::scripts::Printed;
use crate::story::{Expectation, Relation};
pub use copies::Due;
pub use finding::{Finding, Findings, Level, Seconds, Span, records};

/// What the checks have to go by, apart from the logs.
pub struct Evidence {
    pub history: History,
    pub expectations: Vec<Expectation>,
    pub printed: Printed,
    pub settled: Option<Settled>,
}

/// The application has had its time to catch up after the faults.
#[derive(Debug)]
pub struct Settled {
    pub due: Due,
    /// What its groups had left when its time was over.
    pub lags: groups::Lags,
}

pub fn find(client: &mut Client, evidence: &Evidence) -> Result<Findings, ChaosError> {
    let (history, mut findings) = (&evidence.history, Findings::default());
    findings
        .found
        .extend(producers::find(client, history, &evidence.expectations)?);
    findings.found.extend(groups::skipped(client, history)?);
    if let Some(settled) = &evidence.settled {
        findings.found.extend(groups::stalls(
            client,
            history,
            &settled.due.offsets,
            &settled.lags,
        )?);
        findings.unchecked.extend(groups::unchecked(history));
    }
    let (printed, due) = (
        &evidence.printed,
        evidence.settled.as_ref().map(|it| &it.due),
    );
    for expected in &evidence.expectations {
        if expected.relation == Relation::Order {
            order::check(client, expected, printed, history, &mut findings)?;
            continue;
        }
        let comparison = copies::compare(client, expected, printed, due)?;
        findings
            .found
            .extend(comparison.findings(expected, history));
        findings.unchecked.extend(comparison.ambiguity(expected));
        findings.unchecked.extend(comparison.unchecked);
    }
    findings.found.extend(settings::find(history));
    if history.produces.untracked > 0 {
        let count = records(history.produces.untracked, ["was", "were"]);
        findings.unchecked.push(format!(
            "{count} not followed after a fault, because too many came before"
        ));
    }
    if history.commits.has_dropped_skips {
        findings.unchecked.push(
            "some commits were not checked for skipped records, because too many came before"
                .into(),
        );
    }
    if history.names.is_full() {
        findings.unchecked.push(
            "some partitions and groups were not followed, because there were too many".into(),
        );
    }
    Ok(findings)
}
