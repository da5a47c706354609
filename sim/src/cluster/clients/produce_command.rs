//! Runs the producer as `seedlog produce` does: with a session, and one batch at a time. A failure ends the process,
//! and the next process has a new producer id.

use seedlog_core::api::{Request, Response};
use seedlog_core::batch::parse_header;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::planted::Knobs;
use seedlog_core::time::Instant;
use seedlog_net::proxy::{Action, Attempt, Outcome, Producer, Session};
use seedlog_net::records::Record;

use super::context::{Context, Outgoing, Routes, Script};
use super::errors::first_error;
use crate::cluster::history::proxy::{INVALID_TIMESTAMP, batch_of};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Verdict, Violation, require};

/// One in this many records is invalid. The producer must write the records before it, and none after it.
const INVALID_ONE_IN: u64 = 100;
/// After one in this many retriable errors, the driver's retry window is over.
const ABANDONED_ONE_IN: u64 = 20;

#[derive(Clone, Default)]
pub struct ProduceCommand {
    producer: Option<Producer>,
    producer_id: i64,
    /// The partition of `records`.
    partition: PartitionId,
    /// The records that have no outcome yet.
    records: Vec<Record>,
    /// The Produce that is to be sent next, or is in flight.
    attempt: Option<(Attempt, Request)>,
}

fn now(cx: &Context) -> Instant {
    Instant(cx.findings.now_us * 1_000)
}

impl ProduceCommand {
    fn submit(&mut self, routes: &Routes, cx: &mut Context) -> Option<()> {
        let lasting = cx.plan.workload.topic_names();
        let route = cx.any_of(routes.values().filter(|it| lasting.contains(&&it.name[..])))?;
        for _ in 0..cx.draw.between(1, 6) {
            let is_invalid = cx.draw.chance(1, INVALID_ONE_IN);
            let time = if is_invalid {
                INVALID_TIMESTAMP
            } else {
                cx.wall_ms()
            };
            let record = cx.history.record(route.id, 0, 20, time);
            cx.history.sent_by(self.producer_id, &record);
            self.records.push(record);
        }
        self.partition = route.id;
        let target = (route.name.as_str().into(), route.id.index as i32);
        (self.producer.as_mut()?).submit_batch(now(cx), target, self.records.clone());
        Some(())
    }

    fn fail_attempt(&mut self, error: ErrorCode, is_retriable: bool, cx: &mut Context) {
        if let (Some(producer), Some((attempt, _))) = (&mut self.producer, self.attempt.take()) {
            if is_retriable && !cx.draw.chance(1, ABANDONED_ONE_IN) {
                producer.responded(now(cx), attempt, Err(ErrorCode::RequestTimedOut));
            } else {
                producer.abandon(attempt, error);
            }
        }
    }

    fn judge(&mut self, outcomes: &[Outcome], cx: &mut Context) -> Verdict {
        let id = self.partition;
        let is_complete = outcomes.len() == self.records.len();
        require!(
            is_complete,
            "answer-shape",
            "{id:?}: a record has no outcome"
        );
        for (record, outcome) in std::mem::take(&mut self.records).into_iter().zip(outcomes) {
            let is_first_failure = outcome.is_err() && self.producer.take().is_some();
            match outcome {
                Ok(written) => {
                    let offset = written.offset;
                    let is_running = self.producer.is_some();
                    require!(
                        is_running,
                        "reordered",
                        "{id:?}: offset {offset} follows a failed record"
                    );
                    cx.findings.count("produce-command-acknowledged");
                    cx.history.acknowledged(id, &Record { offset, ..record })?;
                    cx.history.promises.push(Promise::Committed(id, offset + 1));
                }
                Err(failure) if failure.error == ErrorCode::InvalidTimestamp => {
                    require!(
                        !is_first_failure || record.timestamp == INVALID_TIMESTAMP,
                        "implausible",
                        "{id:?}: a valid record fails for a later one's timestamp"
                    );
                    cx.findings.count("produce-command-refused");
                    cx.history.refused(&record)?;
                }
                Err(_) => {}
            }
        }
        Ok(())
    }
}

impl Script for ProduceCommand {
    fn check(&mut self, cx: &mut Context) -> Verdict {
        let mut actions = (self.producer.as_mut()).map_or(Vec::new(), |it| it.poll(now(cx)));
        // The command line's driver takes only one action from a poll.
        require!(
            actions.len() <= 1,
            "answer-shape",
            "the producer has several actions for one batch"
        );
        match actions.pop() {
            Some(Action::Send {
                attempt, request, ..
            }) => self.attempt = Some((attempt, request)),
            Some(Action::Finish(_, outcomes)) => self.judge(&outcomes, cx)?,
            Some(Action::RequestProducerId) | None => {}
        }
        Ok(())
    }

    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase != Phase::Chaos {
            return None;
        }
        if self.producer.is_none() {
            return Some(cx.producer_id_request());
        }
        if self.records.is_empty() {
            self.submit(routes, cx)?;
        }
        let (_, request) = self.attempt.clone()?;
        let route = routes.get(&self.partition);
        Some(route.map_or_else(|| cx.fetch_metadata(), |it| (it.leader, request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = first_error(&response);
        match (&response, error) {
            (Response::InitProducerId(response), _) => {
                if let Some(id) = cx.producer_id(response)? {
                    let session = Session {
                        id,
                        epoch: response.producer_epoch,
                        transactional_id: None,
                    };
                    self.producer = Some(Producer::with_session(session, Knobs::default()));
                    self.producer_id = id;
                }
            }
            (_, ErrorCode::None) => {
                if let (Some(producer), Some((attempt, _))) =
                    (&mut self.producer, self.attempt.take())
                {
                    producer.responded(now(cx), attempt, Ok(response));
                }
            }
            (_, ErrorCode::OutOfOrderSequenceNumber) => {
                let (_, request) = self.attempt.as_ref().expect("a Produce is in flight");
                let header = parse_header(&batch_of(request)).expect("the producer has built it");
                cx.judge_refused_oldest(self.partition, header.producer_id, header.base_sequence)?;
                self.fail_attempt(error, false, cx);
            }
            _ => {
                cx.allows(error, &[ErrorCode::InvalidTimestamp])?;
                self.fail_attempt(error, cx.may_retry(error), cx);
            }
        }
        Ok(error == ErrorCode::None)
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.fail_attempt(ErrorCode::RequestTimedOut, true, cx);
    }
}
