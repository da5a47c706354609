//! An operator who turns tiering on for the topics that allow it, changes their local retention, and stops their
//! uploads. It also turns tiering off again for the topic whose clients expect deletions.

use std::collections::BTreeSet;

use seedlog_core::api::{ConfigChange, NewConfig, OPERATION_SET, RESOURCE_TOPIC, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

use super::context::{Context, Outgoing, Routes, Script};
use super::errors::first_error;
use super::probes::alter_resource;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{
    COPY_DISABLE, LOCAL_RETENTION_BYTES, LOCAL_RETENTION_MS, REMOTE_STORAGE, TRIMMED, WIDE,
};

#[derive(Clone, Default)]
pub struct TieringOperator {
    /// Whether this client sees the private topics, or the shared ones.
    is_private: bool,
    tiered: BTreeSet<Uuid>,
    /// The topic of the last request, and whether it may be compacted.
    requested: (Uuid, bool),
}

/// Draws the configs of a tiered topic. The local limits are below every whole limit of the standard topics.
pub fn tiering_configs(cx: &mut Context) -> Vec<NewConfig> {
    let (name, value) = cx.draw.pick(&[
        (LOCAL_RETENTION_MS, "1"),
        (LOCAL_RETENTION_MS, "1000"),
        (LOCAL_RETENTION_BYTES, "1"),
        (LOCAL_RETENTION_BYTES, "3000"),
    ]);
    vec![
        NewConfig::new(REMOTE_STORAGE, "true"),
        NewConfig::new(COPY_DISABLE, "false"),
        NewConfig::new(name, value),
    ]
}

impl TieringOperator {
    pub fn new(is_private: bool) -> TieringOperator {
        TieringOperator {
            is_private,
            ..TieringOperator::default()
        }
    }
}

impl Script for TieringOperator {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let is_chaos = cx.history.phase == Phase::Chaos;
        // A small journal has no room for so many pointers.
        let fits = |name| name != WIDE || cx.plan.wide_partitions * 24 <= cx.plan.journal_kib;
        let all = routes
            .values()
            .filter(|it| is_chaos && it.id.index == 0 && fits(&it.name[..]));
        let fresh = cx.any_of(all.clone().filter(|it| !self.tiered.contains(&it.id.topic)));
        let route = fresh.or_else(|| cx.any_of(all).filter(|_| cx.draw.chance(1, 8)))?;
        self.requested = (
            route.id.topic,
            cx.history.metadata.compacted.contains(&route.id.topic),
        );
        let configs = if fresh.is_none() && route.name == TRIMMED {
            self.tiered.remove(&route.id.topic);
            self.requested.0 = Uuid::ZERO;
            vec![
                NewConfig::new(REMOTE_STORAGE, "false"),
                NewConfig::new("remote.log.delete.on.disable", "true"),
            ]
        } else if fresh.is_none() && cx.draw.chance(1, 4) {
            vec![
                NewConfig::new(COPY_DISABLE, "true"),
                NewConfig::new(LOCAL_RETENTION_MS, "-2"),
                NewConfig::new(LOCAL_RETENTION_BYTES, "-2"),
            ]
        } else {
            tiering_configs(cx)
        };
        let set = |NewConfig { name, value }| ConfigChange {
            name,
            operation: OPERATION_SET,
            value,
        };
        let changes = configs.into_iter().map(set).collect();
        Some((
            cx.any_node(),
            alter_resource(RESOURCE_TOPIC, &route.name, changes),
        ))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let (error, (topic, compacts)) = (first_error(&response), self.requested);
        let mut refusals = vec![ErrorCode::UnknownTopicOrPartition];
        refusals.extend((compacts || cx.plan.upgrader > 0).then_some(ErrorCode::InvalidConfig));
        cx.allows(error, &refusals)?;
        if error == ErrorCode::None || compacts {
            self.tiered.insert(topic);
        }
        Ok(error == ErrorCode::None)
    }

    fn is_private(&self) -> bool {
        self.is_private
    }
}
