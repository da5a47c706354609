//! Consumer instances. Each lives in this broker's memory, and belongs to the principal that created it.

mod bodies;
mod instance;
mod member;
mod offsets;
mod registry;

pub use registry::Consumers;
