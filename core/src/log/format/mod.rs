//! The formats on disk: the journal, the checkpoint log and the batch index.

pub mod batch_index;
pub mod checkpoint;
pub mod frame;
pub mod pieces;
pub(crate) mod planted;
pub mod ring;
pub mod ring_scan;
