//! An operator who keeps lowering and raising the feature level.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::{FEATURE, LEVEL};

use super::errors::first_error;
use super::scene::{Call, Routes, Scene, Script};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::Violation;

#[derive(Clone, Default)]
pub struct Upgrader {
    level: i16,
    /// Whether an earlier change may still take effect.
    is_in_doubt: bool,
}

/// Returns the lowest level at which the other clients and the faults of this plan can work.
fn lowest_level(scene: &Scene) -> u64 {
    let plan = scene.plan;
    if plan.timeouts > 0 {
        return 6;
    }
    // Once `__transaction_state` exists, the controller itself must refuse a lower level.
    if (plan.has_transactions() || plan.security > 0)
        && !scene
            .history
            .metadata
            .topics
            .contains_key(TRANSACTIONS_TOPIC)
    {
        return 5;
    }
    if plan.balancer > 0 {
        return 4;
    }
    1 + u64::from(plan.operator + plan.mover + plan.unclean + plan.abuser > 0 || plan.has_rot())
}

impl Script for Upgrader {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        if scene.history.phase != Phase::Chaos {
            return None;
        }
        self.level = scene.draw.between(lowest_level(scene), LEVEL as u64) as i16;
        // Upgrade type 2 is a safe downgrade.
        let update = FeatureUpdate {
            feature: FEATURE.into(),
            level: self.level,
            upgrade_type: 2,
            ..Default::default()
        };
        Some((
            scene.any_node(),
            Request::UpdateFeatures(UpdateFeaturesRequest {
                timeout_ms: 1_500,
                updates: vec![update],
                validate_only: false,
            }),
        ))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let error = first_error(&response);
        scene.allows(error, &[ErrorCode::InvalidUpdateVersion])?;
        self.is_in_doubt |= scene.may_retry(error);
        if error == ErrorCode::None {
            scene.findings.count("level-changed");
            scene
                .history
                .promises
                .extend((!self.is_in_doubt).then_some(Promise::Level(self.level)));
        }
        Ok(true)
    }

    fn missed(&mut self, scene: &mut Scene) {
        self.is_in_doubt |= scene.call.conn.is_some();
    }
}
