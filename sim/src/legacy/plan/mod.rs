//! A plan: the shape of a world, its faults and what is expected of its run, as data. A seed has one, a
//! scenario file states one.
//!
//! Everything that can differ between two runs of one build stands in the plan, or is drawn from its seed
//! under a stable key (`draws.rs`). So a plan can be cut down, line by line, and what is left goes as before.

mod expect;
mod shape;
mod text;

use std::collections::BTreeSet;

pub use crate::cluster::scenario::line::TextError;
use crate::disk::faults::kinds;
pub use crate::disk::faults::{Ending, FaultKind};
pub use crate::kernel::clock::Clock;
pub use expect::{Expectation, Verdict, unmet};
pub use text::VERSION;

pub use crate::choices::Choices;

pub(crate) const HOUR_US: u64 = 3_600_000_000;
/// Kafka's `producer.id.expiration.ms`.
pub(crate) const PRODUCER_HOURS: u64 = 24;
/// A broker may have believed a wall clock that was off by less than this, in all (`world/clock.rs`).
pub(crate) const MISLED_HOURS: u64 = 3;

/// One fault of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// When, in microseconds of simulated time.
    pub at_us: u64,
    /// What.
    pub kind: FaultKind,
    /// A number the kind uses as it needs: which client, how long, which byte.
    pub value: u64,
}

/// One topic that all clients share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its partitions, at least one.
    pub partitions: u32,
    /// Its configs, as CreateTopics is given them.
    pub configs: Vec<(String, String)>,
}

impl Topic {
    /// The number that a config is set to.
    pub fn config(&self, name: &str) -> Option<i64> {
        let found = self.configs.iter().find(|(key, _)| key == name);
        found.and_then(|(_, value)| value.parse().ok())
    }

    /// The broker, not the producer, stamps its records.
    pub fn is_stamped(&self) -> bool {
        let by_broker = |(name, value): &(String, String)| {
            name == "message.timestamp.type" && value == "LogAppendTime"
        };
        self.configs.iter().any(by_broker)
    }

    /// Records may be dropped by retention.
    pub fn has_retention(&self) -> bool {
        ["retention.ms", "retention.bytes"]
            .iter()
            .any(|name| self.config(name).is_some_and(|limit| limit >= 0))
    }

    /// Where retention goes by time alone: no record goes that is younger than this, ms.
    pub fn kept_ms(&self) -> Option<Kept> {
        let by_size = self.config("retention.bytes").is_some();
        let (ms, segment_ms) = (self.config("retention.ms")?, self.config("segment.ms")?);
        (!by_size).then_some(Kept {
            ms,
            old_ms: ms - segment_ms,
        })
    }
}

/// How young a record must be to be kept, ms: one whose timestamp is as old as itself, and one that says it is
/// older. That one's age may count from when its segment was begun, up to `segment.ms` before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are what the lines above say")]
pub struct Kept {
    pub ms: i64,
    pub old_ms: i64,
}

/// The plan of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed of everything that is drawn while the plan runs.
    pub seed: u64,
    /// The id of the broker.
    pub node: i32,
    /// The clocks of its machine.
    pub clock: Clock,
    /// Shards of the broker, at first.
    pub shards: u16,
    /// The topics that clients share.
    pub topics: Vec<Topic>,
    /// Clients: the first half produce, the others consume. An admin client comes on top.
    pub clients: usize,
    /// Operations per client.
    pub operations: u64,
    /// When they are done the broker stands idle until so many hours after the start; then they do half as many
    /// again. With 0 they do not come back.
    pub idle_hours: u64,
    /// What else this world has.
    pub features: BTreeSet<Feature>,
    /// Shards run as madsim tasks on madsim nodes.
    pub tasks: bool,
    /// Faults, by time.
    pub faults: Vec<Fault>,
    /// Damage after the end.
    pub ending: Option<(Ending, u64)>,
    /// What the run must come to, where a scenario says so.
    pub expect: Vec<Expectation>,
}

impl Plan {
    /// When clients come back, if they do, microseconds.
    pub fn resumes_us(&self) -> u64 {
        self.idle_hours * HOUR_US
    }
}

kinds! {
    /// What only some worlds have. A plan names each, so that one which is added here changes no older plan's run.
    Feature {
    /// Idempotent producers now and then have five batches under way to one partition.
    Bursts = "bursts";
    /// They send batches whose first record has a sequence that was acknowledged, and whose others are new.
    Overlaps = "overlaps";
    /// The admin client's first topics have the longest names that Kafka allows.
    LongNames = "long-names";
    /// The journals have a file system of their own: one of the two is full at a time.
    JournalDisk = "journal-disk";
    /// Two groups of three members each, and their operator. After the faults, drills: with a crash or a pause of the
    /// broker in some, unless the plan has no faults.
    Groups = "groups";
    /// A compacted topic with a writer and a reader.
    Compaction = "compaction";
    /// A consumer with a fetch session.
    Sessions = "sessions";
    /// Batches are written through to their segments, from a size on that many have.
    WriteThrough = "write-through";
    /// No effect. Stored plans name it.
    AimedCuts = "aimed-cuts";
    }
}
