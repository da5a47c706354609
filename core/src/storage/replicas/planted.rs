//! Code that exists only for planted bugs.

use crate::format::frame::TOPICS;
use crate::ids::PartitionId;
use crate::log::Log;

/// For `DirectoryNameWithoutTopicId`.
pub fn dir_without_topic_id(name: &str, id: PartitionId) -> String {
    format!("{TOPICS}/{name}-{}", id.index)
}

/// For `DirectoryNameNotShortened`: puts the whole topic name into a directory name that has none.
pub fn with_whole_name(nameless_dir: &str, name: &str) -> String {
    nameless_dir.replace('/', &format!("/{name}"))
}

/// For `LeaderKeepsEpochAfterRestart`.
pub fn last_epoch_or(log: &Log, epoch: i32) -> i32 {
    log.epochs().last().map_or(epoch, |(last, _)| *last)
}
