//! `seedlog bench produce` and `seedlog bench consume`. Each uses one connection and one thread per leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use clap::Args;
use seedlog_base::logging::writer::report_error;
use seedlog_client::error::{ClientError, with_retries};
use seedlog_client::records::produce_request;

use super::load::{BenchFlags, Leader, PARTITIONS, WriteFlags, size};
use super::report::Report;
use crate::advice::with_advice;
use crate::error::CommandError;
use crate::output::{print_line, progress};

/// The pause before the leaders are looked up again.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Args, Debug)]
pub struct Produce {
    #[command(flatten)]
    writing: WriteFlags,
    /// Total size of all record values.
    #[arg(long, default_value = "1GB")]
    total: ByteSize,
    /// Batch size. Each request carries one batch.
    #[arg(long, default_value = "512KiB", value_parser = size)]
    batch_size: usize,
    /// Requests in flight per broker.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    in_flight: u16,
}

/// Runs `work` against all leaders in parallel, and returns the formatted results.
///
/// The flag passed to `work` is set when one leader has failed. If that error is retriable, the leaders are looked up
/// again and `work` continues where it stopped.
fn with_each(
    common: &BenchFlags,
    mut leaders: Vec<Leader>,
    work: impl Fn(Leader, &AtomicBool, &mut Report) -> Result<(), ClientError> + Sync,
) -> Result<String, ClientError> {
    let (began, mut all) = (Instant::now(), Report::default());
    let mut progressed_at = began;
    loop {
        let has_failed = AtomicBool::new(false);
        let work = &|leader| {
            let mut report = Report::default();
            let outcome = work(leader, &has_failed, &mut report);
            has_failed.fetch_or(outcome.is_err(), Relaxed);
            (report, outcome.err())
        };
        let ended = thread::scope(|scope| {
            let threads =
                Vec::from_iter(leaders.into_iter().map(|it| scope.spawn(move || work(it))));
            let joined = threads.into_iter().map(|it| it.join());
            Vec::from_iter(
                joined.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
            )
        });
        let (before, mut failures) = (all.records(), Vec::new());
        for (report, failure) in ended {
            all = all.with(report);
            failures.extend(failure.map(ClientError::retriable_if_unreachable));
        }
        let Some(failure) = failures.into_iter().min_by_key(|it| it.retry_for) else {
            return Ok(all.text(began.elapsed(), common.format));
        };
        let has_progressed = all.records() > before;
        if has_progressed {
            progressed_at = Instant::now();
        }
        if progressed_at.elapsed() >= failure.retry_for {
            return Err(failure);
        }
        if has_progressed {
            report_error(&format!(
                "{}; trying again, and the pause counts toward the results",
                with_advice(&failure)
            ));
        }
        thread::sleep(PAUSE);
        leaders = with_retries(|| {
            common
                .leaders(None)
                .map_err(ClientError::retriable_if_unreachable)
        })?;
    }
}

/// Runs `bench produce`.
pub fn produce(options: &Produce) -> Result<(), CommandError> {
    let (writing, common) = (&options.writing, &options.writing.common);
    writing.create_topic(PARTITIONS)?;
    let (total, per_batch) = (
        options.total.0.div_ceil(writing.record_size as u64),
        writing.records_in(options.batch_size),
    );
    let (random_values, leaders) = (writing.random_values(per_batch)?, common.leaders(None)?);
    // Reuse one batch: building each would cost as much as the broker spends on it.
    let (full, bar) = (
        writing.batch(&random_values, per_batch, None),
        progress(Some(total)),
    );
    let partitions = leaders.iter().map(|it| it.1.len() as u64).sum::<u64>();
    let batches = total.div_ceil(per_batch);
    // The number of acknowledged batches of each partition.
    let done = Vec::from_iter((0..partitions).map(|_| AtomicU64::new(0)));
    let figures = with_each(
        common,
        leaders,
        |(mut connection, share), has_failed, report| {
            let done_before = Vec::from_iter(done.iter().map(|it| it.load(Relaxed)));
            // All partitions take turns, so a slow leader has as much to do as a fast one.
            let mut due = (0..batches).filter(|nth| {
                let index = nth % partitions;
                share.contains_key(&(index as i32))
                    && nth / partitions >= done_before[index as usize]
            });
            let (mut open, mut outcome) = (VecDeque::new(), Ok(()));
            loop {
                // After a failure, the open requests are still awaited: an acknowledged batch must not be sent again.
                let free_slots = if has_failed.load(Relaxed) {
                    0
                } else {
                    usize::from(options.in_flight) - open.len()
                };
                for nth in due.by_ref().take(free_slots) {
                    let (index, records) =
                        (nth % partitions, per_batch.min(total - nth * per_batch));
                    let batch = if records < per_batch {
                        writing.batch(&random_values, records, None)
                    } else {
                        full.clone()
                    };
                    open.push_back((Instant::now(), index as usize, records, batch.len()));
                    connection.send(&produce_request(&common.topic, index as i32, batch))?;
                }
                let Some((sent_at, index, records, bytes)) = open.pop_front() else {
                    return outcome;
                };
                match common.acknowledged(&mut connection) {
                    Ok(_) => {
                        report.time("ack", sent_at.elapsed());
                        report.count(records, bytes);
                        bar.inc(records);
                        done[index].fetch_add(1, Relaxed);
                    }
                    Err(failure) if failure.is_unreachable() || failure.retry_for.is_zero() => {
                        return Err(failure);
                    }
                    Err(failure) => {
                        has_failed.store(true, Relaxed);
                        outcome = outcome.and(Err(failure));
                    }
                }
            }
        },
    )?;
    drop(bar);
    print_line(&figures)
}

/// Runs `bench consume`.
pub fn consume(common: &BenchFlags) -> Result<(), CommandError> {
    let leaders = common.leaders(None)?;
    let total: i64 = leaders
        .iter()
        .flat_map(|it| it.1.values())
        .map(|it| it.end - it.start)
        .sum();
    if total == 0 {
        let topic = &common.topic;
        return Err(CommandError::failed(format!(
            "topic {topic} is empty; fill it with `seedlog bench produce {topic}`"
        )));
    }
    let bar = progress(Some(total as u64));
    let ranges = leaders.iter().flat_map(|it| &it.1);
    // The next offset of each partition, and its end offset at the start of the run.
    let positions =
        BTreeMap::from_iter(ranges.map(|(index, it)| (*index, (AtomicI64::new(it.start), it.end))));
    let figures = with_each(
        common,
        leaders,
        |(mut connection, share), has_failed, report| {
            let own = positions.iter().filter(|it| share.contains_key(it.0));
            let mut next = BTreeMap::from_iter(own.map(|(index, it)| (*index, it.0.load(Relaxed))));
            loop {
                next.retain(|index, offset| *offset < positions[index].1);
                if next.is_empty() || has_failed.load(Relaxed) {
                    return Ok(());
                }
                let requested_at = Instant::now();
                let headers = common.fetch(&mut connection, &mut next)?;
                next.iter()
                    .for_each(|(index, offset)| positions[index].0.store(*offset, Relaxed));
                report.time("fetch", requested_at.elapsed());
                for header in headers {
                    report.count(header.record_count as u64, header.size);
                    bar.inc(header.record_count as u64);
                }
            }
        },
    )?;
    drop(bar);
    print_line(&figures)
}
