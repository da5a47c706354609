//! Fetch as the client sees it: size limits across shards, waiting for records, and fetch sessions.

mod rounds;
pub(super) mod sessions;
pub(super) mod state;
