//! Tests decoding as bytes arrive: many requests in one read, a request split over reads, and bytes that are no
//! request.

use seedlog_core::api::{ProduceResponse, Response};
use seedlog_core::limits::Limits;
use seedlog_net::server::Connection;

/// Builds a request frame: its length, header version 1 without a client id, and this body.
fn frame(key: i16, version: i16, correlation: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = (10 + body.len() as i32).to_be_bytes().to_vec();
    frame.extend(key.to_be_bytes());
    frame.extend(version.to_be_bytes());
    frame.extend(correlation.to_be_bytes());
    frame.extend([0xff; 2]);
    frame.extend(body);
    frame
}

fn api_versions(correlation: i32) -> Vec<u8> {
    frame(18, 0, correlation, &[])
}

/// Builds a Produce v3 with no transactional id, acks -1, timeout 0 and no topics.
fn produce(correlation: i32) -> Vec<u8> {
    let body = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0];
    frame(0, 3, correlation, &body)
}

fn connection() -> Connection {
    Connection::new("h".into(), 9, Limits::DEFAULT)
}

/// Returns the correlation ids of the responses that the connection has written.
fn answered(server: &mut Connection) -> Vec<i32> {
    let bytes = server.take_output().concat();
    let mut rest = &bytes[..];
    let mut found = Vec::new();
    while let Some((size, after)) = rest.split_first_chunk::<4>() {
        let (answer, later) = after.split_at(i32::from_be_bytes(*size) as usize);
        let (correlation, _) = answer.split_first_chunk().expect("a header");
        found.push(i32::from_be_bytes(*correlation));
        rest = later;
    }
    found
}

#[test]
fn requests_come_out_one_by_one_however_they_arrive() {
    let count = 1_000;
    let stream: Vec<u8> = (0..count).flat_map(api_versions).collect();
    for piece in [1, 3, 4, 13, 14, 15, 100, 4_096, stream.len()] {
        let mut server = connection();
        for bytes in stream.chunks(piece) {
            server.arrived(bytes).expect("requests");
            // Even sizes decode before the next read, like the node. Odd sizes deliver all first, like the simulator.
            while piece % 2 == 0 && server.has_frame() {
                server.decode().expect("a request");
            }
        }
        while server.has_frame() {
            assert!(server.waiting().is_some());
            server.decode().expect("a request");
        }
        assert_eq!(server.buffered_bytes(), 0, "in pieces of {piece}");
        assert_eq!(answered(&mut server), (0..count).collect::<Vec<_>>());
    }
}

#[test]
fn what_is_no_request_is_told_after_the_requests_before_it() {
    for bad in [[0, 0, 0, 7], [0xff; 4], [0x7f; 4]] {
        for good in [0, 3, 40] {
            let mut stream: Vec<u8> = (0..good).flat_map(api_versions).collect();
            stream.extend(bad);
            stream.extend(api_versions(9));
            let mut server = connection();
            let mut told = server.arrived(&stream);
            assert_eq!(told.is_err(), good == 0);
            while told.is_ok() && server.has_frame() {
                assert!(server.waiting().is_some());
                told = server.decode().map(|_| ());
            }
            assert!(told.is_err(), "{bad:?} after {good}");
            assert!(!server.has_frame());
            assert_eq!(answered(&mut server), (0..good).collect::<Vec<_>>());
        }
    }
}

#[test]
fn only_some_produces_of_a_connection_wait_for_their_answers() {
    let most = Limits::DEFAULT.produces_per_connection as i32;
    let mut server = connection();
    let stream: Vec<u8> = (0..most + 4).flat_map(produce).collect();
    server.arrived(&stream).expect("requests");
    let mut calls = Vec::new();
    while server.waiting().is_some() {
        calls.extend(server.decode().expect("a request"));
    }
    assert_eq!(calls.len() as i32, most);
    assert!(server.has_frame(), "more are there");
    // A response that waits for an earlier one is held here, and frees no slot. A duplicate frees none either.
    for (replies, room, out) in [
        (&[3, 3][..], 0, &[][..]),
        (&[0], 1, &[0]),
        (&[2, 1], 3, &[1, 2, 3]),
    ] {
        for nth in replies {
            let answer = Response::Produce(ProduceResponse::default());
            server.reply(calls[*nth].call, answer);
        }
        let mut more = 0;
        while server.waiting().is_some() {
            more += usize::from(server.decode().expect("a request").is_some());
        }
        assert_eq!((more, &answered(&mut server)[..]), (room, out));
    }
}

#[test]
fn produces_under_way_may_hold_so_much() {
    let limits = Limits {
        produce_bytes_per_connection: 200,
        ..Limits::DEFAULT
    };
    let mut server = Connection::new("h".into(), 9, limits);
    let size = produce(0).len() as u64 - 4;
    server.arrived(&produce(0).repeat(60)).expect("requests");
    let mut taken = Vec::new();
    for wanted in [200_u64.div_ceil(size), 1, 1] {
        let mut calls = 0;
        while server.waiting().is_some() {
            let call = server.decode().expect("a request").expect("a call");
            assert_eq!(call.held, size);
            taken.push(call.call);
            calls += 1;
        }
        assert_eq!(calls, wanted);
        server.reply(
            taken.remove(0),
            Response::Produce(ProduceResponse::default()),
        );
    }
}

#[test]
fn few_hellos_wait_behind_other_calls() {
    let mut server = connection();
    let stream: Vec<u8> = (1..=100).flat_map(api_versions).collect();
    server.arrived(&produce(0)).expect("a request");
    server.arrived(&stream).expect("requests");
    let call = server.decode().expect("a request").expect("a call").call;
    let mut heard = 0;
    while server.waiting().is_some() {
        server.decode().expect("a request");
        heard += 1;
    }
    assert!((10..20).contains(&heard), "{heard}");
    assert!(server.has_frame());
    // The remaining ApiVersions requests are decoded once the Produce has its response.
    let topics = Vec::new();
    server.reply(
        call,
        Response::Produce(ProduceResponse {
            throttle_time_ms: 0,
            endpoints: Vec::new(),
            topics,
        }),
    );
    while server.waiting().is_some() {
        server.decode().expect("a request");
    }
    assert_eq!(answered(&mut server), (0..=100).collect::<Vec<_>>());
}

#[test]
fn a_small_frame_counts_as_large_after_one_that_was_large_in_memory() {
    // One topic with 1,000 partitions and no records.
    let wide = [
        &[0xff; 4][..],
        &[0, 0, 0, 0, 0, 0, 0, 1, 0, 1, b't'],
        &1_000i32.to_be_bytes(),
        &[0; 8_000],
    ]
    .concat();
    let mut server = connection();
    let are_small = [frame(0, 3, 0, &wide), produce(1), produce(2)].map(|frame| {
        server.arrived(&frame).expect("a request");
        let is_small = server.waiting().expect("a request").small;
        server.decode().expect("a request");
        is_small
    });
    assert_eq!(are_small, [true, false, true]);
}
