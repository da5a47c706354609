//! Partitions by number.

/// A partition: (topic number, index).
pub type Part = (usize, i32);
