//! Prints the contents of a segment or a journal file, for `seedlog inspect`.

pub mod journal;
pub mod segment;
