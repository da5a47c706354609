//! Names the real cause when a command fails because the cluster has no controller.
//!
//! Such a command sees only a symptom, such as a leader that refuses connections or a coordinator that does not load.

use clap::ArgMatches;
use seedlog_client::error::ClientErrorKind;

use crate::error::CommandError;
use crate::target::Target;

/// The message for an error that ends a command.
pub fn explain(error: &CommandError, matches: &ArgMatches) -> String {
    let outage = || Target::of(matches)?.outage();
    let explained = match error {
        CommandError::Client(it) if matches!(it.kind, ClientErrorKind::NoController) => outage(),
        // The usual advice for these errors would mislead.
        CommandError::Client(it) if it.is_unreachable() || !it.retry_for.is_zero() => {
            outage().map(|outage| format!("{outage}. The command failed with: {it}"))
        }
        CommandError::Failed(_) | CommandError::Both { .. } | CommandError::WithOutcome { .. } => {
            outage().map(|outage| format!("{error}; {outage}"))
        }
        _ => None,
    };
    explained.unwrap_or_else(|| error.to_string())
}
