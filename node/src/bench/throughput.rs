//! `bench produce` and `bench consume`: one connection and one thread for each leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use bytesize::ByteSize;
use clap::Args;

use super::load::{size, Leader, Subject, Writing};
use super::report::Report;
use crate::blocking::Failure;
use crate::commands::say;
use crate::operator::progress;
use crate::produce::produce_request;

/// How much to write, and how.
#[derive(Args, Debug)]
pub struct Produce {
    #[command(flatten)]
    writing: Writing,
    /// Size of all values together.
    #[arg(long, default_value = "1GB")]
    total: ByteSize,
    /// Size of a batch; a request has one.
    #[arg(long, default_value = "512KiB", value_parser = size)]
    batch_size: usize,
    /// Requests that are under way to one broker.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    in_flight: u16,
}

/// Do this with all leaders at once. Its flag is set when one of them has failed. Returns the figures.
fn with_each(
    subject: &Subject,
    leaders: Vec<Leader>,
    work: impl Fn(Leader, &AtomicBool) -> Result<Report, Failure> + Sync,
) -> Result<String, Failure> {
    let (began, has_failed) = (Instant::now(), AtomicBool::new(false));
    let work = &|leader| work(leader, &has_failed).inspect_err(|_| has_failed.store(true, Relaxed));
    let all = thread::scope(|scope| {
        let threads = Vec::from_iter(leaders.into_iter().map(|it| scope.spawn(move || work(it))));
        let mut reports = threads.into_iter().map(|it| {
            it.join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        });
        reports.try_fold(Report::default(), |all, one| one.map(|it| all.with(it)))
    })?;
    Ok(all.text(began.elapsed(), subject.format))
}

/// `bench produce`
pub fn produce(options: &Produce) -> Result<(), Failure> {
    let (writing, subject) = (&options.writing, &options.writing.subject);
    writing.create_topic()?;
    let (total, most) = (
        options.total.0.div_ceil(writing.record_size as u64),
        writing.records_in(options.batch_size),
    );
    let (noise, leaders) = (writing.noise(most)?, subject.leaders(None)?);
    // One batch is sent again and again: making them would cost as much as the broker spends on them.
    let (full, bar) = (writing.batch(&noise, most), progress(Some(total)));
    let partitions = leaders.iter().map(|it| it.1.len() as u64).sum::<u64>();
    let figures = with_each(subject, leaders, |(mut line, share), has_failed| {
        // All partitions take turns, so a slow leader has as much to do as a fast one.
        let all =
            (0..total.div_ceil(most)).map(|nth| ((nth % partitions) as i32, total - nth * most));
        let mut batches =
            all.filter(|it| share.contains_key(&it.0))
                .map(|(index, left)| match left < most {
                    true => (index, left, writing.batch(&noise, left)),
                    false => (index, most, full.clone()),
                });
        let (mut open, mut report) = (VecDeque::new(), Report::default());
        while !has_failed.load(Relaxed) {
            for (index, records, batch) in batches
                .by_ref()
                .take(usize::from(options.in_flight) - open.len())
            {
                open.push_back((Instant::now(), records, batch.len()));
                line.send(&produce_request(&subject.topic, index, batch))?;
            }
            let Some((sent_at, records, bytes)) = open.pop_front() else {
                break;
            };
            subject.acknowledged(&mut line)?;
            report.time("ack", sent_at.elapsed());
            report.count(records, bytes);
            bar.inc(records);
        }
        Ok(report)
    })?;
    drop(bar);
    say(&figures)
}

/// `bench consume`
pub fn consume(subject: &Subject) -> Result<(), Failure> {
    let leaders = subject.leaders(None)?;
    let total: i64 = leaders
        .iter()
        .flat_map(|it| it.1.values())
        .map(|it| it.end - it.start)
        .sum();
    if total == 0 {
        let topic = &subject.topic;
        return Err(Failure::failed(format!(
            "topic {topic} is empty; `seedlog bench produce {topic}` fills it"
        )));
    }
    let bar = progress(Some(total as u64));
    let figures = with_each(subject, leaders, |(mut line, share), has_failed| {
        let mut next = BTreeMap::from_iter(share.iter().map(|(index, it)| (*index, it.start)));
        let mut report = Report::default();
        loop {
            next.retain(|index, offset| *offset < share[index].end);
            if next.is_empty() || has_failed.load(Relaxed) {
                return Ok(report);
            }
            let asked_at = Instant::now();
            let heads = subject.fetch(&mut line, &mut next)?;
            report.time("fetch", asked_at.elapsed());
            for head in heads {
                report.count(head.record_count as u64, head.size);
                bar.inc(head.record_count as u64);
            }
        }
    })?;
    drop(bar);
    say(&figures)
}
