//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! Reads a data directory of format 2, and migrates it. Every later build keeps this crate, so that such a directory
//! always opens.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod migration;
pub mod reader;
