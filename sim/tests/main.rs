//! The integration tests of `seedlog-sim`.

mod campaigns;
mod determinism;
mod nodes;
mod scenario_files;
mod seed_count;
mod seeds;
