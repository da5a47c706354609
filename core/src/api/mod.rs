//! Kafka's requests and responses, each stated once with [`schema!`](crate::schema).
//!
//! The core never sees a version: a field that one lacks has its default, and what one implies is a named `bool`.
//! The few things that older versions say in another shape are translated by `net` (`compat.rs`). Fields, versions
//! and tags are those of Kafka 4.3's protocol guide.
//!
//! # Adding an API
//!
//! State its request and response in a file here, and give it a row in [`table`]. It is then decoded, encoded,
//! advertised, fuzzed and compared with another codec (`net/tests/oracle`). Once its row stands under `core`, the
//! compiler names the matches that must answer it and weigh the answer, and `net/tests/memory/shapes.rs` wants its
//! arrays. By hand it goes into `net/tests/oracle/handshake.rs`, `.ci/hostile/asks.py` and the simulator
//! (`sim/src/load`, and its errors in `sim/src/check/answers.rs`).
//!
//! What answers from the image is a method of `Cluster` (`gateway/handlers/metadata.rs`), and is tested in `net/tests/field`. An
//! answer that names a broker needs an arm in `net/src/compat.rs`, which fills in the connection's address.

mod classic;
mod cluster;
mod commits;
mod configs;
mod connection;
mod consumer;
mod coordinator;
mod fetch;
mod groups;
mod held;
mod metadata;
mod offsets;
mod outcome;
mod produce;
mod quorum;
mod reassignments;
mod replicas;
pub mod table;
mod topic_ref;
mod topics;

pub use classic::*;
pub use cluster::*;
pub use commits::*;
pub use configs::*;
pub use connection::*;
pub use consumer::*;
pub use coordinator::*;
pub use fetch::*;
pub use groups::*;
pub(crate) use held::{elements, ELEMENT_BYTES};
pub use metadata::*;
pub use offsets::*;
pub use produce::*;
pub use quorum::*;
pub use reassignments::*;
pub use replicas::*;
pub use table::{Request, Response};
pub use topic_ref::{PerTopic, TopicRef};
pub use topics::*;
