//! Fetch: reads records from memory or from segments, and wakes fetches that wait for records.

mod aborted;
mod cold_reads;
mod records;
pub(super) mod sessions;
pub(super) mod waiters;
