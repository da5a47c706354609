//! The config that a driver gives a shard at boot.

use super::settings::Settings;
use crate::ids::{NodeId, ShardId, Uuid};
use crate::limits::Limits;
use crate::planted::Knobs;

/// A shard's config at boot. Only `shard` differs between the shards of a broker.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// This broker's id.
    pub node: NodeId,
    /// The initial voters, in ascending order. If all are new, they bootstrap the cluster. Otherwise this node asks
    /// them first for the current voters of the metadata quorum. An empty list means only this node.
    pub voters: Vec<NodeId>,
    /// The address at which other nodes reach this one. Only drivers read it.
    pub peer_address: String,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Whether this node may host replicas of topics (`process.roles`).
    pub is_broker: bool,
    /// The cluster id, from the data directory's stamp.
    pub cluster_id: Uuid,
    /// The data directory's id, from its stamp.
    pub directory_id: Uuid,
    /// This shard's id.
    pub shard: ShardId,
    /// The configured number of shards. It may change at each start.
    pub shards: u16,
    /// The number of partition shards that run: see [`crate::shard::shards_to_run`]. A driver boots `0..=running`. The
    /// last shard runs the metadata quorum, and has no clients.
    pub running: u16,
    /// The address advertised to clients. `None` means the one they connected to. A broker with peers needs one.
    pub advertised: Option<(String, u16)>,
    /// Whether a request for an unknown topic may create it (`auto.create.topics.enable`).
    pub auto_create_topics: bool,
    /// `num.partitions`.
    pub default_partitions: u32,
    /// The operator's other settings.
    pub settings: Settings,
    /// The path of the data directory, as the admin APIs report it.
    pub data_dir: String,
    /// This shard's share of the broker's bounds on the resources that clients can use.
    pub limits: Limits,
    /// The initial size of the journal ring in bytes, a multiple of 4096.
    pub journal_initial_bytes: u64,
    /// The largest size of the journal ring, in bytes.
    pub journal_max_bytes: u64,
    /// Planted bugs for the simulator; all off in a real broker.
    pub knobs: Knobs,
}

/// The minimum ratio of the journal's largest size to the largest batch.
const JOURNAL_PER_BATCH: u64 = 8;

/// Checks that the config `name` allows no batch that a journal of `journal_max_bytes` cannot hold.
///
/// # Errors
/// A message that names the flag to raise, and a sufficient size.
pub fn check_batch_size(name: &str, bytes: u64, journal_max_bytes: u64) -> Result<(), String> {
    let most = journal_max_bytes / JOURNAL_PER_BATCH;
    let needed = bytes.saturating_mul(JOURNAL_PER_BATCH).div_ceil(1 << 20);
    if bytes <= most {
        Ok(())
    } else {
        Err(format!(
            "{name} is at most {most} here: the journal holds no larger batch; start every broker with \
             `--journal-max-bytes {needed}MiB` or more"
        ))
    }
}

impl Config {
    /// Returns the largest batch size that the full-grown journal holds beside its reserve. Bounds `max.message.bytes`.
    pub fn batch_bytes_max(&self) -> u64 {
        self.journal_max_bytes / JOURNAL_PER_BATCH
    }

    /// Returns the size of the largest batch that a follower accepts. Compaction can make a batch grow.
    pub(crate) fn replicated_batch_bytes_max(&self) -> u64 {
        2 * self.batch_bytes_max()
    }

    /// Whether no voters are configured. The broker then is the sole voter of its own cluster.
    pub fn is_alone(&self) -> bool {
        self.voters.is_empty()
    }

    /// Returns [`Config::voters`], or this node if that list is empty.
    pub(crate) fn initial_voters(&self) -> &[NodeId] {
        match &self.voters[..] {
            [] => std::slice::from_ref(&self.node),
            voters => voters,
        }
    }

    /// Returns the shard that runs the metadata quorum.
    pub fn quorum(&self) -> ShardId {
        ShardId(self.running)
    }

    /// Whether this shard runs the metadata quorum.
    pub fn is_quorum(&self) -> bool {
        self.shard == self.quorum()
    }

    /// Whether this shard stays in service. Any other shard runs only to hand its partitions over.
    pub fn is_wanted(&self) -> bool {
        self.shard.0 < self.shards || self.is_quorum()
    }

    /// Returns the name of this shard's thread and of its files in `journal/`.
    pub fn shard_name(&self) -> String {
        if self.is_quorum() {
            "metadata".into()
        } else {
            format!("shard-{}", self.shard.0)
        }
    }

    /// Returns the bound on the metadata of topics, configs, users and ACLs, in bytes.
    pub fn topic_bytes_max(&self) -> u64 {
        self.journal_max_bytes / 16
    }

    pub(crate) fn knobs(&self) -> &Knobs {
        &self.knobs
    }

    /// Returns the config of a broker with one shard, for unit tests.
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
