//! What a client works with, and what each kind of client does.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::partition_of;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::metadata::OFFSETS_TOPIC;

use crate::choices::Choices;
use crate::cluster::findings::{require, Findings, Verdict, Violation};
use crate::cluster::history::{History, Phase};
use crate::cluster::monitor::Monitor;
use crate::cluster::node::OFFSETS_PARTITIONS;
use crate::cluster::plan::Plan;

/// Two sessions on the slowest clock: a former controller grants leases while its own lasts.
pub const LEASE_US: u64 = 3_070_000;

/// What a broker says that does not lead a partition, or does not know it yet or any more.
pub const ELSEWHERE: &[ErrorCode] = &[
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
];

/// The same of a group.
pub const NO_COORDINATOR: &[ErrorCode] = &[
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::RequestTimedOut,
    ErrorCode::UnknownTopicOrPartition,
];

/// A partition with a leader, as Metadata has told it.
#[derive(Clone, Debug, Default)]
pub struct Route {
    pub id: PartitionId,
    pub name: String,
    pub leader: NodeId,
    pub epoch: i32,
}

impl Route {
    pub fn by_id(&self) -> TopicRef {
        TopicRef {
            id: self.id.topic,
            ..TopicRef::default()
        }
    }

    pub fn by_name(&self) -> TopicRef {
        TopicRef {
            name: self.name.clone(),
            ..TopicRef::default()
        }
    }

    pub fn produce(&self, batch: Bytes, timeout_ms: i32) -> Request {
        let partitions = vec![PartitionProduce {
            index: self.id.index as i32,
            records: Some(batch),
        }];
        let topics = vec![TopicProduce {
            topic: self.by_id(),
            partitions,
        }];
        Request::Produce(ProduceRequest {
            acks: -1,
            timeout_ms,
            by_id: true,
            topics,
            ..Default::default()
        })
    }

    pub fn delete_before(&self, offset: i64) -> Request {
        let partitions = vec![NewLogStart {
            index: self.id.index as i32,
            offset,
        }];
        let topics = vec![TopicLogStarts {
            topic: self.by_name(),
            partitions,
        }];
        Request::DeleteRecords(DeleteRecordsRequest {
            topics,
            timeout_ms: 1_000,
        })
    }

    /// Without `replicas` it is a cancel.
    pub fn reassign(&self, replicas: Option<Vec<NodeId>>, timeout_ms: i32) -> Request {
        let partitions = vec![PartitionTarget {
            index: self.id.index as i32,
            replicas,
        }];
        let topics = vec![TopicTargets {
            name: self.name.clone(),
            partitions,
        }];
        Request::AlterPartitionReassignments(AlterPartitionReassignmentsRequest {
            timeout_ms,
            topics,
            ..Default::default()
        })
    }
}

pub type Routes = BTreeMap<PartitionId, Route>;

/// A request, and whom it is for.
pub type Call = (NodeId, Request);

/// What lets a world be forked with its clients.
pub trait Boxed {
    fn boxed(&self) -> Box<dyn Script>;
}

impl<T: Script + Clone + 'static> Boxed for T {
    fn boxed(&self) -> Box<dyn Script> {
        Box::new(self.clone())
    }
}

impl Clone for Box<dyn Script> {
    fn clone(&self) -> Self {
        self.boxed()
    }
}

/// A kind of client. It has one connection at a time.
pub trait Script: Boxed + Send {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call>;

    /// What follows its last call on the same connection, each so many microseconds after the one before.
    fn behind(&mut self, _scene: &mut Scene) -> Vec<(u64, Request)> {
        Vec::new()
    }

    /// Its protocol counts on it that a call which it gave up is not overtaken by its next at the same broker.
    fn keeps_order(&self) -> bool {
        false
    }

    /// The answer to its next open call, if one comes. False if it is to look for leaders anew.
    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation>;

    /// Its process ends and starts anew at `until_us`. Only the consumers of a declared group are ever struck.
    fn end_process(&mut self, _is_clean: bool, _until_us: u64) {}

    fn is_running(&self, _now_us: u64) -> bool {
        true
    }

    /// It has been served as this phase demands.
    fn is_done(&self, _phase: Phase) -> bool {
        true
    }
}

/// The world of one step of a client.
pub struct Scene<'a> {
    pub plan: &'a Plan,
    pub draw: Choices,
    pub monitor: &'a Monitor,
    pub history: &'a mut History,
    pub findings: &'a mut Findings,
}

impl Scene<'_> {
    pub fn any_node(&mut self) -> NodeId {
        let frozen = self.history.frozen;
        let sound = (0..self.plan.holders() as i32).filter(|it| frozen & 1 << it == 0);
        NodeId(self.any_of(sound).unwrap_or(0))
    }

    pub fn find_coordinator(&mut self, group: &str) -> Call {
        let request = FindCoordinatorRequest {
            keys: vec![group.into()],
            ..Default::default()
        };
        (self.any_node(), Request::FindCoordinator(request))
    }

    /// The partition that holds this group.
    pub fn home_of(&self, group: &str) -> PartitionId {
        let topic = self
            .monitor
            .newest()
            .names()
            .get(OFFSETS_TOPIC)
            .copied()
            .unwrap_or_default();
        PartitionId {
            topic,
            index: partition_of(group, OFFSETS_PARTITIONS),
        }
    }

    pub fn any_of<T: Copy>(&mut self, all: impl Iterator<Item = T>) -> Option<T> {
        let all: Vec<T> = all.collect();
        (!all.is_empty()).then(|| self.draw.pick(&all))
    }

    /// A partition that this phase still waits for; in the chaos, any.
    pub fn any_due<'r>(&mut self, routes: &'r Routes) -> Option<&'r Route> {
        let due: Vec<_> = routes
            .values()
            .filter(|it| !self.history.done.contains(&it.id))
            .collect();
        self.any_of(due.into_iter())
    }

    /// What this broker answers must be up to date: it is the last leader, or the lease of any other is over.
    pub fn must_be_current(&self, id: PartitionId, node: NodeId) -> bool {
        let is_long_ago = self
            .monitor
            .commits
            .get(&id)
            .is_some_and(|it| it.elected_us + LEASE_US < self.findings.now_us);
        is_long_ago || self.is_last_leader(id, node)
    }

    /// No other broker has led in a later epoch.
    pub fn is_last_leader(&self, id: PartitionId, node: NodeId) -> bool {
        self.monitor.last_leader(id) == Some(node.0 as usize)
    }

    /// The error is one of these, or one that a disk accounts for.
    pub fn allows(&self, api: &str, error: ErrorCode, allowed: &[&[ErrorCode]]) -> Verdict {
        let is_of_disk =
            error == ErrorCode::KafkaStorageError && !self.history.bad_disks.is_empty();
        let is_allowed = error == ErrorCode::None || allowed.iter().any(|it| it.contains(&error));
        require!(
            is_allowed || is_of_disk,
            "implausible",
            "{api} is answered with {error:?}"
        );
        Ok(())
    }
}

pub fn unasked(response: &Response) -> Violation {
    ("implausible", format!("nobody asked for {response:?}"))
}
