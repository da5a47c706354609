//! Runs the producer against one partition that checks sequences as a leader does.

use std::collections::BTreeMap;
use std::panic::catch_unwind;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::HEADER_LEN;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::{Bug, Knobs};
use seedlog_core::principal::{Identity, Principal};
use seedlog_core::time::Instant;

use super::*;
use crate::records::{self, Record};

struct Bed {
    producer: Producer,
    now: Instant,
    sent: Vec<(Attempt, Identity, Request)>,
    finished: BTreeMap<Ticket, Vec<Outcome>>,
    /// Each value with the user who has written it.
    log: Vec<(String, Bytes)>,
    /// The offset of each batch, by its producer id, epoch and sequence.
    batches: BTreeMap<records::Producer, i64>,
    ids: i64,
    /// Whether each request for a producer id succeeds at once.
    grants_ids: bool,
}

impl Bed {
    fn new(knobs: Knobs) -> Bed {
        Bed {
            producer: Producer::new(TIMEOUT_MS, knobs),
            now: Instant(0),
            sent: Vec::new(),
            finished: BTreeMap::new(),
            log: Vec::new(),
            batches: BTreeMap::new(),
            ids: 0,
            grants_ids: true,
        }
    }

    fn poll(&mut self) {
        for action in self.producer.poll(self.now) {
            match action {
                Action::Send {
                    attempt,
                    identity,
                    request,
                    ..
                } => self.sent.push((attempt, identity, request)),
                Action::Finish(ticket, outcomes) => {
                    assert!(self.finished.insert(ticket, outcomes).is_none())
                }
                Action::RequestProducerId if !self.grants_ids => {}
                Action::RequestProducerId => {
                    self.ids += 1;
                    self.producer.add_producer_id(self.now, Some(self.ids));
                    self.poll();
                }
            }
        }
    }

    fn pass(&mut self, millis: u64) {
        self.now = self.now.plus_millis(millis);
        self.poll();
    }

    fn submit_as(
        &mut self,
        user: &str,
        values: &[&'static str],
        producer: Option<records::Producer>,
    ) -> Ticket {
        let record = |value: &&'static str| Record {
            value: Some(Bytes::from(*value)),
            ..Record::default()
        };
        let request = Submission {
            identity: Identity {
                principal: Principal::user(user).expect("a name"),
                address: None,
            },
            topic: "t".into(),
            records: values.iter().map(|it| (0, record(it))).collect(),
            producer,
        };
        let ticket = self.producer.submit(self.now, request);
        self.poll();
        ticket
    }

    fn with_session(transactional_id: Option<String>) -> Bed {
        let session = Session {
            id: 9,
            epoch: 3,
            transactional_id,
        };
        Bed {
            producer: Producer::with_session(session, Knobs::default()),
            ..Bed::new(Knobs::default())
        }
    }

    fn submit(&mut self, values: &[&'static str]) -> Ticket {
        self.submit_as("ann", values, None)
    }

    /// Delivers the oldest request to the leader, which refuses a batch that has the value `bad`.
    fn append(&mut self) -> (Attempt, Response) {
        let (attempt, identity, Request::Produce(request)) = self.sent.remove(0) else {
            panic!("another request");
        };
        let batch = request.topics[0].partitions[0]
            .records
            .clone()
            .expect("a batch");
        let (header, batch) = records::batches(batch).expect("valid").remove(0);
        let records = records::read(&header, batch.slice(HEADER_LEN..)).expect("valid");
        let values = Vec::from_iter(records.into_iter().filter_map(|it| it.value));
        let mut produced = PartitionProduced::default();
        if values.iter().any(|it| it == "bad") {
            produced.error = ErrorCode::InvalidRecord;
        } else {
            let key = (
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
            );
            produced.base_offset = *self.batches.entry(key).or_insert_with(|| {
                let end = self.log.len();
                let user = identity.principal.name();
                self.log
                    .extend(values.into_iter().map(|it| (user.into(), it)));
                end as i64
            });
        }
        let response = ProduceResponse {
            topics: vec![TopicProduced::new(TopicRef::default(), vec![produced])],
            ..ProduceResponse::default()
        };
        (attempt, Response::Produce(response))
    }

    fn serve_all(&mut self) {
        while !self.sent.is_empty() {
            let (attempt, response) = self.append();
            self.producer.responded(self.now, attempt, Ok(response));
            self.poll();
        }
    }

    /// Fails the oldest request before it reaches the leader.
    fn refuse(&mut self, error: ErrorCode, is_abandoned: bool) {
        let (attempt, ..) = self.sent.remove(0);
        if is_abandoned {
            self.producer.abandon(attempt, error);
        } else {
            self.producer.responded(self.now, attempt, Err(error));
        }
        self.poll();
    }

    fn lose_response(&mut self) {
        let (attempt, _) = self.append();
        self.producer
            .responded(self.now, attempt, Err(ErrorCode::RequestTimedOut));
    }

    /// Returns each record's offset, or, if the record has failed, whether it is in doubt.
    fn outcomes(&self, ticket: Ticket) -> Vec<Result<i64, bool>> {
        let short = |it: &Outcome| it.clone().map(|it| it.offset).map_err(|it| it.is_in_doubt);
        self.finished[&ticket].iter().map(short).collect()
    }
}

fn assert_finds(bug: Bug, check: fn(&mut Bed)) {
    check(&mut Bed::new(Knobs::default()));
    if Knobs::with(bug).plants(bug) {
        assert!(catch_unwind(|| check(&mut Bed::new(Knobs::with(bug)))).is_err());
    }
}

#[test]
fn a_resent_batch_is_written_once() {
    assert_finds(Bug::ProxyResendsWithNewSequence, |bed| {
        let ticket = bed.submit(&["a", "b"]);
        bed.lose_response();
        bed.pass(1_000);
        bed.serve_all();
        assert_eq!(
            (bed.outcomes(ticket), bed.log.len()),
            (vec![Ok(0), Ok(1)], 2)
        );
    });
}

#[test]
fn merged_requests_learn_their_own_offsets() {
    assert_finds(Bug::ProxyTellsFirstOffsets, |bed| {
        let tickets = [
            bed.submit(&["a"]),
            bed.submit(&["b", "c"]),
            bed.submit(&["d"]),
        ];
        bed.serve_all();
        assert_eq!(
            tickets.map(|it| bed.outcomes(it)).concat(),
            [0, 1, 2, 3].map(Ok)
        );
        assert_eq!(bed.batches.len(), 2);
    });
}

#[test]
fn a_batch_has_one_identity() {
    assert_finds(Bug::ProxyMergesIdentities, |bed| {
        for user in ["ann", "ann", "bob", "ann", "bob"] {
            bed.submit_as(user, &[user], None);
        }
        assert_eq!(bed.sent.len(), 2);
        bed.serve_all();
        assert_eq!(
            bed.log.iter().filter(|(user, value)| user == value).count(),
            5
        );
    });
}

#[test]
fn a_batch_in_doubt_is_not_mistaken_for_the_next() {
    assert_finds(Bug::ProxyKeepsEpochInDoubt, |bed| {
        let first = bed.submit(&["a"]);
        bed.lose_response();
        bed.pass(TIMEOUT_MS);
        let second = bed.submit(&["b"]);
        bed.serve_all();
        assert_eq!(
            [bed.outcomes(first), bed.outcomes(second)].concat(),
            [Err(true), Ok(1)]
        );
    });
}

#[test]
fn an_invalid_record_fails_alone() {
    let bed = &mut Bed::new(Knobs::default());
    let tickets = [
        bed.submit(&["a"]),
        bed.submit(&["b", "bad", "c"]),
        bed.submit(&["d"]),
    ];
    bed.serve_all();
    let outcomes = tickets.map(|it| bed.outcomes(it)).concat();
    assert_eq!(outcomes, [Ok(0), Ok(1), Err(false), Ok(2), Ok(3)]);
}

#[test]
fn an_invalid_record_that_has_timed_out_fails_no_other() {
    let bed = &mut Bed::new(Knobs::default());
    let _ = bed.submit(&["a"]);
    let early = bed.submit(&["bad"]);
    bed.pass(1_000);
    let late = bed.submit(&["c"]);
    let (attempt, response) = bed.append();
    bed.producer.responded(bed.now, attempt, Ok(response));
    bed.poll();
    bed.pass(TIMEOUT_MS - 1_000);
    bed.serve_all();
    assert_eq!(
        [bed.outcomes(early), bed.outcomes(late)].concat(),
        [Err(true), Ok(1)]
    );
}

#[test]
fn a_request_that_times_out_leaves_the_offsets_of_later_ones_right() {
    let bed = &mut Bed::new(Knobs::default());
    let _ = bed.submit(&["a"]);
    let early = bed.submit(&["b"]);
    bed.pass(1_000);
    let late = bed.submit(&["c"]);
    let (attempt, response) = bed.append();
    bed.producer.responded(bed.now, attempt, Ok(response));
    bed.poll();
    bed.pass(TIMEOUT_MS - 1_000);
    bed.serve_all();
    assert_eq!(
        [bed.outcomes(early), bed.outcomes(late)].concat(),
        [Err(true), Ok(2)]
    );
}

#[test]
fn a_record_that_was_never_sent_is_not_in_doubt_and_never_written() {
    let bed = &mut Bed::new(Knobs::default());
    let tickets = [bed.submit(&["a"]), bed.submit(&["b"])];
    let (attempt, ..) = bed.sent.remove(0);
    bed.producer
        .responded(bed.now, attempt, Err(ErrorCode::LeaderNotAvailable));
    bed.pass(TIMEOUT_MS);
    assert_eq!(tickets.map(|it| bed.outcomes(it)).concat(), [Err(false); 2]);
    assert!(bed.sent.is_empty() && bed.producer.next_deadline().is_none());
}

#[test]
fn a_client_is_served_after_its_request_has_timed_out_without_a_producer_id() {
    let bed = &mut Bed::new(Knobs::default());
    bed.grants_ids = false;
    let first = bed.submit(&["a"]);
    bed.pass(TIMEOUT_MS);
    bed.producer.add_producer_id(bed.now, None);
    bed.pass(1_000);
    assert_eq!(bed.producer.next_deadline(), None);
    bed.grants_ids = true;
    let second = bed.submit(&["b"]);
    bed.serve_all();
    bed.pass(TIMEOUT_MS);
    assert_eq!(
        [bed.outcomes(first), bed.outcomes(second)].concat(),
        [Err(false), Ok(0)]
    );
}

#[test]
fn a_client_with_its_own_sequence_may_repeat_a_request() {
    let bed = &mut Bed::new(Knobs::default());
    bed.submit(&["a"]);
    let first = bed.submit_as("ann", &["b", "c"], Some((70, 0, 0)));
    let other = bed.submit(&["d"]);
    let again = bed.submit_as("ann", &["b", "c"], Some((70, 0, 0)));
    bed.serve_all();
    assert_eq!(
        [first, other, again].map(|it| bed.outcomes(it)).concat(),
        [1, 2, 3, 1, 2].map(Ok)
    );
}

#[test]
fn a_request_full_of_invalid_records_costs_few_round_trips_and_fails_no_other() {
    let bed = &mut Bed::new(Knobs::default());
    let tickets = [
        bed.submit(&["a"]),
        bed.submit(&["bad"; 5_000]),
        bed.submit(&["b"]),
    ];
    let mut trips = 0;
    while !bed.sent.is_empty() {
        let (attempt, response) = bed.append();
        bed.producer.responded(bed.now, attempt, Ok(response));
        bed.poll();
        trips += 1;
    }
    assert_eq!((trips, bed.outcomes(tickets[2])), (130, vec![Ok(1)]));
}

#[test]
fn a_client_that_names_the_brokers_producer_id_repeats_none_of_its_batches() {
    let bed = &mut Bed::new(Knobs::default());
    bed.submit(&["a"]);
    let mistaken = bed.submit_as("bob", &["b"], Some((bed.ids, 0, 0)));
    bed.serve_all();
    assert_ne!(bed.outcomes(mistaken), [Ok(0)]);
}

#[test]
fn a_session_keeps_its_epoch_and_its_sequence_across_a_split_and_a_long_pause() {
    let mut bed = Bed::with_session(None);
    let first = bed.submit(&["a", "b"]);
    bed.refuse(ErrorCode::NotLeaderOrFollower, false);
    bed.pass(1_000);
    bed.refuse(ErrorCode::MessageTooLarge, true);
    bed.serve_all();
    bed.pass(3_600_000);
    bed.submit(&["c"]);
    bed.serve_all();
    assert_eq!(bed.outcomes(first), [Ok(0), Ok(1)]);
    assert_eq!(
        Vec::from_iter(bed.batches.into_keys()),
        [(9, 3, 0), (9, 3, 1), (9, 3, 2)]
    );
}

#[test]
fn a_session_writes_nothing_after_a_failed_batch() {
    let mut bed = Bed::with_session(None);
    let first = bed.submit(&["a", "b"]);
    bed.refuse(ErrorCode::InvalidTimestamp, true);
    bed.refuse(ErrorCode::InvalidTimestamp, true);
    let second = bed.submit(&["c"]);
    assert_eq!(
        [bed.outcomes(first), bed.outcomes(second)].concat(),
        [Err(true); 3]
    );
    assert!(bed.sent.is_empty());
}

#[test]
fn a_transactional_session_marks_its_batches() {
    let mut bed = Bed::with_session(Some("import".into()));
    let records = vec![Record::default()];
    bed.producer.submit_batch(bed.now, ("t".into(), 0), records);
    bed.poll();
    let (_, _, Request::Produce(mut request)) = bed.sent.remove(0) else {
        panic!("another request");
    };
    let batch = request.topics[0].partitions[0].records.take();
    let (header, _) = records::batches(batch.expect("a batch")).expect("valid")[0];
    assert!(header.is_transactional());
    assert_eq!(request.transactional_id.as_deref(), Some("import"));
}
