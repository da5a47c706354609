//! An operator who configures the share groups, and then describes, resets and deletes their queues. It may keep
//! changing their configs.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::message;

use crate::cluster::clients::context::{Context, Outgoing, Route, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::probes::set_configs;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{
    COMMITTED_QUEUE, DEAD_LETTERS, QUEUE_GROUPS, QueuesPlan, START_DURATION_MS,
};

/// The number of requests after which the operator stops waiting for a group to be empty.
const ATTEMPTS_MAX: u64 = 12;

#[derive(Clone)]
pub struct QueueOperator {
    plan: QueuesPlan,
    /// The number of groups that have their configs.
    configured: usize,
    attempts: u64,
    coordinators: BTreeMap<&'static str, NodeId>,
    /// The group of the last request.
    group: &'static str,
    owes_reset: bool,
}

fn change(group: &str, route: &Route, cx: &mut Context) -> Request {
    let (group_id, name) = (group.to_string(), route.name.clone());
    let is_ordered = cx.history.queues.ordered_resets.contains(group);
    match cx.draw.below(5).max(2 * u64::from(is_ordered)) {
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
        topics: None,
        wants_open_offsets: true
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
            coordinators: BTreeMap::new(),
            group: "",
            owes_reset: false,
        }
    }

    /// Returns the first configs of a group.
    fn configure(&self, group: &str) -> Request {
        let by_duration = format!("by_duration:PT{}S", START_DURATION_MS / 1_000);
        let isolation = if group == COMMITTED_QUEUE {
            "read_committed"
        } else {
            "read_uncommitted"
        };
        let mut configs = vec![
            (
                "share.auto.offset.reset",
                ["earliest", "latest", &by_duration][self.plan.starts as usize],
            ),
            ("share.isolation.level", isolation),
            ("share.session.timeout.ms", "3000"),
            ("share.heartbeat.interval.ms", "700"),
        ];
        configs.retain(|(_, value)| {
            self.plan.defaults == 0 || !["earliest", "read_committed"].contains(value)
        });
        match self.plan.dead_letters {
            0 => configs.push(("errors.deadletterqueue.topic.name", "")),
            1 => configs.extend([
                ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
                ("errors.deadletterqueue.copy.record.enable", "true"),
            ]),
            _ => {}
        }
        set_limits(group, &self.plan, &configs)
    }
}

/// Returns the request that sets the numbers of a plan, and these other configs.
fn set_limits(group: &str, plan: &QueuesPlan, others: &[(&str, &str)]) -> Request {
    let mut numbers = vec![
        ("share.record.lock.duration.ms", plan.lock_ms),
        ("share.partition.max.record.locks", plan.locks),
        ("share.delivery.count.limit", plan.deliveries),
    ];
    if plan.backoff_ms > 0 {
        numbers.extend([
            ("share.retry.backoff.ms", plan.backoff_ms),
            ("share.retry.backoff.max.ms", 3 * plan.backoff_ms),
        ]);
    }
    let numbers = Vec::from_iter(numbers.into_iter().map(|(name, it)| (name, it.to_string())));
    let all = numbers
        .iter()
        .map(|(name, it)| (*name, &it[..]))
        .chain(others.iter().copied());
    set_configs(RESOURCE_GROUP, group, &Vec::from_iter(all))
}

impl Script for QueueOperator {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if let Some(group) = QUEUE_GROUPS.get(self.configured) {
            return Some((cx.any_node(), self.configure(group)));
        }
        let queues = &mut cx.history.queues;
        let ordered = queues.ordered_resets.first().copied();
        self.owes_reset = ordered.is_some();
        let mut paused = ordered.or(queues
            .paused
            .take()
            .filter(|_| self.attempts < ATTEMPTS_MAX));
        // An ordered reset outlasts the faults, so that it is certain.
        if cx.history.phase != Phase::Chaos && ordered.is_none() {
            return None;
        }
        self.group = paused.unwrap_or(cx.draw.pick(&QUEUE_GROUPS));
        if paused.is_none() && self.plan.reconfigures > 0 && cx.draw.chance(1, 4) {
            let plan = QueuesPlan {
                locks: cx.draw.pick(&[8, 30, 200]),
                lock_ms: cx.draw.pick(&[1_000, 2_000]),
                deliveries: cx.draw.pick(&[1, 2, 3, 5]),
                backoff_ms: self.plan.backoff_ms * cx.draw.between(1, 2),
                ..self.plan
            };
            cx.findings.count("queue-reconfigured");
            return Some((cx.any_node(), set_limits(self.group, &plan, &[])));
        }
        if paused.is_none() && self.plan.resets > 0 && cx.draw.chance(1, 6) {
            (paused, self.attempts) = (Some(self.group), 0);
        }
        (cx.history.queues.paused, self.attempts) = (paused, self.attempts + 1);
        let Some(coordinator) = self.coordinators.get(self.group) else {
            return Some(cx.find_coordinator(self.group));
        };
        let topics = cx.plan.queue_topics();
        let route = cx.any_of(routes.values().filter(|it| topics.contains(&&it.name[..])))?;
        let request = match paused {
            Some(_) => change(self.group, route, cx),
            None => describe(self.group, cx),
        };
        Some((*coordinator, request))
    }

    fn on_no_response(&mut self, _: &mut Context) {
        self.coordinators.remove(self.group);
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::{GroupIdNotFound, NonEmptyGroup};
        let error = first_error(&response);
        let is_ok = error == ErrorCode::None;
        if cx.may_retry(error) {
            self.on_no_response(cx);
        }
        match response {
            Response::FindCoordinator(it) => self
                .coordinators
                .extend(cx.coordinator(&it)?.map(|it| (self.group, it))),
            Response::IncrementalAlterConfigs(_) => {
                cx.allows(error, &[])?;
                self.configured = QUEUE_GROUPS.len().min(self.configured + usize::from(is_ok));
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
                let is_reset = is_ok && matches!(response, Response::AlterShareGroupOffsets(_));
                cx.history
                    .queues
                    .ordered_resets
                    .retain(|it| !is_reset || *it != self.group);
            }
        }
        self.owes_reset = !cx.history.queues.ordered_resets.is_empty();
        Ok(error != ErrorCode::UnknownTopicOrPartition)
    }

    /// Hurries until the groups are set up, and while a reset is ordered.
    fn is_done(&self, _: Phase) -> bool {
        self.configured == QUEUE_GROUPS.len() && !self.owes_reset
    }
}
