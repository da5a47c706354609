//! The fuzz targets for single requests and responses: each is decoded, encoded and decoded again.

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_core::api::table::{API_VERSIONS, Api, find};
use seedlog_core::api::{ProduceRequest, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;

use crate::{client, compat, server};

pub(super) fn server_side() -> server::Connection {
    server::Connection::new("broker".into(), 9092, Limits::DEFAULT)
}

/// Returns the API of a supported key, and the version that this byte selects.
pub(super) fn version_of(key: i16, byte: u8) -> (&'static Api, i16) {
    let api = find(key).unwrap_or_else(|| panic!("API {key} is served"));
    let versions = i16::from(byte) % (api.max - api.min + 1);
    (api, api.min + versions)
}

/// Returns a request of this API that expects a response.
pub(super) fn request_with_response(key: i16) -> Option<Request> {
    match key {
        0 => Some(Request::Produce(ProduceRequest {
            acks: 1,
            ..ProduceRequest::default()
        })),
        _ => Request::empty(key),
    }
}

fn sized(frame: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(4 + frame.len());
    out.put_i32(frame.len() as i32);
    out.put_slice(frame);
    out.freeze()
}

/// Fuzzes a request of the API `key`. The first byte selects the version. The rest is the request header from the
/// client id on, and the body.
pub fn request(key: i16, input: &[u8]) {
    request_of(key, input, |_| {});
}

/// Like [`request`], but also passes the decoded request to `seen`.
pub fn request_of(key: i16, input: &[u8], seen: impl FnOnce(&Request)) {
    let Some((byte, rest)) = input.split_first() else {
        return;
    };
    let (api, version) = version_of(key, *byte);
    let mut frame = BytesMut::new();
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(7);
    frame.put_slice(rest);
    let mut broker = server_side();
    let taken = broker.arrived(&sized(&frame));
    assert!(taken.is_ok() && broker.has_frame() && broker.missing() == 0);
    let decoded = broker.decode();
    assert_eq!(broker.buffered_bytes(), 0, "a frame is taken whole");
    let decoded = match decoded {
        Err(_) => return,
        Ok(None) => {
            // The connection itself has responded, as it does to ApiVersions.
            assert!([17, API_VERSIONS, 36].contains(&api.key));
            let output = broker.take_output().concat();
            let size = output[..4]
                .iter()
                .fold(0, |n, byte| n << 8 | usize::from(*byte));
            assert_eq!((size, broker.pending_requests()), (output.len() - 4, 0));
            return;
        }
        Ok(Some(decoded)) => decoded,
    };
    assert!(decoded.held >= frame.len() as u64);
    seen(&decoded.request);
    assert_eq!(decoded.request.api().key, key);
    assert_eq!(resent(key, version, &decoded.request), decoded.request);
}

/// Encodes the request as a client, and returns it as a broker decodes it.
fn resent(key: i16, version: i16, request: &Request) -> Request {
    // The requests of group members carry the client id of their header.
    let client_id = compat::client_of(&mut request.clone()).map(|it| it.id.clone());
    let mut client = client::Connection::new(&client_id.unwrap_or_default());
    client.set_version(key, version);
    let (_, frame) = client.request(request);
    let mut broker = server_side();
    let decoded = broker.arrived(&frame).and_then(|()| broker.decode());
    match decoded {
        Ok(Some(decoded)) => decoded.request,
        other => panic!("{other:?} instead of {request:?}"),
    }
}

/// Fuzzes a response of the API `key`. The first byte selects the request's version. The rest is the response from its
/// header's tagged fields on.
pub fn response(key: i16, input: &[u8]) {
    let Some((byte, rest)) = input.split_first() else {
        return;
    };
    let (_, version) = version_of(key, *byte);
    let (mut client, correlation, _) = pending_request(key, version);
    let frame = [&correlation.to_be_bytes()[..], rest].concat();
    let Ok(mut responses) = client.receive(sized(&frame)) else {
        return;
    };
    let Some((returned, response)) = responses.pop() else {
        panic!("a whole response was not taken");
    };
    assert!(returned == correlation && responses.is_empty());
    // A broker replaces the errors that old clients do not know.
    let mut meant = response.clone();
    if matches!(meant, Response::Fetch(_) | Response::ListOffsets(_)) {
        compat::response_to_write(&mut meant, version, &compat::Address::default());
    }
    // From version 2 on a group's error comes without topics.
    if let (Response::OffsetFetch(meant), 2..) = (&mut meant, version) {
        let groups = meant.groups.iter_mut();
        for group in groups.filter(|it| it.error != ErrorCode::None) {
            group.topics.clear();
        }
    }
    assert_eq!(sent_back(key, version, &response), meant);
}

/// Returns a client that has sent a request, with the request's correlation id and frame.
fn pending_request(key: i16, version: i16) -> (client::Connection, i32, Bytes) {
    let mut client = client::Connection::new("");
    client.set_version(key, version);
    let request = request_with_response(key).unwrap_or_else(|| panic!("API {key} has a request"));
    let (correlation, frame) = client.request(&request);
    (client, correlation, frame)
}

/// Encodes the response as a broker, and returns it as a client decodes it.
fn sent_back(key: i16, version: i16, response: &Response) -> Response {
    let (mut client, _, frame) = pending_request(key, version);
    let mut broker = server_side();
    let decoded = broker.arrived(&frame).and_then(|()| broker.decode());
    let Ok(Some(decoded)) = decoded else {
        panic!("{decoded:?} instead of a request");
    };
    broker.reply(decoded.call, response.clone());
    let bytes = broker.take_output().concat();
    match client.receive(bytes.into()).as_deref() {
        Ok([(_, again)]) => again.clone(),
        other => panic!("{other:?} instead of {response:?}"),
    }
}
