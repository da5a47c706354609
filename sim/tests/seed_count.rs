//! The number of seeds that a test runs.

/// Returns the value of the environment variable `SEEDS`, but at least eight.
pub fn seed_count() -> u64 {
    let asked = std::env::var("SEEDS").map_or(0, |it| it.parse().expect("SEEDS is a number"));
    asked.max(8)
}
