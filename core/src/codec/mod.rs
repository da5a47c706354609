//! The one codec: Kafka's primitives, and [`schema!`](crate::schema), in which every versioned message is stated.
//!
//! It never trusts a length: what is read is bounded by the bytes that remain, by an element's smallest size and
//! by a count of elements that the caller charges to a pool. It knows no API and no file. The rules are those of
//! Kafka's protocol guide and of KIP-482 (compact lengths, tagged fields).
//!
//! | | |
//! |---|---|
//! | `schema.rs` | the macro: from one statement a struct, both directions, its description and its docs |
//! | `description.rs` | a type and its fields as data, for sizes and for tests |
//! | `wire.rs` | how each type, and a field of it, is read and written |
//! | `reader.rs`, `writer.rs`, `form.rs` | bytes, lengths and tags, and the forms that they have |

mod description;
mod form;
mod reader;
mod schema;
mod wire;
mod writer;

pub use description::{Field, Source, Type, NEVER, OWN_TAG};
pub use form::{Form, Malformed};
pub use reader::Reader;
pub use wire::{Element, Nullable, Wire};
pub(crate) use writer::front;
pub use writer::Writer;
