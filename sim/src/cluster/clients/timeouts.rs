//! An operator who keeps changing the cluster's broker session timeout and maximum replica lag.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::scene::{unasked, Call, Routes, Scene, Script};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::BROKER_SESSION_MS;

const VALUES: [(&str, [&str; 3]); 2] = [
    (BROKER_SESSION_MS, ["1500", "3000", "7000"]),
    ("replica.lag.time.max.ms", ["1000", "2700", "7000"]),
];

#[derive(Clone)]
pub struct Timeouts;

impl Script for Timeouts {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        if scene.history.phase != Phase::Chaos {
            return None;
        }
        let configs = VALUES.map(|(name, values)| ConfigChange {
            name: name.into(),
            operation: if scene.draw.chance(1, 6) {
                OPERATION_DELETE
            } else {
                OPERATION_SET
            },
            value: Some(scene.draw.pick(&values).into()),
        });
        let resources = vec![ConfigChanges {
            resource_type: RESOURCE_BROKER,
            resource_name: String::new(),
            configs: configs.into(),
        }];
        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        };
        Some((scene.any_node(), Request::IncrementalAlterConfigs(request)))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Response::IncrementalAlterConfigs(told) = &response else {
            return Err(unasked(&response));
        };
        let error = told.results[0].error;
        scene.allows(error, &[])?;
        scene
            .findings
            .count_many("timeouts-changed", (error == ErrorCode::None).into());
        Ok(true)
    }
}
