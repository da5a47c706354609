//! The topics, clients and consumer groups of a run.

use seedlog_core::image::DEAD_LETTERS_TOPIC;

use crate::kernel::MIRROR_PREFIX;

/// A standard topic of three replicas, from which nothing is deleted.
pub const PLAIN: &str = "plain";
/// The standard topic whose log start is moved.
pub const TRIMMED: &str = "trimmed";
/// The standard topic that is compacted.
pub const KEYED: &str = "keyed";

/// The topic in which unclean elections are forced.
pub const UNCLEAN: &str = "topic-400";
/// The compacted topic with tombstones.
pub const TABLE: &str = "topic-table";
/// The topic that has both compaction and retention.
pub const WINDOWED: &str = "topic-windowed";
/// The topic whose records all have timestamps from 1970.
pub const IMPORTED: &str = "topic-imported";
/// The topics of the mixed clients: one with retention, and one whose batches the broker may restamp and recompress.
pub const EXPIRING: &str = "expiring";
pub const STAMPED: &str = "stamped";
/// The topic that has `wide_partitions`.
pub const WIDE: &str = "wide";
pub const CLEANUP_POLICY: &str = "cleanup.policy";
pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// The special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// An offset that no log reaches.
pub const FAR_OFFSET: i64 = 1 << 40;
/// The config in which the admin numbers its changes. The numbers start at `FIRST_TAG`, so that no record expires.
pub const TAG: &str = RETENTION_MS;
pub const FIRST_TAG: u64 = 1_000_000_000;
pub const RETENTION_MS: &str = "retention.ms";
pub const RETENTION_BYTES: &str = "retention.bytes";
pub const REMOTE_STORAGE: &str = "remote.storage.enable";
pub const COPY_DISABLE: &str = "remote.log.copy.disable";
pub const LOCAL_RETENTION_MS: &str = "local.retention.ms";
pub const LOCAL_RETENTION_BYTES: &str = "local.retention.bytes";
pub const BROKER_SESSION_MS: &str = "broker.session.timeout.ms";
/// The number of partitions of `__consumer_offsets`.
pub const OFFSETS_PARTITIONS: u32 = 2;
/// The groups without members that commit offsets of the standard topics.
pub const COMMITTER_GROUPS: [&str; 2] = ["a", "b"];
/// The session timeout of the groups that a scenario declares.
pub const SESSION_MS: u64 = 10_000;
/// The heartbeat interval of the groups that a scenario declares.
pub const HEARTBEAT_MS: u64 = 1_000;

/// The number of partitions of `__transaction_state`.
pub const TRANSACTION_PARTITIONS: u32 = 2;
/// The groups of the transactional clients: the writers', and the copiers' in the consumer and the classic protocol.
pub const TRANSACTION_GROUPS: [&str; 3] = ["writers", "copiers", "classic-copiers"];
/// The session timeout of the copiers and the members, unless a scenario declares groups.
pub const SHORT_SESSION_MS: u64 = 1_000;

/// The share groups. Only the second has `read_committed`.
pub const QUEUE_GROUPS: [&str; 2] = ["workers", COMMITTED_QUEUE];
pub const COMMITTED_QUEUE: &str = "committed-workers";
/// The dead letter topic that both groups may name.
pub const DEAD_LETTERS: &str = "dlq.jobs";
/// The beginnings of the member ids of proxies, and of the writers of dead letters.
pub const PROXY_PREFIX: &str = "proxy";
pub const WRITER_PREFIX: &str = "writer";
/// The duration of `by_duration`.
pub const START_DURATION_MS: i64 = 1_000;

/// A key of a `with` line, its field, and the lowest and the highest value.
pub type Setting<'a> = (&'static str, &'a mut u64, u64, u64);

/// The settings of the line `with http`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpPlan {
    /// The number of clients. Each has its own identity.
    pub clients: u64,
    /// The most requests that the producer has open at the brokers.
    pub connections: u64,
    /// The time after which a request's remaining records fail.
    pub timeout_ms: u64,
    /// The mean time between restarts of the producer; 0 for none.
    pub restart_ms: u64,
}

impl HttpPlan {
    pub const DEFAULT: HttpPlan = HttpPlan {
        clients: 3,
        connections: 8,
        timeout_ms: 1_000,
        restart_ms: 3_000,
    };

    pub fn settings(&mut self) -> [Setting<'_>; 4] {
        [
            ("clients", &mut self.clients, 1, 8),
            ("connections", &mut self.connections, 1, 8),
            ("timeout_ms", &mut self.timeout_ms, 400, 30_000),
            ("restart_ms", &mut self.restart_ms, 0, 60_000),
        ]
    }
}

/// The settings of the line `with queues`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuesPlan {
    /// The number of workers in each share group.
    pub workers: u64,
    /// The groups' `share.partition.max.record.locks`, `share.record.lock.duration.ms` and `share.delivery.count.limit`.
    pub locks: u64,
    pub lock_ms: u64,
    pub deliveries: u64,
    /// If 0, workers accept every record.
    pub misbehaves: u64,
    /// If 1, an operator resets and deletes queues at random times.
    pub resets: u64,
    /// If 1, that operator keeps changing the three configs above, and the backoff.
    pub reconfigures: u64,
    /// `share.auto.offset.reset`: 0 is `earliest`, 1 `latest`, and 2 `by_duration`.
    pub starts: u64,
    /// `share.retry.backoff.ms`. It grows to three times this.
    pub backoff_ms: u64,
    /// The groups' dead letters: 0 is none, 1 a named topic with copies, and 2 the default topic. Two writers write them.
    pub dead_letters: u64,
    /// If 1, the operator sets neither `earliest` nor `read_committed`, because those are the defaults.
    pub defaults: u64,
    /// If 1, the last of three or more workers is a proxy, as the HTTP API is.
    pub proxies: u64,
}

impl QueuesPlan {
    pub const DEFAULT: QueuesPlan = QueuesPlan {
        workers: 3,
        locks: 200,
        lock_ms: 1_000,
        deliveries: 5,
        misbehaves: 1,
        resets: 0,
        reconfigures: 0,
        starts: 0,
        backoff_ms: 0,
        dead_letters: 0,
        defaults: 0,
        proxies: 0,
    };

    pub fn settings(&mut self) -> [Setting<'_>; 12] {
        [
            ("workers", &mut self.workers, 1, 6),
            ("locks", &mut self.locks, 5, 10_000),
            ("lock_ms", &mut self.lock_ms, 1_000, 30_000),
            ("deliveries", &mut self.deliveries, 1, 25),
            ("misbehaves", &mut self.misbehaves, 0, 1),
            ("resets", &mut self.resets, 0, 1),
            ("reconfigures", &mut self.reconfigures, 0, 1),
            ("starts", &mut self.starts, 0, 2),
            ("backoff_ms", &mut self.backoff_ms, 0, 2_000),
            ("dead_letters", &mut self.dead_letters, 0, 2),
            ("defaults", &mut self.defaults, 0, 1),
            ("proxies", &mut self.proxies, 0, 1),
        ]
    }
}

/// The standard topics that a mirror may copy, by the bits of [`MirrorPlan::topics`].
pub const MIRRORED: [&str; 7] = [PLAIN, TRIMMED, KEYED, STAMPED, EXPIRING, TABLE, UNCLEAN];
/// The number of mirrors. Each copies all the topics.
pub const MIRRORS: u64 = 2;
/// The key of the records that a producer tries to write to a copy.
pub const FOREIGN_KEY: &str = "foreign";

/// The offsets that a forced promotion may skip. The gap must not fit into 32 bits.
pub const SKIPPED: i64 = 1 << 33;

pub fn holds_letters(topic: &str) -> bool {
    [DEAD_LETTERS, DEAD_LETTERS_TOPIC].contains(&topic)
}

/// Returns the source of a copy.
pub fn source_of(topic: &str) -> Option<&str> {
    topic.strip_prefix(MIRROR_PREFIX)
}

/// The settings of the line `with mirror`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPlan {
    /// A bit for each topic to copy: of the declared topics, or else of [`MIRRORED`].
    pub topics: u64,
    pub partition_bytes: u64,
    /// The time from which the operator promotes one copy, or 0 for never.
    pub promote_ms: u64,
}

impl MirrorPlan {
    pub const DEFAULT: MirrorPlan = MirrorPlan {
        topics: 7,
        partition_bytes: 8_000,
        promote_ms: 0,
    };

    pub fn settings(&mut self) -> [Setting<'_>; 3] {
        [
            ("topics", &mut self.topics, 1, 127),
            ("partition_bytes", &mut self.partition_bytes, 100, 1 << 20),
            ("promote_ms", &mut self.promote_ms, 0, 600_000),
        ]
    }
}

/// The settings of the line `with tiering`. See `RemoteConfig`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringPlan {
    pub object_bytes: u64,
    pub chunk_bytes: u64,
    pub page_entries: u64,
    pub cache_kib: u64,
    pub upload_ms: u64,
}

impl TieringPlan {
    pub const DEFAULT: TieringPlan = TieringPlan {
        object_bytes: 4_000,
        chunk_bytes: 1_000,
        page_entries: 3,
        cache_kib: 1_024,
        upload_ms: 1_000,
    };

    pub fn settings(&mut self) -> [Setting<'_>; 5] {
        [
            ("object_bytes", &mut self.object_bytes, 500, 1 << 20),
            ("chunk_bytes", &mut self.chunk_bytes, 100, 1 << 20),
            ("page_entries", &mut self.page_entries, 2, 256),
            ("cache_kib", &mut self.cache_kib, 64, 65_536),
            ("upload_ms", &mut self.upload_ms, 100, 5_000),
        ]
    }
}

/// The settings of the line `with transactions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionsPlan {
    pub writers: u64,
    /// The numbers of copiers in a group of the consumer protocol, and in a group of the classic protocol.
    pub copiers: u64,
    pub classic_copiers: u64,
    pub readers: u64,
    /// The lowest producer epoch that no client gets.
    pub epoch_max: u64,
    pub id_expiration_ms: u64,
}

impl TransactionsPlan {
    pub const DEFAULT: TransactionsPlan = TransactionsPlan {
        writers: 5,
        copiers: 2,
        classic_copiers: 0,
        readers: 2,
        epoch_max: i16::MAX as u64,
        id_expiration_ms: 604_800_000,
    };

    /// Returns the transactional id of the `nth` writer. The last two of every five writers share an id.
    pub fn writer_id(nth: u64) -> String {
        format!("writer-{}", nth - u64::from(nth % 5 == 4))
    }

    pub fn copier_id(nth: u64) -> String {
        format!("copier-{nth}")
    }

    pub fn settings(&mut self) -> [Setting<'_>; 6] {
        let most = TransactionsPlan::DEFAULT;
        [
            ("writers", &mut self.writers, 1, 10),
            ("copiers", &mut self.copiers, 0, 4),
            ("classic_copiers", &mut self.classic_copiers, 0, 4),
            ("readers", &mut self.readers, 1, 4),
            ("epoch_max", &mut self.epoch_max, 2, most.epoch_max),
            (
                "id_expiration_ms",
                &mut self.id_expiration_ms,
                1_000,
                most.id_expiration_ms,
            ),
        ]
    }
}

/// A topic that a scenario declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPlan {
    pub name: String,
    pub partitions: u32,
    pub replicas: u16,
    pub configs: Vec<(String, String)>,
}

impl TopicPlan {
    pub fn new(name: &str, partitions: u32, replicas: u64, configs: &[(&str, &str)]) -> TopicPlan {
        let configs = configs
            .iter()
            .map(|&(key, value)| (key.into(), value.into()))
            .collect();
        TopicPlan {
            name: name.into(),
            partitions,
            replicas: replicas as u16,
            configs,
        }
    }

    /// Returns the value of a numeric config, if the scenario sets it.
    pub fn number(&self, config: &str) -> Option<u64> {
        let (_, value) = self.configs.iter().find(|(key, _)| key == config)?;
        value.parse().ok()
    }

    pub fn has_retention(&self) -> bool {
        self.number(RETENTION_MS).is_some() || self.number(RETENTION_BYTES).is_some()
    }
}

/// A consumer group that a scenario declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPlan {
    pub name: String,
    pub topic: String,
    pub members: usize,
    /// The time at which the members first join, in milliseconds.
    pub start_ms: u64,
}

/// The key of a FindCoordinator request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoordinatorKey {
    Group(String),
    TransactionalId(String),
}

impl CoordinatorKey {
    pub fn name(&self) -> &str {
        let (CoordinatorKey::Group(name) | CoordinatorKey::TransactionalId(name)) = self;
        name
    }
}

/// The clients and topics of a run. Without declared topics, clients use the standard ones and create and delete more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    pub topics: Vec<TopicPlan>,
    /// The number of idempotent producers.
    pub producers: u64,
    /// The number of consumers outside any group.
    pub consumers: u64,
    pub groups: Vec<GroupPlan>,
    pub transactions: Option<TransactionsPlan>,
    pub http: Option<HttpPlan>,
    pub queues: Option<QueuesPlan>,
    pub tiering: Option<TieringPlan>,
    pub mirror: Option<MirrorPlan>,
}

impl Default for Workload {
    fn default() -> Workload {
        Workload {
            topics: Vec::new(),
            producers: 2,
            consumers: 2,
            groups: Vec::new(),
            transactions: None,
            http: None,
            queues: None,
            tiering: None,
            mirror: None,
        }
    }
}

impl Workload {
    pub fn is_standard(&self) -> bool {
        self.topics.is_empty()
    }

    /// Returns the topics that last through the whole run.
    pub fn topic_names(&self) -> Vec<&str> {
        if self.is_standard() {
            vec![PLAIN, TRIMMED, KEYED]
        } else {
            self.topics.iter().map(|it| &it.name[..]).collect()
        }
    }

    /// Returns the groups and transactional ids that a fault can name.
    pub fn coordinator_keys(&self) -> Vec<CoordinatorKey> {
        let group = |name: &str| CoordinatorKey::Group(name.into());
        let mut keys = Vec::from_iter(self.groups.iter().map(|it| group(&it.name)));
        if self.is_standard() {
            keys.extend(COMMITTER_GROUPS.map(group));
        }
        if let Some(it) = self.transactions {
            let sizes = [it.writers, it.copiers, it.classic_copiers];
            let groups = TRANSACTION_GROUPS.into_iter().zip(sizes);
            let used = groups.filter(|(_, size)| *size > 0);
            keys.extend(used.map(|(name, _)| group(name)));
            let writers = (0..it.writers).map(TransactionsPlan::writer_id);
            let copiers = (0..it.copiers + it.classic_copiers).map(TransactionsPlan::copier_id);
            keys.extend(writers.chain(copiers).map(CoordinatorKey::TransactionalId));
        }
        keys.extend(self.queues.iter().flat_map(|_| QUEUE_GROUPS.map(group)));
        keys.dedup();
        keys
    }

    /// Returns the default topic for lines that name none.
    pub fn first_topic(&self) -> &str {
        self.topics.first().map_or(PLAIN, |it| &it.name)
    }

    /// Whether DeleteRecords or retention moves this topic's log start.
    pub fn is_trimmed(&self, topic: &str) -> bool {
        let mut declared = self.topics.iter();
        (self.is_standard() && [TRIMMED, EXPIRING].contains(&topic))
            || declared.any(|it| it.name == topic && it.has_retention())
    }

    pub fn is_compacted(&self, topic: &str) -> bool {
        let declared = self.topics.iter().filter(|it| it.name == topic);
        let mut configs = declared.flat_map(|it| &it.configs);
        (self.is_standard() && topic == KEYED)
            || configs.any(|(key, value)| key == "cleanup.policy" && value == "compact")
    }
}
