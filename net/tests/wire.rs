//! Tests the client and server sides of the codec against each other for every API and version, and against truncated,
//! flipped and hostile bytes.

use bytes::{BufMut, Bytes, BytesMut};
use proptest::prelude::*;
use proptest::sample::Index;
use seedlog_core::api::table::{self, APIS, Api, ApiRequest, CORE_APIS};
use seedlog_core::api::*;
use seedlog_core::limits::Limits;
use seedlog_net::client;
use seedlog_net::server;

use crate::oracle::generated::{self, request as frame, versions};

fn server() -> server::Connection {
    server::Connection::new("h".into(), 9, Limits::default())
}

/// Returns the `PLAIN` request of an API, decoded as the core gets it.
fn request(api: &Api, version: i16) -> Request {
    let mut server = server();
    server.receive(frame(api, version)).expect("understood");
    server.next_request().expect("a call").request
}

#[test]
fn a_request_may_come_byte_by_byte() {
    for (api, version) in versions(&CORE_APIS) {
        let mut server = server();
        for byte in frame(api, version) {
            assert_eq!(server.next_request(), None);
            server.receive(vec![byte].into()).expect("understood");
        }
        let read = server.next_request().expect("a call").request;
        assert_eq!(read, request(api, version), "{} v{version}", api.name);
    }
}

#[test]
fn each_api_is_answered_by_the_core_or_by_the_connection() {
    for (api, version) in versions(&APIS) {
        let mut server = server();
        server.receive(frame(api, version)).expect("understood");
        let told = (
            server.next_request().is_some(),
            server.take_output().is_empty(),
        );
        let by_core = CORE_APIS.contains(api);
        assert_eq!(told, (by_core, by_core), "{} v{version}", api.name);
    }
}

/// The other codec lacks these fields, so the oracle tests cannot check them.
#[test]
fn the_core_is_told_what_a_version_implies_and_sees_one_shape() {
    for (api, v) in versions(&CORE_APIS) {
        match request(api, v) {
            Request::Produce(it) => assert_eq!((it.zstd_allowed, it.by_id), (v >= 7, v >= 13)),
            Request::Fetch(it) => assert_eq!((it.is_from_replica(), it.by_id), (true, v >= 13)),
            Request::Metadata(it) => assert_eq!(it.badly_named, v == 10 || v == 11),
            Request::DeleteTopics(it) => {
                assert_eq!((it.topics.len(), it.topic_names.len()), (1, 0))
            }
            Request::FindCoordinator(it) => assert_eq!((it.keys.len(), it.key.len()), (1, 0)),
            _ => {}
        }
    }
}

/// Kafka's default timeout is 0, and the other codec uses it too.
#[test]
fn a_lookup_that_cannot_name_a_time_has_no_deadline() {
    for version in 1..=9 {
        let read = request(&ListOffsetsRequest::API, version);
        assert!(matches!(read, Request::ListOffsets(it) if it.timeout_ms == -1));
    }
}

#[test]
fn every_byte_but_zero_is_true() {
    for byte in [0, 1, 2, 0xff] {
        let mut server = server();
        let frame = with_body(3, 4, &[0, 0, 0, 0, byte]);
        server.receive(frame).expect("understood");
        let Request::Metadata(read) = server.next_request().expect("a call").request else {
            panic!("another request");
        };
        assert_eq!(read.allow_auto_topic_creation, byte != 0, "{byte}");
    }
}

#[test]
fn answers_leave_in_the_order_of_the_calls() {
    let mut client = client::Connection::new("test");
    let mut server = server();
    let api = &ListOffsetsRequest::API;
    let request = request(api, api.max);
    let response = Response::ListOffsets(Default::default());
    for _ in 0..3 {
        server
            .receive(client.request(&request).1)
            .expect("understood");
    }
    let calls: Vec<_> = std::iter::from_fn(|| server.next_request())
        .map(|call| call.call)
        .collect();
    for call in [calls[2], calls[1]] {
        server.reply(call, response.clone());
        assert!(server.take_output().is_empty());
    }
    server.reply(calls[0], response);
    let answers = client
        .receive(Bytes::from(server.take_output().concat()))
        .expect("understood");
    assert_eq!(
        answers.iter().map(|(id, _)| *id).collect::<Vec<_>>(),
        [0, 1, 2]
    );
}

/// librdkafka 2.16.1 requests all topics with this Metadata v13, which has three trailing bytes.
#[test]
fn bytes_after_a_request_are_ignored() {
    let mut frame = vec![0, 0, 0, 25, 0, 3, 0, 13, 0, 0, 0, 3, 0, 7];
    frame.extend_from_slice(b"rdkafka");
    frame.extend_from_slice(&[0; 8]);
    let mut server = server();
    assert!(server.receive(frame.into()).is_ok());
    let request = server.next_request().expect("a call").request;
    assert!(matches!(request, Request::Metadata(_)), "{request:?}");
}

#[test]
fn what_is_not_served_closes_and_unknown_api_versions_are_told() {
    let frame = |key: i16, version: i16| {
        let mut out = BytesMut::new();
        out.put_i32(10);
        out.put_i16(key);
        out.put_i16(version);
        out.put_i32(5);
        out.put_i16(-1);
        out.freeze()
    };
    for (key, version) in [(0, 2), (3, 14), (11, 5), (-1, 0)] {
        let mut server = server();
        assert!(
            server.receive(frame(key, version)).is_err(),
            "{key} v{version}"
        );
    }
    let mut server = server();
    server.receive(frame(18, 99)).expect("answered");
    let answer = server.take_output().concat();
    assert_eq!(
        answer[8..10],
        35i16.to_be_bytes(),
        "UNSUPPORTED_VERSION in v0"
    );
    assert!(
        server.receive(Bytes::from_static(&[0x7f; 4])).is_err(),
        "a frame over the limit"
    );
}

/// Returns the frame truncated at a byte, with a matching length prefix, or with one bit flipped.
fn damaged(frame: &[u8], at: usize, bit: Option<u8>) -> Bytes {
    let mut bytes = frame.to_vec();
    match bit {
        Some(bit) => bytes[at] ^= 1 << bit,
        None => {
            bytes.truncate(at);
            let size = (bytes.len() - 4) as i32;
            bytes[..4].copy_from_slice(&size.to_be_bytes());
        }
    }
    bytes.into()
}

/// Builds a request with this key, version and body.
fn with_body(key: i16, version: i16, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i32(body.len() as i32 + 10);
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(1);
    frame.put_i16(-1);
    frame.put_slice(body);
    frame.freeze()
}

#[test]
fn a_request_that_is_cut_anywhere_never_panics() {
    let mut closed = 0;
    for (api, version) in versions(&APIS) {
        let whole = frame(api, version);
        for at in 12..whole.len() {
            let read = server().receive(damaged(&whole, at, None));
            closed += usize::from(read.is_err());
        }
    }
    assert!(closed > 3_000, "{closed} cuts were seen");
}

proptest! {
    #[test]
    fn no_body_makes_the_server_panic(which in any::<Index>(), body in prop::collection::vec(any::<u8>(), 0..200)) {
        let rows: Vec<_> = versions(&APIS).collect();
        let (api, version) = rows[which.index(rows.len())];
        let _ = server().receive(with_body(api.key, version, &body));
    }

    #[test]
    fn no_key_and_version_make_the_server_panic(key in any::<i16>(), version in any::<i16>(), body in prop::collection::vec(any::<u8>(), 0..50)) {
        let read = server().receive(with_body(key, version, &body));
        let known = table::find(key).is_some_and(|api| (api.min..=api.max).contains(&version));
        // ApiVersions gets a response even at an unknown version.
        prop_assert!(known || key == table::API_VERSIONS || read.is_err());
    }

    #[test]
    fn a_damaged_request_never_panics(which in any::<Index>(), at in any::<Index>(), bit in 0u8..8) {
        let rows: Vec<_> = versions(&APIS).collect();
        let (api, version) = rows[which.index(rows.len())];
        let whole = frame(api, version);
        let at = 4 + at.index(whole.len() - 4);
        let _ = server().receive(damaged(&whole, at, Some(bit)));
    }

    #[test]
    fn a_damaged_answer_never_panics(which in any::<Index>(), at in any::<Index>(), bit in prop::option::of(0u8..8)) {
        let rows: Vec<_> = versions(&CORE_APIS).collect();
        let (api, version) = rows[which.index(rows.len())];
        let mut client = client::Connection::new("test");
        client.set_version(api.key, version);
        client.request(&request(api, version));
        let whole = generated::response(api, version);
        let at = 8 + at.index(whole.len() - 8);
        let _ = client.receive(damaged(&whole, at, bit));
    }
}
