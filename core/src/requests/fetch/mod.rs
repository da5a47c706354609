//! Fetch: reads records from memory or from segments, and wakes fetches that wait for records.

mod aborted;
mod archived;
mod cold_reads;
mod records;
pub(super) mod sessions;
pub(super) mod waiters;
