//! Retention, and the removal of files and directories.

pub(super) mod files;
pub(super) mod partitions;
pub(super) mod retention;
