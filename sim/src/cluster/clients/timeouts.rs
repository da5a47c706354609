//! An operator who keeps changing the cluster's broker session timeout and maximum replica lag.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use super::probes::alter_resource;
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
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase != Phase::Chaos {
            return None;
        }
        let configs = VALUES.map(|(name, values)| ConfigChange {
            name: name.into(),
            operation: if cx.draw.chance(1, 6) {
                OPERATION_DELETE
            } else {
                OPERATION_SET
            },
            value: Some(cx.draw.pick(&values).into()),
        });
        let request = alter_resource(RESOURCE_BROKER, "", configs.into());
        Some((cx.any_node(), request))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::IncrementalAlterConfigs(response) = &response else {
            return Err(unexpected_response(&response));
        };
        let error = response.results[0].error;
        cx.allows(error, &[])?;
        cx.findings
            .count_if("timeouts-changed", error == ErrorCode::None);
        Ok(true)
    }
}
