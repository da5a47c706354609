//! AlterReplicaLogDirs on a broker with one log directory: nothing can move, but `kafka-reassign-partitions` sends it.

use super::metadata::Cluster;
use crate::api::*;
use crate::error_code::ErrorCode;

impl Cluster<'_> {
    /// Confirms each replica that is already in the named directory (`ReplicaManager.alterReplicaLogDirs`).
    pub fn alter_log_dirs(
        &self,
        request: &AlterReplicaLogDirsRequest,
    ) -> AlterReplicaLogDirsResponse {
        let topics = request.dirs.iter().flat_map(|dir| {
            dir.topics.iter().map(|topic| {
                let each = topic.partitions.iter().map(|&index| PartitionOutcome {
                    index,
                    error: self.log_dir_error(&dir.path, &topic.name, index),
                });
                TopicLogDirOutcomes {
                    name: topic.name.clone(),
                    partitions: each.collect(),
                }
            })
        });
        AlterReplicaLogDirsResponse {
            topics: topics.collect(),
        }
    }

    fn log_dir_error(&self, path: &str, name: &str, index: i32) -> ErrorCode {
        let known = self.image.named(name);
        match known.and_then(|(topic, _)| self.image.partition_at(topic, index)) {
            _ if path != self.config.data_dir => ErrorCode::LogDirNotFound,
            None => ErrorCode::UnknownTopicOrPartition,
            Some(state) if state.replicas.contains(&self.config.node) => ErrorCode::None,
            // The tool asks again until a reassignment has brought the replica here.
            Some(_) => ErrorCode::ReplicaNotAvailable,
        }
    }
}
