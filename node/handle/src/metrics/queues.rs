//! The `seedlog_queue_*` metrics, for the queues of share groups in the partitions that this broker leads.

use std::fmt;

use seedlog_core::contract::QueueReport;

use crate::metrics::page::Page;

/// A value of the label `outcome`, and its counter.
const OUTCOMES: [(&str, fn(&QueueReport) -> u64); 7] = [
    ("accepted", |it| it.accepted),
    ("released", |it| it.released),
    ("rejected", |it| it.rejected),
    ("timed_out", |it| it.timed_out),
    ("exhausted", |it| it.exhausted),
    ("deleted", |it| it.deleted),
    ("dead_lettered", |it| it.dead_lettered),
];

/// Writes the sums over all shards.
pub fn write(shards: &[QueueReport], page: &mut Page) -> fmt::Result {
    let sum = |of: fn(&QueueReport) -> u64| shards.iter().map(of).sum::<u64>();
    page.gauge(
        "seedlog_queues",
        "Queues of share groups that this broker holds as a leader",
        sum(|it| it.queues),
    )?;
    page.gauge(
        "seedlog_queue_bytes",
        "The memory of those queues, of max.queue.bytes",
        sum(|it| it.bytes),
    )?;
    page.gauge(
        "seedlog_queue_open_offsets",
        "Their offsets that are delivered, and not done",
        sum(|it| it.open),
    )?;
    page.counter(
        "seedlog_queue_deliveries",
        "Records that were delivered to share groups, first and later attempts",
        sum(|it| it.delivered),
    )?;
    let outcomes = OUTCOMES.map(|(name, of)| ([("outcome", name)], sum(of)));
    page.counters(
        "seedlog_queue_outcomes",
        "Offsets by the way in which their delivery or their life in a queue has ended",
        outcomes,
    )?;
    page.counter(
        "seedlog_queue_discarded_records",
        "Records that were rejected or have reached the delivery limit, and have no dead letter",
        sum(|it| it.discarded),
    )?;
    page.counter(
        "seedlog_queue_saves",
        "Saves of queues that a coordinator has confirmed",
        sum(|it| it.saves),
    )?;
    page.counter(
        "seedlog_queue_save_seconds",
        "The time that those saves took",
        sum(|it| it.save_nanos) as f64 / 1e9,
    )
}
