//! `seedlog cluster health`: prints what is wrong with a cluster, and says by its exit code whether anything is.

use std::io::ErrorKind;
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use seedlog_base::config::listeners::HostPort;
use seedlog_base::logging::escape;
use seedlog_base::logging::line::listed;
use seedlog_base::logging::writer::report_error;
use seedlog_client::error::{ClientError, ClientErrorKind, ConnectionError};
use seedlog_client::groups::LARGE_LAG;
use seedlog_client::routing::Client;
use serde_json::{Value, json};

use super::findings::{self, Finding, Kind};
use crate::error::CommandError;
use crate::output::{Output, print_json, print_line};
use crate::target::Target;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CLOSED_PORT: &str = "the broker is down, or still waits for its peers: ask it with \
    `seedlog cluster health --metrics HOST:PORT`, or give another address with -b HOST:PORT";

#[derive(Args, Debug)]
pub struct Health {
    /// Check again every second until the cluster is healthy, or for at most this time, such as 5m.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    wait: Option<Option<Duration>>,
    /// Fail also while a partition is under-replicated. Use it between the steps of a rolling restart.
    #[arg(long)]
    strict: bool,
    /// Fail also while a group lags by more than this many records.
    #[arg(long, value_name = "RECORDS", conflicts_with = "metrics", value_parser = clap::value_parser!(i64).range(0..i64::MAX))]
    max_lag: Option<i64>,
    /// Ask one node at its --metrics-port. That port responds also while the node waits for its peers.
    #[arg(long, value_name = "HOST:PORT", value_parser = HostPort::parse)]
    metrics: Option<HostPort>,
}

/// Advises on a client port that refuses connections, which a starting node's port does too.
pub fn closed_port(error: ClientError) -> CommandError {
    let is_refused = matches!(
        &error.kind,
        ClientErrorKind::Unreachable { source: ConnectionError::Socket(it), .. }
            if it.kind() == ErrorKind::ConnectionRefused
    );
    if is_refused {
        CommandError::Unreachable {
            source: error,
            advice: CLOSED_PORT,
        }
    } else {
        error.into()
    }
}

impl Health {
    fn check(&self, target: &Target) -> Result<Vec<Finding>, CommandError> {
        let mut found = match &self.metrics {
            Some(address) => findings::of_node(&address.to_string()).map_err(|source| {
                if source.is_unreachable() {
                    CommandError::Unreachable {
                        source,
                        advice: "is the node running with --metrics-port?",
                    }
                } else {
                    source.into()
                }
            })?,
            None => {
                let client = &mut Client::connect(&target.bootstrap, &target.security())
                    .map_err(closed_port)?;
                findings::of_cluster(client, self.max_lag.map_or(LARGE_LAG, |it| it + 1))?
            }
        };
        found.sort_by_key(|it| it.kind);
        Ok(found)
    }

    fn fails(&self, finding: &Finding) -> bool {
        match finding.kind {
            Kind::UnderReplicated => self.strict,
            Kind::OneReplica | Kind::RemoteStore => false,
            Kind::GroupLag => self.max_lag.is_some(),
            _ => true,
        }
    }

    /// The kinds of the findings that fail the check; empty if none does.
    fn summary(&self, found: &[Finding]) -> String {
        let failing = found.iter().filter(|it| self.fails(it));
        let mut kinds = Vec::from_iter(failing.map(|it| it.kind.name()));
        kinds.dedup();
        kinds.join(", ")
    }

    /// Checks once, or with `--wait` until the cluster is healthy, a login fails or the time is over.
    fn last_check(&self, target: &Target) -> Result<Vec<Finding>, CommandError> {
        let (began, mut told) = (Instant::now(), String::new());
        loop {
            let checked = self.check(target);
            let obstacle = checked
                .as_ref()
                .map_or_else(ToString::to_string, |it| self.summary(it));
            let may_wait = self
                .wait
                .is_some_and(|limit| limit.is_none_or(|it| began.elapsed() < it));
            if obstacle.is_empty() || !may_wait || target.security().check().is_err() {
                return checked;
            }
            if obstacle != told {
                report_error(&format!("waiting: {obstacle}"));
                told = obstacle;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    fn print(
        &self,
        found: &[Finding],
        is_healthy: bool,
        output: Output,
    ) -> Result<(), CommandError> {
        let severity = |it| if self.fails(it) { "error" } else { "warning" };
        if output == Output::Json {
            let each = found.iter().map(|it| {
                json!({"kind": it.kind.name(), "severity": severity(it), "message": it.message, "subjects": it.subjects})
            });
            return print_json(&json!({"healthy": is_healthy, "problems": Value::from_iter(each)}));
        }
        for it in found {
            let mut line = format!("{:7}  {:16}  {}", severity(it), it.kind.name(), it.message);
            if !it.subjects.is_empty() {
                line += &format!(": {}", listed(&it.subjects, it.subjects.len()));
            }
            print_line(&escape::line(&line))?;
        }
        if is_healthy {
            print_line("healthy")
        } else {
            Ok(())
        }
    }
}

/// Runs `cluster health`.
pub fn health(target: &Target, flags: &Health, output: Output) -> Result<(), CommandError> {
    let found = flags.last_check(target)?;
    let summary = flags.summary(&found);
    let printed = flags.print(&found, summary.is_empty(), output);
    // A closed pipe counts as success, and must not hide the verdict.
    if summary.is_empty() {
        printed
    } else {
        Err(CommandError::Unhealthy(summary))
    }
}
