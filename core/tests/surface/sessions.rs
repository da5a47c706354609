//! Tests fetch sessions (KIP-227).

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;

use super::broker::{Broker, ask, fetch_of, named};

/// A client's side of a session on the topic `t`.
struct Session {
    conn: u64,
    id: i32,
    epoch: i32,
}

/// A partition of a response: its index, error, log start and high watermark, and whether it has records.
type Told = (i32, i16, i64, i64, bool);

fn told(response: &FetchResponse) -> Vec<Told> {
    assert_eq!(response.error, ErrorCode::None);
    let parts = response.topics.iter().flat_map(|it| &it.partitions);
    let each = parts.map(|it| {
        (
            it.index,
            it.error.code(),
            it.log_start_offset,
            it.high_watermark,
            it.bytes() > 0,
        )
    });
    each.collect()
}

impl Session {
    /// Opens a session on all three partitions, from their start. Its id is 0 if the broker grants none.
    fn begin(broker: &mut Broker, conn: u64) -> Session {
        let mut session = Session {
            conn,
            id: 0,
            epoch: 0,
        };
        let response = session.ask(broker, fetch_of("t", &[(0, 0), (1, 0), (2, 0)]));
        assert_eq!(told(&response).len(), 3, "all is told at first");
        Session {
            id: response.session_id,
            ..session
        }
    }

    fn ask(&mut self, broker: &mut Broker, request: FetchRequest) -> FetchResponse {
        let request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            ..request
        };
        self.epoch += 1;
        ask!(broker, self.conn, Fetch, request)
    }

    /// Sends an incremental fetch with these changed fetch offsets, and returns the partitions of the response.
    fn next(&mut self, broker: &mut Broker, moved: &[(i32, i64)]) -> Vec<Told> {
        let response = self.ask(broker, fetch_of("t", moved));
        assert_eq!(response.session_id, self.id);
        told(&response)
    }

    fn error(&mut self, broker: &mut Broker) -> ErrorCode {
        self.ask(broker, fetch_of("t", &[])).error
    }
}

fn begun() -> (Broker, Session) {
    let mut broker = Broker::start();
    broker.create("t", 3, &[]);
    let session = Session::begin(&mut broker, 2);
    assert_ne!(session.id, 0);
    (broker, session)
}

fn append(broker: &mut Broker, index: i32) {
    let batch = broker.batch(&[None], b"v");
    assert_eq!(broker.produce("t", index, &batch).error, ErrorCode::None);
}

#[test]
fn only_partitions_in_which_something_is_new_are_told() {
    let (mut broker, mut session) = begun();
    assert_eq!(session.next(&mut broker, &[]), []);
    append(&mut broker, 1);
    // The records are returned again until the client's fetch offset moves past them.
    for _ in 0..2 {
        assert_eq!(session.next(&mut broker, &[]), [(1, 0, 0, 1, true)]);
    }
    assert_eq!(session.next(&mut broker, &[(1, 1)]), []);
    let request = DeleteRecordsRequest {
        topics: vec![TopicLogStarts::new(
            named("t"),
            vec![NewLogStart {
                index: 1,
                offset: 1,
            }],
        )],
        timeout_ms: 1_000,
    };
    ask!(broker, DeleteRecords, request);
    assert_eq!(session.next(&mut broker, &[]), [(1, 0, 1, 1, false)]);
    assert_eq!(session.next(&mut broker, &[]), []);
}

#[test]
fn a_fetch_that_names_nothing_waits_for_all_of_its_session() {
    let (mut broker, session) = begun();
    let request = FetchRequest {
        session_id: session.id,
        session_epoch: session.epoch,
        min_bytes: 1,
        max_wait_ms: 60_000,
        ..fetch_of("t", &[])
    };
    let call = broker.send(session.conn, Request::Fetch(request));
    broker.pass(1_000);
    assert!(!broker.is_answered(call));
    append(&mut broker, 2);
    let Response::Fetch(response) = broker.wait(call) else {
        panic!("an answer to something else");
    };
    assert_eq!(told(&response), [(2, 0, 0, 1, true)]);
}

#[test]
fn a_forgotten_partition_is_told_no_more() {
    let (mut broker, mut session) = begun();
    (0..2).for_each(|index| append(&mut broker, index));
    let request = FetchRequest {
        forgotten: vec![ForgottenTopic {
            topic: named("t"),
            partitions: vec![0],
        }],
        ..fetch_of("t", &[])
    };
    assert_eq!(
        told(&session.ask(&mut broker, request)),
        [(1, 0, 0, 1, true)]
    );
    assert_eq!(session.next(&mut broker, &[(1, 1)]), []);
}

#[test]
fn partitions_take_turns_where_an_answer_has_room_for_one() {
    let (mut broker, mut session) = begun();
    (0..3).for_each(|index| append(&mut broker, index));
    let served = [(); 4].map(|()| {
        let request = FetchRequest {
            max_bytes: 1,
            ..fetch_of("t", &[])
        };
        let all = told(&session.ask(&mut broker, request));
        Vec::from_iter(all.iter().filter(|it| it.4).map(|it| it.0))
    });
    assert_eq!(served, [[0], [1], [2], [0]]);
}

#[test]
fn a_new_watermark_is_told_also_where_its_records_have_no_room() {
    let (mut broker, mut session) = begun();
    (0..2).for_each(|index| append(&mut broker, index));
    let request = FetchRequest {
        max_bytes: 1,
        ..fetch_of("t", &[])
    };
    let all = told(&session.ask(&mut broker, request));
    assert_eq!(all, [(0, 0, 0, 1, true), (1, 0, 0, 1, false)]);
}

#[test]
fn a_session_goes_on_only_with_its_id_its_epoch_and_its_connection() {
    let (mut broker, mut session) = begun();
    let Session { conn, id, epoch } = session;
    for (conn, id, epoch, error) in [
        (conn, id, epoch + 1, ErrorCode::InvalidFetchSessionEpoch),
        (conn, id + 1, epoch, ErrorCode::FetchSessionIdNotFound),
        (conn + 2, id, epoch, ErrorCode::FetchSessionIdNotFound),
    ] {
        assert_eq!(Session { conn, id, epoch }.error(&mut broker), error);
    }
    let by_id = FetchRequest {
        by_id: true,
        ..fetch_of("t", &[])
    };
    let error = Session { conn, id, epoch }.ask(&mut broker, by_id).error;
    assert_eq!(error, ErrorCode::FetchSessionTopicIdError);
    assert_eq!(session.next(&mut broker, &[]), []);
    let last = Session {
        conn,
        id,
        epoch: -1,
    }
    .ask(&mut broker, fetch_of("t", &[(0, 0)]));
    assert_eq!((last.session_id, told(&last).len()), (0, 1));
    assert_eq!(
        session.error(&mut broker),
        ErrorCode::FetchSessionIdNotFound
    );
}

#[test]
fn a_topic_that_is_gone_is_told_each_time_and_one_that_is_made_again_once() {
    let (mut broker, mut session) = begun();
    let anew = [0, 1, 2].map(|index| (index, 0, 0, 0, false));
    broker.remove("t");
    for _ in 0..2 {
        let gone = [0, 1, 2].map(|index| (index, 3, -1, -1, false));
        assert_eq!(session.next(&mut broker, &[]), gone);
    }
    broker.create("t", 3, &[]);
    assert_eq!(session.next(&mut broker, &[]), anew);
    // A recreated topic is reported even if no fetch saw the deletion and all offsets are the same.
    broker.remove("t");
    broker.create("t", 3, &[]);
    assert_eq!(session.next(&mut broker, &[]), anew);
    assert_eq!(session.next(&mut broker, &[]), []);
}

#[test]
fn where_there_is_no_room_only_a_session_that_is_not_used_gives_way() {
    // The limit fits two sessions of one topic and three partitions. Even connections share a shard.
    let limits = Limits {
        session_partitions: 22,
        ..Limits::DEFAULT
    };
    let mut broker = Broker::with(&[], limits);
    broker.create("t", 3, &[]);
    let [mut used, mut unused, third] = [2, 4, 6].map(|conn| Session::begin(&mut broker, conn));
    assert_eq!(
        [used.id, unused.id, third.id].map(|id| id != 0),
        [true, true, false]
    );
    broker.stop_for(119_000);
    used.next(&mut broker, &[]);
    assert_eq!(Session::begin(&mut broker, 6).id, 0);
    broker.stop_for(1_000);
    assert_ne!(Session::begin(&mut broker, 6).id, 0);
    assert_eq!(unused.error(&mut broker), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(used.error(&mut broker), ErrorCode::None);
    broker.hang_up(used.conn);
    assert_ne!(Session::begin(&mut broker, 8).id, 0, "its room is free");
}

#[test]
fn a_session_with_unknown_partitions_gives_way_at_once() {
    let limits = Limits {
        session_partitions: 12,
        ..Limits::DEFAULT
    };
    let mut broker = Broker::with(&[], limits);
    broker.create("t", 3, &[]);
    let mut invented = Session {
        conn: 2,
        id: 0,
        epoch: 0,
    };
    let response = invented.ask(&mut broker, fetch_of("u", &[(0, 0), (1, 0), (2, 0)]));
    assert_ne!(response.session_id, 0);
    assert_ne!(Session::begin(&mut broker, 4).id, 0);
}

#[test]
fn no_session_holds_a_name_that_is_too_long_for_a_topic() {
    let (mut broker, mut session) = begun();
    for (length, is_granted) in [(249, true), (250, false)] {
        let mut fresh = Session {
            conn: 4,
            id: 0,
            epoch: 0,
        };
        let response = fresh.ask(&mut broker, fetch_of(&"n".repeat(length), &[(0, 0)]));
        assert_eq!(
            (response.session_id != 0, told(&response).len()),
            (is_granted, 1)
        );
    }
    session.ask(&mut broker, fetch_of(&"n".repeat(250), &[(0, 0)]));
    assert_eq!(
        session.error(&mut broker),
        ErrorCode::FetchSessionIdNotFound
    );
}

#[test]
fn a_small_fetch_that_its_session_makes_a_large_one_gives_back_what_it_took() {
    // A request is large above twice this limit. A request here holds 1,000 bytes, and the session adds 257.
    let limits = Limits {
        small_request_bytes: 550,
        ..Limits::DEFAULT
    };
    let mut broker = Broker::with(&[], limits);
    broker.create("t", 3, &[]);
    let mut session = Session::begin(&mut broker, 2);
    for _ in 0..2 {
        assert_eq!(session.next(&mut broker, &[]), []);
    }
}
