//! Writes log tails from memory into segment files.

pub(super) mod jobs;
pub(super) mod tail_memory;
