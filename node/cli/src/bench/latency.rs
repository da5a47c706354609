//! `seedlog bench latency`: measures acknowledgement and end-to-end latency at a fixed rate.
//!
//! Each record is due at a fixed time, and its latency counts from then, not from when it was sent. Otherwise a broker
//! that stalls for a second would show as a single slow record (coordinated omission).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use seedlog_client::connection::{BrokerConnection, REQUEST_TIMEOUT};
use seedlog_client::records::produce_request;

use super::load::{PARTITIONS, WriteFlags};
use super::report::Report;
use crate::error::CommandError;
use crate::output::{print_line, progress};

/// Records that fall due while a request is in flight go into one batch, up to this size.
const BATCH_BYTES: usize = 512 << 10;

#[derive(Args, Debug)]
pub struct Latency {
    #[command(flatten)]
    writing: WriteFlags,
    /// Records per second.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Length of the run, such as 30s.
    #[arg(long, default_value = "10s", value_parser = humantime::parse_duration)]
    duration: Duration,
}

/// When the record of each offset is due.
struct Schedule {
    began: Instant,
    rate: f64,
    first: i64,
    end: i64,
    /// Set when the producer or the consumer has failed.
    is_off: AtomicBool,
}

impl Schedule {
    fn due(&self, offset: i64) -> Instant {
        self.began + Duration::from_secs_f64((offset - self.first) as f64 / self.rate)
    }

    fn goes_on_at(&self, offset: i64) -> bool {
        offset < self.end && !self.is_off.load(Relaxed)
    }
}

/// Runs `bench latency`.
pub fn measure(options: &Latency) -> Result<(), CommandError> {
    let (writing, rate) = (&options.writing, f64::from(options.rate));
    writing.create_topic(PARTITIONS)?;
    let found = writing
        .common
        .leaders(Some(0))?
        .pop()
        .and_then(|(connection, share)| Some((connection, share.get(&0)?.end)));
    let (producer, first) = found
        .ok_or_else(|| CommandError::failed("the broker returned no offset for partition 0"))?;
    let consumer =
        BrokerConnection::connect(producer.address(), REQUEST_TIMEOUT, producer.security())?;
    let schedule = Schedule {
        // This gives the consumer's first fetch time to reach the broker.
        began: Instant::now() + Duration::from_millis(50),
        rate,
        first,
        end: first.saturating_add((options.duration.as_secs_f64() * rate).max(1.0) as i64),
        is_off: AtomicBool::new(false),
    };
    let call_off = |_: &CommandError| schedule.is_off.store(true, Relaxed);
    let report = thread::scope(|scope| {
        let read = scope.spawn(|| read(writing, consumer, &schedule).inspect_err(call_off));
        let written = write(writing, producer, &schedule).inspect_err(call_off)?;
        read.join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map(|it| written.with(it))
    })?;
    print_line(&report.text(
        schedule.began.elapsed().max(options.duration),
        writing.common.format,
    ))?;
    report.draw(writing.common.format)
}

fn write(
    writing: &WriteFlags,
    mut connection: BrokerConnection,
    schedule: &Schedule,
) -> Result<Report, CommandError> {
    let (topic, per_batch) = (&writing.common.topic, writing.records_in(BATCH_BYTES));
    let (random_values, bar) = (
        writing.random_values(per_batch)?,
        progress(Some((schedule.end - schedule.first) as u64)),
    );
    let (mut next, mut report) = (schedule.first, Report::default());
    while schedule.goes_on_at(next) {
        thread::sleep(schedule.due(next).saturating_duration_since(Instant::now()));
        let now = Instant::now();
        let dues = (next..schedule.end)
            .map(|it| schedule.due(it))
            .take_while(|it| *it <= now);
        let dues = Vec::from_iter(dues.take(per_batch as usize));
        let batch = writing.batch(&random_values, dues.len() as u64, None);
        report.count(dues.len() as u64, batch.len());
        connection.send(&produce_request(topic, 0, batch))?;
        if writing.common.acknowledged(&mut connection)? != next {
            return Err(CommandError::failed(format!(
                "another producer is writing to {topic}/0; choose another topic"
            )));
        }
        let now = Instant::now();
        dues.iter().for_each(|due| report.time("ack", now - *due));
        bar.inc(dues.len() as u64);
        next += dues.len() as i64;
    }
    Ok(report)
}

fn read(
    writing: &WriteFlags,
    mut connection: BrokerConnection,
    schedule: &Schedule,
) -> Result<Report, CommandError> {
    let (mut next, mut report) = (BTreeMap::from([(0, schedule.first)]), Report::default());
    while schedule.goes_on_at(next[&0]) {
        let from = next[&0];
        writing.common.fetch(&mut connection, &mut next)?;
        let now = Instant::now();
        (from..schedule.end.min(next[&0]))
            .for_each(|it| report.time("end_to_end", now - schedule.due(it)));
    }
    Ok(report)
}
