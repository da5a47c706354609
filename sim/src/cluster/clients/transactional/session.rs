//! One epoch of a producer, and the table of the errors that it may get.
//!
//! A fatal error needs a cause: another producer, a timeout, or a request that comes late. CONCURRENT_TRANSACTIONS is
//! never allowed.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::dialect::Dialect;
use crate::cluster::clients::answers::Subject;
use crate::cluster::clients::scene::Scene;
use crate::cluster::findings::Violation;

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
    Leader(Subject),
}

/// What a response is judged by.
pub struct Circumstances<'a> {
    pub id: &'a str,
    pub dialect: Dialect,
    /// A new producer has none.
    pub session: Option<&'a Session>,
    /// The transaction has been open for longer than its timeout.
    pub is_overdue: bool,
    /// A held EndTxn may have ended it.
    pub is_exposed: bool,
}

impl Circumstances<'_> {
    fn may_be_fenced(&self, scene: &Scene) -> bool {
        let inits = scene.history.outcomes.inits.get(self.id);
        self.session.is_some_and(|session| {
            let has_rival = session.init != inits.map(|it| it.sent);
            // A late add opens a transaction that nobody ends.
            has_rival || self.is_overdue || session.has_late_request
        })
    }

    /// Only Flink's dialect lets leaders add partitions and also keeps its epoch, so that a late Enlist is still valid.
    fn is_fenced_by_late_enlist(&self, scene: &Scene) -> bool {
        let fenced = &scene.history.outcomes.fenced_by_late_enlist;
        self.dialect == Dialect::Mixed && self.session.is_some_and(|it| fenced.contains(&it.pair))
    }

    /// A former coordinator may have decided, by a state that its successor has changed since.
    fn may_be_stale(&self, responder: Responder, scene: &Scene) -> bool {
        let home = scene.coordinator_of(self.id);
        match responder {
            Responder::Coordinator => !scene.has_led(home),
            Responder::Leader(_) => {
                let troubles = &scene.history.troubles;
                troubles.may_have_former_leader(home, scene.call.sent_us)
            }
        }
    }

    /// The coordinator may have been unable to decide: it was away, or the last transaction's markers were out.
    fn may_be_undecided(&self, scene: &Scene) -> bool {
        let (troubles, since_us) = (&scene.history.troubles, scene.call.sent_us);
        let home = scene.coordinator_of(self.id);
        let leader = troubles.partitions.get(&home).map(|it| it.leader);
        !troubles.is_calm(since_us)
            || leader.is_none_or(|it| !troubles.is_steady(home, it, since_us))
    }

    pub fn judge(
        &self,
        (api, responder): (&str, Responder),
        error: ErrorCode,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        use ErrorCode::*;
        let (subject, fenced, not_open) = match responder {
            Responder::Coordinator => {
                let home = Subject::Group(scene.coordinator_of(self.id));
                (home, self.dialect.fenced(), InvalidTxnState)
            }
            Responder::Leader(it) => (it, InvalidProducerEpoch, self.dialect.not_added()),
        };
        let is_fenced = error == fenced || error == InvalidProducerIdMapping;
        let has_expired = error == InvalidProducerIdMapping && scene.plan.expires_ids();
        let is_undecided = match subject {
            Subject::Partition(_) => matches!(error, NotEnoughReplicas | RequestTimedOut),
            _ => error == CoordinatorNotAvailable,
        };
        // Where waiting requests hold too much memory, the oldest is sent away.
        let is_shed = is_undecided && scene.plan.small_pools > 0;
        if error == None {
            return Ok(Reaction::Done);
        }
        if has_expired
            || (is_fenced && self.may_be_fenced(scene))
            || (error == not_open && self.is_exposed)
        {
            return Ok(Reaction::Restart);
        }
        if error == fenced && self.is_fenced_by_late_enlist(scene) {
            scene.findings.count("late-enlist-fenced");
            return Ok(Reaction::Restart);
        }
        if (is_fenced || error == not_open) && self.may_be_stale(responder, scene) {
            scene.findings.count("stale-refusal");
            return Ok(Reaction::Restart);
        }
        if !(is_shed || (is_undecided && self.may_be_undecided(scene))) {
            scene.allows(api, subject, error, &[])?;
        }
        Ok(Reaction::Retry)
    }

    /// Judges the response to a batch for this partition. `follows_failure` says that an earlier one of the call has failed.
    pub fn judge_batch(
        &self,
        (id, follows_failure): (PartitionId, bool),
        error: ErrorCode,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        let asked = ("Produce", Responder::Leader(Subject::Partition(id)));
        let is_doubtful = self.session.is_some_and(|it| it.doubtful.contains(&id));
        let is_out_of_order = error == ErrorCode::OutOfOrderSequenceNumber;
        let is_unknown = error == ErrorCode::NotEnoughReplicas;
        if is_out_of_order && (is_doubtful || scene.history.log(id).restarted_at > 0) {
            scene.findings.count("sequence-refused");
            return Ok(Reaction::Abort);
        }
        // A former leader has not seen the abort, and takes a reused sequence for a retry.
        if is_doubtful && (error != ErrorCode::None || !scene.has_led(id)) {
            if !is_unknown {
                self.judge(asked, error, scene)?;
            }
            return Ok(Reaction::Abort);
        }
        if (is_out_of_order && (follows_failure || !scene.has_led(id)))
            || (is_unknown && follows_failure)
            || scene.has_forgotten_producer(id, error)
        {
            return Ok(Reaction::Retry);
        }
        self.judge(asked, error, scene)
    }
}
