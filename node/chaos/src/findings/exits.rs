//! Explains why the command has failed, as far as the history shows it.

use std::time::Duration;

use seedlog_core::error_code::ErrorCode;

use super::finding::{Cause, Finding, Level, Seconds};
use crate::history::{Strike, Timeline, is_pause};
use crate::kind::Kind;
use crate::story::{Fault, RequestFault};

/// A program that fails over an error has ended within this time.
const REACTION: Duration = Duration::from_secs(2);

/// Builds the finding for a failure that has just happened. `what` follows the name of the instance.
pub fn failure(timeline: &Timeline, instance: usize, what: &str) -> Finding {
    let summary = match timeline.starts.len() {
        1 => format!("the command {what}"),
        _ => format!("instance {instance} of the command {what}"),
    };
    let remedy = "Read the command's own output, and handle that error. If the command is meant to exit and be \
                  restarted, add `--allow exit`.";
    let (mut finding, now) = (Finding::new(Kind::Exit, summary, remedy), timeline.now());
    let mut fault = timeline.strikes.back().cloned();
    let error = timeline.last_errors.get(&instance);
    if let Some(error) =
        error.filter(|it| timeline.is_current(&it.origin) && it.at + REACTION >= now)
    {
        finding.client = Some(error.origin.client.to_string());
        finding.evidence = format!(
            "At {}, {} got {}.",
            Seconds(error.at),
            error.api,
            error.code.name()
        );
        use ErrorCode::*;
        let is_fenced = matches!(
            error.code,
            UnknownMemberId
                | IllegalGeneration
                | FencedMemberEpoch
                | StaleMemberEpoch
                | RebalanceInProgress
        );
        let has_cost_membership = |it: &Strike| it.is_rebalance() || is_pause(it);
        let is_before = |it: &Strike| it.at <= error.at;
        fault = timeline
            .last_strike(|it| is_fenced && is_before(it) && has_cost_membership(it))
            .or_else(|| timeline.last_strike(is_before));
    }
    // Some clients cannot go on after a send that has failed for good, so an exit is the right answer.
    let is_abort = |it: &Strike| matches!(it.fault, Fault::Request(RequestFault::Error(it)) if it.code == ErrorCode::TransactionAbortable);
    if let Some(abort) = timeline.last_strike(|it| is_abort(it) && it.at + REACTION >= now) {
        (finding.level, fault) = (Level::Warning, Some(abort));
        finding.remedy = "Let a supervisor start the program again, as this run has done. Or abort the transaction, \
                          rewind the consumer, and go on.";
    }
    finding.at = Some(Seconds(now));
    finding.fault = fault.as_deref().map(Cause::from);
    finding
}

/// Builds the warning for a service that has just exited with 0.
pub fn early_end(timeline: &Timeline, instance: usize) -> Finding {
    Finding {
        level: Level::Warning,
        summary: "the service has ended by itself, and was started again".into(),
        remedy: "Keep a service running until it gets SIGTERM. Run a job that is meant to end without --up-to and --for.",
        ..failure(timeline, instance, "")
    }
}

/// Builds the finding for a command of `--after` that has failed.
pub fn of_after(code: u8) -> Finding {
    let summary = format!("the command of --after has ended with exit code {code}");
    Finding::new(Kind::Exit, summary, "Read that command's own output.")
}

#[cfg(test)]
mod tests {
    use seedlog_core::api::{InitProducerIdResponse, Request, Response};

    use super::*;
    use crate::history::{Connection, History};
    use crate::story::parse_fault;

    #[test]
    fn the_fault_of_an_exit_has_come_before_its_error() {
        let (mut history, mut connection) = (History::default(), Connection::default());
        let strike = |history: &mut History, line| {
            let (planned, now) = (parse_fault(line).unwrap(), history.timeline.now());
            history.strike(Strike::new(&planned, now, Vec::new()));
        };
        let request = Request::InitProducerId(Default::default());
        let call = history.request(&mut connection, "billing", request);
        strike(&mut history, "crash n0");
        let response = Response::InitProducerId(InitProducerIdResponse {
            error: ErrorCode::NotCoordinator,
            ..Default::default()
        });
        history.outcome(&mut connection, &call, Some(&response));
        // The clock must move, so that the next fault is later.
        let error_at = history.timeline.now();
        while history.timeline.now() == error_at {}
        strike(&mut history, "move-leader invoices/0");
        let finding = failure(&history.timeline, 0, "has failed");
        assert!(finding.evidence.contains("NOT_COORDINATOR"), "{finding:?}");
        assert_eq!(
            (finding.level, &finding.fault.unwrap().text[..]),
            (Level::Error, "crash n0")
        );
        strike(&mut history, "on produce 1 error TRANSACTION_ABORTABLE");
        assert_eq!(
            failure(&history.timeline, 0, "has failed").level,
            Level::Warning
        );
    }
}
