//! Consumer instances. Each lives in this broker's memory, and belongs to the principal that created it.

mod bodies;
mod coordinator;
mod instance;
mod registry;

pub use registry::Consumers;
