//! One fuzz target for every decoder of bytes from a socket. A target panics if its decoder misbehaves, by the rules of
//! `seedlog_core::decoders`. `net/fuzz` runs the targets under libFuzzer, and `net/tests/decoders.rs` with random and
//! damaged bytes.
//!
//! A message takes its real path, framed and with its header, through [`server::Connection`](crate::server::Connection)
//! or [`client::Connection`](crate::client::Connection). The first byte of an input selects the version.

mod messages;
mod peers;
mod streams;

pub use messages::{request, request_of, response};
pub use peers::peer_frames;
pub use streams::{client_connection, fetched, server_connection};

use seedlog_core::api::table::{APIS, Api, CORE_APIS};
use seedlog_core::decoders::Target;

/// The fuzz targets. Their memory bounds are high: one input byte may become a list element of a hundred bytes, a
/// growing list copies its elements, and a target holds up to three copies of a message.
pub const TARGETS: &[Target] = &[
    Target {
        name: "requests",
        run: requests,
        memory: 64 << 10,
        memory_per_byte: 2048,
    },
    Target {
        name: "responses",
        run: responses,
        memory: 64 << 10,
        memory_per_byte: 2048,
    },
    Target {
        name: "server_connection",
        run: server_connection,
        // Two connections, each with the largest frame buffer that is allocated at once.
        memory: 17 << 20,
        memory_per_byte: 2048,
    },
    Target {
        name: "client_connection",
        run: client_connection,
        memory: 64 << 10,
        memory_per_byte: 2048,
    },
    Target {
        name: "peer_frames",
        run: peer_frames,
        memory: 64 << 10,
        memory_per_byte: 256,
    },
];

fn one_of(apis: &[Api], decoder: fn(i16, &[u8]), input: &[u8]) {
    let Some((which, rest)) = input.split_first() else {
        return;
    };
    decoder(apis[usize::from(*which) % apis.len()].key, rest);
}

/// Fuzzes a request. The first byte selects the API.
pub fn requests(input: &[u8]) {
    one_of(&APIS, request, input);
}

/// Fuzzes a response, or the record batches in one. The first byte selects which.
pub fn responses(input: &[u8]) {
    match input.split_first() {
        Some((0xff, rest)) => fetched(rest),
        _ => one_of(&CORE_APIS, response, input),
    }
}
