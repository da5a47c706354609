//! Checks the repository's own rules on its sources and docs. `docs/contributing.md` lists them.
//!
//! The checks read text and rely on rustfmt's layout. Each has a test that shows it a fault.

mod components;
mod console;
mod imports;
mod internal;
mod layers;
mod planted;
mod references;
mod repository;
mod style;
