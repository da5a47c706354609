//! Checkpoints, which free journal space.

pub(super) mod log;
pub(super) mod reclaim;
