//! The kinds of checks that find planted bugs.

/// A check that fails when a bug is planted and passes without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finder {
    /// A seed of the frozen world of one broker: `seedlog-sim mutate`.
    Seeds,
    /// A seed of the frozen world of one broker, judged by its clients' histories alone.
    SeedClients,
    /// A seed of a cluster: `seedlog-sim cluster --planted`.
    ClusterSeeds,
    /// A seed of a cluster, judged by its clients' histories alone.
    ClusterClients,
    /// The test of this name. It plants the bug itself, and asserts that the bug shows.
    Test(&'static str),
    /// The scenario at this path. `cargo test` runs it with and without the bug.
    Scenario(&'static str),
    /// A seed of a cluster with transactions: `seedlog-sim cluster --planted`.
    TransactionSeeds,
    /// A seed of a cluster with share groups: `seedlog-sim cluster --planted`.
    QueueSeeds,
    /// A seed of a cluster with tiered storage: `seedlog-sim cluster --planted`.
    TieringSeeds,
    /// A seed of a cluster with a mirror: `seedlog-sim cluster --planted`.
    MirrorSeeds,
}
