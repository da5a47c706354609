//! The integration tests of `seedlog-sim`.

mod determinism;
mod nodes;
mod seeds;
mod tidy;
