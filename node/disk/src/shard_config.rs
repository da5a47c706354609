//! The default config of a shard that runs on a data directory.

use seedlog_core::config::{Config, Knobs, Settings};
use seedlog_core::ids::ShardId;
use seedlog_core::limits::Limits;

use crate::data_dir::DataDir;

/// The size limits of a journal, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct JournalSize {
    /// The size of a new journal.
    pub initial: u64,
    /// The size up to which a journal may grow.
    pub max: u64,
}

/// Builds a shard's config from the data directory and the defaults. `running` exceeds `wanted` while resharding.
pub fn shard_config(
    data_dir: &DataDir,
    shard: u16,
    wanted: u16,
    running: u16,
    journal_bytes: JournalSize,
) -> Config {
    Config {
        node: data_dir.stamp.node,
        cluster_id: data_dir.stamp.cluster,
        directory_id: data_dir.stamp.directory,
        shard: ShardId(shard),
        shards: wanted,
        running,
        advertised: None,
        auto_create_topics: true,
        default_partitions: 1,
        settings: Settings::DEFAULT,
        data_dir: std::path::absolute(&data_dir.path)
            .unwrap_or_default()
            .display()
            .to_string(),
        limits: Limits::default().for_shards(wanted),
        voters: Vec::new(),
        peer_address: String::new(),
        rack: None,
        is_broker: true,
        journal_initial_bytes: journal_bytes.initial,
        journal_max_bytes: journal_bytes.max,
        knobs: Knobs::default(),
    }
}
