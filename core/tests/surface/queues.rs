//! Tests what the members of a share group get, and what their acknowledgements do.

use seedlog_core::api::AcknowledgeType::{Accept, Reject, Release, Renew};
use seedlog_core::api::*;
use seedlog_core::disk::DiskRequest;
use seedlog_core::error_code::ErrorCode::{self, InvalidRecordState};
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask, named};
use super::configs::set;
use super::transactional::{self, Producer};
use super::worker::*;
use crate::driver::assert_finds;

const GROUP: (i8, &str) = (RESOURCE_GROUP, "g");
/// No writer runs here, so a dead letter would stay open.
pub const NO_LETTERS: (&str, &str) = ("errors.deadletterqueue.topic.name", "");

/// Starts a broker whose only partition has a batch of ten records, and two workers.
pub fn ten_records(group: &[(&str, &str)]) -> (Broker, Worker, Worker) {
    let mut broker = broker_with(1, &[], group);
    produce(&mut broker, 10);
    let [one, other] = [1, 2].map(|conn| Worker::join(&mut broker, conn));
    (broker, one, other)
}

#[test]
fn workers_share_a_partition_and_get_released_records_again() {
    let (broker, one, other) = &mut ten_records(&[NO_LETTERS]);
    assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
    assert_eq!(other.fetch(broker, 4), [(4..8, 1)]);
    assert_eq!(
        one.acknowledge(broker, &[(0..1, Accept), (1..3, Release), (3..4, Reject)]),
        OK
    );
    assert_eq!(queues(broker), [[1, 6, 8]]);
    assert_eq!(other.fetch(broker, 100), [(1..3, 2), (8..10, 1)]);
    assert_eq!(one.fetch(broker, 100), []);
    assert_eq!(
        other.acknowledge(broker, &[(1..3, Accept), (4..10, Accept)]),
        OK
    );
    assert_eq!(queues(broker), [[10, 0, 0]]);
}

#[test]
fn without_a_record_limit_a_fetch_takes_whole_batches() {
    let (broker, one, _) = &mut ten_records(&[]);
    (0..2).for_each(|_| produce(broker, 10));
    let mut request = one.fetch_of(11, 100);
    request.acquire_mode = 0;
    assert_eq!(
        acquired_in(&ask!(broker, one.conn, ShareFetch, request)),
        [(0..20, 1)]
    );
}

#[test]
fn the_acknowledgements_of_a_partition_apply_all_or_none() {
    let (broker, one, other) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
    assert_eq!(other.fetch(broker, 1), [(4..5, 1)]);
    for beyond in [4..5, 5..6, 99..100] {
        assert_eq!(
            one.acknowledge(broker, &[(0..4, Accept), (beyond, Accept)]),
            InvalidRecordState
        );
    }
    assert_eq!(
        one.acknowledge(broker, &[(2..4, Accept), (0..2, Accept)]),
        ErrorCode::InvalidRequest
    );
    assert_eq!(one.acknowledge(broker, &[(0..4, Accept)]), OK);
    assert_eq!(
        one.acknowledge(broker, &[(0..4, Reject)]),
        InvalidRecordState
    );
}

#[test]
fn a_fetch_carries_acknowledgements_which_apply_first() {
    let (broker, one, _) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
    let mut request = one.fetch_of(4, 100);
    request.topics = one.acknowledgements(&[(0..3, Accept), (3..4, Release)]);
    assert_eq!(
        acquired_in(&ask!(broker, one.conn, ShareFetch, request)),
        [(3..4, 2), (4..7, 1)]
    );
    assert_eq!(queues(broker), [[3, 4, 7]]);
}

#[test]
fn a_lock_times_out_unless_it_is_renewed() {
    let (broker, one, other) = &mut ten_records(&[("share.record.lock.duration.ms", "4000")]);
    assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
    broker.pass(3_000);
    assert_eq!(one.acknowledge(broker, &[(0..5, Renew)]), OK);
    let parked = other.send_fetch(broker, 10, 4_000);
    assert!(!broker.is_answered(parked));
    assert_eq!(acquired_in(&fetched(broker, parked)), [(5..10, 2)]);
    assert_eq!(
        one.acknowledge(broker, &[(5..6, Accept)]),
        InvalidRecordState
    );
    set(broker, GROUP, "share.renew.acknowledge.enable", "false");
    assert_eq!(
        one.acknowledge(broker, &[(0..5, Renew)]),
        InvalidRecordState
    );
    assert_eq!(one.acknowledge(broker, &[(0..5, Accept)]), OK);
}

#[test]
fn a_stall_of_the_broker_expires_no_lock() {
    let (broker, one, _) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
    broker.stop_for(120_000);
    assert_eq!(one.acknowledge(broker, &[(0..10, Accept)]), OK);
}

#[test]
fn a_record_that_always_fails_goes_alone_and_is_given_up_at_the_limit() {
    let (broker, one, _) = &mut ten_records(&[NO_LETTERS]);
    for attempt in [(0..10, 1), (0..10, 2), (0..10, 3), (0..5, 4), (0..1, 5)] {
        assert_eq!(one.fetch(broker, 100), std::slice::from_ref(&attempt));
        assert_eq!(one.acknowledge(broker, &[(attempt.0, Release)]), OK);
    }
    assert_eq!(one.fetch(broker, 100), [(1..2, 5)]);
    assert_eq!(queues(broker), [[1, 9, 9]]);
}

#[test]
fn a_produce_wakes_as_many_parked_fetches_as_it_can_serve() {
    let broker = &mut broker_with(1, &[], &[]);
    let calls = [1, 2, 3, 4].map(|conn| Worker::join(broker, conn).send_fetch(broker, 2, 4_000));
    broker.wakes = 0;
    produce(broker, 3);
    let answered = Vec::from_iter(calls.into_iter().filter(|it| broker.is_answered(*it)));
    let mut all = Vec::from_iter(
        answered
            .into_iter()
            .flat_map(|it| acquired_in(&fetched(broker, it))),
    );
    all.sort_by_key(|it| it.0.start);
    assert_eq!(all, [(0..2, 1), (2..3, 1)]);
    // The driver counts only the wakes of the other shard, which has two of the four fetches.
    assert_eq!(broker.wakes, 1);
}

#[test]
fn a_busy_partition_starves_no_other() {
    let broker = &mut broker_with(4, &[], &[]);
    let batch = broker.batch(&[None; 10], b"job");
    (0..4).for_each(|index| assert_eq!(broker.produce("t", index, &batch).error, OK));
    let mut worker = Worker::join(broker, 1);
    (0..12).for_each(|_| assert_eq!(worker.fetch(broker, 1).len(), 1));
    assert!(queues(broker).iter().all(|[_, open, _]| *open >= 2));
}

#[test]
fn no_partition_starves_if_each_fetch_has_a_new_session_or_follows_an_empty_one() {
    for has_new_sessions in [true, false] {
        let broker = &mut broker_with(8, &[], &[]);
        let batch = broker.batch(&[None; 100], b"job");
        (0..8).for_each(|index| assert_eq!(broker.produce("t", index, &batch).error, OK));
        let mut worker = Worker::join(broker, 1);
        // The queues are loaded now.
        worker.fetch(broker, 1);
        for nth in 0..64 {
            if has_new_sessions {
                worker = Worker {
                    name: format!("m{nth}"),
                    conn: 2 + nth,
                    session_epoch: 0,
                    ..worker
                };
            } else {
                assert_eq!(worker.fetch(broker, 0), []);
            }
            assert_eq!(worker.fetch(broker, 1).len(), 1);
        }
        assert!(queues(broker).iter().all(|[_, open, _]| *open >= 2));
    }
}

#[test]
fn a_lock_ends_under_the_configs_of_that_time() {
    for closes in [true, false] {
        let (broker, one, other) = &mut ten_records(&[("share.delivery.count.limit", "1")]);
        assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
        set(broker, GROUP, "share.delivery.count.limit", "5");
        if closes {
            broker.hang_up(one.conn);
        } else {
            (0..31).for_each(|_| broker.pass(1_000));
        }
        assert_eq!(other.fetch(broker, 10), [(0..10, 2)]);
    }
}

#[test]
fn the_deletion_of_its_topic_ends_a_parked_fetch() {
    let broker = &mut broker_with(1, &[], &[]);
    let call = Worker::join(broker, 1).send_fetch(broker, 1, 30_000);
    broker.pass(500);
    broker.remove("t");
    broker.pass(500);
    assert!(broker.is_answered(call));
}

#[test]
fn an_acknowledgement_is_confirmed_only_when_it_is_durable() {
    assert_finds(Bug::AcceptConfirmedBeforeSave, || {
        let (broker, one, other) = &mut ten_records(&[]);
        assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
        let calls = broker.with_stalled_disk(|broker| {
            let accept = Request::ShareAcknowledge(one.acknowledge_of(&[(0..4, Accept)]));
            let calls = [
                broker.send(one.conn, accept),
                other.send_fetch(broker, 4, 0),
            ];
            assert!(!calls.iter().any(|it| broker.is_answered(*it)));
            calls
        });
        assert!(calls.iter().all(|it| broker.is_answered(*it)));
    });
}

#[test]
fn a_fetch_holds_only_its_records_during_its_save_and_leaves_the_reserve_to_consumers() {
    let limits = Limits {
        fetch_bytes: 100_000,
        ..Limits::DEFAULT
    };
    let broker = &mut Broker::with(&[], limits);
    broker.create("t", 1, &[]);
    prepare_group(broker, &[]);
    let mut workers = [2, 4].map(|conn| Worker::join(broker, conn));
    for _ in 0..10 {
        assert!(workers.iter_mut().all(|it| it.fetch(broker, 1).is_empty()));
    }
    let batch = broker.batch(&[None], &[0; 80_000]);
    (0..2).for_each(|_| assert_eq!(broker.produce("t", 0, &batch).error, OK));
    let is_write = |it: &DiskRequest| matches!(it, DiskRequest::Write { .. });
    let calls = broker.with_stalled(is_write, |broker| {
        workers.each_mut().map(|worker| {
            let call = worker.send_fetch(broker, 1, 0);
            assert_eq!(broker.shards[0].pools().fetches.held(), batch.len() as u64);
            call
        })
    });
    let acquired = calls.map(|it| acquired_in(&fetched(broker, it)));
    assert_eq!(acquired, [[(0..1, 1)], [(1..2, 1)]]);
}

#[test]
fn a_save_that_takes_too_long_leaves_the_outcome_unknown() {
    let (broker, one, other) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
    broker.with_stalled_disk(|broker| {
        let accept = broker.send(
            one.conn,
            Request::ShareAcknowledge(one.acknowledge_of(&[(0..4, Accept)])),
        );
        let fetch = other.send_fetch(broker, 4, 0);
        broker.pass(6_000);
        let Response::ShareAcknowledge(response) = broker.wait(accept) else {
            panic!("another response");
        };
        assert_eq!(
            response.topics[0].partitions[0].error,
            ErrorCode::RequestTimedOut
        );
        assert_eq!(acquired_in(&fetched(broker, fetch)), []);
    });
    assert_eq!(other.fetch(broker, 100), [(4..10, 1)]);
}

#[test]
fn a_delivery_that_never_leaves_is_not_counted() {
    assert_finds(Bug::CancelledFetchKeepsCount, || {
        let (broker, one, other) = &mut ten_records(&[]);
        assert_eq!(other.fetch(broker, 1), [(0..1, 1)]);
        broker.with_stalled_disk(|broker| {
            one.send_fetch(broker, 4, 100);
            broker.hang_up(one.conn);
        });
        assert_eq!(other.fetch(broker, 100), [(1..10, 1)]);
    });
}

#[test]
fn a_restart_keeps_counts_and_acknowledgements() {
    assert_finds(Bug::LoadedQueueTakesWholeBatch, || {
        let (broker, one, _) = &mut ten_records(&[]);
        for (fetched, accepted) in [
            (vec![(0..4, 1)], 0..4),
            (vec![(4..8, 1)], 5..7),
            (vec![(4..5, 2), (7..8, 2), (8..10, 1)], 4..5),
        ] {
            assert_eq!(one.fetch(broker, 4), fetched);
            assert_eq!(one.acknowledge(broker, &[(accepted, Accept)]), OK);
            broker.restart();
            one.session_epoch = 0;
        }
        assert_eq!(
            one.acknowledge(broker, &[(7..8, Accept)]),
            InvalidRecordState
        );
        assert_eq!(queues(broker), [[7, 3, 3]]);
    });
}

#[test]
fn a_close_frees_only_the_locks_of_its_connection() {
    assert_finds(Bug::CloseFreesOtherConnection, || {
        let (broker, old, other) = &mut ten_records(&[]);
        let mut new = Worker {
            conn: 4,
            ..old.clone()
        };
        assert_eq!(old.fetch(broker, 4), [(0..4, 1)]);
        assert_eq!(new.fetch(broker, 4), [(4..8, 1)]);
        broker.hang_up(old.conn);
        assert_eq!(other.fetch(broker, 100), [(0..4, 2), (8..10, 1)]);
        // franz-go acknowledges, and ends its session, on a second connection.
        let mut request = new.acknowledge_of(&[(4..5, Accept)]);
        request.session_epoch = -1;
        assert_eq!(
            ask!(broker, 5, ShareAcknowledge, request).topics[0].partitions[0].error,
            OK
        );
        assert_eq!(other.fetch(broker, 100), [(5..8, 2)]);
    });
}

#[test]
fn a_slow_record_takes_one_place() {
    assert_finds(Bug::RedeliveryIgnoresLockLimit, || {
        let broker = &mut broker_with(1, &[], &[("share.partition.max.record.locks", "100")]);
        produce(broker, 1_000);
        let [slow, fast] = &mut [1, 2].map(|conn| Worker::join(broker, conn));
        assert_eq!(slow.fetch(broker, 1), [(0..1, 1)]);
        for start in (1..800).step_by(99) {
            assert_eq!(fast.fetch(broker, 500), [(start..start + 99, 1)]);
            assert_eq!(slow.fetch(broker, 500), []);
            assert_eq!(fast.acknowledge(broker, &[(start..start + 99, Accept)]), OK);
        }
        assert_eq!(slow.acknowledge(broker, &[(0..1, Release)]), OK);
        assert_eq!(fast.fetch(broker, 500), [(0..1, 2), (892..991, 1)]);
    });
}

#[test]
fn open_offsets_that_compaction_removes_are_done() {
    assert_finds(Bug::CompactedOffsetsStayOpen, || {
        let broker = &mut broker_with(
            1,
            &[
                ("cleanup.policy", "compact"),
                ("max.compaction.lag.ms", "1000"),
            ],
            &[],
        );
        let batch = broker.batch(&[Some(b"k")], b"job");
        (0..3).for_each(|_| assert_eq!(broker.produce("t", 0, &batch).error, OK));
        let mut worker = Worker::join(broker, 1);
        assert_eq!(worker.fetch(broker, 2), [(0..2, 1)]);
        broker.pass(120_000);
        assert_eq!(worker.fetch(broker, 100), [(2..3, 1)]);
        assert_eq!(queues(broker), [[2, 1, 1]]);
    });
}

#[test]
fn retention_does_not_wait_and_a_lock_outlives_it() {
    assert_finds(Bug::AckBelowStartFinishesLater, || {
        let (broker, one, other) = &mut ten_records(&[]);
        assert_eq!(one.fetch(broker, 4), [(0..4, 1)]);
        assert_eq!(one.acknowledge(broker, &[(2..4, Release)]), OK);
        let partitions = vec![NewLogStart {
            index: 0,
            offset: 6,
        }];
        let topics = vec![TopicLogStarts::new(named("t"), partitions)];
        let deleted = ask!(
            broker,
            DeleteRecords,
            DeleteRecordsRequest {
                topics,
                timeout_ms: 1_000
            }
        );
        assert_eq!(deleted.topics[0].partitions[0].error, OK);
        assert_eq!(
            one.acknowledge(broker, &[(0..1, Accept), (1..2, Release)]),
            OK
        );
        assert_eq!(other.fetch(broker, 100), [(6..10, 1)]);
        assert_eq!(queues(broker), [[6, 4, 4]]);
    });
}

#[test]
fn markers_and_aborted_records_are_done_without_delivery() {
    assert_finds(Bug::AbortedBatchesAcquired, || {
        for (isolation, expected) in [
            ("read_committed", &[0, 4][..]),
            ("read_uncommitted", &[0, 2, 4, 6]),
        ] {
            let broker = &mut transactional::broker();
            let mut producer = Producer::start(broker, "x", true);
            for commits in [true, false, true] {
                producer.write(broker, 0);
                assert_eq!(producer.end(broker, commits), OK);
            }
            producer.write(broker, 0);
            prepare_group(broker, &[("share.isolation.level", isolation)]);
            let acquired = Worker::join(broker, 1).fetch(broker, 100);
            assert_eq!(
                acquired,
                Vec::from_iter(expected.iter().map(|it| (*it..it + 1, 1)))
            );
        }
    });
}

#[test]
fn a_new_queue_begins_where_its_group_says() {
    for (reset, start) in [
        ("earliest", 0),
        ("latest", 20),
        ("by_duration:PT1M", 10),
        ("by_duration:PT1S", 20),
    ] {
        let broker = &mut broker_with(1, &[], &[("share.auto.offset.reset", reset)]);
        for _ in 0..2 {
            produce(broker, 10);
            broker.pass(40_000);
        }
        let mut worker = Worker::join(broker, 1);
        let mut acquired = worker.fetch(broker, 1);
        produce(broker, 1);
        acquired.extend(worker.fetch(broker, 1));
        assert_eq!(acquired[0], (start..start + 1, 1), "{reset}");
    }
}

#[test]
fn an_added_partition_begins_at_its_log_start() {
    assert_finds(Bug::AddedPartitionStartsAtEnd, || {
        let broker = &mut broker_with(2, &[], &[("share.auto.offset.reset", "latest")]);
        let mut worker = Worker {
            partitions: vec![0],
            ..Worker::join(broker, 1)
        };
        assert_eq!(worker.fetch(broker, 1), []);
        let topics = vec![TopicGrowth {
            name: "t".into(),
            total: 3,
            assignments: None,
        }];
        let grown = ask!(
            broker,
            CreatePartitions,
            CreatePartitionsRequest {
                topics,
                ..Default::default()
            }
        );
        assert_eq!(grown.topics[0].error, OK);
        let batch = broker.batch(&[None; 3], b"job");
        (1..3).for_each(|index| assert_eq!(broker.produce("t", index, &batch).error, OK));
        broker.restart();
        // Partition 1 was there when the group began.
        for (index, expected) in [(1, vec![]), (2, vec![(0..3, 1)])] {
            (worker.partitions, worker.session_epoch) = (vec![index], 0);
            assert_eq!(worker.fetch(broker, 10), expected);
        }
    });
}

#[test]
fn a_response_has_as_many_records_as_its_fetch_allows() {
    // The default of `fetch.max.bytes`, and the pool of one of eight shards.
    let limits = Limits {
        fetch_max_bytes: 8 << 20,
        fetch_bytes: Limits::DEFAULT.fetch_bytes / 8,
        ..Limits::DEFAULT
    };
    let broker = &mut Broker::with(&[], limits);
    broker.create("t", 1, &[]);
    prepare_group(broker, &[]);
    let batch = broker.batch(&[None; 25], &[0; 20_000]);
    (0..20).for_each(|_| assert_eq!(broker.produce("t", 0, &batch).error, OK));
    let acquired = Worker::join(broker, 1).fetch(broker, 500);
    assert!(acquired.into_iter().flat_map(|it| it.0).eq(0..500));
}

#[test]
fn parked_fetches_take_turns_however_often_each_asks() {
    let broker = &mut broker_with(1, &[], &[]);
    let mut workers = [1, 2].map(|conn| Worker::join(broker, conn));
    let mut calls = workers
        .each_mut()
        .map(|it| it.send_fetch(broker, 1, 30_000));
    let mut jobs = [0; 2];
    for _ in 0..100 {
        // The first worker's fetches are short, so they are always the newest.
        broker.pass(20);
        if broker.is_answered(calls[0]) {
            assert_eq!(acquired_in(&fetched(broker, calls[0])), []);
            calls[0] = workers[0].send_fetch(broker, 1, 10);
        }
        produce(broker, 1);
        let at = calls
            .iter()
            .position(|it| broker.is_answered(*it))
            .expect("one is woken");
        let (offsets, _) = acquired_in(&fetched(broker, calls[at])).remove(0);
        assert_eq!(workers[at].acknowledge(broker, &[(offsets, Accept)]), OK);
        calls[at] = workers[at].send_fetch(broker, 1, [10, 30_000][at]);
        jobs[at] += 1;
    }
    assert!(jobs.iter().all(|it| *it >= 25), "{jobs:?}");
}

#[test]
fn a_reset_reaches_a_queue_that_is_in_memory() {
    assert_finds(Bug::SaveIgnoresVersion, || {
        let (broker, one, other) = &mut ten_records(&[]);
        assert_eq!(one.fetch(broker, 8), [(0..8, 1)]);
        assert_eq!(reset(broker, 2), ErrorCode::NonEmptyGroup);
        one.leave(broker);
        other.leave(broker);
        assert_eq!(reset(broker, 2), OK);
        assert_eq!(
            one.acknowledge(broker, &[(0..8, Accept)]),
            ErrorCode::NotLeaderOrFollower
        );
        assert_eq!(Worker::join(broker, 3).fetch(broker, 100), [(2..10, 1)]);
    });
}

#[test]
fn an_idle_queue_learns_of_a_reset_and_leaves_memory_when_nobody_fetches() {
    let (broker, one, other) = &mut ten_records(&[]);
    assert_eq!(one.fetch(broker, 10), [(0..10, 1)]);
    assert_eq!(one.acknowledge(broker, &[(0..10, Accept)]), OK);
    one.leave(broker);
    other.leave(broker);
    assert_eq!(reset(broker, 7), OK);
    assert_eq!(Worker::join(broker, 3).fetch(broker, 100), [(7..10, 1)]);
    broker.hang_up(3);
    let in_memory = |broker: &Broker| {
        broker
            .shards
            .iter()
            .map(|it| it.queues().bytes)
            .sum::<u64>()
    };
    assert!(in_memory(broker) > 0);
    broker.pass(70_000);
    assert_eq!(in_memory(broker), 0);
    assert_eq!(Worker::join(broker, 4).fetch(broker, 100), [(7..10, 2)]);
}
