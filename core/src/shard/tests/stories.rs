//! One test for each rule of transactions in a partition.

use bytes::Bytes;

use super::broker::{Broker, ID, PEER};
use super::config::{assert_finds, config};
use super::consumer::{delivered, fetch_at, fetched};
use crate::api::PartitionOffsetQuery;
use crate::batch::{BatchSpec, Marker, build_batch, into_transactional, parse_header, place};
use crate::contract::{PartitionRequest, PartitionResult, ShardEvent, ShardMessage};
use crate::error_code::ErrorCode;
use crate::format::checkpoint::Entry;
use crate::ids::NodeId;
use crate::image::{PartitionState, PartitionsRecord, Record, TopicConfig, TopicRecord};
use crate::limits::OPEN_TRANSACTIONS_MAX;
use crate::partition::Watermark;
use crate::planted::Bug;
use crate::requests::Isolation::{ReadCommitted, ReadUncommitted};
use crate::storage::ReplicaUpdate;

/// A topic whose tail is written to a new segment by each [`Broker::rest`].
fn rolling() -> TopicConfig {
    TopicConfig {
        segment_ms: 1_000,
        ..TopicConfig::default()
    }
}

/// Like [`rolling`], and each rest compacts all that is new.
fn compacted() -> TopicConfig {
    TopicConfig {
        compacts: true,
        keeps_all: true,
        max_lag_ms: 1,
        ..rolling()
    }
}

fn leader(topic: TopicConfig) -> Broker {
    let mut broker = Broker::new(topic);
    broker.lead(1, None);
    broker
}

/// One record of an idempotent producer.
fn idempotent(producer_id: i64, producer_epoch: i16, base_sequence: i32, key: &[u8]) -> Bytes {
    let spec = BatchSpec {
        timestamp: 1_000,
        producer_id,
        producer_epoch,
        base_sequence,
    };
    build_batch(spec, &[(Some(key), b"value")])
}

fn transactional(producer_id: i64, epoch: i16, sequence: i32, key: &[u8]) -> Bytes {
    let batch = idempotent(producer_id, epoch, sequence, key);
    into_transactional(&batch, producer_id, epoch)
}

fn marker(producer_id: i64, producer_epoch: i16, is_commit: bool) -> Marker {
    Marker {
        producer_id,
        producer_epoch,
        is_commit,
        coordinator_epoch: 9,
    }
}

impl Broker {
    /// Appends a transactional batch in epoch 0, and returns its offset.
    fn send(&mut self, producer_id: i64, sequence: i32, key: &[u8]) -> i64 {
        let batch = transactional(producer_id, 0, sequence, key);
        self.outcome(&batch).expect("it is appended")
    }

    fn send_plain(&mut self, key: &[u8]) -> i64 {
        let batch = idempotent(-1, -1, -1, key);
        self.outcome(&batch).expect("it is appended")
    }

    fn outcome(&mut self, batch: &Bytes) -> Result<i64, ErrorCode> {
        let appended = self.produce(batch);
        self.work();
        appended.map(|it| it.base_offset)
    }

    fn end(&mut self, producer_id: i64, is_commit: bool) {
        (self.mark(marker(producer_id, 0, is_commit))).expect("it is appended");
        self.work();
    }

    fn marker_offsets(&mut self) -> Vec<i64> {
        let batches = self.batches(self.log().start(), usize::MAX);
        let headers = batches.iter().filter_map(|it| parse_header(it).ok());
        Vec::from_iter(
            headers
                .filter(|it| it.is_control())
                .map(|it| it.base_offset),
        )
    }

    fn take_wakes(&mut self) -> usize {
        self.work();
        self.settle();
        let messages = self.context.mailbox.drain(..);
        let wakes = messages.filter(|it| matches!(it, ShardMessage::Wake { .. }));
        wakes.count()
    }
}

#[test]
fn the_last_stable_offset_passes_a_transaction_when_its_marker_is_committed() {
    let mut broker = Broker::new(rolling());
    broker.lead(1, Some(&[PEER]));
    let confirm = |broker: &mut Broker, offset| {
        let watermark = Watermark { epoch: 1, offset };
        broker.storage.receive_watermark(ID, PEER, watermark);
        broker.replica().last_stable_offset()
    };
    broker.send_plain(b"a");
    broker.send(1, 0, b"b");
    broker.send(2, 0, b"c");
    broker.end(1, true);
    assert_eq!(broker.log().open_transaction(1), None);
    assert_eq!(
        [0, 1, 3, 4].map(|it| confirm(&mut broker, it)),
        [0, 1, 1, 2]
    );
    broker.end(2, false);
    assert_eq!(confirm(&mut broker, 5), 5);
    assert_eq!(broker.consume(0, 1 << 20), [0, 1]);
}

#[test]
fn a_retry_is_never_acknowledged_with_an_aborted_offset() {
    assert_finds(Bug::DuplicateOfAbortedBatch, || {
        let mut broker = leader(rolling());
        broker.send(1, 0, b"a");
        broker.end(1, true);
        assert_eq!(broker.send(1, 0, b"a"), 0, "a committed one is a duplicate");
        broker.send(1, 1, b"b");
        broker.end(1, false);
        for epoch in [2, 3] {
            let retry = broker.outcome(&transactional(1, 0, 1, b"b"));
            assert_eq!(retry, Err(ErrorCode::OutOfOrderSequenceNumber));
            broker.rest();
            broker.restart();
            broker.lead(epoch, None);
        }
        assert_eq!(broker.send(1, 2, b"c"), 4, "the sequence goes on");
    });
}

#[test]
fn a_marker_that_finds_nothing_open_only_raises_the_epoch() {
    let mut broker = leader(rolling());
    broker.send(1, 0, b"a");
    broker.end(1, true);
    broker.end(1, false);
    assert_eq!(broker.send(1, 0, b"a"), 0);
    assert_eq!(broker.consume(0, 1 << 20), [0]);
    for epoch in [3, 2] {
        assert!(broker.mark(marker(1, epoch, false)).is_ok());
    }
    assert_eq!(broker.log().producer_epoch(1), Some(3));
    let outcomes = [(2, 0), (3, 1), (3, 0)]
        .map(|(epoch, sequence)| broker.outcome(&transactional(1, epoch, sequence, b"a")));
    let wanted = [
        Err(ErrorCode::InvalidProducerEpoch),
        Err(ErrorCode::OutOfOrderSequenceNumber),
        Ok(5),
    ];
    assert_eq!(outcomes, wanted);
    // The partition may have forgotten a producer that goes on in its epoch.
    broker.end(2, true);
    assert_eq!(broker.send(2, 40, b"a"), 7);
}

#[test]
fn batches_that_do_not_fit_the_open_transactions_are_refused() {
    let mut broker = Broker::with(config(0, 1), TopicConfig::default());
    broker.lead(1, None);
    for id in 0..OPEN_TRANSACTIONS_MAX as i64 {
        assert!(broker.produce(&transactional(id, 0, 0, b"a")).is_ok());
    }
    let late = transactional(9_000, 0, 0, b"a");
    assert_eq!(broker.outcome(&late), Err(ErrorCode::NotEnoughReplicas));
    let decided = [transactional(9_001, 0, -1, b"a")];
    let append_decided = |broker: &mut Broker| {
        (broker.storage).append_decided(&mut broker.context.turn(), ID, &decided)
    };
    let refused = append_decided(&mut broker);
    assert_eq!(refused, Err(ErrorCode::CoordinatorNotAvailable));
    let plain = idempotent(1, 0, 1, b"a");
    assert_eq!(broker.outcome(&plain), Err(ErrorCode::InvalidTxnState));
    let control = marker(1, 0, true).to_batch(1_000, None);
    assert_eq!(broker.outcome(&control), Err(ErrorCode::InvalidRecord));
    broker.send(2, 1, b"a");
    broker.end(1, true);
    broker.end(2, true);
    assert!(broker.outcome(&plain).is_ok() && broker.outcome(&late).is_ok());
    // A coordinator's batches have no sequence, so the second is no duplicate of the first.
    let end = broker.log().end();
    assert_eq!([(); 2].map(|()| append_decided(&mut broker)), [Ok(()); 2]);
    let open = broker.log().open_transaction(9_001).expect("it is open");
    assert_eq!((open.first_offset, broker.log().end()), (end, end + 2));
}

#[test]
fn a_producer_with_an_open_transaction_is_neither_evicted_nor_expired() {
    let mut broker = leader(rolling());
    broker.context.config.limits.producers = 2;
    (0..4).for_each(|id| _ = broker.send(id, 0, b"a"));
    for id in 4..10 {
        assert!(broker.outcome(&idempotent(id, 0, 0, b"a")).is_ok());
    }
    broker.rest();
    let known = |broker: &Broker| {
        Vec::from_iter((0..10).filter(|id| broker.log().producer_epoch(*id).is_some()))
    };
    assert_eq!(known(&broker), [0, 1, 2, 3, 8, 9]);
    broker.end(0, true);
    let now = &mut broker.context.now;
    (now.mono, now.wall_ms) = (now.mono.plus_millis(90_000_000), now.wall_ms + 90_000_000);
    broker.rest();
    assert_eq!(known(&broker), [1, 2, 3]);
}

#[test]
fn a_marker_is_taken_when_the_journal_has_no_space_for_batches() {
    let mut broker = Broker::new(TopicConfig::default());
    broker.lead(1, Some(&[PEER]));
    broker.send(1, 0, b"a");
    while broker.produce(&idempotent(-1, -1, -1, &[0; 900])).is_ok() {}
    while broker.produce(&idempotent(-1, -1, -1, b"")).is_ok() {}
    assert!(broker.mark(marker(1, 0, true)).is_ok());
    broker.storage.resign(ID, 2);
    let refused = broker.mark(marker(1, 0, true));
    assert_eq!(refused.err(), Some(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn the_log_start_never_passes_the_last_stable_offset() {
    let mut broker = leader(TopicConfig {
        retention_ms: 60_000,
        ..rolling()
    });
    (0..2).for_each(|_| _ = broker.send_plain(b"a"));
    broker.rest();
    broker.send(1, 0, b"a");
    broker.rest();
    let mut delete = |offset| broker.call(PartitionRequest::Delete(offset), ReadUncommitted);
    let refused = PartitionResult::Deleted(0, -1, ErrorCode::OffsetNotAvailable);
    assert_eq!(delete(3), refused);
    assert_eq!(delete(1), PartitionResult::Deleted(0, 1, ErrorCode::None));
    (0..5).for_each(|_| broker.rest());
    assert_eq!(broker.log().start(), 2, "retention takes what it may");
    let all = broker.call(PartitionRequest::Delete(-1), ReadUncommitted);
    assert_eq!(all, refused, "-1 stands for the high watermark");
    broker.end(1, true);
    (0..5).for_each(|_| broker.rest());
    assert_eq!(broker.log().start(), 4);
}

#[test]
fn a_cold_read_ends_at_the_last_stable_offset() {
    assert_finds(Bug::ColdReadEndsAtWatermark, || {
        let mut broker = leader(rolling());
        broker.send_plain(b"a");
        broker.send(1, 0, b"b");
        broker.rest();
        assert!(broker.log().tail().is_empty());
        let part = fetched(broker.call(fetch_at(0, 1 << 20), ReadCommitted));
        assert_eq!(delivered(&part, &mut 0), [0]);
        let offsets = (part.last_stable_offset, part.high_watermark);
        assert_eq!((offsets, part.ends_early, part.unread), ((1, 2), false, 0));
        let part = fetched(broker.call(fetch_at(0, 1 << 20), ReadUncommitted));
        assert_eq!((delivered(&part, &mut 0), part.aborted), (vec![0, 1], None));
    });
}

/// Producer 1 is aborted two segments after its batch at offset 0, and producer 2 commits offset 1.
fn with_late_abort(topic: TopicConfig) -> Broker {
    let mut broker = leader(topic);
    broker.send(1, 0, b"a");
    broker.send(2, 0, b"b");
    broker.rest();
    broker.end(2, true);
    broker.rest();
    broker.end(1, false);
    broker
}

#[test]
fn a_fetch_lists_the_aborts_of_later_segments() {
    assert_finds(Bug::AbortsFromTailOnly, || {
        let mut broker = with_late_abort(rolling());
        assert_eq!(broker.consume(0, 1), [1]);
        broker.rest();
        broker.restart();
        broker.lead(2, None);
        assert_eq!(broker.log().segments().len(), 3);
        assert_eq!(broker.consume(0, 1), [1]);
    });
}

#[test]
fn an_unreadable_aborted_range_fails_the_fetch() {
    let mut broker = with_late_abort(rolling());
    broker.rest();
    let index = broker.log().index_path(broker.log().segments()[2].name());
    broker.disk.bad = Some((index.to_string(), 30));
    let mut error = |offset, isolation| broker.call(fetch_at(offset, 1), isolation).error();
    assert_eq!(error(0, ReadCommitted), ErrorCode::KafkaStorageError);
    assert_eq!(error(0, ReadUncommitted), ErrorCode::None);
}

#[test]
fn a_fetch_starts_over_if_compaction_removes_a_marker_during_its_reads() {
    // The fetch reads an index page, the batch, and the index page of the marker.
    for reads_before in 0..3 {
        let mut broker = with_late_abort(rolling());
        broker.send(1, 1, b"c");
        broker.end(1, true);
        broker.rest();
        broker.ask(fetch_at(0, 1), ReadCommitted, None);
        (0..reads_before).for_each(|_| assert!(broker.step(1)));
        let slow = broker.context.out.disk.pop().expect("a read");
        let result = broker.disk.run(slow.request);
        let turn = broker.context.turn();
        broker.storage.host(&turn, ID, String::new(), compacted());
        for _ in 0..2 {
            broker.rest();
            broker.send_plain(b"d");
        }
        broker.rest();
        assert_eq!(broker.marker_offsets(), []);
        let turn = &mut broker.context.turn();
        let replica = broker.storage.replica_mut(ID);
        broker.requests.read_done(turn, slow.op, result, replica);
        assert_eq!(delivered(&fetched(broker.response()), &mut 0), [1]);
    }
}

#[test]
fn only_a_marker_wakes_a_fetch_behind_an_open_transaction() {
    let mut broker = leader(TopicConfig::default());
    broker.send(1, 0, &[0; 2_000]);
    broker.ask(fetch_at(0, 1 << 20), ReadCommitted, Some(1_000));
    broker.send_plain(&[0; 10]);
    assert_eq!(broker.take_wakes(), 0);
    broker.end(1, true);
    assert_eq!(broker.take_wakes(), 1);
    // The marker may also be appended before the fetch arrives.
    broker.send(1, 1, &[0; 2_000]);
    assert!(broker.mark(marker(1, 0, true)).is_ok());
    broker.ask(fetch_at(3, 1 << 20), ReadCommitted, Some(1_000));
    assert_eq!(broker.take_wakes(), 1);
}

#[test]
fn an_abort_marker_counts_in_full_towards_min_bytes() {
    let mut broker = leader(TopicConfig::default());
    let batch = build_batch(BatchSpec::plain(0), &[(None, b"a")]);
    let both = (batch.len() + crate::batch::ABORTING_MARKER_LEN) as u64;
    broker.ask(fetch_at(0, 1 << 20), ReadCommitted, Some(both));
    broker.send(1, 0, b"a");
    assert_eq!(broker.take_wakes(), 0);
    broker.end(1, false);
    assert_eq!(broker.take_wakes(), 1);
}

#[test]
fn offsets_and_producers_are_described_with_their_transactions() {
    let mut broker = leader(rolling());
    broker.send(1, 0, b"a");
    broker.end(1, true);
    let later = build_batch(
        BatchSpec {
            base_sequence: 0,
            ..BatchSpec::plain(2_000)
        },
        &[(None, b"b")],
    );
    assert_eq!(broker.outcome(&into_transactional(&later, 2, 0)), Ok(2));
    for epoch in [2, 3] {
        for (timestamp, wanted) in [
            (-1, [3, 2]),
            (1_000, [0, 0]),
            (1_001, [2, -1]),
            (-3, [2, -1]),
        ] {
            let found = [ReadUncommitted, ReadCommitted].map(|isolation| {
                let query = PartitionOffsetQuery {
                    timestamp,
                    ..PartitionOffsetQuery::default()
                };
                match broker.call(PartitionRequest::Offset(query), isolation) {
                    PartitionResult::Offset(part) => part.offset,
                    other => panic!("{other:?}"),
                }
            });
            assert_eq!(found, wanted, "at {timestamp}");
        }
        let described = broker.log().described_producers().into_iter();
        let open = described.map(|it| (it.coordinator_epoch, it.current_txn_start_offset));
        assert_eq!(Vec::from_iter(open), [(9, -1), (-1, 2)]);
        broker.rest();
        broker.restart();
        broker.lead(epoch, None);
    }
}

#[test]
fn a_follower_that_restarts_at_its_leaders_log_start_forgets_its_open_transactions() {
    for is_written_behind in [false, true] {
        let mut broker = leader(rolling());
        broker.send(1, 0, b"a");
        broker.send(2, 0, b"a");
        if is_written_behind {
            broker.rest();
        }
        broker.storage.resign(ID, 2);
        let turn = broker.context.turn();
        assert_eq!(broker.storage.restart_at(&turn, ID, 10), Ok(()));
        // The producer's next transaction arrives before the new log start is durable.
        let (_, header, records) = place(&transactional(1, 0, 5, b"b"), 10, 2, None);
        let batch = [header, records].concat().into();
        assert_eq!(
            broker.storage.append_replicated(&turn, ID, 10, &batch),
            Ok(())
        );
        for _ in 0..3 {
            broker.work();
            let open = broker.log().open_transactions();
            let open = Vec::from_iter(open.map(|it| (it.producer_id, it.first_offset)));
            assert_eq!(open, [(1, 10)]);
            broker.restart();
            broker.rest();
        }
    }
}

#[test]
fn a_marker_that_was_written_through_survives_a_start_and_a_carry() {
    let mut broker = Broker::new(TopicConfig::default());
    broker.context.config.limits.through_bytes = 1_000;
    broker.restart();
    broker.lead(1, Some(&[]));
    while broker.log().through_bytes() == 0 {
        assert!(
            broker.send_plain(&[0; 2_000]) < 200,
            "nothing is written through"
        );
    }
    // From here on nothing is committed, so all stays in the tail.
    broker.lead(2, Some(&[PEER]));
    let first = broker.send(1, 0, &[0; 2_000]);
    broker.end(1, false);
    let last = broker.send(1, 1, &[0; 2_000]);
    assert!(broker.mark(marker(1, 0, true)).is_ok());
    broker.send(2, 0, &[0; 2_000]);
    assert_eq!(broker.log().through_end(), broker.log().end());
    for epoch in [3, 4] {
        broker.restart();
        assert!(
            broker
                .log()
                .tail()
                .iter()
                .all(|it| broker.log().is_cold(it))
        );
        // Blocks that change nothing push the ring round.
        broker.lead(epoch, Some(&[PEER]));
        broker.events.clear();
        for _ in 0..100 {
            broker.storage.begin_epoch(ID);
            broker.work();
        }
        assert!(broker.events.contains(&ShardEvent::Carried));
    }
    for epoch in [5, 6] {
        broker.restart();
        broker.lead(epoch, Some(&[]));
        assert_eq!(broker.consume(first, 1), [last]);
        assert_eq!(broker.replica().last_stable_offset(), last + 2);
        (0..50).for_each(|_| _ = broker.send_plain(&[0; 2_000]));
        assert!(broker.log().tail_start() > last + 2);
    }
}

#[test]
fn a_copy_of_a_marker_that_no_manifest_lists_is_known_as_one() {
    let mut broker = leader(rolling());
    broker.send(1, 0, b"a");
    broker.end(1, false);
    broker.tick();
    let has_index = |broker: &Broker| broker.disk.durable.keys().any(|it| it.ends_with(".seal"));
    while !has_index(&broker) {
        assert!(broker.step(0));
    }
    broker.restart();
    assert!(broker.log().segments().is_empty());
    broker.lead(2, None);
    broker.rest();
    let files = broker
        .disk
        .files
        .keys()
        .filter(|it| it.starts_with("topics"));
    assert_eq!((files.count(), broker.log().segments().len()), (2, 1));
    assert_eq!(broker.consume(0, 1), []);
}

#[test]
fn a_replica_outside_the_isr_does_not_compact_transactions() {
    let mut broker = leader(compacted());
    broker.send(1, 0, b"a");
    broker.end(1, true);
    broker.storage.resign(ID, 2);
    let topic = TopicRecord {
        id: ID.topic,
        name: "a".into(),
        configs: Vec::new(),
        ..TopicRecord::default()
    };
    broker.context.image.apply(&[Record::Topic(topic)], 1);
    for (isr, cleaned_to) in [(vec![PEER], 0), (vec![PEER, NodeId(0)], 2)] {
        let partitions = PartitionsRecord {
            topic: ID.topic,
            first: 0,
            count: 1,
            state: PartitionState {
                replicas: vec![PEER, NodeId(0)],
                isr,
                ..PartitionState::alone(PEER, 2)
            },
        };
        (broker.context.image).apply(&[Record::Partitions(partitions)], 2);
        broker.rest();
        assert_eq!(broker.log().cleaned_to(), cleaned_to);
    }
}

#[test]
fn a_manifest_has_version_3_only_after_a_transaction() {
    let mut broker = leader(rolling());
    let version =
        |broker: &Broker| Entry::Manifest(broker.log().manifest(true).into()).encode(ID)[1];
    assert!(broker.outcome(&idempotent(1, 0, 0, b"a")).is_ok());
    broker.rest();
    assert_eq!(version(&broker), 2);
    broker.end(1, false);
    assert_eq!(version(&broker), 3);
}

#[test]
fn compaction_ends_at_the_last_stable_offset() {
    assert_finds(Bug::CompactionPassesStableOffset, || {
        let mut broker = leader(compacted());
        broker.send_plain(b"a");
        broker.rest();
        broker.send(1, 0, b"a");
        broker.rest();
        broker.end(1, false);
        assert_eq!(broker.consume(0, 1 << 20), [0]);
        broker.rest();
        assert_eq!(broker.log().cleaned_to(), 3);
        assert_eq!(broker.consume(0, 1 << 20), [0]);
    });
}

#[test]
fn a_record_with_a_markers_key_does_not_replace_the_marker() {
    assert_finds(Bug::MarkerKeyLookedUp, || {
        let mut broker = leader(compacted());
        broker.send_plain(&[0, 0, 0, 1]);
        broker.send(1, 0, b"a");
        broker.end(1, true);
        broker.send(1, 1, b"b");
        broker.end(1, false);
        broker.send_plain(&[0, 0, 0, 0]);
        broker.rest();
        assert_eq!(broker.log().cleaned_to(), 6);
        assert_eq!(broker.marker_offsets(), [2, 4]);
        assert_eq!(broker.consume(0, 1 << 20), [0, 1, 5]);
    });
}

#[test]
fn a_marker_stays_until_all_replicas_have_compacted_past_it() {
    assert_finds(Bug::MarkerGoesBeforeAllCleaned, || {
        let mut broker = Broker::new(compacted());
        broker.lead(1, Some(&[]));
        for (sequence, is_commit) in [(0, false), (1, true), (2, false)] {
            broker.send(1, sequence, b"a");
            broker.end(1, is_commit);
        }
        // The last marker stays while its producer has no later batch.
        for (cleaned_by_all, left) in [
            (0, &[1, 3, 5][..]),
            (0, &[1, 3, 5]),
            (2, &[3, 5]),
            (6, &[5]),
        ] {
            let update = ReplicaUpdate::CleanedByAll(cleaned_by_all);
            broker.storage.apply_update(ID, update);
            let last = broker.send_plain(b"b");
            broker.rest();
            assert_eq!(broker.marker_offsets(), left);
            assert_eq!(broker.consume(0, 1 << 20), [2, last]);
        }
    });
}

#[test]
fn compaction_keeps_the_headers_of_all_batches_that_a_producer_may_retry() {
    let mut broker = leader(compacted());
    for sequence in 0..7 {
        assert!(broker.produce(&idempotent(1, 0, sequence, b"a")).is_ok());
    }
    broker.rest();
    assert_eq!(broker.consume(0, 1 << 20), [6]);
    let batches = broker.batches(0, usize::MAX);
    let headers = batches.iter().flat_map(|it| parse_header(it));
    assert_eq!(
        Vec::from_iter(headers.map(|it| it.base_sequence)),
        [2, 3, 4, 5, 6]
    );
}
