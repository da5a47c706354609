//! Warns of the client settings that risk records.

use super::finding::Finding;
use crate::history::{History, Setting};
use crate::kind::Kind;

pub fn find(history: &History) -> Vec<Finding> {
    let each = history.settings.iter().map(|((setting, _), activity)| {
        let (summary, remedy) = match setting {
            Setting::Acks(acks) => (
                format!("a producer writes with acks={acks}"),
                "Set acks=all. With less, Kafka can lose a record that the producer takes for written.",
            ),
            Setting::NoIdempotence => (
                "a producer is not idempotent".into(),
                "Set enable.idempotence=true. Without it, a retry can double or reorder records.",
            ),
            Setting::ReadUncommitted => (
                "a consumer has read records of an aborted transaction".into(),
                "Set isolation.level=read_committed.",
            ),
        };
        let mut finding = Finding::new(Kind::Settings, summary, remedy).of(&activity.origin);
        finding.add_offsets(&activity.partition, activity.offsets.clone());
        finding
    });
    each.collect()
}
