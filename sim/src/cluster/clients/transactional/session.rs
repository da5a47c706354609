//! The state of one producer epoch, and the errors that a producer may get in it.
//!
//! A fatal error needs a cause: another producer, or a timeout that the coordinator has reported.
//! CONCURRENT_TRANSACTIONS is never allowed.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::dialect::Dialect;

use crate::cluster::clients::context::Context;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::Violation;

#[derive(Clone, Debug, Default)]
pub struct ProducerSession {
    /// The producer id and the epoch.
    pub pair: (i64, i16),
    /// The number of the session's InitProducerId among those of its id, or `None` if another was in flight with it.
    pub init: Option<u64>,
    pub sequences: BTreeMap<PartitionId, i32>,
    /// The partitions whose leaders may expect another sequence, because the producer has abandoned a batch.
    pub doubtful: BTreeSet<PartitionId>,
    /// Whether an abandoned request may still take effect.
    pub has_late_request: bool,
    /// Whether a fault has held a request of this session. `has_held_end` is set if that was an EndTxn.
    pub has_held_request: bool,
    pub has_held_end: bool,
    /// The number of transactions begun since the request was held.
    pub begun_since_hold: u64,
}

/// A producer's reaction to a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Done,
    Retry,
    /// The producer aborts, and requests a new epoch.
    Abort,
    /// The error is fatal, and the application makes a new producer.
    Restart,
}

/// The role of the broker that has sent a response.
#[derive(Clone, Copy, Debug)]
pub enum Responder {
    Coordinator,
    /// The leader of a partition, or a group's coordinator. Either checks with the transaction coordinator first.
    Leader,
}

/// The producer state against which a response is checked.
pub struct Circumstances<'a> {
    pub id: &'a str,
    pub dialect: Dialect,
    /// The current session. A new producer has none.
    pub session: Option<&'a ProducerSession>,
    /// Whether a held EndTxn may have ended the open transaction.
    pub is_exposed: bool,
}

impl Circumstances<'_> {
    fn may_be_fenced(&self, cx: &Context) -> bool {
        let outcomes = &cx.history.outcomes;
        let last_init = outcomes.inits.get(self.id).map(|it| it.sent);
        self.session
            .is_some_and(|it| it.init != last_init || outcomes.timed_out.contains(self.id))
    }

    /// Whether a former coordinator may have decided the response, from state that its successor has changed since.
    fn may_be_stale(&self, responder: Responder, cx: &Context) -> bool {
        let home = cx.coordinator_of(self.id);
        let metadata = &cx.history.metadata;
        match responder {
            Responder::Coordinator => cx.may_be_deposed(home),
            Responder::Leader => metadata.may_have_former_leader(home, cx.call.sent_us),
        }
    }

    pub fn judge(
        &self,
        responder: Responder,
        error: ErrorCode,
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        use ErrorCode::*;
        let (fenced, not_open) = match responder {
            Responder::Coordinator => (self.dialect.fenced(), InvalidTxnState),
            Responder::Leader => (InvalidProducerEpoch, self.dialect.not_added()),
        };
        let is_fenced = error == fenced || error == InvalidProducerIdMapping;
        let has_expired = error == InvalidProducerIdMapping && cx.plan.expires_ids();
        let is_stale = (is_fenced || error == not_open) && self.may_be_stale(responder, cx);
        let is_ended_late = error == not_open && self.is_exposed;
        if has_expired
            || (is_fenced && self.may_be_fenced(cx))
            || cx.findings.excuses(Excuse::LateEnd, is_ended_late)
            || cx.findings.excuses(Excuse::FormerLeader, is_stale)
        {
            return Ok(Reaction::Restart);
        }
        cx.allows(error, &[])?;
        Ok(if error == None {
            Reaction::Done
        } else {
            Reaction::Retry
        })
    }

    /// Checks the response to a batch. `follows_failure` says that an earlier batch of this attempt has failed.
    pub fn judge_batch(
        &self,
        id: PartitionId,
        sequence: i32,
        follows_failure: bool,
        error: ErrorCode,
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        let is_doubtful = self.session.is_some_and(|it| it.doubtful.contains(&id));
        if error == ErrorCode::OutOfOrderSequenceNumber {
            if !is_doubtful && !follows_failure {
                cx.judge_refused_oldest(id, self.session.map_or(-1, |it| it.pair.0), sequence)?;
            }
            return Ok(if follows_failure && !is_doubtful {
                Reaction::Retry
            } else {
                Reaction::Abort
            });
        }
        let reaction = self.judge(Responder::Leader, error, cx)?;
        // A former leader has not seen the abort, and mistakes a reused sequence for a retry.
        let is_void = is_doubtful && (error != ErrorCode::None || cx.excuses_former_leader(id));
        Ok(if is_void { Reaction::Abort } else { reaction })
    }
}
