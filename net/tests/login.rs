//! Tests what a connection accepts before its login, and bare SASL tokens, pauses and client ids.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_net::{client, server};

fn pending() -> server::Connection {
    server::Connection::new("h".into(), 1, Limits::DEFAULT).with_login()
}

fn frame(key: i16, version: i16) -> Bytes {
    let mut client = client::Connection::new("id");
    client.set_version(key, version);
    client.request(&Request::empty(key).expect("an API")).1
}

/// Decodes the next request, if the connection allows that now.
fn next(server: &mut server::Connection) -> Option<server::DecodedRequest> {
    while server.waiting().is_some() {
        if let Some(request) = server.decode().expect("well formed") {
            return Some(request);
        }
    }
    None
}

fn authenticated(error: ErrorCode, auth_bytes: &'static str, is_logged_in: bool) -> Response {
    Response::SaslAuthenticate(SaslAuthenticateResponse {
        error,
        auth_bytes: auth_bytes.into(),
        is_logged_in,
        ..Default::default()
    })
}

#[test]
fn a_stranger_may_send_only_a_few_small_frames_of_the_login() {
    assert!(pending().receive(frame(3, 1)).is_err());
    assert!(pending().arrived(&(64i32 << 10).to_be_bytes()).is_ok());
    assert!(
        pending()
            .arrived(&((64i32 << 10) + 1).to_be_bytes())
            .is_err()
    );
    let mut server = pending();
    let hello = client::Connection::new("").request_versions();
    let accepted = (0..20).take_while(|_| server.receive(hello.clone()).is_ok());
    assert_eq!(accepted.count(), 8);
}

#[test]
fn what_follows_a_frame_of_the_login_waits_for_its_response() {
    let mut server = pending();
    server
        .arrived(&[frame(17, 1), frame(36, 2), frame(3, 1), frame(3, 1)].concat())
        .expect("frames");
    for response in [
        Response::SaslHandshake(Default::default()),
        authenticated(ErrorCode::None, "", true),
    ] {
        let request = next(&mut server).expect("a request of the login");
        assert!(next(&mut server).is_none() && server.has_frame() && server.awaits_login());
        server.reply(request.call, response);
    }
    assert!(!server.awaits_login());
    assert_eq!(std::iter::from_fn(|| next(&mut server)).count(), 2);
}

#[test]
fn tokens_after_handshake_0_have_no_header() {
    for (error, sent) in [
        (ErrorCode::None, &b"\0\0\0\0"[..]),
        (ErrorCode::SaslAuthenticationFailed, b""),
    ] {
        let mut server = pending();
        server
            .arrived(&[&frame(17, 0)[..], b"\0\0\0\x01a\0\0\0\x01b"].concat())
            .expect("frames");
        let handshake = next(&mut server).expect("a handshake");
        server.reply(handshake.call, Response::SaslHandshake(Default::default()));
        server.take_output();
        let first = next(&mut server).expect("a token");
        assert_eq!(
            first.request,
            Request::SaslAuthenticate(SaslAuthenticateRequest {
                auth_bytes: "a".into()
            })
        );
        server.reply(first.call, authenticated(ErrorCode::None, "xy", false));
        assert_eq!(server.take_output().concat(), b"\0\0\0\x02xy");
        let last = next(&mut server).expect("a token");
        server.reply(
            last.call,
            authenticated(error, "", error == ErrorCode::None),
        );
        assert_eq!(server.take_output().concat(), sent);
    }
}

#[test]
fn a_paused_connection_offers_no_request_and_a_client_id_is_told_once() {
    let mut server = server::Connection::new("h".into(), 1, Limits::DEFAULT);
    server
        .arrived(&[frame(3, 1), frame(3, 1)].concat())
        .expect("frames");
    server.set_paused(true);
    assert!(next(&mut server).is_none());
    server.set_paused(false);
    let ids = [(); 2].map(|()| next(&mut server).and_then(|_| server.take_client_id()));
    assert_eq!(ids, [Some("id".into()), None]);
}
