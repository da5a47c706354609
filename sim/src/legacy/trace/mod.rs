//! Stores, compares and prints the traces of one broker.

pub mod diff;
pub mod file;
pub mod show;
pub mod stray;

pub use crate::kernel::trace::*;
