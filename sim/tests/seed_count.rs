//! The number of seeds that a test runs.

/// Eight, or the value of the variable `SEEDS` if that is more.
pub fn seed_count() -> u64 {
    let asked = std::env::var("SEEDS").map_or(0, |it| it.parse().expect("SEEDS is a number"));
    asked.max(8)
}
