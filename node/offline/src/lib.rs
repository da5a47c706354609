//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The commands that work on a data directory without a running broker: `seedlog check`, `export`, `inspect` and
//! `recover`.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod check;
pub mod export;
pub mod inspect;
pub mod outcomes;
pub mod recovery;
