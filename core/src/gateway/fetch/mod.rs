//! Fetch as the client sees it: size limits across shards, waiting for records, and fetch sessions.

pub(super) mod rounds;
mod session;
pub(super) mod session_cache;
pub(super) mod shards;
pub(super) mod state;
