//! Tests that retention by time keeps a new record whose segment also holds old ones.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask, fetch_of};
use crate::driver::assert_finds;

/// Starts a broker whose topic `t` keeps records for a minute.
fn broker_with_topic(limits: Limits) -> Broker {
    let mut broker = Broker::with(&[], limits);
    broker.create("t", 1, &[("retention.ms", "60000")]);
    broker
}

/// Produces one record with the current time, and returns its offset.
fn produce(broker: &mut Broker) -> i64 {
    let batch = broker.batch(&[None], &[7; 1_000]);
    let produced = broker.produce("t", 0, &batch);
    assert_eq!(produced.error, ErrorCode::None);
    produced.base_offset
}

fn fetch_error(broker: &mut Broker, offset: i64) -> ErrorCode {
    ask!(broker, Fetch, fetch_of("t", &[(0, offset)])).topics[0].partitions[0].error
}

/// The new record's timestamp is below the old one's, so the segment's max timestamp does not protect it.
#[test]
fn a_record_produced_after_the_clock_was_set_back_does_not_expire_early() {
    assert_finds(Bug::IgnoreClockSetBack, || {
        let mut broker = broker_with_topic(Limits::DEFAULT);
        produce(&mut broker);
        broker.pass(40_000);
        broker.move_wall_clock(-3_600_000);
        let new = produce(&mut broker);
        broker.pass(55_000);
        assert_eq!(fetch_error(&mut broker, new), ErrorCode::None);
        // The broker trusts the clock again after five minutes. It does not wait for the hour to repeat.
        broker.pass(330_000);
        assert_eq!(fetch_error(&mut broker, new), ErrorCode::OffsetOutOfRange);
    });
}

#[test]
fn a_record_in_the_tail_does_not_expire_with_the_written_part_of_its_segment() {
    assert_finds(Bug::RetentionUsesStaleWriteTime, || {
        // This limit forces a write-behind long before the segment rolls.
        let mut broker = broker_with_topic(Limits {
            tail_bytes: 64 << 10,
            ..Limits::DEFAULT
        });
        let is_written = (0..100).any(|_| {
            produce(&mut broker);
            let mut files = broker.disk.files.keys();
            files.any(|it| it.starts_with("topics/t-0") && it.ends_with(".log"))
        });
        assert!(is_written);
        broker.pass(40_000);
        let new = produce(&mut broker);
        broker.pass(55_000);
        assert_eq!(fetch_error(&mut broker, new), ErrorCode::None);
        broker.pass(15_000);
        assert_eq!(fetch_error(&mut broker, new), ErrorCode::OffsetOutOfRange);
    });
}
