//! The measured part of a run. One thread serves all connections, so that the load takes little CPU from the brokers.
//!
//! The sockets stay blocking, and the thread reads only those that are readable. A write blocks only if a socket's
//! buffer is full, which takes far larger batches than the default.

use std::collections::{HashMap, VecDeque};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use bytes::Bytes;
use indicatif::ProgressBar;
use rustix::event::Timespec;
use seedlog_base::os::Poller;
use seedlog_client::connection::{BrokerConnection, REQUEST_TIMEOUT};
use seedlog_client::error::ClientError;
use seedlog_client::records::{base_offset, produce_request};
use seedlog_core::batch::sequence_after;

use super::consumer::{self, Fetcher};
use super::flags::Mixed;
use super::schedule::{Choices, Schedule};
use crate::bench::report::Report;
use crate::error::CommandError;
use crate::output::progress;

/// Kafka's limit of requests in flight for an idempotent producer.
const IN_FLIGHT_MAX: usize = 5;
/// Bounds the memory for batches that the consumers have yet to receive.
const UNREAD_MAX: usize = 1_000_000;

/// An idempotent producer with one connection.
pub struct Producer {
    pub connection: BrokerConnection,
    pub id: i64,
    pub epoch: i16,
    /// The partitions that its broker leads, each with its next sequence number.
    pub sequences: Vec<(i32, i32)>,
    pub in_flight: VecDeque<Sent>,
    /// The number of its next batch in the schedule. The producers take turns.
    pub next_batch: u64,
}

/// A batch that was sent.
#[derive(Clone, Copy)]
pub struct Sent {
    due: Instant,
    records: u64,
    bytes: usize,
}

/// What a run has measured.
pub struct Outcome {
    pub report: Report,
    /// The time from the start to the last acknowledgement.
    pub took: Duration,
    pub batches: u64,
    /// Batches of the schedule that were still waiting for their connection when sending stopped.
    pub unsent: u64,
}

struct Run<'a> {
    options: &'a Mixed,
    producers: Vec<Producer>,
    fetchers: Vec<Fetcher<'a>>,
    random_values: Bytes,
    choices: Choices,
    /// `None` without `--rate`.
    schedule: Option<Schedule>,
    /// The first batch of the schedule that was not due at the last look.
    upcoming: u64,
    sends_until: Instant,
    sent: u64,
    acknowledged: u64,
    acknowledged_at: Instant,
    /// When the last batch was sent, acknowledged or received.
    progressed_at: Instant,
    /// The batches that no consumer has received, by producer id, partition and base sequence.
    unread: HashMap<(i64, i32, i32), Sent>,
    report: Report,
    bar: ProgressBar,
}

/// Sends the load, and waits until every batch is acknowledged and received.
pub fn run<'a>(
    options: &'a Mixed,
    producers: Vec<Producer>,
    mut fetchers: Vec<Fetcher<'a>>,
) -> Result<Outcome, CommandError> {
    let failed = |error| CommandError::io("cannot wait for the sockets", error);
    let sockets = producers.iter().map(|it| it.connection.as_fd());
    let sockets = sockets.chain(fetchers.iter().map(|it| it.connection.as_fd()));
    let mut poller = Poller::new(&Vec::from_iter(sockets)).map_err(failed)?;
    let random_values = options
        .writing
        .random_values(*options.batch_records.end())?;
    fetchers.iter_mut().try_for_each(Fetcher::send)?;
    let began = Instant::now();
    let mut run = Run {
        options,
        producers,
        fetchers,
        random_values,
        choices: Choices::new(options.batch_records.clone()),
        schedule: options.schedule(began),
        upcoming: 0,
        sends_until: began + options.time_limit(),
        sent: 0,
        acknowledged: 0,
        acknowledged_at: began,
        progressed_at: began,
        unread: HashMap::new(),
        report: Report::default(),
        bar: progress(None),
    };
    (0..run.producers.len()).try_for_each(|it| run.send_due(it))?;
    loop {
        let next_due = run.follow_schedule()?;
        let gives_up_at = run
            .is_waiting()
            .then(|| run.progressed_at + REQUEST_TIMEOUT);
        let Some(until) = next_due.into_iter().chain(gives_up_at).min() else {
            break;
        };
        let timeout = Timespec::try_from(until.saturating_duration_since(Instant::now())).ok();
        for nth in poller.wait(timeout.as_ref()).map_err(failed)? {
            match nth.checked_sub(run.producers.len()) {
                None => run.take_acknowledgements(nth)?,
                Some(nth) => run.take_records(nth)?,
            }
        }
        run.check_progress()?;
    }
    consumer::close(&mut run.fetchers);
    Ok(Outcome {
        report: run.report,
        took: run.acknowledged_at - began,
        batches: run.sent,
        unsent: run.schedule.map_or(0, |it| it.batches - run.sent),
    })
}

impl Run<'_> {
    /// Sends the batches that have fallen due. Returns the next due time on a connection that has room for a request.
    fn follow_schedule(&mut self) -> Result<Option<Instant>, ClientError> {
        let (now, count) = (Instant::now(), self.producers.len() as u64);
        // One round visits every producer. A full one catches up when its acknowledgements arrive.
        for nth in self.upcoming..self.upcoming + count {
            let due = self.schedule.as_ref().and_then(|it| it.due(nth));
            let (Some(due), producer) = (due, (nth % count) as usize) else {
                break;
            };
            if due <= now {
                self.upcoming = nth + 1;
                self.send_due(producer)?;
            } else if self.producers[producer].in_flight.len() < IN_FLIGHT_MAX {
                return Ok(Some(due));
            }
        }
        let Some(schedule) = self.schedule.as_ref().filter(|_| now < self.sends_until) else {
            return Ok(None);
        };
        let with_room = self
            .producers
            .iter()
            .filter(|it| it.in_flight.len() < IN_FLIGHT_MAX);
        Ok(with_room.filter_map(|it| schedule.due(it.next_batch)).min())
    }

    /// Sends the due batches of one producer, as far as its connection has room.
    fn send_due(&mut self, nth: usize) -> Result<(), ClientError> {
        let (writing, count) = (&self.options.writing, self.producers.len() as u64);
        let producer = &mut self.producers[nth];
        while producer.in_flight.len() < IN_FLIGHT_MAX {
            let now = Instant::now();
            let due = match &self.schedule {
                Some(schedule) => schedule.due(producer.next_batch).filter(|it| *it <= now),
                None => producer.in_flight.is_empty().then_some(now),
            };
            // Even the shortest run sends one batch, so that it has results.
            let Some(due) = due.filter(|_| now < self.sends_until || self.sent == 0) else {
                break;
            };
            let records = self.choices.batch_records();
            let chosen = self.choices.below(producer.sequences.len() as u64);
            let (index, sequence) = &mut producer.sequences[chosen as usize];
            let stamp = (producer.id, producer.epoch, *sequence);
            let batch = writing.batch(&self.random_values, records, Some(stamp));
            let sent = Sent {
                due,
                records,
                bytes: batch.len(),
            };
            producer
                .connection
                .send(&produce_request(&writing.common.topic, *index, batch))?;
            if !self.fetchers.is_empty() {
                self.unread.insert((producer.id, *index, *sequence), sent);
            }
            *sequence = sequence_after(*sequence, records as i32);
            producer.in_flight.push_back(sent);
            producer.next_batch += count;
            (self.sent, self.progressed_at) = (self.sent + 1, now);
        }
        Ok(())
    }

    fn take_acknowledgements(&mut self, nth: usize) -> Result<(), ClientError> {
        let producer = &mut self.producers[nth];
        for response in producer.connection.receive_ready()? {
            let now = Instant::now();
            base_offset(&self.options.writing.common.topic, &response)?;
            let sent = producer.in_flight.pop_front();
            let sent = sent.ok_or_else(|| ClientError::unexpected(&response))?;
            self.report.count(sent.records, sent.bytes);
            self.report.time_each("ack", now - sent.due, sent.records);
            self.bar.inc(sent.records);
            self.acknowledged += 1;
            (self.acknowledged_at, self.progressed_at) = (now, now);
        }
        self.send_due(nth)
    }

    fn take_records(&mut self, nth: usize) -> Result<(), ClientError> {
        let fetcher = &mut self.fetchers[nth];
        for response in fetcher.connection.receive_ready()? {
            let now = Instant::now();
            fetcher.take(response, |index, header| {
                // Batches of other producers do not count.
                let key = (header.producer_id, index, header.base_sequence);
                if let Some(sent) = self.unread.remove(&key) {
                    self.report
                        .time_each("end_to_end", now - sent.due, sent.records);
                    self.progressed_at = now;
                }
            })?;
            fetcher.send()?;
        }
        Ok(())
    }

    /// Whether a batch has yet to be acknowledged or received.
    fn is_waiting(&self) -> bool {
        self.acknowledged < self.sent || !self.unread.is_empty()
    }

    fn check_progress(&self) -> Result<(), CommandError> {
        if self.unread.len() > UNREAD_MAX {
            return Err(CommandError::failed(format!(
                "the consumers are more than {UNREAD_MAX} batches behind; lower --rate, or add consumers"
            )));
        }
        if !self.is_waiting() || self.progressed_at.elapsed() < REQUEST_TIMEOUT {
            return Ok(());
        }
        let seconds = REQUEST_TIMEOUT.as_secs();
        let silent = self.producers.iter().find(|it| !it.in_flight.is_empty());
        Err(CommandError::failed(match silent {
            Some(producer) => format!(
                "{} has not answered a produce request within {seconds} s",
                producer.connection.address()
            ),
            None => format!(
                "{} acknowledged records have not reached the consumers within {seconds} s",
                self.unread.values().map(|it| it.records).sum::<u64>()
            ),
        }))
    }
}
