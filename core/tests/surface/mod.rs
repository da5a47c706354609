//! What clients and tools ask of one broker beside plain reads and writes: configs, fetch sessions and groups.

mod broker;
mod compacted;
mod configs;
mod crowds;
mod describing;
mod downgrades;
mod expiry;
mod groups;
mod joining;
mod members;
mod operating;
mod sessions;
