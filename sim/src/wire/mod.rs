//! Builds the bytes that simulated clients send: records, compressed batches, ApiVersions requests and tokens.

pub mod hello;
pub mod packed;
pub mod records;
pub mod token;
