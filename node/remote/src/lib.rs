//! Internal to the `seedlog` binary: this crate offers no API.
//!
//! The remote store of tiered storage: a folder, or a bucket of S3, GCS or Azure. `object_store` speaks their protocols.
//! This crate decides where requests may go, which credentials they carry, and what an error may show.
#![allow(missing_docs, reason = "the crate offers no API")]

pub mod archives;
mod buckets;
mod connector;
pub mod flags;
mod folder;
pub mod store;
#[cfg(test)]
mod tests;
pub mod thread;
