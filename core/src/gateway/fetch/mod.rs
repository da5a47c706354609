//! Fetch as the client sees it: size limits across shards, waiting for records, and fetch sessions.

mod hosts;
mod rounds;
mod session;
pub(super) mod sessions;
pub(super) mod state;
