//! The config that a driver gives a shard at boot.

use super::settings::Settings;
use crate::ids::{NodeId, ShardId, Uuid};
use crate::limits::Limits;
use crate::planted::Knobs;

/// What a shard is told at boot. The same on every shard of a broker but for `shard`.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// This broker.
    pub node: NodeId,
    /// The nodes that found its cluster, if all of them are new; else whom it asks first for the voters of the metadata
    /// quorum. In rising order. An empty list names only this node.
    pub voters: Vec<NodeId>,
    /// Where other nodes reach this one. Only drivers read it.
    pub peer_address: String,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// It may hold replicas of topics (`process.roles`).
    pub is_broker: bool,
    /// The cluster's id, from the data folder's stamp.
    pub cluster_id: Uuid,
    /// This data folder's id, from its stamp.
    pub directory_id: Uuid,
    /// This shard.
    pub shard: ShardId,
    /// Shards that are wanted. May be another number at each start.
    pub shards: u16,
    /// Shards that run for partitions: see [`crate::shard::shards_to_run`]. A driver boots `0..=running`: the last one
    /// is the metadata quorum's, and gets no client.
    pub running: u16,
    /// The address to tell clients, if not the one they connected to. A broker with peers needs one.
    pub advertised: Option<(String, u16)>,
    /// Topics spring into being when named (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// `num.partitions`.
    pub default_partitions: u32,
    /// What else an operator may set.
    pub settings: Settings,
    /// The data folder, as administrators are told of it.
    pub data_dir: String,
    /// What clients may make this shard hold: its part of the broker's bounds.
    pub limits: Limits,
    /// First size of the journal ring in bytes; a multiple of 4096.
    pub journal_initial_bytes: u64,
    /// Largest size of the journal ring in bytes.
    pub journal_max_bytes: u64,
    /// Planted bugs for the simulator; all off in a real broker.
    pub knobs: Knobs,
}

/// The largest journal is at least so many times as large as the largest batch.
const JOURNAL_PER_BATCH: u64 = 8;

/// Checks that the config `name` allows no batch that a journal of `journal_max_bytes` cannot hold.
///
/// # Errors
/// A text that names the flag and the size that would do.
pub fn check_batch_size(name: &str, bytes: u64, journal_max_bytes: u64) -> Result<(), String> {
    let most = journal_max_bytes / JOURNAL_PER_BATCH;
    let needed = bytes.saturating_mul(JOURNAL_PER_BATCH).div_ceil(1 << 20);
    match bytes <= most {
        true => Ok(()),
        false => Err(format!(
            "{name} is at most {most} here: the journal holds no larger batch; start every broker with \
             `--journal-max-bytes {needed}MiB` or more"
        )),
    }
}

impl Config {
    /// Bytes of a batch that the journal ring, once it has grown to its largest, has room for beside
    /// what it keeps back. A topic cannot ask for more (`max.message.bytes`).
    pub fn batch_bytes_max(&self) -> u64 {
        self.journal_max_bytes / JOURNAL_PER_BATCH
    }

    /// The largest batch that a follower takes. Compaction can make a batch grow.
    pub(crate) fn replicated_batch_bytes_max(&self) -> u64 {
        2 * self.batch_bytes_max()
    }

    /// Whether no voters are configured. The broker then is the sole voter of its own cluster.
    pub fn is_alone(&self) -> bool {
        self.voters.is_empty()
    }

    /// [`Config::voters`], or this node if that list is empty.
    pub(crate) fn initial_voters(&self) -> &[NodeId] {
        match &self.voters[..] {
            [] => std::slice::from_ref(&self.node),
            voters => voters,
        }
    }

    /// The shard of the metadata quorum.
    pub fn quorum(&self) -> ShardId {
        ShardId(self.running)
    }

    /// This is that shard.
    pub fn is_quorum(&self) -> bool {
        self.shard == self.quorum()
    }

    /// This shard does not run only to hand its partitions over.
    pub fn is_wanted(&self) -> bool {
        self.shard.0 < self.shards || self.is_quorum()
    }

    /// What this shard's files in `journal/`, and its thread, are called.
    pub fn shard_name(&self) -> String {
        match self.is_quorum() {
            true => "metadata".into(),
            false => format!("shard-{}", self.shard.0),
        }
    }

    /// Bytes of metadata that topics take at most.
    pub fn topic_bytes_max(&self) -> u64 {
        self.journal_max_bytes / 16
    }

    pub(crate) fn knobs(&self) -> &Knobs {
        &self.knobs
    }

    /// A broker of one shard, for unit tests.
    #[cfg(test)]
    pub(crate) fn of_tests() -> Config {
        Config {
            node: NodeId(0),
            cluster_id: Uuid([1; 16]),
            directory_id: Uuid([2; 16]),
            shard: ShardId(0),
            shards: 1,
            running: 1,
            advertised: None,
            auto_create_topics: true,
            default_partitions: 1,
            settings: Settings::DEFAULT,
            data_dir: "/data".into(),
            limits: Limits::DEFAULT,
            voters: Vec::new(),
            peer_address: String::new(),
            rack: None,
            is_broker: true,
            journal_initial_bytes: 1 << 20,
            journal_max_bytes: 4 << 20,
            knobs: Knobs::default(),
        }
    }
}
