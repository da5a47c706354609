//! Names the real cause when a command fails because the cluster has no controller.
//!
//! Such a command sees only a symptom, such as a leader that refuses connections or a coordinator that does not load.

use clap::ArgMatches;
use seedlog_client::cluster::problems;
use seedlog_client::connection::{BrokerConnection, LIVENESS_TIMEOUT};
use seedlog_client::error::ClientErrorKind;
use seedlog_client::security::Security;

use crate::error::CommandError;

/// What the first reachable broker of the command's `--bootstrap` says about a missing controller.
fn outage(matches: &ArgMatches) -> Option<String> {
    let commands = std::iter::successors(Some(matches), |it| Some(it.subcommand()?.1));
    let security = commands
        .clone()
        .filter_map(|it| it.try_get_one::<Security>("command_config").ok()?);
    let security = security.last().cloned().unwrap_or_default();
    let bootstrap = commands
        .filter_map(|it| it.try_get_one::<String>("bootstrap").ok()?)
        .last()?;
    let mut broker = bootstrap
        .split(',')
        .find_map(|it| BrokerConnection::connect(it, LIVENESS_TIMEOUT, &security).ok())?;
    problems(|it| broker.call(it)).ok()?.outage
}

/// The message for an error that ends a command.
pub fn explain(error: &CommandError, matches: &ArgMatches) -> String {
    let explained = match error {
        CommandError::Client(it) if matches!(it.kind, ClientErrorKind::NoController) => {
            outage(matches)
        }
        // The usual advice for these errors would mislead.
        CommandError::Client(it) if it.is_unreachable() || !it.retry_for.is_zero() => {
            outage(matches).map(|outage| format!("{outage}. The command failed with: {it}"))
        }
        CommandError::Failed(_) | CommandError::Both { .. } | CommandError::WithOutcome { .. } => {
            outage(matches).map(|outage| format!("{error}; {outage}"))
        }
        _ => None,
    };
    explained.unwrap_or_else(|| error.to_string())
}
