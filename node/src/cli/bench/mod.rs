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
    /// Measure produce throughput. Sends one batch of random records repeatedly, with acks=all and without idempotence.
    Produce(throughput::Produce),
    /// Measure consume throughput. Reads a topic up to its current end, with one fetch in flight per leader, and
    /// verifies every batch's checksum.
    Consume(load::Subject),
    /// Measure acknowledgement and end-to-end latency. Produces to one partition at a fixed rate, with one request in
    /// flight.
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
