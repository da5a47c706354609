//! The dangerous moments: the few situations in which programs of a kind lose, repeat or reorder records.
//!
//! The history counts each fault that meets one, whoever has planned that fault. `aim.rs` brings them about.

use std::time::Duration;

use serde::Serialize;

use super::assignments::Change;
use super::timeline::{Origin, Strike, Timeline};
use super::workload::Workload;
use crate::refusals::Effect;
use crate::story::{Fault, ProcessFault, RequestFault, Requests};

/// An application that has read or written records within this time may have work in flight.
const AT_WORK: Duration = Duration::from_secs(5);
/// A shorter delay reaches few timeouts that programs set.
const LATE: Duration = Duration::from_secs(2);
/// While a refusal takes so long, a producer sends its next batches.
const OVERTAKEN: Duration = Duration::from_millis(200);

/// In the order in which a seed tries them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "&'static str")]
pub enum Moment {
    LostResponse,
    OvertakenRetry,
    Abort,
    CrashAfterCommit,
    CrashBeforeOutput,
    CrashBeforeCommit,
    Shutdown,
    Zombie,
    Rebalance,
    LateResponse,
}

fn is_on_produce(strike: &Strike) -> bool {
    strike.on.is_some_and(|it| it.requests == Requests::PRODUCE)
}

pub fn is_pause(strike: &Strike) -> bool {
    strike.fault.of_app() == Some(ProcessFault::Pause)
}

/// Whether the fault has given a Produce a permanent error, after which a transaction can only abort.
pub fn is_refused_for_good(strike: &Strike) -> bool {
    is_on_produce(strike)
        && matches!(strike.fault, Fault::Request(RequestFault::Error(it)) if it.effect == Effect::Permanent)
}

impl From<Moment> for &'static str {
    fn from(moment: Moment) -> &'static str {
        moment.name()
    }
}

impl Moment {
    /// In the order of the variants.
    pub const NAMES: [(&str, Moment); 10] = [
        ("lost-response", Moment::LostResponse),
        ("overtaken-retry", Moment::OvertakenRetry),
        ("abort", Moment::Abort),
        ("crash-after-commit", Moment::CrashAfterCommit),
        ("crash-before-output", Moment::CrashBeforeOutput),
        ("crash-before-commit", Moment::CrashBeforeCommit),
        ("shutdown", Moment::Shutdown),
        ("zombie", Moment::Zombie),
        ("rebalance", Moment::Rebalance),
        ("late-response", Moment::LateResponse),
    ];

    pub fn name(self) -> &'static str {
        Moment::NAMES[self as usize].0
    }

    /// Whether the application is of a kind that this moment endangers, as far as its requests have shown.
    pub(super) fn endangers(self, workload: &Workload, instances: usize) -> bool {
        match self {
            Moment::LostResponse | Moment::LateResponse => workload.awaits_acks,
            Moment::OvertakenRetry => workload.awaits_acks && workload.lacks_idempotence,
            // Streams rewinds by itself, and by default ends at a send that fails for good.
            Moment::Abort => workload.has_transactions && !workload.is_streams,
            Moment::CrashAfterCommit | Moment::CrashBeforeCommit => {
                instances > 0 && workload.commits()
            }
            Moment::CrashBeforeOutput | Moment::Shutdown => {
                instances > 0 && (workload.produces || workload.fetches)
            }
            Moment::Zombie => instances > 1 && workload.has_consumer_group,
            Moment::Rebalance => workload.has_consumer_group,
        }
    }

    /// The moment that a fault meets. The timeline does not have that fault yet.
    pub(super) fn met_by(
        strike: &Strike,
        timeline: &Timeline,
        workload: &Workload,
    ) -> Option<Moment> {
        let lasts = |is_meant: &dyn Fn(&Strike) -> bool| {
            let found = timeline.last_strike(|it| it.covers(strike.at) && is_meant(it));
            found.is_some()
        };
        let is_output_held = lasts(&|it| it.fault == Fault::Hold && is_on_produce(it));
        let worked_at = strike
            .incarnation
            .map_or(workload.worked_at(), |it| workload.worked_in(it));
        let is_at_work = is_output_held || worked_at.is_some_and(|it| it + AT_WORK >= strike.at);
        match (&strike.fault, strike.fault.of_app()) {
            (Fault::Request(RequestFault::LoseResponse), _) => {
                is_on_produce(strike).then_some(Moment::LostResponse)
            }
            (Fault::Request(RequestFault::Delay), _) => {
                let is_long = strike.lasts.is_none_or(|it| it >= LATE);
                (is_on_produce(strike) && is_long).then_some(Moment::LateResponse)
            }
            _ if is_refused_for_good(strike) => Some(Moment::Abort),
            (Fault::Request(RequestFault::Error(it)), _) => {
                let is_slow = strike.lasts >= Some(OVERTAKEN);
                (is_on_produce(strike) && it.effect == Effect::Retriable && is_slow)
                    .then_some(Moment::OvertakenRetry)
            }
            (_, Some(ProcessFault::Crash)) => match strike.on {
                Some(on) if on.requests.are_commits() && on.is_before => {
                    Some(Moment::CrashBeforeCommit)
                }
                Some(on) if on.requests.are_commits() => Some(Moment::CrashAfterCommit),
                Some(on) if is_on_produce(strike) && on.is_before => {
                    Some(Moment::CrashBeforeOutput)
                }
                Some(_) if is_on_produce(strike) => Some(Moment::CrashBeforeCommit),
                // An output that is not a Produce cannot be seen, and may be on its way whenever the program works.
                _ => (is_output_held || (is_at_work && !workload.produces))
                    .then_some(Moment::CrashBeforeOutput),
            },
            (_, Some(ProcessFault::Stop)) => is_at_work.then_some(Moment::Shutdown),
            // A paused member is to become a zombie.
            (Fault::Evict(_), _) => (is_at_work && !lasts(&is_pause)).then_some(Moment::Rebalance),
            _ => None,
        }
    }

    /// The moment that comes about as a member's partitions change, with the time of the fault that has caused that.
    pub(super) fn completed_by(
        change: Change,
        member: &Origin,
        timeline: &Timeline,
    ) -> Option<(Moment, Duration)> {
        let lasting = |has_changed: bool, is_meant: &dyn Fn(&Strike) -> bool| {
            let is_cause = |it: &Strike| it.until.get().is_none() && is_meant(it);
            Some(has_changed.then(|| timeline.last_strike(is_cause))??.at)
        };
        let paused = lasting(change.has_gained, &|it| {
            is_pause(it) && it.incarnation != Some(member.incarnation)
        });
        let joined = lasting(change.has_lost, &|it| {
            matches!(it.fault, Fault::Rebalance(_))
        });
        let zombie = paused.map(|it| (Moment::Zombie, it));
        zombie.or(joined.map(|it| (Moment::Rebalance, it)))
    }
}
