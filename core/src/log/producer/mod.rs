//! Idempotent producers of one partition.

pub(super) mod refused;
pub(super) mod table;
