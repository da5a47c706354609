//! The clients of `with transactions`.
//!
//! - `producer.rs`, `steps.rs`, `dialect.rs`, `session.rs`: the client library
//! - `writer.rs`, `copier.rs`, `reader.rs`: the applications

mod copier;
mod dialect;

mod producer;
mod reader;
mod session;
mod steps;
mod writer;

pub use copier::Copier;
pub use reader::Reader;
pub use writer::Writer;
