//! Quotas on bytes and on connections.

use proptest::prelude::*;
use seedlog_core::api::*;
use seedlog_core::contract::CloseReason;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::ConnId;

use super::broker::Broker;
use super::requests::*;

const RATE: usize = 20_000;
const SECONDS: usize = 20;

/// Lets each connection send a request whenever it is not paused. Returns the number of requests and their longest
/// `throttle_time_ms`.
fn run(broker: &mut Broker, conns: &[u64], request: &Request) -> (usize, i32) {
    let mut count = 0;
    let mut longest = 0;
    for _ in 0..SECONDS * 20 {
        for &conn in conns {
            if !broker.driver.paused.contains(&ConnId(conn)) {
                count += 1;
                longest = longest.max(match broker.call(conn, request.clone()) {
                    Response::Produce(it) => it.throttle_time_ms,
                    Response::Fetch(it) => it.throttle_time_ms,
                    other => panic!("{other:?}"),
                });
            }
        }
        broker.driver.stop_for(50);
    }
    (count, longest)
}

#[test]
fn the_connections_of_a_user_share_its_quota_across_shards() {
    let size = 2_000;
    for (key, request) in [
        ("producer_byte_rate", produce("t", 1, size)),
        ("consumer_byte_rate", Request::Fetch(fetch("t", 0, 0))),
    ] {
        let mut broker = Broker::open(|it| it.journal_max_bytes = 16 << 20);
        broker.admin(produce("t", 1, size));
        broker.admin(quota(ENTITY_USER, Some("a"), key, RATE as f64));
        let conns = [(); 3].map(|()| broker.as_user("a"));
        let (count, longest) = run(&mut broker, &conns, &request);
        let percent = 100 * count * size / (RATE * SECONDS);
        assert!(
            (90..=110).contains(&percent) && longest > 0,
            "{key}: {percent} %, {longest} ms"
        );
        let other = broker.as_user("b");
        assert_eq!(broker.error(other, request), ErrorCode::None);
        assert!(!broker.driver.paused.contains(&ConnId(other)));
    }
}

#[test]
fn an_address_beyond_its_connection_rate_is_paused_and_then_closed() {
    let mut broker = Broker::open(|_| {});
    broker.admin(quota(
        ENTITY_IP,
        Some("10.0.0.1"),
        "connection_creation_rate",
        4.0,
    ));
    let conns = [(); 20].map(|()| broker.as_user("a"));
    let is_paused = |it: &u64| broker.driver.paused.contains(&ConnId(*it));
    assert!(!conns[..4].iter().any(is_paused) && conns.iter().any(is_paused));
    let closed = conns
        .iter()
        .filter(|it| broker.closed(**it) == Some(CloseReason::ConnectionRate));
    assert!((10..=12).contains(&closed.count()));
    broker.driver.stop_for(2_000);
    assert!(broker.driver.paused.is_empty());
}

#[test]
fn a_quota_that_would_do_nothing_is_refused() {
    let mut broker = Broker::open(|_| {});
    let conn = broker.as_user("a");
    for request in [
        quota(ENTITY_USER, None, "request_percentage", 5.0),
        quota(ENTITY_USER, None, "producer_byte_rate", 0.5),
        quota(ENTITY_USER, None, "connection_creation_rate", 5.0),
        quota(
            ENTITY_IP,
            Some("example.org"),
            "connection_creation_rate",
            5.0,
        ),
    ] {
        assert_eq!(broker.error(conn, request), ErrorCode::InvalidRequest);
    }
    let Response::DescribeClientQuotas(all) =
        broker.call(conn, Request::DescribeClientQuotas(Default::default()))
    else {
        panic!()
    };
    assert_eq!(all.entries, Some(Vec::new()));
}

proptest! {
    #[test]
    fn rates_convert_as_doubles_do(number in any::<u64>(), shift in 1..64u32, other in any::<f64>()) {
        let whole = (number >> shift) as f64;
        prop_assert_eq!(quota_bits(whole as u64), whole.to_bits());
        for value in [whole, whole + 0.5, other, f64::NAN, f64::INFINITY] {
            let is_rate = value.fract() == 0.0 && (1.0..=i64::MAX as f64).contains(&value);
            prop_assert_eq!(quota_rate(value.to_bits()), is_rate.then_some(value as u64));
        }
    }
}
