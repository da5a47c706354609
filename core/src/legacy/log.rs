//! The released names of `seedlog_core::log`.

pub use crate::log::format::{
    batch_index as rows, checkpoint, frame, pieces, ring as journal, ring_scan as recovery,
};
