//! The integration tests of `seedlog-net`.

mod arrival;
mod decoders;
mod field;
mod login;
mod memory;
mod oracle;
mod peer;
mod wire;

#[path = "../../core/fuzz/src/meter.rs"]
mod meter;
