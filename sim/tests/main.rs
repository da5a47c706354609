//! The integration tests of `seedlog-sim`.

mod determinism;
mod nodes;
mod released;
mod scenario_files;
mod seeds;
