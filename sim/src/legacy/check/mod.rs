//! Checks that see only what clients see, and what the plan's faults explain.

pub mod answers;
pub mod drill;
pub mod groups;
pub mod history;
pub mod keyed;
pub mod part;
pub mod shared;
pub mod troubles;
pub mod wall_clock;
pub mod watch;
