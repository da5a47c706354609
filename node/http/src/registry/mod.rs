//! The schema registry: Confluent's API, and the schemas for the routes that read and write records.
//!
//! `seedlog-schema` has the state and the formats. `store.rs` keeps the state current with its topic, and `runners.rs`
//! has the child processes. `client.rs` joins them with the rights of one client, and `routes.rs` serves the API.

mod client;
mod decoding;
mod encoding;
pub mod path;
mod rights;
pub mod routes;
mod runners;
mod store;
mod views;

pub use client::{Registry, RegistryClient};
pub use decoding::{Decoding, RecordDecoder, read_decoded};
pub use encoding::{RecordEncoder, SchemaChoice};

pub const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
