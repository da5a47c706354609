//! One fuzz target for every decoder of bytes from a disk or a client. A target panics if its decoder misbehaves.
//!
//! A decoder must terminate, must not panic, and must use memory in proportion to its input. A value that it accepts
//! must survive being encoded and decoded again. `core/fuzz` runs the targets under libFuzzer, and
//! `core/tests/decoders.rs` with random and damaged bytes.

mod archive;
mod log;
mod manifest;
mod metadata;
mod records;
mod ring;
mod sasl;
mod script;

#[cfg(feature = "work")]
mod compression;
#[cfg(feature = "work")]
mod mirror;

pub use archive::archive;
#[cfg(feature = "work")]
pub use compression::decompression;
pub use log::{block_headers, frames, journal, rows};
pub use manifest::manifest;
pub use metadata::metadata;
pub use records::records;
pub use ring::{recovery, recovery_of};
pub use sasl::sasl;
pub use script::Script;

/// A fuzz target and its memory bound. A target with several decoders chooses one by the first byte of its input.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The target's name.
    pub name: &'static str,
    /// The function that decodes one input.
    pub run: fn(&[u8]),
    /// The fixed part of the bound on peak memory, in bytes.
    pub memory: usize,
    /// The additional bytes of memory allowed for each byte of input.
    pub memory_per_byte: usize,
}

/// The core's targets.
pub const TARGETS: &[Target] = &[
    Target {
        name: "journal",
        run: journal,
        memory: 16 << 10,
        memory_per_byte: 16,
    },
    Target {
        name: "recovery",
        run: recovery,
        memory: 4 << 20,
        memory_per_byte: 512,
    },
    Target {
        name: "manifest",
        run: manifest,
        memory: 16 << 10,
        memory_per_byte: 32,
    },
    Target {
        name: "records",
        run: records,
        memory: 64 << 10,
        memory_per_byte: 64,
    },
    Target {
        name: "metadata",
        run: metadata,
        memory: 64 << 10,
        memory_per_byte: 256,
    },
    Target {
        name: "sasl",
        run: sasl,
        memory: 16 << 10,
        memory_per_byte: 32,
    },
    #[cfg(feature = "work")]
    Target {
        name: "decompression",
        run: decompression,
        memory: 24 << 20,
        memory_per_byte: 64,
    },
    Target {
        name: "archive",
        run: archive,
        memory: 16 << 10,
        memory_per_byte: 128,
    },
    #[cfg(feature = "work")]
    Target {
        name: "mirror",
        run: mirror::mirror,
        memory: 24 << 20,
        memory_per_byte: 2 << 10,
    },
];
