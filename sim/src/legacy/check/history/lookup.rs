//! A lookup by time that is yet to be judged.

/// A lookup by time and its answer; offsets up to `acked` had been acknowledged when it was asked.
#[derive(Clone, Copy, Debug)]
pub struct Lookup {
    pub timestamp: i64,
    pub found: (i64, i64),
    pub acked: i64,
    pub told_us: u64,
}
