//! Who may judge.

/// What may judge a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watch {
    /// Every checker.
    All,
    /// Client histories alone: no invariants, no monitors, no power-cut oracle.
    ClientsOnly,
}
