//! An operator who configures the share groups, and then describes, resets and deletes their queues.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::message;

use crate::cluster::clients::context::{Context, Outgoing, Route, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::probes::set_configs;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{QueuesPlan, COMMITTED_QUEUE, QUEUE_GROUPS};

/// The number of requests after which the operator stops waiting for a group to be empty.
const ATTEMPTS_MAX: u64 = 12;

#[derive(Clone)]
pub struct QueueOperator {
    plan: QueuesPlan,
    /// The number of groups that have their configs.
    configured: usize,
    attempts: u64,
}

fn change(group: &str, route: &Route, cx: &mut Context) -> Request {
    let (group_id, name) = (group.to_string(), route.name.clone());
    match cx.draw.below(5) {
        0 => Request::DeleteGroups(DeleteGroupsRequest {
            groups: vec![group_id],
        }),
        1 => {
            let topics = vec![message!(ShareTopicToDelete { name })];
            Request::DeleteShareGroupOffsets(message!(DeleteShareGroupOffsetsRequest {
                group_id,
                topics
            }))
        }
        _ => {
            let start_offset = cx.draw.below(cx.history.log(route.id).end() as u64 + 1) as i64;
            let partitions = vec![message!(SharePartitionReset {
                index: route.id.index as i32,
                start_offset
            })];
            let topics = vec![message!(ShareTopicReset { name, partitions })];
            Request::AlterShareGroupOffsets(message!(AlterShareGroupOffsetsRequest {
                group_id,
                topics
            }))
        }
    }
}

fn describe(group: &str, cx: &mut Context) -> Request {
    if cx.draw.chance(1, 3) {
        return Request::ShareGroupDescribe(message!(ShareGroupDescribeRequest {
            groups: vec![group.into()]
        }));
    }
    let groups = vec![message!(ShareOffsetsQuery {
        group_id: group.into(),
        topics: None
    })];
    Request::DescribeShareGroupOffsets(message!(DescribeShareGroupOffsetsRequest {
        groups,
        wants_lag: true
    }))
}

impl QueueOperator {
    pub fn new(plan: QueuesPlan) -> QueueOperator {
        QueueOperator {
            plan,
            configured: 0,
            attempts: 0,
        }
    }

    fn configure(&self, group: &str) -> Request {
        let [lock_ms, locks, deliveries] =
            [self.plan.lock_ms, self.plan.locks, self.plan.deliveries].map(|it| it.to_string());
        let configs = [
            ("share.auto.offset.reset", "earliest"),
            (
                "share.isolation.level",
                if group == COMMITTED_QUEUE {
                    "read_committed"
                } else {
                    "read_uncommitted"
                },
            ),
            ("share.record.lock.duration.ms", &lock_ms),
            ("share.partition.max.record.locks", &locks),
            ("share.delivery.count.limit", &deliveries),
            ("share.session.timeout.ms", "3000"),
            ("share.heartbeat.interval.ms", "700"),
        ];
        set_configs(RESOURCE_GROUP, group, &configs)
    }
}

impl Script for QueueOperator {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if let Some(group) = QUEUE_GROUPS.get(self.configured) {
            return Some((cx.any_node(), self.configure(group)));
        }
        let mut paused = cx
            .history
            .queues
            .paused
            .take()
            .filter(|_| self.attempts < ATTEMPTS_MAX);
        if cx.history.phase != Phase::Chaos {
            return None;
        }
        let group = paused.unwrap_or(cx.draw.pick(&QUEUE_GROUPS));
        if paused.is_none() && self.plan.resets > 0 && cx.draw.chance(1, 6) {
            (paused, self.attempts) = (Some(group), 0);
        }
        (cx.history.queues.paused, self.attempts) = (paused, self.attempts + 1);
        let topics = cx.plan.workload.queue_topics();
        let route = cx.any_of(routes.values().filter(|it| topics.contains(&&it.name[..])))?;
        let home = cx.offsets_partition_of(group);
        let coordinator = cx.history.metadata.partitions.get(&home)?.leader;
        let request = match paused {
            Some(_) => change(group, route, cx),
            None => describe(group, cx),
        };
        (coordinator.0 >= 0).then_some((coordinator, request))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::{GroupIdNotFound, NonEmptyGroup};
        let error = first_error(&response);
        let is_ok = error == ErrorCode::None;
        match response {
            Response::IncrementalAlterConfigs(_) => {
                cx.allows(error, &[])?;
                self.configured += usize::from(is_ok);
                cx.history.queues.is_set_up = self.configured == QUEUE_GROUPS.len();
            }
            Response::ShareGroupDescribe(_) => cx.allows(error, &[GroupIdNotFound])?,
            Response::DescribeShareGroupOffsets(_) => cx.allows(error, &[])?,
            _ => {
                cx.allows(
                    error,
                    &[
                        GroupIdNotFound,
                        NonEmptyGroup,
                        ErrorCode::UnknownTopicOrPartition,
                    ],
                )?;
                cx.history.queues.paused.take_if(|_| is_ok);
            }
        }
        Ok(true)
    }

    /// Hurries until the groups are set up, and while one is paused.
    fn is_done(&self, _: Phase) -> bool {
        self.configured == QUEUE_GROUPS.len()
    }
}
