//! The parsed lines of a story.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use seedlog_core::api::{ConfigChange, NewConfig};
use seedlog_net::consumer::TopicPartition;

use super::cue::Cue;
use crate::kind::Kind;
use crate::refusals::Refusal;

/// The number of brokers. Their ids count from 0.
pub const BROKERS: usize = 3;

#[derive(Clone, Debug, PartialEq)]
pub enum Line {
    Duration(Length),
    /// How many copies of the command run at once.
    Instances(usize),
    Topic(Topic),
    /// Sets configs of a group.
    Group(String, Vec<ConfigChange>),
    Feed(Feed),
    /// Says that `--query` must give this name a command.
    Query(String),
    Expect(Expectation),
    Allow(Kind),
    Fault(Planned),
}

/// When the faults end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Length {
    pub time: Duration,
    /// Whether they end sooner, once each dangerous moment has been tried.
    pub is_bound: bool,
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
    /// The number of keys that numbered records take in turn. Without it, each has its own.
    pub keys: Option<u64>,
    /// Whether each line of the file is a value, and not a record in JSON.
    pub is_lines: bool,
}

/// How the application's output must follow its input. Each of the two is a topic or a query.
#[derive(Clone, Debug, PartialEq)]
pub struct Expectation {
    pub relation: Relation,
    pub input: String,
    pub output: String,
    pub by: Field,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Relation {
    /// Each input has an output.
    Copy,
    /// Each input has exactly one output.
    CopyOnce,
    /// The first outputs of a key's inputs have the order of those inputs.
    Order,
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

#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    Process(ProcessFault, Target),
    MoveLeader(PartitionRef),
    Evict(Members),
    /// Another member joins this group, and leaves when the fault ends.
    Rebalance(GroupRef),
    /// No request like that of the cue reaches a broker until the fault ends.
    Hold,
    Request(RequestFault),
}

impl Fault {
    /// Whether the fault lasts until all faults end, unless it has a `for`.
    pub fn can_last(&self) -> bool {
        matches!(
            self,
            Fault::Process(..)
                | Fault::Rebalance(_)
                | Fault::Hold
                | Fault::Request(RequestFault::Delay)
        )
    }

    /// What the fault does to the application, if it strikes that.
    pub fn of_app(&self) -> Option<ProcessFault> {
        match self {
            Fault::Process(fault, Target::App(_)) => Some(*fault),
            _ => None,
        }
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
    /// An instance of the command. Without a number it is the sender of the fault's request, or else the first.
    App(Option<usize>),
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

#[derive(Clone, Debug, PartialEq)]
pub enum GroupRef {
    Named(String),
    /// The group that this number picks among those with members.
    Any(usize),
}

/// The members that `evict` strikes.
#[derive(Clone, Debug, PartialEq)]
pub enum Members {
    /// A group, and a member's position in the order of member ids.
    Of(String, usize),
    /// The member that this number picks among those of all groups.
    Any(usize),
    /// All members of one instance of the command.
    OfApp(Option<usize>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RequestFault {
    LoseRequest,
    LoseResponse,
    Delay,
    Error(Refusal),
}
