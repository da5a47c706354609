//! The parsed lines of a story.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use seedlog_core::api::{ConfigChange, NewConfig};
use seedlog_net::consumer::TopicPartition;

use crate::kind::Kind;
use crate::refusals::Refusal;

/// The number of brokers. Their ids count from 0.
pub const BROKERS: usize = 3;

#[derive(Clone, Debug, PartialEq)]
pub enum Line {
    Duration(Duration),
    Topic(Topic),
    /// Sets configs of a group.
    Group(String, Vec<ConfigChange>),
    Feed(Feed),
    Expect(ExpectedCopy),
    Allow(Kind),
    Fault(Planned),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub name: String,
    /// -1 stands for the brokers' default.
    pub partitions: i32,
    pub replicas: Option<i16>,
    pub configs: Vec<NewConfig>,
}

impl Topic {
    /// A topic with the brokers' defaults.
    pub fn named(name: &str) -> Topic {
        Topic {
            name: name.into(),
            partitions: -1,
            replicas: None,
            configs: Vec::new(),
        }
    }
}

/// Records that the supervisor writes while the faults last.
#[derive(Clone, Debug, PartialEq)]
pub struct Feed {
    pub topic: String,
    /// Records per second.
    pub rate: u32,
    /// Without a file, the records are numbered.
    pub file: Option<PathBuf>,
}

/// The application must write a record to `output` for each record of `input`.
#[derive(Clone, Debug, PartialEq)]
pub struct ExpectedCopy {
    pub input: String,
    pub output: String,
    pub by: Field,
    pub is_once: bool,
}

/// The part of a record that it shares with its copy.
#[derive(Clone, Debug, PartialEq)]
pub enum Field {
    Key,
    Value,
    Header(String),
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Field::Key => f.write_str("key"),
            Field::Value => f.write_str("value"),
            Field::Header(name) => write!(f, "header {name}"),
        }
    }
}

/// A fault, and when it strikes.
#[derive(Clone, Debug, PartialEq)]
pub struct Planned {
    /// The line without its `at TIME`.
    pub text: String,
    /// The fault's word, such as `crash`.
    pub name: &'static str,
    pub at: Option<Duration>,
    pub on: Option<Cue>,
    pub fault: Fault,
    /// Without it, a fault lasts until all faults end.
    pub lasts: Option<Duration>,
}

/// The request that a fault waits for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cue {
    pub key: i16,
    /// It counts from 1.
    pub nth: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    Process(ProcessFault, Target),
    MoveLeader(PartitionRef),
    Evict(Members),
    Request(RequestFault),
}

impl Fault {
    /// Whether the fault takes a `for`.
    pub fn can_last(&self) -> bool {
        matches!(
            self,
            Fault::Process(..) | Fault::Request(RequestFault::Delay)
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ProcessFault {
    Crash,
    Stop,
    Pause,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    App,
    All,
    Node(usize),
    Controller,
    Leader(PartitionRef),
    Follower(TopicPartition),
}

/// A partition whose leader is meant.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionRef {
    Partition(TopicPartition),
    /// The partition of an internal topic that holds this group or transactional id.
    Coordinator(String),
    /// The partition that this number picks among those in use.
    Any(usize),
}

/// The member that `evict` strikes.
#[derive(Clone, Debug, PartialEq)]
pub enum Members {
    /// A group, and a member's position in the order of member ids.
    Of(String, usize),
    /// The member that this number picks among those of all groups.
    Any(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RequestFault {
    LoseRequest,
    LoseResponse,
    Delay,
    Error(Refusal),
}
