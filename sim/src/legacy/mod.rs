//! The world of one broker. It is frozen, and exists for the released names and for `sim 2` files.
//!
//! Only `lib.rs` and `scenario.rs` may import it. New features and rules belong in `cluster/`.

pub mod campaign;
pub mod check;
pub mod load;
pub mod plan;
pub mod planted;
pub mod report;
pub mod run;
pub mod shrink;
pub mod tasks;
pub mod trace;
pub mod world;
