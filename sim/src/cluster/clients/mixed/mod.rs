//! Clients that use every option of Produce, Fetch, ListOffsets and OffsetForLeaderEpoch. They check little themselves,
//! because the white-box checks compare each response with the committed log.

mod batches;
pub mod producer;
pub mod reader;
pub mod session;
pub mod table;

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::ids::NodeId;

use super::context::{Context, Route};
use crate::choices::Choices;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::{
    CLEANUP_POLICY, EXPIRING, IMPORTED, KEYED, PLAIN, RETENTION_BYTES, RETENTION_MS, STAMPED,
    TABLE, TIMESTAMP_TYPE, TRIMMED, TopicPlan, WIDE, WINDOWED,
};

/// The `max.message.bytes` of the topic `stamped`.
const BATCH_MAX: usize = 16 << 10;

/// Returns the topics that these clients add to the standard ones. The seed determines their configs.
pub fn topics(plan: &Plan) -> Vec<TopicPlan> {
    let mut draw = Choices::new(plan.seed, "topic-configs", 0);
    let replicas = plan.holders().min(3);
    let mut all = Vec::new();
    if plan.mixed_clients > 0 {
        let retention = draw.pick(&[
            &[(RETENTION_MS, "4000"), ("segment.ms", "1000")][..],
            &[
                (RETENTION_BYTES, "20000"),
                ("internal.segment.bytes", "14000"),
            ],
        ]);
        all.push(TopicPlan::new(EXPIRING, 2, replicas, retention));
        let timestamp_type = if is_stamped(plan) {
            "LogAppendTime"
        } else {
            "CreateTime"
        };
        // Valid timestamps are up to 30 days old, and invalid ones are 10 days ahead.
        let configs = [
            ("max.message.bytes", &BATCH_MAX.to_string()[..]),
            (TIMESTAMP_TYPE, timestamp_type),
            (
                "message.timestamp.before.max.ms",
                draw.pick(&["3024000000", "9223372036854775807"]),
            ),
            (
                "message.timestamp.after.max.ms",
                draw.pick(&["3600000", "432000000"]),
            ),
            (
                "compression.type",
                draw.pick(&["producer", "producer", "uncompressed", "lz4", "snappy"]),
            ),
        ];
        all.push(TopicPlan::new(STAMPED, 1, replicas, &configs));
        // Even with the short retention time, several retention checks run and find nothing to delete.
        let retention = draw.pick(&[&[][..], &[(RETENTION_MS, "20000")]]);
        all.push(TopicPlan::new(IMPORTED, 1, replicas, retention));
    }
    if plan.tombstones > 0 {
        all.extend(compacted_topics(replicas, &mut draw));
    }
    if plan.wide_partitions > 0 {
        all.push(TopicPlan::new(
            WIDE,
            plan.wide_partitions as u32,
            replicas.min(2).max(plan.least_copies),
            &[],
        ));
    }
    all
}

fn compacted_topics(replicas: u64, draw: &mut Choices) -> [TopicPlan; 2] {
    // With a short maximum lag, a compaction pass includes the last segment too.
    let (least, most) = draw.pick(&[
        ("0", "200"),
        ("0", "1800"),
        ("1200", "1400"),
        ("1200", "3000"),
    ]);
    let configs = [
        (CLEANUP_POLICY, "compact"),
        ("internal.segment.bytes", "4000"),
        ("min.cleanable.dirty.ratio", "0.1"),
        ("min.compaction.lag.ms", least),
        ("max.compaction.lag.ms", most),
        ("delete.retention.ms", "1500"),
    ];
    let table = TopicPlan::new(TABLE, 1, replicas, &configs);
    let configs = [
        (CLEANUP_POLICY, "compact,delete"),
        ("internal.segment.bytes", "2048"),
        ("min.cleanable.dirty.ratio", "0.1"),
        (RETENTION_MS, "4000"),
    ];
    [table, TopicPlan::new(WINDOWED, 1, replicas, &configs)]
}

fn is_stamped(plan: &Plan) -> bool {
    Choices::new(plan.seed, "stamped", 0).chance(1, 2)
}

/// Whether the topic is never deleted. The admin recreates the others, so their names do not identify them.
fn is_lasting(route: &Route) -> bool {
    [PLAIN, TRIMMED, KEYED, EXPIRING, STAMPED].contains(&&route.name[..])
}

/// Picks up to `count` partitions that this broker leads, in the order of their ids.
fn some_led_by<'a>(
    leader: NodeId,
    count: u64,
    routes: impl Iterator<Item = &'a Route> + Clone,
    cx: &mut Context,
) -> Vec<&'a Route> {
    let drawn =
        (0..count).filter_map(|_| cx.any_of(routes.clone().filter(|it| it.leader == leader)));
    BTreeMap::from_iter(drawn.map(|it| (it.id, it)))
        .into_values()
        .collect()
}

/// Groups the partitions of a request by topic.
fn by_topic<'a, T: PerTopic>(
    rows: impl Iterator<Item = (&'a Route, T::Partition)>,
    by_id: bool,
) -> Vec<T> {
    let mut topics: Vec<(TopicRef, Vec<T::Partition>)> = Vec::new();
    for (route, row) in rows {
        let topic = if by_id {
            route.by_id()
        } else {
            route.by_name()
        };
        match topics.last_mut().filter(|(last, _)| *last == topic) {
            Some((_, rows)) => rows.push(row),
            None => topics.push((topic, vec![row])),
        }
    }
    topics
        .into_iter()
        .map(|(topic, rows)| T::new(topic, rows))
        .collect()
}
