//! The integration tests of `seedlog-core`.

mod bounds;
mod decoders;
mod driver;
mod flow;
mod produce;
mod read_back;
mod security;
mod stories;
mod surface;

#[path = "../fuzz/src/meter.rs"]
mod meter;
