//! Connections between clients and a broker, byte by byte.

mod host;
mod link;

use seedlog_core::limits::Limits;

pub use host::{Host, LinkEvent, Sockets};
pub use link::Link;

/// Pools so small that a few clients use them up.
pub const SMALL_POOLS: Limits = Limits {
    request_max_bytes: 1 << 20,
    produce_bytes: 8 << 10,
    request_bytes: 1 << 10,
    parked_bytes: 2 << 10,
    frame_bytes: 8 << 10,
    fetch_bytes: 96 << 10,
    reply_bytes: 32 << 10,
    small_answer_bytes: 512,
    small_request_bytes: 512,
    jobs_per_shard: 2,
    pressed_pace_bytes: 32,
    unsent_per_connection: 24 << 10,
    stalled_reader_ms: 1_000,
    ..Limits::DEFAULT
};
