//! One epoch of a producer, and the table of the errors that it may get.
//!
//! A fatal error needs a cause: another producer, or a timeout that the coordinator has reported. CONCURRENT_TRANSACTIONS is
//! never allowed.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::dialect::Dialect;

use crate::cluster::clients::scene::Scene;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::Violation;

#[derive(Clone, Debug, Default)]
pub struct Session {
    /// The producer id and the epoch.
    pub pair: (i64, i16),
    /// The place of its InitProducerId among those of its id, unless another was under way at the same time.
    pub init: Option<u64>,
    pub sequences: BTreeMap<PartitionId, i32>,
    /// Partitions whose leaders may expect another sequence, because it has given up a batch and gone on.
    pub doubtful: BTreeSet<PartitionId>,
    /// A request that it has given up may still take effect.
    pub has_late_request: bool,
    /// A fault holds one of its requests, which may be an EndTxn.
    pub has_held_request: bool,
    pub has_held_end: bool,
    /// The transactions that it has begun since then.
    pub begun_since_hold: u64,
}

/// What a producer does about a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Done,
    Retry,
    /// It aborts, and asks for a new epoch.
    Abort,
    /// The error is fatal, and the application makes a new producer.
    Restart,
}

/// Who has answered a request.
#[derive(Clone, Copy, Debug)]
pub enum Responder {
    Coordinator,
    /// The leader of a partition, or a group's coordinator. Either asks the transaction's coordinator first.
    Leader,
}

/// What a response is judged by.
pub struct Circumstances<'a> {
    pub id: &'a str,
    pub dialect: Dialect,
    /// A new producer has none.
    pub session: Option<&'a Session>,
    /// A held EndTxn may have ended it.
    pub is_exposed: bool,
}

impl Circumstances<'_> {
    fn may_be_fenced(&self, scene: &Scene) -> bool {
        let outcomes = &scene.history.outcomes;
        let last_init = outcomes.inits.get(self.id).map(|it| it.sent);
        self.session
            .is_some_and(|it| it.init != last_init || outcomes.timed_out.contains(self.id))
    }

    /// A former coordinator may have decided, by a state that its successor has changed since.
    fn may_be_stale(&self, responder: Responder, scene: &Scene) -> bool {
        let home = scene.coordinator_of(self.id);
        match responder {
            Responder::Coordinator => scene.may_be_deposed(home),
            Responder::Leader => scene
                .history
                .metadata
                .may_have_former_leader(home, scene.call.sent_us),
        }
    }

    pub fn judge(
        &self,
        responder: Responder,
        error: ErrorCode,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        use ErrorCode::*;
        let (fenced, not_open) = match responder {
            Responder::Coordinator => (self.dialect.fenced(), InvalidTxnState),
            Responder::Leader => (InvalidProducerEpoch, self.dialect.not_added()),
        };
        let is_fenced = error == fenced || error == InvalidProducerIdMapping;
        let has_expired = error == InvalidProducerIdMapping && scene.plan.expires_ids();
        let is_stale = (is_fenced || error == not_open) && self.may_be_stale(responder, scene);
        if has_expired
            || (is_fenced && self.may_be_fenced(scene))
            || scene
                .findings
                .excuses(Excuse::LateEnd, error == not_open && self.is_exposed)
            || scene.findings.excuses(Excuse::FormerLeader, is_stale)
        {
            return Ok(Reaction::Restart);
        }
        scene.allows(error, &[])?;
        Ok(if error == None {
            Reaction::Done
        } else {
            Reaction::Retry
        })
    }

    /// Judges the response to a batch. `follows_failure` says that an earlier one of the call has failed.
    pub fn judge_batch(
        &self,
        id: PartitionId,
        sequence: i32,
        follows_failure: bool,
        error: ErrorCode,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        let is_doubtful = self.session.is_some_and(|it| it.doubtful.contains(&id));
        if error == ErrorCode::OutOfOrderSequenceNumber {
            if !is_doubtful && !follows_failure {
                scene.judge_refused_oldest(
                    id,
                    self.session.map_or(-1, |it| it.pair.0),
                    sequence,
                )?;
            }
            return Ok(if follows_failure && !is_doubtful {
                Reaction::Retry
            } else {
                Reaction::Abort
            });
        }
        let reaction = self.judge(Responder::Leader, error, scene)?;
        // A former leader has not seen the abort, and takes a reused sequence for a retry.
        let is_void = is_doubtful
            && (error != ErrorCode::None
                || scene
                    .findings
                    .excuses(Excuse::FormerLeader, scene.may_be_deposed(id)));
        Ok(if is_void { Reaction::Abort } else { reaction })
    }
}
