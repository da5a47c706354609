//! The events of a timeline.

use std::collections::BTreeMap;

use seedlog_core::api::Request;
use seedlog_core::ids::{CallId, ConnId, PartitionId, Uuid};
use seedlog_core::image::Image;
use seedlog_core::metadata::METADATA;

use crate::cluster::check::commits::Marks;
use crate::cluster::report::facts::Fact;

/// What a timeline and a trace call the metadata log.
pub const METADATA_NAME: &str = "meta/0";

/// Who acts.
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

/// The far end of a message.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub lane: Lane,
    /// `None` if the network has lost the message.
    pub at_us: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Event {
    pub at_us: u64,
    pub lane: Lane,
    pub kind: Kind,
    /// A phrase whose subject is the lane's name.
    pub text: String,
    /// The partitions and groups that it concerns. An event without any concerns all of them.
    pub subjects: Vec<String>,
    /// It is work as usual, which a short account leaves out.
    pub is_routine: bool,
    pub to: Option<Arrival>,
    /// When a fault ends.
    pub until_us: Option<u64>,
    /// The new state of this node's replica of the first subject.
    pub replica: Option<Marks>,
    pub facts: Vec<Fact>,
}

impl Event {
    pub fn concerns(&self, subject: &str) -> bool {
        self.subjects.iter().any(|it| it == subject)
    }
}

/// The events so far, and what the observer needs to tell the next change.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    pub events: Vec<Event>,
    pub(super) image: Image,
    pub(super) replicas: BTreeMap<(usize, PartitionId), Marks>,
    /// Each node's last epoch and vote.
    pub(super) votes: BTreeMap<usize, (i32, i32)>,
    /// Requests without a response so far, each with the node that it went to.
    pub(super) calls: BTreeMap<(ConnId, CallId), (usize, Request)>,
}

/// A partition as `topic/index`, given the name of every topic that there has been.
pub fn name_of(id: PartitionId, names: &BTreeMap<Uuid, String>) -> String {
    match names.get(&id.topic) {
        _ if id == METADATA => METADATA_NAME.into(),
        Some(name) => format!("{name}/{}", id.index),
        None => format!("{:?}/{}", id.topic, id.index),
    }
}

/// A time of a run in seconds, such as `2.031457`.
pub fn seconds(us: u64) -> String {
    format!("{}.{:06}", us / 1_000_000, us % 1_000_000)
}
