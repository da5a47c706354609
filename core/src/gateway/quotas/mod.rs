//! Quotas on bytes and on new connections.
//!
//! A client that exceeds its quota is answered at once, with `throttle_time_ms`, and is then not read for that time
//! (KIP-219). Its requests wait in its socket, and hold none of the broker's pools.

pub(super) mod buckets;
mod pauses;
