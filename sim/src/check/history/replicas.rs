//! What changes for the history when a partition has several replicas.

use super::{History, Lag, Part};
use crate::plan::Topic;

impl History {
    /// These topics will be created, and their configs say what retention may remove.
    pub(crate) fn expect_topics(&mut self, topics: &[Topic]) {
        for (number, topic) in topics.iter().enumerate() {
            for index in 0..topic.partitions {
                let part = self.part((number, index as i32));
                part.retention = topic.has_retention();
                part.kept_ms = topic.kept_ms();
                let kept = topic.config("retention.bytes");
                part.kept_bytes = kept.and_then(|bytes| u64::try_from(bytes).ok());
            }
        }
    }

    /// As in Kafka, a new leader may not have adopted the last log start of its predecessor.
    pub(crate) fn leader_changed(&mut self, part: Part) {
        if let Some(known) = self.partitions.get_mut(&part) {
            (known.started, known.claimed) = Default::default();
            known.lookups.clear();
        }
    }

    /// The broker whose response is being judged may not lead this partition.
    pub(super) fn is_from_follower(&self, part: Part) -> bool {
        self.lagging.get(&part) == Some(&Lag::Everything)
    }
}
