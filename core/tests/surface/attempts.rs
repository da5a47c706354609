//! Tests which attempts of a queue count, the backoff between them, and what is reported about them.

use seedlog_core::api::AcknowledgeType::{Accept, Reject, Release, Renew};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode::InvalidRecordState;
use seedlog_core::message;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask};
use super::configs::set;
use super::queues::{NO_LETTERS, ten_records};
use super::worker::*;
use crate::driver::assert_finds;

const BACKOFF: &str = "share.retry.backoff.ms";
const LIMIT: &str = "share.delivery.count.limit";

/// Returns the first and the last offset, the count and the holder of each range of open offsets.
fn open_offsets(broker: &mut Broker) -> Vec<(i64, i64, i16, Option<String>)> {
    let groups = vec![message!(ShareOffsetsQuery {
        group_id: "g".into(),
        topics: None,
        wants_open_offsets: true
    })];
    let request = message!(DescribeShareGroupOffsetsRequest {
        groups,
        wants_lag: true
    });
    let mut group = ask!(broker, DescribeShareGroupOffsets, request)
        .groups
        .remove(0);
    let all = group
        .topics
        .remove(0)
        .partitions
        .remove(0)
        .open_offsets
        .into_iter();
    all.map(|it| {
        (
            it.first_offset,
            it.last_offset,
            it.delivery_count,
            it.member_id,
        )
    })
    .collect()
}

#[test]
fn a_repeated_acknowledgement_is_confirmed_also_beside_a_new_one() {
    assert_finds(Bug::RepeatedAcknowledgementRefused, || {
        let (broker, one, other) = &mut ten_records(&[]);
        assert_eq!(one.fetch(broker, 6), [(0..6, 1)]);
        let first = [(0..2, Accept), (2..4, Release)];
        assert_eq!(one.acknowledge(broker, &first), OK);
        assert_eq!(other.fetch(broker, 2), [(2..4, 2)]);
        assert_eq!(
            one.acknowledge(broker, &[&first[..], &[(4..6, Accept)]].concat()),
            OK
        );
        assert_eq!(
            other.acknowledge(broker, &[(0..2, Accept)]),
            InvalidRecordState
        );
        // The repeat has not released the other worker's records.
        assert_eq!(other.acknowledge(broker, &[(2..4, Accept)]), OK);
        assert_eq!(queues(broker), [[6, 0, 4]]);
    });
}

#[test]
fn a_repeat_is_confirmed_after_a_long_job() {
    let (broker, one, _) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
    for _ in 0..4 {
        broker.pass(20_000);
        assert_eq!(one.acknowledge(broker, &[(0..4, Renew)]), OK);
    }
    for _ in 0..2 {
        assert_eq!(one.acknowledge(broker, &[(0..4, Accept)]), OK);
        broker.pass(30_000);
    }
}

#[test]
fn a_repeat_is_confirmed_only_once_the_first_acknowledgement_is_durable() {
    let (broker, one, _) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
    let accept = Request::ShareAcknowledge(one.acknowledge_of(&[(0..4, Accept)]));
    let repeat = broker.with_stalled_disk(|broker| {
        let timed_out = broker.send(one.conn, accept.clone());
        broker.pass(6_000);
        assert!(broker.is_answered(timed_out));
        let repeat = broker.send(one.conn, accept.clone());
        assert!(!broker.is_answered(repeat));
        repeat
    });
    let Response::ShareAcknowledge(response) = broker.wait(repeat) else {
        panic!("another response");
    };
    assert_eq!(response.topics[0].partitions[0].error, OK);
}

#[test]
fn a_worker_that_has_closed_its_side_spends_no_attempt() {
    let broker = &mut broker_with(1, &[], &[(LIMIT, "1")]);
    let [gone, other] = &mut [1, 2].map(|conn| Worker::join(broker, conn));
    assert_eq!(gone.fetch(broker, 4), []);
    produce(broker, 4);
    let call = broker.with_stalled_disk(|broker| {
        let call = gone.send_fetch(broker, 4, 100);
        broker.half_close(gone.conn);
        call
    });
    assert_eq!(acquired_in(&fetched(broker, call)), []);
    assert_eq!(other.fetch(broker, 4), [(0..4, 1)]);
}

#[test]
fn a_record_that_is_given_back_undelivered_keeps_its_count() {
    let (broker, one, _) = &mut ten_records(&[(LIMIT, "1")]);
    for delay_ms in [0, 2_000] {
        assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
        let mut request = one.acknowledge_of(&[(0..10, Release)]);
        request.undelivered_delay_ms = delay_ms;
        assert_eq!(
            ask!(broker, one.conn, ShareAcknowledge, request).topics[0].partitions[0].error,
            OK
        );
    }
    assert_eq!(one.fetch(broker, 10), []);
    broker.pass(2_000);
    assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
}

#[test]
fn the_backoff_doubles_up_to_its_bound_and_holds_up_no_other_record() {
    let (broker, one, _) = &mut ten_records(&[
        (BACKOFF, "1000"),
        ("share.retry.backoff.max.ms", "3000"),
        NO_LETTERS,
    ]);
    assert_eq!(one.fetch(broker, 1), [(0..1, 1)]);
    assert_eq!(one.acknowledge(broker, &[(0..1, Release)]), OK);
    assert_eq!(one.fetch(broker, 10), [(1..10, 1)]);
    assert_eq!(one.acknowledge(broker, &[(1..10, Accept)]), OK);
    for (count, delay_ms) in [(2, 1_000), (3, 2_000), (4, 3_000), (5, 3_000)] {
        let parked = one.send_fetch(broker, 10, 10_000);
        broker.pass(delay_ms - 250);
        assert!(!broker.is_answered(parked));
        broker.pass(250);
        assert!(broker.is_answered(parked));
        assert_eq!(acquired_in(&fetched(broker, parked)), [(0..1, count)]);
        assert_eq!(one.acknowledge(broker, &[(0..1, Release)]), OK);
    }
    assert_eq!(queues(broker), [[10, 0, 0]]);
}

#[test]
fn a_backoff_follows_a_closed_connection_and_ends_with_its_config() {
    let (broker, one, other) = &mut ten_records(&[(BACKOFF, "3600000")]);
    assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
    broker.hang_up(one.conn);
    // An idle queue without a delay would leave the memory meanwhile.
    (0..120).for_each(|_| broker.pass(1_000));
    let other = &mut Worker::join(broker, other.conn);
    assert_eq!(other.fetch(broker, 10), []);
    set(broker, (RESOURCE_GROUP, "g"), BACKOFF, "0");
    assert_eq!(other.fetch(broker, 10), [(0..10, 2)]);
}

#[test]
fn a_record_that_is_given_up_without_a_dead_letter_is_reported() {
    let (broker, one, _) = &mut ten_records(&[(LIMIT, "1"), NO_LETTERS]);
    assert_eq!(one.fetch(broker, 6), [(0..6, 1)]);
    assert_eq!(
        one.acknowledge(broker, &[(0..1, Reject), (1..3, Accept), (3..6, Release)]),
        OK
    );
    let reports = broker.shards.iter_mut().flat_map(|it| it.take_discarded());
    let reports =
        Vec::from_iter(reports.map(|it| (it.group, it.topic, it.offsets, it.is_rejected)));
    let of = |offsets, is_rejected| ("g".into(), "t".into(), offsets, is_rejected);
    assert_eq!(reports, [of(0..1, true), of(3..6, false)]);
    assert_eq!(
        broker
            .shards
            .iter()
            .map(|it| it.queues().discarded)
            .sum::<u64>(),
        4
    );
}

#[test]
fn a_record_of_the_dead_letter_topic_gets_no_letter() {
    let broker = &mut broker_with(1, &[], &[]);
    set(
        broker,
        (RESOURCE_BROKER, ""),
        "errors.deadletterqueue.topic.name.prefix",
        "",
    );
    set(
        broker,
        (RESOURCE_GROUP, "g"),
        "errors.deadletterqueue.topic.name",
        "t",
    );
    produce(broker, 1);
    let mut worker = Worker::join(broker, 1);
    assert_eq!(worker.fetch(broker, 1), [(0..1, 1)]);
    assert_eq!(worker.acknowledge(broker, &[(0..1, Reject)]), OK);
    assert_eq!(queues(broker), [[1, 0, 0]]);
}

#[test]
fn a_description_has_the_open_offsets_with_their_counts_and_holders() {
    let (broker, one, other) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 6), [(0..6, 1)]);
    assert_eq!(
        one.acknowledge(broker, &[(0..3, Release), (3..4, Accept)]),
        OK
    );
    assert_eq!(other.fetch(broker, 2), [(0..2, 2)]);
    let by = |it: &Worker| Some(it.name.clone());
    assert_eq!(
        open_offsets(broker),
        [(0, 1, 2, by(other)), (2, 2, 1, None), (4, 5, 1, by(one))]
    );
    broker.restart();
    assert_eq!(
        open_offsets(broker),
        [(0, 1, 2, None), (2, 2, 1, None), (4, 5, 1, None)]
    );
}
