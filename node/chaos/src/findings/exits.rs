//! Explains why the command has failed, as far as the history shows it.

use std::time::Duration;

use seedlog_core::error_code::ErrorCode;

use super::finding::{Cause, Finding, Level, Seconds};
use crate::history::{Origin, Strike, Timeline};
use crate::kind::Kind;
use crate::story::{Fault, ProcessFault, Target};

/// A program that fails over an error has ended within this time.
const REACTION: Duration = Duration::from_secs(2);

/// Builds the finding for a failure that has just happened.
pub fn failure(timeline: &Timeline, summary: String) -> Finding {
    let remedy = "Read the command's own output, and handle that error. If the command is meant to exit and be \
                  restarted, add `--allow exit`.";
    let (mut finding, now) = (Finding::new(Kind::Exit, summary, remedy), timeline.now());
    let mut fault = timeline.strikes.back().cloned();
    let is_recent = |it: &Origin| it.incarnation == timeline.incarnation && it.at + REACTION >= now;
    if let Some((origin, api, code)) = timeline.last_error.as_ref().filter(|it| is_recent(&it.0)) {
        finding.client = Some(origin.client.to_string());
        finding.evidence = format!("At {}, {api} got {}.", Seconds(origin.at), code.name());
        use ErrorCode::*;
        if matches!(
            code,
            UnknownMemberId | IllegalGeneration | FencedMemberEpoch | StaleMemberEpoch
        ) {
            let pause = Fault::Process(ProcessFault::Pause, Target::App);
            let has_cost_membership = |it: &Strike| it.is_eviction() || it.fault == pause;
            fault = timeline.last_strike(has_cost_membership).or(fault);
        }
    }
    finding.at = Some(Seconds(now));
    finding.fault = fault.as_deref().map(Cause::from);
    finding
}

/// Builds the warning for a service that has just exited with 0.
pub fn early_end(timeline: &Timeline) -> Finding {
    let summary = "the service has ended by itself, and was started again";
    Finding {
        level: Level::Warning,
        remedy: "Keep a service running until it gets SIGTERM. Run a job that is meant to end without --for.",
        ..failure(timeline, summary.into())
    }
}
