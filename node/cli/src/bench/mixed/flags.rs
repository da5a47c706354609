//! The flags of `bench mixed`.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use clap::Args;

use super::schedule::Schedule;
use crate::bench::load::WriteFlags;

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
    pub writing: WriteFlags,
    /// Producer connections in all, spread evenly over the leaders. Each is an idempotent producer.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub connections: u16,
    /// Records in a batch: a number, or a range to choose from at random. Each request carries one batch.
    #[arg(long, default_value = "1-10", value_parser = batch_records)]
    pub batch_records: RangeInclusive<u64>,
    /// Consumers that share the partitions. Each has one connection per leader.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(..=1_000))]
    pub consumers: u16,
    /// Records per second in all. By default, each connection sends its next batch when the last is acknowledged.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
    /// Length of the run, such as 30s.
    #[arg(long, default_value = "10s", value_parser = duration)]
    pub duration: Duration,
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
    if DURATIONS.contains(&duration) {
        Ok(duration)
    } else {
        Err("expected a duration from 1ms to 30days".into())
    }
}

impl Mixed {
    /// The due times of a run that starts at `began`. `None` without `--rate`.
    pub fn schedule(&self, began: Instant) -> Option<Schedule> {
        let mean_records = (self.batch_records.start() + self.batch_records.end()) as f64 / 2.0;
        let batches_per_second = f64::from(self.rate?) / mean_records;
        Some(Schedule::new(began, batches_per_second, self.duration))
    }

    /// How long batches are sent. At a fixed rate, this includes the time by which the last ones may be late.
    pub fn time_limit(&self) -> Duration {
        match self.rate {
            Some(_) => self.duration + LATENESS_MIN.max(self.duration / 20),
            None => self.duration,
        }
    }
}
