//! `seedlog bench`: measures the throughput and latency of any Kafka-compatible broker.
//!
//! `produce` and `consume` follow a leader change, and the pause counts toward their results. `latency` and `mixed`
//! stop at any error.

mod histogram;
mod latency;
mod load;
mod mixed;
mod report;
mod throughput;

use clap::Subcommand;

use crate::error::CommandError;

#[derive(Debug, Subcommand)]
pub enum Bench {
    /// Measure produce throughput. Sends one batch of random records repeatedly, with acks=all and without idempotence.
    Produce(throughput::Produce),
    /// Measure consume throughput. Reads a topic up to its current end, with one fetch in flight per leader, and
    /// verifies every batch's checksum.
    Consume(load::BenchFlags),
    /// Measure acknowledgement and end-to-end latency. Produces to one partition at a fixed rate, with one request in
    /// flight.
    Latency(latency::Latency),
    /// Measure throughput and latency under many small batches. Idempotent producers write to many partitions with
    /// acks=all, while consumers read at the tail.
    Mixed(mixed::Mixed),
}

/// Runs a `bench` subcommand.
pub fn run(bench: &Bench) -> Result<(), CommandError> {
    match bench {
        Bench::Produce(options) => throughput::produce(options),
        Bench::Consume(common) => throughput::consume(common),
        Bench::Latency(options) => latency::measure(options),
        Bench::Mixed(options) => mixed::measure(options),
    }
}
