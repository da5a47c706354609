//! The requests that wait for their records to be written, and the outcome of each record.

use std::collections::BTreeMap;
use std::sync::Arc;

use seedlog_core::error_code::ErrorCode;
use seedlog_core::time::Instant;

/// Identifies a request. Later requests have higher tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(super) u64);

/// A record is in the log, and all in-sync replicas have synced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in ms, if the topic uses LogAppendTime.
    pub append_time_ms: Option<i64>,
}

/// A record is not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The last error.
    pub error: ErrorCode,
    /// The leader's error message.
    pub message: Option<Arc<str>>,
    /// Whether the record may be in the log, at most once, or may still get there. If false, it never will.
    pub is_in_doubt: bool,
}

impl Failure {
    pub(super) fn new(error: ErrorCode, is_in_doubt: bool) -> Failure {
        Failure {
            error,
            message: None,
            is_in_doubt,
        }
    }

    /// Whether the cause may pass without a change to the request, the topic or the ACLs.
    pub fn is_retriable(&self) -> bool {
        use ErrorCode::*;
        matches!(
            self.error,
            LeaderNotAvailable
                | NotLeaderOrFollower
                | NotEnoughReplicas
                | RequestTimedOut
                | KafkaStorageError
                | UnknownTopicOrPartition
                | UnknownTopicId
                | CoordinatorLoadInProgress
                | UnknownServerError
        )
    }
}

/// The outcome of one record.
pub type Outcome = Result<Written, Failure>;

/// A record's request, and the record's index in that request.
#[derive(Clone, Copy, Debug)]
pub struct RecordRef {
    pub ticket: Ticket,
    pub index: usize,
}

#[derive(Clone, Debug)]
struct Waiting {
    outcomes: Vec<Outcome>,
    left: usize,
    deadline: Instant,
}

/// The open requests. All have the same timeout, so the lowest ticket expires first.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    waiting: BTreeMap<Ticket, Waiting>,
    finished: Vec<(Ticket, Vec<Outcome>)>,
    next_ticket: u64,
}

impl Requests {
    pub fn add(&mut self, records: usize, deadline: Instant) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        let waiting = Waiting {
            outcomes: vec![Err(Failure::new(ErrorCode::RequestTimedOut, true)); records],
            left: records,
            deadline,
        };
        match records {
            0 => self.finished.push((ticket, Vec::new())),
            _ => drop(self.waiting.insert(ticket, waiting)),
        }
        ticket
    }

    /// Records the outcomes of some records. `outcome` gets a record's position in `refs`, and its position among
    /// those of its request.
    pub fn resolve(&mut self, refs: &[RecordRef], outcome: impl Fn(usize, usize) -> Outcome) {
        let mut before = 0;
        for chunk in refs.chunk_by(|a, b| a.ticket == b.ticket) {
            let ticket = chunk[0].ticket;
            if let Some(waiting) = self.waiting.get_mut(&ticket) {
                for (nth, record_ref) in chunk.iter().enumerate() {
                    waiting.outcomes[record_ref.index] = outcome(before + nth, nth);
                }
                waiting.left -= chunk.len();
                if waiting.left == 0 {
                    let outcomes = std::mem::take(&mut waiting.outcomes);
                    self.waiting.remove(&ticket);
                    self.finished.push((ticket, outcomes));
                }
            }
            before += chunk.len();
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.waiting.values().next().map(|it| it.deadline)
    }

    /// Returns the newest request that has timed out.
    pub fn last_expired(&self, now: Instant) -> Option<Ticket> {
        let expired = self.waiting.iter().take_while(|it| it.1.deadline <= now);
        expired.last().map(|it| *it.0)
    }

    pub fn take_finished(&mut self) -> Vec<(Ticket, Vec<Outcome>)> {
        std::mem::take(&mut self.finished)
    }
}
