//! Tests of one partition, with storage and requests and without a gateway or a coordinator.
//!
//! `broker.rs` runs them on an in-memory disk, and `consumer.rs` reads as Kafka's consumer does. `stories.rs` has one
//! test for each rule of transactions, and `model.rs` compares two replicas with a model over random histories.

mod broker;
#[path = "../../../tests/driver/config.rs"]
mod config;
mod consumer;
#[allow(dead_code, reason = "these tests use few of the disk's faults")]
#[path = "../../../tests/driver/disk.rs"]
mod disk;
mod hosting;
mod model;
mod stories;
