//! The integration tests of `seedlog-net`.

mod arrival;
mod decoders;
mod field;
mod memory;
mod oracle;
mod peer;
mod wire;

#[path = "../../core/fuzz/src/meter.rs"]
mod meter;
