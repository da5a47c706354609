//! The fuzz targets for tokens, certificate subjects and schemas.
//!
//! An instrumented build of the node's crates is slow, so this crate includes only the code that parses.
//! `node/tests/decoders.rs` runs the same targets without libFuzzer.

#[path = "../../base/src/security/mod.rs"]
pub(crate) mod security;

mod schemas;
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
    Target {
        name: "schemas",
        run: schemas::run,
        // Items of an array may take no bytes, and still fill the largest JSON.
        memory: 96 << 20,
        memory_per_byte: 1_024,
    },
];
