//! Explains why the command has failed, as far as the history shows it.

use std::time::Duration;

use seedlog_core::error_code::ErrorCode;

use super::finding::{Cause, Finding, Seconds};
use crate::history::{Lane, Origin, Timeline};
use crate::kind::Kind;

/// A program that fails over an error has ended within this time.
const REACTION: Duration = Duration::from_secs(2);

/// Builds the finding for a failure that has just happened.
pub fn finding(timeline: &Timeline, summary: String) -> Finding {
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
            let has_cost_membership =
                |name, lanes: &[Lane]| name == "evict" || (name, lanes) == ("pause", &[Lane::App]);
            fault = timeline
                .last_strike(|it| has_cost_membership(it.name, &it.lanes))
                .or(fault);
        }
    }
    finding.at = Some(Seconds(now));
    finding.fault = fault.as_deref().map(Cause::from);
    finding
}
