//! Tests that the producers and segments that clients can create without limit stay bounded in memory and in
//! checkpoints.

use crate::stories::Broker;
use seedlog_core::batch::{BatchSpec, build_batch};

/// A batch of one record of this producer.
fn of_producer(producer_id: i64, sequence: i32) -> bytes::Bytes {
    let spec = BatchSpec {
        timestamp: 1_700_000_000_000,
        producer_id,
        producer_epoch: 0,
        base_sequence: sequence,
    };
    build_batch(spec, &[(None, b"x")])
}

fn segments_of(broker: &Broker) -> usize {
    let each = broker
        .replicas()
        .map(|replica| replica.log().segments().len());
    each.sum()
}

#[test]
fn more_segments_than_the_limit_are_not_begun() {
    let mut broker = Broker::start(2);
    broker.verb("topic small partitions=2 internal.segment.bytes=14");
    // Each batch fills a segment; a shard of these tests may have 292.
    for _ in 0..60 {
        for index in 0..2 {
            let told = broker.verb(&format!("produce small/{index} x times=100"));
            assert!(told.iter().all(|line| line.starts_with("NONE")), "{told:?}");
        }
    }
    let segments = segments_of(&broker);
    assert!((400..600).contains(&segments), "{segments} segments");
    let before = broker.verb("offsets small/0");
    broker.verb("stop");
    assert_eq!(broker.verb("offsets small/0"), before);
    // Once those segments are deleted, new ones can begin.
    for index in 0..2 {
        broker.verb(&format!("trim small/{index} to=6000"));
    }
    for _ in 0..10 {
        for index in 0..2 {
            broker.verb(&format!("produce small/{index} x times=100"));
        }
    }
    let segments = segments_of(&broker);
    assert!((20..600).contains(&segments), "{segments} segments");
}

#[test]
fn more_producers_than_the_limit_are_not_remembered() {
    let mut broker = Broker::start(1);
    broker.verb("topic small partitions=3");
    let ids = 10_000;
    for id in 0..ids {
        for index in 0..3 {
            let told = broker.send(&format!("small/{index}"), of_producer(id, 0), true);
            assert_eq!((told.error.code(), told.base_offset), (0, id), "{index}");
        }
    }
    assert_eq!(broker.forgotten_producer_events(), 1);
    // The newest producers are still known, also after a restart.
    for _ in 0..2 {
        let told = broker.send("small/1", of_producer(ids - 1, 0), true);
        assert_eq!((told.error.code(), told.base_offset), (0, ids - 1));
        broker.verb("stop");
    }
    let tables = broker.replicas().map(|replica| replica.log().producers());
    let remembered: usize = tables.map(|table| table.remembered().count()).sum();
    assert!((100..1_500).contains(&remembered), "{remembered} producers");
}

#[test]
fn topics_that_are_deleted_and_still_there_leave_no_room_for_others() {
    let mut broker = Broker::start(2);
    // Two journals of 256 KiB have room for 256 partitions.
    broker.verb("topic old partitions=125 segment.ms=1000");
    broker.send_to_all("old", 125, &of_producer(-1, -1));
    broker.verb("pass 6000");
    broker.verb("pass 6000");
    broker.verb("stick topics/old");
    assert_eq!(broker.verb("remove old"), ["NONE"]);
    let refused = ["THROTTLING_QUOTA_EXCEEDED partitions=-1"];
    assert_eq!(broker.verb("topic new partitions=190"), refused);
    assert_eq!(
        broker.verb("topic never partitions=257")[0],
        "POLICY_VIOLATION partitions=-1"
    );
    assert_eq!(
        broker.verb("topic some partitions=60"),
        ["NONE partitions=60"]
    );
    // The count survives a restart.
    broker.verb("crash");
    assert_eq!(broker.verb("topic new partitions=190"), refused);
    broker.verb("unstick");
    broker.verb("pass 6000");
    assert_eq!(broker.verb("folders").len(), 0);
    assert_eq!(
        broker.verb("topic new partitions=190"),
        ["NONE partitions=190"]
    );
}

#[test]
fn a_journal_takes_in_all_that_may_move_there_and_no_more() {
    let mut broker = Broker::start(8);
    // A journal of 256 KiB allows 128 partitions. Its ring wraps several times before they move.
    broker.verb("topic many partitions=127 segment.ms=1000");
    broker.verb("topic one partitions=1 internal.segment.bytes=20000");
    for round in 0..6 {
        for sequence in 0..20 {
            let batch = of_producer(1_000 * round + sequence, 0);
            broker.send_to_all("many", 127, &batch);
        }
        broker.verb("pass 6000");
    }
    assert_eq!(broker.verb("shards 1")[0], "partitions move to 1 shards");
    let told = broker.send("many/126", of_producer(-1, -1), true);
    assert_eq!((told.error.code(), told.base_offset), (0, 120));
    broker.verb("shards 4");
    assert_eq!(
        broker.verb("topic more partitions=1"),
        ["NONE partitions=1"]
    );
    let refused = broker.verb("shards 1");
    assert!(
        refused[0].contains("129 partitions cannot move to 1 journals"),
        "{refused:?}"
    );
    let back = broker.verb("shards 4");
    assert!(back[0].starts_with("journal/"), "{back:?}");
    let told = broker.send("many/126", of_producer(-1, -1), true);
    assert_eq!((told.error.code(), told.base_offset), (0, 121));
}

/// A restart begins new segments too, so idle topics alone can reach the limit.
#[test]
fn retention_goes_on_where_other_topics_have_all_the_segments() {
    let mut broker = Broker::start(1);
    broker.verb("topic small partitions=1 internal.segment.bytes=14");
    broker.verb("produce small/0 x times=4000");
    assert!(segments_of(&broker) > 292);
    broker.verb("topic busy partitions=1 internal.segment.bytes=10000 retention.bytes=20000");
    for _ in 0..20 {
        broker.verb("produce busy/0 x times=300");
        broker.verb("pass 6000");
    }
    let logs = broker.replicas().map(|replica| replica.log());
    let busy = logs.filter(|log| log.dir().contains("busy"));
    let kept: Vec<i64> = busy.map(|log| log.end() - log.start()).collect();
    // 20,000 bytes are 290 records.
    assert!(matches!(kept[..], [290..1_200]), "{kept:?} of 6,000");
    // A topic without retention gets one segment beyond the limit, and no more.
    let before = segments_of(&broker);
    broker.verb("topic late partitions=1 internal.segment.bytes=14");
    broker.verb("produce late/0 x times=4000");
    assert!(segments_of(&broker) <= before + 3);
}

/// With this journal size, a write-behind round has at most 34 jobs.
#[test]
fn more_unwritable_partitions_than_a_round_has_jobs_leave_the_ring_to_others() {
    for stays_broken in ["bad1", "bad2"] {
        let mut broker = Broker::start(1);
        broker.verb("topic good partitions=1");
        broker.verb("break topics/bad");
        for topic in ["bad1", "bad2"] {
            broker.verb(&format!("topic {topic} partitions=30"));
            broker.send_to_all(topic, 30, &of_producer(-1, -1));
        }
        for round in 1..=40 {
            let told = broker.verb("produce good/0 x times=10");
            assert_eq!(told, [format!("NONE offset={}", round * 10 - 1)]);
            broker.verb("pass 500");
        }
        // Each partition is retried in turn, even while others stay unwritable.
        broker.verb(&format!("break topics/{stays_broken}"));
        (0..20).for_each(|_| drop(broker.verb("pass 500")));
        let logs = broker.replicas().map(|replica| replica.log());
        let waiting = logs.filter(|log| log.dir().contains("bad") && !log.tail().is_empty());
        assert_eq!(waiting.count(), 30, "{stays_broken}");
    }
}
