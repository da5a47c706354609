//! An operator who keeps lowering and raising the feature level.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::{FEATURE, LEVEL};

use super::context::{Context, Outgoing, Routes, Script};
use super::errors::first_error;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::source_of;

#[derive(Clone, Default)]
pub struct Upgrader {
    level: i16,
    /// Whether an earlier change may still take effect.
    is_in_doubt: bool,
}

/// Returns the lowest level at which the other clients and the faults of this plan can work.
fn lowest_level(cx: &Context) -> u64 {
    let plan = cx.plan;
    // Once there is a mirror topic, the controller itself must refuse a lower level.
    let mut topics = cx.history.metadata.topics.keys();
    if plan.workload.mirror.is_some() && topics.all(|it| source_of(it).is_none()) {
        return 9;
    }
    // Once a group has a backoff, the controller itself must refuse a lower level.
    if plan.workload.queues.is_some_and(|it| it.backoff_ms > 0) && !cx.history.queues.is_set_up {
        return 8;
    }
    // Once a member has joined, the controller itself must refuse a lower level.
    if plan.workload.queues.is_some() && !cx.history.queues.has_joined {
        return 7;
    }
    if plan.timeouts > 0 {
        return 6;
    }
    // Once `__transaction_state` exists, the controller itself must refuse a lower level.
    if (plan.has_transactions() || plan.security > 0)
        && !cx.history.metadata.topics.contains_key(TRANSACTIONS_TOPIC)
    {
        return 5;
    }
    if plan.balancer > 0 {
        return 4;
    }
    1 + u64::from(plan.operator + plan.mover + plan.unclean + plan.abuser > 0 || plan.has_rot())
}

impl Script for Upgrader {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase != Phase::Chaos {
            return None;
        }
        self.level = cx.draw.between(lowest_level(cx), LEVEL as u64) as i16;
        // Upgrade type 2 is a safe downgrade.
        let update = FeatureUpdate {
            feature: FEATURE.into(),
            level: self.level,
            upgrade_type: 2,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: 1_500,
            updates: vec![update],
            validate_only: false,
        };
        Some((cx.any_node(), Request::UpdateFeatures(request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = first_error(&response);
        cx.allows(error, &[ErrorCode::InvalidUpdateVersion])?;
        self.is_in_doubt |= cx.may_retry(error);
        if error == ErrorCode::None {
            cx.findings.count("level-changed");
            cx.history
                .promises
                .extend((!self.is_in_doubt).then_some(Promise::Level(self.level)));
        }
        Ok(true)
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.is_in_doubt |= cx.call.conn.is_some();
    }
}
