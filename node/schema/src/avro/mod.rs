//! Avro: schemas, the rules of schema resolution, and records as JSON. Where the specification is silent, Java's
//! implementation decides.

mod compatibility;
mod decode;
mod encode;
mod parse;
#[cfg(test)]
mod tests;
mod types;

pub use compatibility::compare;
pub use decode::decode;
pub use encode::encode;
pub use types::Schema;

/// The most levels of a record's JSON. Readers of JSON have limits of their own.
const DEPTH_MAX: usize = 100;
