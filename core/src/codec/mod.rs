//! The codec for every versioned message: Kafka's primitive types, and the [`schema!`](crate::schema) macro.
//!
//! The codec never trusts a length. A read is bounded by the remaining bytes, by an element's minimum size, and by an
//! element count that the caller charges to a pool. The codec knows no API and no file. It follows Kafka's protocol
//! guide and KIP-482 (compact lengths, tagged fields).

mod description;
mod form;
mod reader;
mod schema;
mod versioned;
mod wire;
mod writer;

pub use description::{Field, NEVER, OWN_TAG, Source, Type};
pub use form::{Form, Malformed};
pub use reader::Reader;
pub(crate) use reader::is_copied;
pub(crate) use versioned::{read_versioned, write_versioned};
pub use wire::{Element, Nullable, Wire};
pub use writer::Writer;
pub(crate) use writer::truncated;
