//! The formats on disk: the journal (`ring.rs`, `frame.rs`), the checkpoint log and its manifests (`checkpoint.rs`),
//! and a segment's batch index (`batch_index.rs`). `ring_scan.rs` finds the live blocks of a journal at a start.
//! `archive/` has the formats of the remote store.
//!
//! `docs/formats.md` describes the files of a data directory.

pub mod archive;
pub mod batch_index;
pub mod checkpoint;
mod fault;
pub mod frame;
pub mod pieces;
pub(crate) mod planted;
pub(crate) mod producer;
pub mod ring;
pub mod ring_scan;
pub(crate) mod segment;

pub use fault::JournalFault;
