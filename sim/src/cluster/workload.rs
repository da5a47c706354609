//! The topics, clients and consumer groups of a run.

/// A standard topic of three replicas, from which nothing is deleted.
pub const PLAIN: &str = "plain";
/// The standard topic whose log start is moved.
pub const TRIMMED: &str = "trimmed";
/// The standard topic that is compacted.
pub const KEYED: &str = "keyed";

/// The topic in which unclean elections are forced.
pub const UNCLEAN: &str = "topic-400";
/// The config in which the admin numbers its changes. It counts from so much that no record expires.
pub const TAG: &str = RETENTION_MS;
pub const FIRST_TAG: u64 = 1_000_000_000;
pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
/// Partitions of `__consumer_offsets`.
pub const OFFSETS_PARTITIONS: u32 = 2;
/// The session timeout of the groups that a scenario declares.
pub const SESSION_MS: u64 = 10_000;
/// Their heartbeat interval.
pub const HEARTBEAT_MS: u64 = 1_000;

/// A topic that a scenario declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPlan {
    pub name: String,
    pub partitions: u32,
    pub replicas: u16,
    pub configs: Vec<(String, String)>,
}

impl TopicPlan {
    /// The value of a numeric config, if the scenario sets it.
    pub fn number(&self, config: &str) -> Option<u64> {
        let found = self.configs.iter().find(|it| it.0 == config)?;
        found.1.parse().ok()
    }

    pub fn has_retention(&self) -> bool {
        self.number(RETENTION_MS)
            .or(self.number(RETENTION_BYTES))
            .is_some()
    }
}

/// A consumer group that a scenario declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPlan {
    pub name: String,
    pub topic: String,
    pub members: usize,
    /// When its members first join.
    pub start_ms: u64,
}

/// What clients do in a run. Without declared topics they use the standard ones, and create and delete others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    pub topics: Vec<TopicPlan>,
    /// Idempotent producers.
    pub producers: u64,
    /// Consumers outside any group.
    pub consumers: u64,
    pub groups: Vec<GroupPlan>,
}

impl Default for Workload {
    fn default() -> Workload {
        Workload {
            topics: Vec::new(),
            producers: 2,
            consumers: 2,
            groups: Vec::new(),
        }
    }
}

impl Workload {
    pub fn is_standard(&self) -> bool {
        self.topics.is_empty()
    }

    /// The topics that last through the whole run.
    pub fn topic_names(&self) -> Vec<&str> {
        match self.is_standard() {
            true => vec![PLAIN, TRIMMED, KEYED],
            false => self.topics.iter().map(|it| &it.name[..]).collect(),
        }
    }

    /// The topic that is meant where a fault names none.
    pub fn first_topic(&self) -> &str {
        self.topics.first().map_or(PLAIN, |it| &it.name)
    }

    /// Its log start moves, by DeleteRecords or by retention.
    pub fn is_trimmed(&self, topic: &str) -> bool {
        let mut declared = self.topics.iter();
        (self.is_standard() && topic == TRIMMED)
            || declared.any(|it| it.name == topic && it.has_retention())
    }

    pub fn is_compacted(&self, topic: &str) -> bool {
        let declared = self.topics.iter().filter(|it| it.name == topic);
        let mut configs = declared.flat_map(|it| &it.configs);
        (self.is_standard() && topic == KEYED)
            || configs.any(|(key, value)| key == "cleanup.policy" && value == "compact")
    }
}
