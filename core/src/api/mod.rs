//! Kafka's requests and responses, each defined once with [`schema!`](crate::schema).
//!
//! The core never sees a version. A field that a version lacks has its default, and behaviour that a version implies is
//! a named `bool`. `net/src/compat.rs` translates the few older shapes. Fields, versions and tags follow Kafka 4.3's
//! protocol guide. Where a field has another name in Kafka, `kafka("...")` gives that name.
//!
//! # Adding an API
//!
//! 1. Define its request and response in a file here, and add an entry to [`table`]. It is then decoded, encoded,
//!    advertised, fuzzed and compared with another codec (`net/tests/oracle`).
//! 2. List the entry under `core`. The compiler then requires its rule in `access/`, and reports the matches that must
//!    route it and size its response.
//! 3. Add it by hand to `net/tests/memory/shapes.rs`, `net/tests/oracle/handshake.rs`, `.ci/hostile/asks.py` and the
//!    simulator (`sim/src/cluster/clients`, and its errors in `errors.rs` there).
//! 4. If it needs only the metadata image, write a method of `Cluster` in `gateway/handlers/`, and test it in
//!    `net/tests/field`. A response that names a broker also needs an arm in `gateway/handlers/listeners.rs` and in
//!    `net/src/compat.rs`, which fill in its address.

mod acls;
mod classic;
mod cluster;
mod commits;
mod configs;
mod connection;
mod consumer;
mod coordinator;
mod credentials;
mod errors;
mod fetch;
mod groups;
mod held;
mod metadata;
mod offsets;
mod outcome;
mod produce;
mod quorum;
mod quotas;
mod reassignments;
mod refusal;
mod replicas;
mod share_fetch;
mod share_groups;
mod share_offsets;
pub mod table;
mod topic_ref;
mod topics;
mod transactions;

#[doc(hidden)]
pub use crate::legacy::api::*;
pub use acls::*;
pub use classic::*;
pub use cluster::*;
pub use commits::*;
pub use configs::*;
pub use connection::*;
pub use consumer::*;
pub use coordinator::*;
pub use credentials::*;
pub use fetch::*;
pub use groups::*;
pub(crate) use held::{ELEMENT_BYTES, elements};
pub use metadata::*;
pub use offsets::*;
pub use produce::*;
pub use quorum::*;
pub use quotas::*;
pub use reassignments::*;
pub use replicas::*;
pub use share_fetch::*;
pub use share_groups::*;
pub use share_offsets::*;
pub use table::{Request, Response};
pub use topic_ref::{PerTopic, TopicRef};
pub use topics::*;
pub use transactions::*;
