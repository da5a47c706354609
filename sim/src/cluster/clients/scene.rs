//! What a client works with, and what each kind of client does.

use seedlog_core::api::table::Api;
use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::ids::{ConnId, NodeId, PartitionId};

use crate::choices::Choices;
use crate::cluster::history::tenancy::Peer;
use crate::cluster::history::{History, Phase};
use crate::cluster::report::findings::{Findings, Verdict, Violation};
use crate::cluster::scenario::plan::Plan;
use crate::kernel::clock::Clock;
use crate::kernel::trace::words;

/// A partition with a leader, as Metadata has told it.
#[derive(Clone, Debug, Default)]
pub struct Route {
    pub id: PartitionId,
    pub name: String,
    pub leader: NodeId,
    pub epoch: i32,
    pub replicas: Vec<NodeId>,
}

impl Route {
    pub fn of(topic: &TopicMetadata, partition: &PartitionMetadata) -> Route {
        Route {
            id: PartitionId {
                topic: topic.id,
                index: partition.index as u32,
            },
            name: topic.name().into(),
            leader: partition.leader,
            epoch: partition.leader_epoch,
            replicas: partition.replicas.clone(),
        }
    }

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

    pub fn fetch(&self, offset: i64, max_bytes: i32) -> FetchRequest {
        let partition = PartitionFetch {
            index: self.id.index as i32,
            fetch_offset: offset,
            max_bytes,
            ..Default::default()
        };
        FetchRequest {
            min_bytes: 1,
            max_bytes,
            by_id: true,
            topics: vec![TopicFetch::new(self.by_id(), vec![partition])],
            ..Default::default()
        }
    }

    pub fn fetch_offset(&self, group: &str, require_stable: bool) -> Request {
        let topic = TopicIndexes {
            topic: self.by_name(),
            partitions: vec![self.id.index as i32],
        };
        let group = GroupOffsetQuery {
            group_id: group.into(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        Request::OffsetFetch(OffsetFetchRequest {
            groups: vec![group],
            require_stable,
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

/// A client's last call.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastCall {
    /// Counts from 1.
    pub number: u64,
    pub node: NodeId,
    /// `None` if the broker has refused to connect.
    pub conn: Option<ConnId>,
    pub sent_us: u64,
    pub is_open: bool,
    /// The client waits for longer than a healthy broker takes.
    pub is_patient: bool,
    /// A fault holds its request.
    pub is_held: bool,
}

impl LastCall {
    pub fn begin(&mut self, node: NodeId, conn: Option<ConnId>, sent_us: u64) {
        (self.number, self.is_open, self.is_held) = (self.number + 1, true, false);
        (self.node, self.conn, self.sent_us) = (node, conn, sent_us);
    }
}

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

/// A kind of client. It has one call open at a time.
pub trait Script: Boxed + Send {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call>;

    /// Runs before each step, for a rule that no response triggers.
    fn check(&mut self, _scene: &mut Scene) -> Verdict {
        Ok(())
    }

    /// Who it is, if the judge of security follows its connections.
    fn peer(&self) -> Option<Peer> {
        None
    }

    /// The step of a login that its last call must send instead, now that the connection is known.
    fn instead(&mut self, _scene: &mut Scene) -> Option<Request> {
        None
    }

    /// What follows its last call on the same connection, each so many microseconds after the one before.
    fn behind(&mut self, _scene: &mut Scene) -> Vec<(u64, Request)> {
        Vec::new()
    }

    /// The version of its last call's requests, if that matters.
    fn version(&self) -> Option<i16> {
        None
    }

    /// How long it waits for the responses to its last call.
    fn timeout_us(&self, scene: &mut Scene) -> u64 {
        usual_timeout_us(scene)
    }

    /// It closes its connections before its last call is sent.
    fn takes_new_connection(&mut self) -> bool {
        false
    }

    /// The fault `hold-request` may strike its last call.
    fn may_be_held(&self) -> bool {
        false
    }

    /// No more responses to its last call will come.
    fn missed(&mut self, _scene: &mut Scene) {}

    /// Its client has fetched metadata.
    fn learn(&mut self, _told: &MetadataResponse) {}

    /// It uses private topics, and no others.
    fn is_private(&self) -> bool {
        false
    }

    /// When it wants its next step, if it sets its own pace. It then also decides when to fetch metadata.
    fn wakes_us(&self) -> Option<u64> {
        None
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

pub fn usual_timeout_us(scene: &mut Scene) -> u64 {
    match scene.history.phase {
        Phase::Chaos => scene.draw.pick(&[150_000, 400_000, 400_000, 2_000_000]),
        _ => 2_000_000,
    }
}

/// The world of one step of a client.
pub struct Scene<'a> {
    pub plan: &'a Plan,
    pub draw: Choices,
    pub history: &'a mut History,
    pub findings: &'a mut Findings,
    pub call: LastCall,
    /// The API of the response that is being judged.
    pub api: &'static Api,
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

    pub fn find_transaction_coordinator(&mut self, id: &str) -> Call {
        let request = FindCoordinatorRequest {
            key_type: 1,
            keys: vec![id.into()],
            ..Default::default()
        };
        (self.any_node(), Request::FindCoordinator(request))
    }

    pub fn ask_for_producer_id(&mut self) -> Call {
        (self.any_node(), Request::InitProducerId(Default::default()))
    }

    pub fn has_mixed_load(&self) -> bool {
        self.history.has_mixed_load(self.findings.now_us)
    }

    /// The time by the clients' clocks.
    pub fn wall_ms(&self) -> i64 {
        Clock::default().wall_ms(self.findings.now_us)
    }

    pub fn fetch_metadata(&mut self) -> Call {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        (self.any_node(), Request::Metadata(request))
    }

    /// The partition that holds this group.
    pub fn home_of(&self, group: &str) -> PartitionId {
        self.history.metadata.home_of(group)
    }

    /// The partition that holds this transactional id.
    pub fn coordinator_of(&self, id: &str) -> PartitionId {
        self.history.metadata.coordinator_of(id)
    }

    /// Transactional producers work in this phase.
    pub fn runs_transactions(&self) -> bool {
        matches!(
            self.history.phase,
            Phase::Chaos | Phase::Minority | Phase::Writing
        )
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

    /// What this broker answers from now on must be up to date.
    pub fn must_be_current(&self, id: PartitionId, node: NodeId) -> bool {
        !self
            .history
            .metadata
            .may_be_deposed(id, node, self.findings.now_us)
    }

    /// The broker of the last call has led this partition in one epoch throughout that call.
    pub fn has_led(&self, id: PartitionId) -> bool {
        self.history
            .metadata
            .has_led(id, self.call.node, self.call.sent_us)
    }
}

pub fn unasked(response: &Response) -> Violation {
    (
        "implausible",
        format!("nobody asked for \"{}\"", words::told(response)),
    )
}
