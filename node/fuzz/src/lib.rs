//! The fuzz targets for tokens and certificate subjects.
//!
//! The node is a binary, and an instrumented build of all of it is slow. This crate therefore includes only the four
//! source files that parse. `node/tests/decoders.rs` runs the same targets without libFuzzer.

#[path = "../../src/config"]
pub(crate) mod config {
    pub mod jwk;
    pub mod principal_rules;
}

#[path = "../../src/server"]
pub(crate) mod server {
    pub mod jwt;
    pub mod subject;
}

mod subjects;
mod tokens;

use seedlog_core::decoders::Target;

/// The node's targets. The first byte of an input chooses the entry point.
pub const TARGETS: &[Target] = &[
    Target {
        name: "tokens",
        run: tokens::run,
        memory: 16 << 10,
        // Each level of nested JSON objects takes a node of a B-tree.
        memory_per_byte: 192,
    },
    Target {
        name: "subjects",
        run: subjects::run,
        // Only a mapping rule needs this much, for the states and groups of its pattern.
        memory: 16 << 20,
        memory_per_byte: 256,
    },
];
