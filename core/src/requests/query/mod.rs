//! Requests that return no records: offsets, leader epochs, sizes, producers and replica status.

pub(super) mod admin;
mod deletes;
mod leader_epochs;
mod list_offsets;
pub(super) mod lookups;
mod replica_status;
