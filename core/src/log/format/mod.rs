//! The formats on disk: the journal (`ring.rs`, `frame.rs`), the checkpoint log (`checkpoint.rs`) and a segment's batch
//! index (`batch_index.rs`). `ring_scan.rs` finds the live blocks of a journal at a start.

pub mod batch_index;
pub mod checkpoint;
pub mod frame;
pub mod pieces;
pub(crate) mod planted;
pub mod ring;
pub mod ring_scan;
