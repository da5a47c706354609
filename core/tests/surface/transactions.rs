//! Tests the transaction coordinator: outcomes, fencing, retries, timeouts and bounds, in both protocols.

use std::collections::BTreeSet;

use seedlog_core::api::*;
use seedlog_core::contract::CloseReason;
use seedlog_core::disk::DiskRequest;
use seedlog_core::error_code::ErrorCode::{self, *};
use seedlog_core::group::partition_of;
use seedlog_core::ids::{ConnId, PartitionId};
use seedlog_core::limits::Limits;
use seedlog_core::metadata::shard_of;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask, fetch_of, named};
use super::transactional::*;
use crate::driver::assert_finds;

const OK: ErrorCode = ErrorCode::None;

#[test]
fn a_commit_shows_all_records_and_an_abort_none_also_after_a_power_cut() {
    for is_v2 in [false, true] {
        let broker = &mut broker();
        let mut producer = Producer::start(broker, "x", is_v2);
        for commits in [true, false, true] {
            let before = read_committed(broker, 0);
            (0..2).for_each(|index| _ = producer.write(broker, index));
            assert_eq!(read_committed(broker, 0), before);
            assert_eq!(producer.end(broker, commits), OK);
        }
        for _ in 0..2 {
            (0..2).for_each(|index| assert_eq!(read_committed(broker, index), [0, 4]));
            broker.restart();
        }
        assert_eq!(producer.epoch, if is_v2 { 3 } else { 0 });
        assert_eq!(described(broker, "x").state, "CompleteCommit");
    }
}

#[test]
fn a_batch_for_a_partition_that_was_not_added_is_refused() {
    assert_finds(Bug::BatchOpensWithoutGrant, || {
        let broker = &mut broker();
        let mut producer = Producer::start(broker, "x", false);
        producer.write(broker, 0);
        assert_eq!(producer.produce(broker, 1), Err(InvalidTxnState));
        assert_eq!(producer.end(broker, true), OK);
        assert_eq!(producer.produce(broker, 0), Err(InvalidTxnState));
        let request = ProduceRequest {
            knows_abortable: true,
            ..producer.produce_of(broker, 2)
        };
        let told = ask!(broker, Produce, request);
        assert_eq!(told.topics[0].partitions[0].error, TransactionAbortable);
    });
}

#[test]
fn batches_that_wait_for_a_grant_keep_their_order() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", true);
    let calls = broker.with_stalled_disk(|broker| {
        [(); 3].map(|()| {
            let request = producer.produce_of(broker, 0);
            broker.send(0, Request::Produce(request))
        })
    });
    let offsets = calls.map(|call| match broker.wait(call) {
        Response::Produce(it) => it.topics[0].partitions[0].base_offset,
        other => panic!("{other:?}"),
    });
    assert_eq!(offsets, [0, 1, 2]);
}

#[test]
fn the_refusal_of_a_late_batch_spares_a_batch_that_follows_an_add() {
    let mut adds = 0;
    for (index, from) in (0..4).flat_map(|it| [(it, 0), (it, 1)]) {
        let broker = &mut broker();
        let to = 1 - from;
        let mut producer = Producer::start(broker, "x", false);
        let batch = Request::Produce(producer.produce_of(broker, index));
        broker.stall_link(from, to);
        broker.send(to.into(), batch.clone());
        let add = Request::AddPartitionsToTxn(producer.add_of(&[index]));
        let add = broker.send(from.into(), add);
        // The add completes only if the stalled link starts at the coordinator's shard.
        if broker.is_answered(add) {
            let call = broker.send(u64::from(to) + 2, batch);
            broker.resume_link();
            let Response::Produce(told) = broker.wait(call) else {
                panic!("it is no Produce response");
            };
            assert_eq!(told.topics[0].partitions[0].error, OK);
            adds += 1;
        }
    }
    assert_eq!(adds, 4);
}

#[test]
fn an_add_with_an_unknown_partition_adds_none() {
    let broker = &mut broker();
    let producer = Producer::start(broker, "x", false);
    assert_eq!(
        producer.add(broker, &[0, 9]),
        [OperationNotAttempted, UnknownTopicOrPartition]
    );
    assert_eq!(described(broker, "x").state, "Empty");
}

#[test]
fn an_add_is_answered_only_when_it_is_durable() {
    assert_finds(Bug::AddAnsweredBeforeCommit, || {
        let broker = &mut broker();
        let producer = Producer::start(broker, "x", false);
        broker.with_stalled_disk(|broker| {
            let call = broker.send(0, Request::AddPartitionsToTxn(producer.add_of(&[0])));
            assert!(!broker.is_answered(call));
        });
    });
}

#[test]
fn a_transaction_without_batches_completes() {
    assert_finds(Bug::RepeatedMarkerRefused, || {
        let broker = &mut broker();
        let mut producer = Producer::start(broker, "x", false);
        assert_eq!(producer.add(broker, &[0, 1]), [OK; 2]);
        assert_eq!(producer.end(broker, true), OK);
        assert_eq!(described(broker, "x").state, "CompleteCommit");
    });
}

/// Makes the producer commit while the markers for one of two shards cannot arrive.
fn commit_without_markers(broker: &mut Broker, producer: &mut Producer) {
    (0..2).for_each(|index| _ = producer.write(broker, index));
    let topic = broker.shards[0].image().expect("an image").names()["__transaction_state"];
    let index = partition_of("x", 2);
    let own = shard_of(PartitionId { topic, index }, 2);
    producer.conn = own.into();
    broker.stall_link(own, 1 - own);
    assert_eq!(producer.end(broker, true), OK);
}

#[test]
fn the_next_add_waits_for_the_markers_and_never_gets_concurrent_transactions() {
    let broker = &mut broker_within(
        &[("transaction.connection.check", "false")],
        Limits::DEFAULT,
    );
    let mut producer = Producer::start(broker, "x", false);
    commit_without_markers(broker, &mut producer);
    let add = Request::AddPartitionsToTxn(producer.add_of(&[0]));
    let call = broker.send(producer.conn, add.clone());
    broker.pass(4_000);
    assert!(!broker.is_answered(call));
    assert_eq!(broker.wait(call), added(CoordinatorNotAvailable));
    let call = broker.send(producer.conn, add);
    broker.resume_link();
    assert_eq!(broker.wait(call), added(OK));
}

fn added(error: ErrorCode) -> Response {
    let partitions = vec![TxnPartitionAdded { index: 0, error }];
    let name = "t".into();
    let topics = vec![TxnTopicAdded { name, partitions }];
    Response::AddPartitionsToTxn(AddPartitionsToTxnResponse { topics })
}

#[test]
fn a_start_writes_the_markers_of_a_prepared_transaction() {
    let broker = &mut broker_within(
        &[("transaction.connection.check", "false")],
        Limits::DEFAULT,
    );
    let mut producer = Producer::start(broker, "x", false);
    commit_without_markers(broker, &mut producer);
    broker.restart();
    broker.resume_link();
    broker.pass(1_000);
    (0..2).for_each(|index| assert_eq!(read_committed(broker, index), [0]));
}

#[test]
fn a_new_producer_aborts_and_fences_the_old_one() {
    for is_v2 in [false, true] {
        let broker = &mut broker();
        let mut old = Producer::start(broker, "x", is_v2);
        old.write(broker, 0);
        let mut new = Producer::start(broker, "x", is_v2);
        assert_eq!((new.id, new.epoch), (old.id, 2));
        assert_eq!(old.produce(broker, 0), Err(InvalidProducerEpoch));
        assert_eq!(old.produce(broker, 1), Err(InvalidProducerEpoch));
        assert_eq!(old.add(broker, &[0]), [ProducerFenced]);
        assert_eq!(
            [old.end(broker, true), old.end(broker, false)],
            [ProducerFenced; 2]
        );
        assert_eq!(old.init_again(broker).0, ProducerFenced);
        let request = EndTxnRequest {
            knows_fenced: false,
            ..old.end_of(true)
        };
        assert_eq!(ask!(broker, EndTxn, request).error, InvalidProducerEpoch);
        let offset = new.write(broker, 0);
        assert_eq!(new.end(broker, true), OK);
        assert_eq!(read_committed(broker, 0), [offset]);
    }
}

#[test]
fn retries_get_the_same_answer_also_after_a_restart() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", true);
    let raised = producer.init_again(broker);
    assert_eq!(raised, (OK, producer.id, 1));
    broker.restart();
    assert_eq!(producer.init_again(broker), raised);
    producer.epoch = 1;
    producer.write(broker, 0);
    let ended = ask!(broker, EndTxn, producer.end_of(true));
    broker.restart();
    assert_eq!(ask!(broker, EndTxn, producer.end_of(true)), ended);
    assert_eq!(producer.end(broker, false), InvalidTxnState);
    // Flink commits again after a recovery, with version 4.
    producer.is_v2 = false;
    assert_eq!(producer.end(broker, true), OK);
}

#[test]
fn only_an_abort_of_the_newer_protocol_may_end_nothing() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", false);
    assert_eq!(
        [producer.end(broker, true), producer.end(broker, false)],
        [InvalidTxnState; 2]
    );
    producer.is_v2 = true;
    assert_eq!(producer.end(broker, true), InvalidTxnState);
    assert_eq!(
        [producer.end(broker, false), producer.end(broker, false)],
        [OK; 2]
    );
    assert_eq!(producer.epoch, 2);
}

#[test]
fn a_timeout_aborts_and_a_jump_of_the_wall_clock_does_not() {
    for is_v2 in [false, true] {
        let broker = &mut broker();
        let mut producer = Producer::start(broker, "x", is_v2);
        producer.write(broker, 0);
        broker.move_wall_clock(3_600_000);
        broker.pass(9_000);
        assert_eq!(described(broker, "x").state, "Ongoing");
        broker.pass(1_500);
        assert_eq!(described(broker, "x").state, "CompleteAbort");
        assert_eq!(producer.end(broker, true), ProducerFenced);
        if is_v2 {
            assert_eq!((producer.end(broker, false), producer.epoch), (OK, 1))
        } else {
            assert_eq!(producer.init_again(broker), (OK, producer.id, 1))
        }
        assert_eq!(read_committed(broker, 0), [0; 0]);
    }
}

#[test]
fn no_id_and_epoch_is_issued_twice() {
    assert_finds(Bug::LastEpochIssued, || {
        let limits = Limits {
            producer_epoch_max: 3,
            ..Limits::DEFAULT
        };
        let broker = &mut broker_within(&[], limits);
        let mut issued = BTreeSet::new();
        let mut committed = Vec::new();
        for round in 0..24 {
            let mut producer = Producer::start(broker, "x", true);
            for _ in 0..round % 4 {
                assert!(issued.insert((producer.id, producer.epoch)));
                committed.push(producer.write(broker, 0));
                assert_eq!(producer.end(broker, true), OK);
            }
            if round % 3 == 0 {
                assert!(issued.insert((producer.id, producer.epoch)));
                producer.write(broker, 0);
                broker.pass(10_500 * (round % 2));
                if round % 2 == 0 {
                    continue;
                }
                assert_eq!(producer.end(broker, false), OK);
            }
            assert!(issued.insert((producer.id, producer.epoch)));
        }
        assert!(issued.iter().all(|(_, epoch)| *epoch < 3));
        assert_eq!(read_committed(broker, 0), committed);
    });
}

#[test]
fn a_late_end_on_a_replaced_connection_is_refused() {
    assert_finds(Bug::EndTxnFromAnyConnection, || {
        let broker = &mut broker();
        let mut producer = Producer::start(broker, "x", false);
        producer.write(broker, 0);
        let late = producer.end_of(true);
        broker.pass(250);
        producer.conn = 1;
        assert_eq!(producer.end(broker, true), OK);
        producer.write(broker, 0);
        assert_eq!(ask!(broker, 0, EndTxn, late).error, CoordinatorNotAvailable);
        assert_eq!(broker.closes, [(ConnId(0), CloseReason::LateEndTxn)]);
        // Flink ends a transaction from a new connection.
        broker.pass(250);
        producer.conn = 2;
        assert_eq!(producer.end(broker, false), OK);
    });
}

#[test]
fn a_deleted_topic_needs_no_marker() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", true);
    producer.write(broker, 0);
    broker.remove("t");
    broker.create("t", 1, &[]);
    assert_eq!(producer.end(broker, true), OK);
    assert_eq!(producer.write(broker, 0), 0);
}

#[test]
fn bad_ids_and_timeouts_get_kafkas_errors() {
    let broker = &mut broker();
    let long = "x".repeat(40_000);
    for (id, transaction_timeout_ms, error) in [
        ("", 1, InvalidRequest),
        (&long, 1, InvalidRequest),
        ("x", 0, InvalidTransactionTimeout),
        ("x", 900_001, InvalidTransactionTimeout),
    ] {
        let request = InitProducerIdRequest {
            transaction_timeout_ms,
            ..init_of(id)
        };
        assert_eq!(ask!(broker, InitProducerId, request).error, error);
    }
    let mut producer = Producer::start(broker, "x", true);
    producer.name = "y".into();
    assert_eq!(producer.produce(broker, 0), Err(InvalidProducerIdMapping));
    assert_eq!(producer.end(broker, false), InvalidProducerIdMapping);
    assert_eq!(described(broker, "y").error, TransactionalIdNotFound);
}

#[test]
fn idle_ids_expire_and_open_ones_do_not() {
    let settings = [
        ("transactional.id.expiration.ms", "3000"),
        ("offsets.retention.check.interval.ms", "1000"),
    ];
    let broker = &mut broker_within(&settings, Limits::DEFAULT);
    Producer::start(broker, "idle", true);
    Producer::start(broker, "open", true).write(broker, 0);
    broker.pass(2_000);
    assert_eq!(described(broker, "idle").error, OK);
    broker.pass(3_000);
    broker.restart();
    assert_eq!(described(broker, "idle").error, TransactionalIdNotFound);
    assert_eq!(described(broker, "open").state, "Ongoing");
}

#[test]
fn at_the_memory_bound_new_ids_wait_until_old_ones_expire_early() {
    let limits = Limits {
        transaction_bytes: 4_000,
        ..Limits::DEFAULT
    };
    let broker = &mut broker_within(&[("transaction.max.timeout.ms", "10000")], limits);
    let mut open = Producer::start(broker, "open", true);
    open.write(broker, 0);
    let mut errors = (0..40).map(|nth| {
        (
            nth,
            ask!(broker, InitProducerId, init_of(&format!("{nth}"))).error,
        )
    });
    let (refused, error) = errors.find(|it| it.1 != OK).expect("a refusal");
    assert_eq!(error, CoordinatorNotAvailable);
    open.write(broker, 1);
    assert_eq!(open.end(broker, true), OK);
    broker.pass(12_000);
    Producer::start(broker, &format!("{refused}"), true);
}

#[test]
fn a_list_applies_every_filter() {
    let broker = &mut broker();
    let idle = Producer::start(broker, "a-idle", true);
    Producer::start(broker, "a-open", true).write(broker, 0);
    broker.pass(1_000);
    Producer::start(broker, "b-open", true).write(broker, 1);
    let mut list = |states: &[&str], producer_ids: &[i64], duration_ms, pattern: &str| {
        let request = ListTransactionsRequest {
            states: states.iter().map(|it| it.to_string()).collect(),
            producer_ids: producer_ids.to_vec(),
            duration_ms,
            pattern: Some(pattern.into()),
        };
        let told = ask!(broker, ListTransactions, request);
        let ids = BTreeSet::from_iter(told.transactions.into_iter().map(|it| it.transactional_id));
        format!("{} {ids:?} {:?}", told.error.name(), told.unknown_states)
    };
    assert_eq!(
        list(&[], &[], -1, ""),
        r#"NONE {"a-idle", "a-open", "b-open"} []"#
    );
    assert_eq!(list(&["Ongoing"], &[], 500, ""), r#"NONE {"a-open"} []"#);
    assert_eq!(list(&["Open"], &[], -1, ""), r#"NONE {} ["Open"]"#);
    assert_eq!(
        list(&[], &[999_999, idle.id], -1, ""),
        r#"NONE {"a-idle"} []"#
    );
    assert_eq!(list(&[], &[], -1, "b.*"), r#"NONE {"b-open"} []"#);
    assert_eq!(list(&[], &[], -1, "("), "INVALID_REGULAR_EXPRESSION {} []");
}

#[test]
fn an_operator_can_abort_but_not_commit() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", true);
    producer.write(broker, 0);
    let plain = broker.batch(&[Option::None], b"plain");
    broker.produce("t", 0, &plain);
    let marker = |producer_epoch, committed| WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch,
        committed,
        topics: vec![WritableTxnTopic {
            name: "t".into(),
            partitions: vec![0],
        }],
        coordinator_epoch: 0,
    };
    let markers = vec![
        marker(0, true),
        marker(1, false),
        marker(0, false),
        marker(0, false),
    ];
    let told = ask!(broker, WriteTxnMarkers, WriteTxnMarkersRequest { markers });
    let errors = Vec::from_iter(
        told.markers
            .iter()
            .map(|it| it.topics[0].partitions[0].error),
    );
    assert_eq!(
        errors,
        [InvalidRequest, InvalidProducerEpoch, OK, InvalidTxnState]
    );
    assert_eq!(read_committed(broker, 0), [1]);
}

#[test]
fn open_transactions_end_although_the_disk_and_the_journal_are_full() {
    let broker = &mut broker();
    let [mut commits, mut stalls, mut late] =
        ["x", "y", "z"].map(|id| Producer::start(broker, id, true));
    for producer in [&mut commits, &mut stalls] {
        (0..2).for_each(|index| _ = producer.write(broker, index));
    }
    broker.stall_disk(
        |it| matches!(it, DiskRequest::Write { file, .. } if file.starts_with("topics/")),
    );
    broker.disk.full = true;
    for (index, bytes) in [(2, 5_000), (3, 5_000), (2, 1), (3, 1)] {
        let batch = broker.batch(&[Option::None], &vec![7; bytes]);
        assert!((0..1_000).any(|_| broker.produce("t", index, &batch).error == KafkaStorageError));
    }
    assert_eq!(late.add(broker, &[0]), [CoordinatorNotAvailable]);
    assert_eq!(late.end(broker, false), CoordinatorNotAvailable);
    assert_eq!(commits.end(broker, true), OK);
    broker.pass(11_000);
    assert_eq!(
        ["x", "y"].map(|id| described(broker, id).state),
        ["CompleteCommit", "CompleteAbort"]
    );
    (0..2).for_each(|index| assert_eq!(read_committed(broker, index), [0]));
}

#[test]
fn a_parked_request_times_out_while_nothing_commits_and_then_has_no_effect() {
    let broker = &mut broker();
    Producer::start(broker, "x", true).write(broker, 0);
    let told = broker.with_stalled_disk(|broker| {
        let call = broker.send(0, Request::InitProducerId(init_of("x")));
        broker.pass(5_000);
        broker.take_response(call)
    });
    assert!(
        matches!(told, Some(Response::InitProducerId(it)) if it.error == CoordinatorNotAvailable)
    );
    broker.pass(1_000);
    let after = described(broker, "x");
    assert_eq!(
        (&after.state[..], after.producer_epoch),
        ("CompleteAbort", 1)
    );
}

#[test]
fn a_produce_may_not_mix_transactional_producers() {
    let broker = &mut broker();
    let [mut one, mut other] = ["x", "y"].map(|id| Producer::start(broker, id, true));
    let mut request = one.produce_of(broker, 0);
    request.topics.extend(other.produce_of(broker, 1).topics);
    let told = ask!(broker, Produce, request);
    let errors = Vec::from_iter(told.topics[0].partitions.iter().map(|it| it.error));
    assert_eq!(errors, [InvalidProducerIdMapping; 2]);
}

#[test]
fn a_deletion_waits_for_the_open_transaction_until_its_own_timeout() {
    delete_beside_open_transaction(1);
    // -1 stands for the high watermark at the time of the request.
    delete_beside_open_transaction(-1);
}

fn delete_beside_open_transaction(offset: i64) {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", true);
    producer.write(broker, 0);
    let request = DeleteRecordsRequest {
        topics: vec![TopicLogStarts::new(
            named("t"),
            vec![NewLogStart { index: 0, offset }],
        )],
        timeout_ms: 0,
    };
    let outcome = |response| match response {
        Response::DeleteRecords(it) => (
            it.topics[0].partitions[0].error,
            it.topics[0].partitions[0].low_watermark,
        ),
        other => panic!("{other:?}"),
    };
    let call = broker.send(1, Request::DeleteRecords(request.clone()));
    broker.pass(1_000);
    assert_eq!(outcome(broker.wait(call)), (RequestTimedOut, -1));
    let call = broker.send(1, Request::DeleteRecords(request));
    assert!(!broker.is_answered(call));
    assert_eq!(producer.end(broker, true), OK);
    assert_eq!(outcome(broker.wait(call)), (OK, 1));
}

/// A replaced coordinator cannot commit, so it cannot respond for a transaction that it has never seen.
#[test]
fn a_repeated_end_of_the_older_protocol_is_answered_only_after_a_commit() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", false);
    producer.write(broker, 0);
    assert_eq!(producer.end(broker, true), OK);
    let call = broker.with_stalled_disk(|broker| {
        let call = broker.send(0, Request::EndTxn(producer.end_of(true)));
        assert!(!broker.is_answered(call));
        call
    });
    assert!(matches!(broker.wait(call), Response::EndTxn(it) if it.error == OK));
}

#[test]
fn a_fetch_lists_every_aborted_transaction_that_overlaps_it() {
    assert_finds(Bug::AbortsOfDataBatchesOnly, || {
        let broker = &mut broker();
        let [mut outer, mut inner] = ["x", "y"].map(|it| Producer::start(broker, it, true));
        assert_eq!([outer.write(broker, 0), inner.write(broker, 0)], [0, 1]);
        let plain = broker.batch(&[Option::None], b"plain");
        broker.produce("t", 0, &plain);
        assert_eq!(
            [inner.end(broker, false), outer.end(broker, false)],
            [ErrorCode::None; 2]
        );
        broker.produce("t", 0, &plain);
        let one_batch_from = |from| {
            let request = FetchRequest {
                isolation: 1,
                max_bytes: 1,
                ..fetch_of("t", &[(0, from)])
            };
            let told = ask!(broker, Fetch, request);
            Vec::from_iter(
                told.topics[0].partitions[0]
                    .aborted
                    .iter()
                    .flatten()
                    .map(|it| it.first_offset),
            )
        };
        assert_eq!(
            [0, 2, 3, 4, 5].map(one_batch_from),
            [&[0][..], &[1, 0], &[1, 0], &[0], &[]]
        );
    });
}
