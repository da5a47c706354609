//! A finding: one mistake, with its evidence and its remedy.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use seedlog_net::consumer::TopicPartition;
use serde::{Serialize, Serializer};

use crate::history::{Origin, Strike};
use crate::kind::Kind;

/// The most ranges of offsets that a finding lists.
const SPANS_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Error,
    Warning,
    /// A story has allowed its kind.
    Allowed,
}

impl Level {
    pub fn name(self) -> &'static str {
        match self {
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Allowed => "allowed",
        }
    }
}

/// A time since the first request. It is written in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seconds(pub Duration);

impl Serialize for Seconds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.0.as_millis() as f64 / 1e3)
    }
}

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} s", self.0.as_secs(), self.0.subsec_millis())
    }
}

/// Consecutive offsets of a partition. Both ends belong to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    pub topic: String,
    pub partition: i32,
    pub first: i64,
    pub last: i64,
}

/// The fault before a finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cause {
    pub at: Seconds,
    pub text: String,
}

impl From<&Strike> for Cause {
    fn from(strike: &Strike) -> Cause {
        Cause {
            at: Seconds(strike.at),
            text: strike.text.clone(),
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    #[serde(serialize_with = "kind_name")]
    pub kind: Kind,
    pub level: Level,
    pub summary: String,
    pub evidence: String,
    pub client: Option<String>,
    pub offsets: Vec<Span>,
    /// Whether further offsets are left out.
    pub has_more_offsets: bool,
    pub at: Option<Seconds>,
    pub fault: Option<Cause>,
    pub remedy: &'static str,
}

fn kind_name<S: Serializer>(kind: &Kind, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(kind.name())
}

/// Says "1 record" or "2 records", with a verb that fits: `records(n, ["is", "are"])`.
pub fn records(count: u64, [one, many]: [&str; 2]) -> String {
    match count {
        1 => format!("1 record {one}"),
        _ => format!("{count} records {many}"),
    }
}

impl Finding {
    pub fn new(kind: Kind, summary: String, remedy: &'static str) -> Finding {
        Finding {
            kind,
            level: if kind.is_error() {
                Level::Error
            } else {
                Level::Warning
            },
            summary,
            evidence: String::new(),
            client: None,
            offsets: Vec::new(),
            has_more_offsets: false,
            at: None,
            fault: None,
            remedy,
        }
    }

    /// Takes the client and the time from a request.
    pub fn of(mut self, origin: &Origin) -> Finding {
        self.client = Some(origin.client.to_string());
        self.at = Some(Seconds(origin.at));
        self
    }

    /// Adds offsets. Those of one partition must come in ascending order.
    pub fn add_offsets(&mut self, partition: &TopicPartition, offsets: Range<i64>) {
        let is_full = self.offsets.len() == SPANS_MAX;
        match self.offsets.last_mut() {
            _ if offsets.is_empty() => {}
            Some(it)
                if (&it.topic, it.partition, it.last + 1)
                    == (&partition.topic, partition.index, offsets.start) =>
            {
                it.last = offsets.end - 1
            }
            _ if is_full => self.has_more_offsets = true,
            _ => self.offsets.push(Span {
                topic: partition.topic.clone(),
                partition: partition.index,
                first: offsets.start,
                last: offsets.end - 1,
            }),
        }
    }
}

#[derive(Debug, Default)]
pub struct Findings {
    pub found: Vec<Finding>,
    /// What could not be checked, and why.
    pub unchecked: Vec<String>,
}
