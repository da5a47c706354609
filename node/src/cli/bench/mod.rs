//! `seedlog bench`: throughput and latency of any broker that speaks Kafka's protocol.
//!
//! `produce` and `consume` follow a leader that moves, and the pause counts in their figures. `latency` ends at any error.

mod latency;
mod load;
mod report;
mod throughput;

use clap::Subcommand;

use crate::client::connection::Failure;

#[derive(Debug, Subcommand)]
pub enum Bench {
    /// Write one batch of random records again and again, as fast as it is acknowledged: acks=all, no idempotence.
    Produce(throughput::Produce),
    /// Read a topic from its start to its present end, and verify each batch's checksum: one fetch at a time for each leader.
    Consume(load::Subject),
    /// Write records at a steady rate to one partition, and time their acknowledgement and their way to a consumer: one
    /// request at a time.
    Latency(latency::Latency),
}

/// `bench`
pub fn run(bench: &Bench) -> Result<(), Failure> {
    match bench {
        Bench::Produce(options) => throughput::produce(options),
        Bench::Consume(subject) => throughput::consume(subject),
        Bench::Latency(options) => latency::measure(options),
    }
}
