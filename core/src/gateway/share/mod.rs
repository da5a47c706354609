//! Share groups as the client sees them: share sessions, fetches and acknowledgements across shards, and the lag.

mod acknowledgements;
mod lags;
mod requests;
mod rounds;
pub(super) mod sessions;
pub(super) mod state;
