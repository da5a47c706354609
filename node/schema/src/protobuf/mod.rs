//! Protobuf: schemas as text or as descriptors, their compatibility, and records as JSON.

mod built_in;
mod compatibility;
mod compile;
mod options;
mod print;
mod records;
#[cfg(test)]
mod tests;

pub use compatibility::compare;
pub use compile::Schema;
pub use records::{decode, encode};
