//! The `Script` trait, which each kind of client implements, and the `Context` in which a script takes a step.

use seedlog_core::api::table::Api;
use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::ids::{ConnId, NodeId, PartitionId};
use seedlog_net::consumer::*;

use crate::choices::Choices;
use crate::cluster::history::tenancy::Peer;
use crate::cluster::history::{History, Phase};
use crate::cluster::report::findings::{Findings, Verdict, Violation};
use crate::cluster::scenario::plan::Plan;
use crate::kernel::clock::Clock;
use crate::kernel::trace::words;

/// A partition and its leader, from a Metadata response.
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
        topic_ref(&self.name)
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
        let topic = topic_fetch(self.by_id(), [(self.id.index as i32, offset)], max_bytes);
        FetchRequest {
            by_id: true,
            ..fetch_request(vec![topic], Isolation::ReadUncommitted, 0, max_bytes)
        }
    }

    pub fn list_offsets(&self, timestamp: i64, isolation: Isolation) -> Request {
        let partition = TopicPartition::new(&self.name, self.id.index as i32);
        list_offsets_request([&partition], timestamp, isolation, -1)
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

    /// Returns a request that reassigns the partition to `replicas`. `None` cancels a reassignment.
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

/// A broker, and the request to send to it.
pub type Outgoing = (NodeId, Request);

/// The state of a client's last request. Requests that are pipelined behind it share this state.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastRequest {
    /// The request's number within its client, from 1.
    pub number: u64,
    pub node: NodeId,
    /// The connection, or `None` if the broker has refused it.
    pub conn: Option<ConnId>,
    pub sent_us: u64,
    /// When the client's timeout ends.
    pub due_us: u64,
    pub is_open: bool,
    /// Whether the client's timeout is longer than a healthy broker takes.
    pub is_patient: bool,
    /// Whether the fault `hold-request` holds the request.
    pub is_held: bool,
}

impl LastRequest {
    pub fn begin(&mut self, node: NodeId, conn: Option<ConnId>, sent_us: u64) {
        (self.number, self.is_open, self.is_held) = (self.number + 1, true, false);
        (self.node, self.conn, self.sent_us) = (node, conn, sent_us);
    }
}

/// Clones a boxed script, so that a world can be copied with its clients.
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

/// The behaviour of one kind of client. `next_request` runs again only when no request is in flight.
pub trait Script: Boxed + Send {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing>;

    /// Checks the rules that no response triggers. Runs before each step.
    fn check(&mut self, _cx: &mut Context) -> Verdict {
        Ok(())
    }

    /// Returns the client's identity, if the security checker tracks its connections.
    fn peer(&self) -> Option<Peer> {
        None
    }

    /// Whether the client runs inside the broker that it talks to, with the broker's rights.
    fn is_broker(&self) -> bool {
        false
    }

    /// Whether the client begins before all nodes have joined the cluster.
    fn is_early(&self) -> bool {
        false
    }

    /// Returns a login request to send instead of the one from `next_request`, now that the connection is known.
    fn login_request(&mut self, _cx: &mut Context) -> Option<Request> {
        None
    }

    /// Returns the requests to pipeline behind the first, each with its delay in microseconds after the last.
    fn pipelined(&mut self, _cx: &mut Context) -> Vec<(u64, Request)> {
        Vec::new()
    }

    /// Returns the API version for the current requests, if it matters.
    fn version(&self) -> Option<i16> {
        None
    }

    /// Returns the timeout for the current requests.
    fn timeout_us(&self, cx: &mut Context) -> u64 {
        usual_timeout_us(cx)
    }

    /// Whether the client closes its connections before it sends the current request.
    fn takes_new_connection(&mut self) -> bool {
        false
    }

    /// Whether the fault `hold-request` may hold the current request.
    fn may_be_held(&self) -> bool {
        false
    }

    /// Handles a timeout or a closed connection: no more responses to the current requests will come.
    fn on_no_response(&mut self, _cx: &mut Context) {}

    /// Handles the response to a metadata refresh.
    fn on_metadata(&mut self, _response: &MetadataResponse) {}

    /// Whether the client uses only private topics, which the general producers and consumers leave alone.
    fn is_private(&self) -> bool {
        false
    }

    /// Returns the time of the next step, if the script sets its own pace. It then also decides when to fetch metadata.
    fn wakes_us(&self) -> Option<u64> {
        None
    }

    /// Whether the client has a job that goes on while all others are idle.
    fn works_while_idle(&self, _cx: &Context) -> bool {
        false
    }

    /// Whether the protocol requires that the next request to a broker never overtakes one that has timed out.
    fn keeps_order(&self) -> bool {
        false
    }

    /// Handles the response to the oldest request in flight. Returns false if the client should refresh its metadata.
    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation>;

    /// Ends the client's process, which restarts at `until_us`. Only consumers of a declared group get this fault.
    fn end_process(&mut self, _is_clean: bool, _until_us: u64) {}

    fn is_running(&self, _now_us: u64) -> bool {
        true
    }

    /// Whether the client has finished what this phase requires. During the faults, it then slows to the plan's pace.
    fn is_done(&self, _phase: Phase) -> bool {
        true
    }
}

pub fn usual_timeout_us(cx: &mut Context) -> u64 {
    match cx.history.phase {
        Phase::Chaos => cx.draw.pick(&[150_000, 400_000, 400_000, 2_000_000]),
        _ => 2_000_000,
    }
}

/// The part of the world that a client can use during one step.
pub struct Context<'a> {
    pub plan: &'a Plan,
    pub draw: Choices,
    pub history: &'a mut History,
    pub findings: &'a mut Findings,
    pub call: LastRequest,
    /// The API of the response that is being checked.
    pub api: &'static Api,
}

impl Context<'_> {
    pub fn any_node(&mut self) -> NodeId {
        let mut frozen = self.history.frozen;
        // A real client does not know which nodes are broken.
        if frozen != 0 && self.plan.stale_metadata > 0 && self.draw.chance(1, 3) {
            frozen = 0;
        }
        let sound = (0..self.plan.holders() as i32).filter(|it| frozen & 1 << it == 0);
        NodeId(self.any_of(sound).unwrap_or(0))
    }

    pub fn find_coordinator(&mut self, group: &str) -> Outgoing {
        let request = FindCoordinatorRequest {
            keys: vec![group.into()],
            ..Default::default()
        };
        (self.any_node(), Request::FindCoordinator(request))
    }

    pub fn find_transaction_coordinator(&mut self, id: &str) -> Outgoing {
        let request = FindCoordinatorRequest {
            key_type: 1,
            keys: vec![id.into()],
            ..Default::default()
        };
        (self.any_node(), Request::FindCoordinator(request))
    }

    pub fn producer_id_request(&mut self) -> Outgoing {
        (self.any_node(), Request::InitProducerId(Default::default()))
    }

    pub fn has_mixed_load(&self) -> bool {
        self.history.has_mixed_load(self.findings.now_us)
    }

    /// Returns the wall time of the clients' clocks.
    pub fn wall_ms(&self) -> i64 {
        Clock::default().wall_ms(self.findings.now_us)
    }

    pub fn fetch_metadata(&mut self) -> Outgoing {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        (self.any_node(), Request::Metadata(request))
    }

    /// Returns the partition of `__consumer_offsets` that holds this group.
    pub fn offsets_partition_of(&self, group: &str) -> PartitionId {
        self.history.metadata.offsets_partition_of(group)
    }

    /// Returns the partition of `__transaction_state` that holds this transactional id.
    pub fn coordinator_of(&self, id: &str) -> PartitionId {
        self.history.metadata.coordinator_of(id)
    }

    /// Whether transactional producers run in this phase.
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

    /// Picks a partition that this phase still waits for. During the faults, that is any partition.
    pub fn any_due<'r>(&mut self, routes: &'r Routes) -> Option<&'r Route> {
        let due: Vec<_> = routes
            .values()
            .filter(|it| !self.history.done.contains(&it.id))
            .collect();
        self.any_of(due.into_iter())
    }

    /// Whether this broker's responses must be up to date from now on, because it holds no lease as a former leader.
    pub fn must_be_current(&self, id: PartitionId, node: NodeId) -> bool {
        !self
            .history
            .metadata
            .may_be_deposed(id, node, self.findings.now_us)
    }

    /// Whether the broker of the last request has led this partition in one epoch since that request was sent.
    pub fn has_led(&self, id: PartitionId) -> bool {
        self.history
            .metadata
            .has_led(id, self.call.node, self.call.sent_us)
    }
}

pub fn unexpected_response(response: &Response) -> Violation {
    (
        "implausible",
        format!("nobody asked for \"{}\"", words::told(response)),
    )
}
