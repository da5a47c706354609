//! The `seedlog_remote_*` metrics, for tiered storage.

use std::fmt;

use seedlog_core::contract::TierReport;

use crate::metrics::page::Page;

/// Writes the sums over all shards.
pub fn write(shards: &[TierReport], page: &mut Page) -> fmt::Result {
    let sum = |of: fn(&TierReport) -> u64| shards.iter().map(of).sum::<u64>();
    page.counter(
        "seedlog_remote_uploaded_bytes",
        "Bytes that this broker has sent to the remote store",
        sum(|it| it.uploaded_bytes),
    )?;
    page.counter(
        "seedlog_remote_downloaded_bytes",
        "Bytes that it has read from there, for consumers and to verify uploads",
        sum(|it| it.downloaded_bytes),
    )?;
    page.counter(
        "seedlog_remote_failed_operations",
        "Operations on the remote store that were denied or have an unknown outcome, and reads of absent or damaged objects",
        sum(|it| it.failed_operations),
    )?;
    page.gauge(
        "seedlog_remote_cache_bytes",
        "The memory for what it has read from there, of remote.cache.bytes",
        sum(|it| it.cached_bytes),
    )?;
    page.gauge(
        "seedlog_remote_archived_bytes",
        "The size of the archives of the partitions that it leads",
        sum(|it| it.archived_bytes),
    )?;
    page.gauge(
        "seedlog_remote_backlog_bytes",
        "About the bytes of those partitions that are not uploaded yet",
        sum(|it| it.backlog_bytes),
    )?;
    page.gauge(
        "seedlog_remote_stalled_partitions",
        "Those partitions whose last work for the remote store has failed",
        sum(|it| it.stalled_partitions),
    )
}
