//! Compaction of one log.

pub(super) mod rewrite;
