//! The reports of a run: its verdict and counters, the floors of a campaign, and the explanation of a failure.

mod dump;
pub mod excuses;
pub mod facts;
pub mod findings;
pub mod floors;
pub mod records;
pub mod timeline;
pub mod words;
