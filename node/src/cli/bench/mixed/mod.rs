//! `seedlog bench mixed`: many idempotent producers send small batches to many partitions, and consumers read at the
//! tail.
//!
//! With `--rate`, latency counts from when a batch was due, as in `bench latency`. Without it, each connection keeps one
//! request in flight, and latency counts from the send.

mod consumer;
mod run;
mod schedule;
mod setup;

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use clap::Args;

use self::schedule::Schedule;
use super::load::{WriteFlags, SIZE_MAX};
use crate::cli::error::CommandError;
use crate::cli::output::print_line;
use crate::logging::writer::report_error;

const BATCH_RECORDS_MAX: u64 = 10_000;
const DURATIONS: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_secs(30 * 86_400);
/// A cluster has kept the rate if it acknowledges the last batch within a twentieth of the duration, or within this time.
const LATENESS_MIN: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
#[command(
    mut_arg("topic", |it| it.long("topic").default_value("seedlog-bench-mixed")),
    mut_arg("record_size", |it| it.default_value("200B")),
    mut_arg("partitions", |it| it.help("Number of partitions. A new topic gets 1000 by default"))
)]
pub struct Mixed {
    #[command(flatten)]
    writing: WriteFlags,
    /// Producer connections in all, spread evenly over the leaders. Each is an idempotent producer.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    connections: u16,
    /// Records in a batch: a number, or a range to choose from at random. Each request carries one batch.
    #[arg(long, default_value = "1-10", value_parser = batch_records)]
    batch_records: RangeInclusive<u64>,
    /// Consumers that share the partitions. Each has one connection per leader.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(..=1_000))]
    consumers: u16,
    /// Records per second in all. By default, each connection sends its next batch when the last is acknowledged.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Length of the run, such as 30s.
    #[arg(long, default_value = "10s", value_parser = duration)]
    duration: Duration,
}

fn batch_records(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (least, most) = text.split_once('-').unwrap_or((text, text));
    match (least.parse(), most.parse()) {
        (Ok(least @ 1..), Ok(most @ ..=BATCH_RECORDS_MAX)) if least <= most => Ok(least..=most),
        _ => Err(format!(
            "expected a number from 1 to {BATCH_RECORDS_MAX}, or an ascending range such as 1-10"
        )),
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text).map_err(|it| it.to_string())?;
    match DURATIONS.contains(&duration) {
        true => Ok(duration),
        false => Err("expected a duration from 1ms to 30days".into()),
    }
}

impl Mixed {
    fn schedule(&self, began: Instant) -> Option<Schedule> {
        let mean_records = (self.batch_records.start() + self.batch_records.end()) as f64 / 2.0;
        let batches_per_second = f64::from(self.rate?) / mean_records;
        Some(Schedule::new(began, batches_per_second, self.duration))
    }

    /// How long batches are sent. At a fixed rate, this includes the time by which the last ones may be late.
    fn time_limit(&self) -> Duration {
        match self.rate {
            Some(_) => self.duration + LATENESS_MIN.max(self.duration / 20),
            None => self.duration,
        }
    }
}

/// Runs `bench mixed`.
pub fn measure(options: &Mixed) -> Result<(), CommandError> {
    if *options.batch_records.end() * options.writing.record_size as u64 > SIZE_MAX {
        return Err(CommandError::Flags(
            "--batch-records times --record-size must be at most 16MiB",
        ));
    }
    let (producers, fetchers) = setup::prepare(options)?;
    let run::Outcome {
        mut report,
        took,
        batches,
        unsent,
    } = run::run(options, producers, fetchers)?;
    let is_kept = unsent == 0 && took <= options.time_limit();
    report.set("batches", batches);
    if let Some(rate) = options.rate {
        report.set("rate", rate);
        report.set("rate_kept", is_kept);
    }
    let style = options.writing.common.format;
    print_line(&report.text(took.max(options.duration), style))?;
    report.draw(style)?;
    if let Some(rate) = options.rate.filter(|_| !is_kept) {
        let cause = match unsent {
            0 => format!(
                "the last acknowledgement came {:.2} s after the end",
                (took - options.duration).as_secs_f64()
            ),
            _ => format!(
                "{unsent} of {} batches were never sent, and the latencies leave them out",
                batches + unsent
            ),
        };
        report_error(&format!(
            "warning: the cluster did not keep the rate of {rate} records/s: {cause}"
        ));
    }
    Ok(())
}
