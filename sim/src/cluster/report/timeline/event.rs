//! The events of a timeline.

use std::collections::BTreeMap;

use seedlog_core::api::Request;
use seedlog_core::ids::{CallId, ConnId, PartitionId, Uuid};
use seedlog_core::image::Image;
use seedlog_core::metadata::METADATA;

use crate::cluster::check::commits::ReplicaOffsets;
use crate::cluster::report::facts::Fact;
use crate::cluster::world::node::ShardAddress;

/// The name of the metadata log in a timeline and a trace.
pub const METADATA_NAME: &str = "meta/0";

/// The actor of an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// The simulator, or the cluster as a whole.
    #[default]
    World,
    Node(usize),
    Client(usize),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A change of phase, of the metadata, or of a node's own state.
    #[default]
    State,
    Fault,
    Start,
    Death,
    /// A client's request, or the response to it.
    Call,
    /// A message between brokers, other than a heartbeat.
    Replication,
    Heartbeat,
}

/// The receiver of a message, and the time of arrival.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub lane: Lane,
    /// The time of arrival, or `None` if the network has lost the message.
    pub at_us: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Event {
    pub at_us: u64,
    pub lane: Lane,
    pub kind: Kind,
    /// A phrase whose subject is the lane's name.
    pub text: String,
    /// The partitions and groups that the event concerns. An event without any concerns all of them.
    pub subjects: Vec<String>,
    /// Whether the event is routine work, which the column view omits.
    pub is_routine: bool,
    /// A failure shows the last checkpoints of its partition, although they are routine.
    pub is_checkpoint: bool,
    pub to: Option<Arrival>,
    /// The end time of a fault.
    pub until_us: Option<u64>,
    /// The new state of this node's replica of the first subject.
    pub replica: Option<ReplicaOffsets>,
    pub facts: Vec<Fact>,
}

impl Event {
    pub fn concerns(&self, subject: &str) -> bool {
        self.subjects.iter().any(|it| it == subject)
    }
}

/// The events so far, and the last observed state, from which the next changes are detected.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    pub events: Vec<Event>,
    pub(super) image: Image,
    pub(super) replicas: BTreeMap<(usize, PartitionId), ReplicaOffsets>,
    /// The used bytes of each shard's journal.
    pub(super) journals: BTreeMap<ShardAddress, u64>,
    /// Each node's last epoch and vote.
    pub(super) votes: BTreeMap<usize, (i32, i32)>,
    /// The requests in flight, each with the node that it was sent to.
    pub(super) calls: BTreeMap<(ConnId, CallId), (usize, Request)>,
}

/// Formats a partition as `topic/index`. `names` has every topic that has ever existed.
pub fn name_of(id: PartitionId, names: &BTreeMap<Uuid, String>) -> String {
    match names.get(&id.topic) {
        _ if id == METADATA => METADATA_NAME.into(),
        Some(name) => format!("{name}/{}", id.index),
        None => format!("{:?}/{}", id.topic, id.index),
    }
}

/// Formats a simulated time in seconds, such as `2.031457`.
pub fn seconds(us: u64) -> String {
    format!("{}.{:06}", us / 1_000_000, us % 1_000_000)
}
