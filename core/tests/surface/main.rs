//! What clients and tools ask of one broker beside plain reads and writes: configs, fetch sessions and groups.

mod broker;
mod compacted;
mod configs;
mod crowds;
mod describing;
#[allow(dead_code, reason = "the stories break it")]
#[path = "../memory_broker/disk.rs"]
mod disk;
mod downgrades;
mod expiry;
mod joining;
mod members;
mod operating;
mod sessions;
#[path = "../memory_broker/turns.rs"]
mod turns;
