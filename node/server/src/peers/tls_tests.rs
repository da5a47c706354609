//! Tests of TLS between brokers. Broker 2 dials broker 1 through a relay that each test plays.

use std::io;

use seedlog_base::stream::Stream;
use seedlog_core::ids::NodeId;
use seedlog_handle::event::Event;
use seedlog_net::peer::{HELLO_BYTES_MAX, Hello, encode};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::handshake::read_frame;
use super::tests::{Fixture, SHARDS, TO_ONE, datagram, soon};
use super::{Identity, PeerTls, tls};

/// The two ends of a new connection.
async fn pair() -> (Stream, Stream) {
    let port = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let dialed = TcpStream::connect(port.local_addr().expect("bound")).await;
    let (accepted, _) = port.accept().await.expect("accepted");
    (
        Stream::new(dialed.expect("connected")),
        Stream::new(accepted),
    )
}

async fn forward_hello(from: &mut Stream, to: &mut Stream, keeps_offer: bool) {
    let frame = read_frame(from, HELLO_BYTES_MAX).await.expect("a frame");
    let mut hello = Hello::decode(frame).expect("a hello");
    hello.offers_tls &= keeps_offer;
    to.write_all(&hello.encode()).await.expect("sent");
}

async fn dial(two: &Identity, mut stream: Stream) -> io::Result<()> {
    let dialed = soon(two.dial_handshake(&mut stream, TO_ONE, SHARDS)).await;
    dialed.map(drop)
}

fn assert_refused(result: io::Result<()>, cause: &str) {
    let error = result.expect_err(cause).to_string();
    assert!(error.contains(cause), "{error}");
}

#[tokio::test]
async fn a_relay_can_read_the_payload_only_without_tls() {
    let mut fixture = Fixture::new().await;
    for (mode, is_readable) in [
        (PeerTls::Auto, false),
        (PeerTls::Required, false),
        (PeerTls::Off, true),
    ] {
        fixture.two.tls = mode;
        let ((mut stream, mut near), mut far) = (pair().await, fixture.connect().await);
        let ((mut from_two, mut to_two), (mut from_one, mut to_one)) =
            (near.tcp.split(), far.tcp.split());
        let (mut seen, sent) = (Vec::<u8>::new(), datagram(2, 1, 900_000));
        let recording = async {
            let mut chunk = [0; 4096];
            loop {
                let size = from_two.read(&mut chunk).await.expect("read");
                seen.extend(&chunk[..size]);
                to_one.write_all(&chunk[..size]).await.expect("relayed");
            }
        };
        let sending = async {
            fixture
                .two
                .dial_handshake(&mut stream, TO_ONE, SHARDS)
                .await
                .expect("authenticated");
            stream
                .write_all(&encode(&sent).concat())
                .await
                .expect("sent");
            fixture.events.recv().await
        };
        tokio::select! {
            event = soon(sending) => assert!(matches!(event, Some(Event::Peer(it, _)) if *it == sent)),
            _ = copy(&mut from_one, &mut to_two) => panic!("broker 1 closed the connection"),
            () = recording => {}
        }
        assert!(seen.len() > 900_000);
        assert_eq!(
            seen.windows(16).any(|it| it == [7_u8; 16]),
            is_readable,
            "{mode:?}"
        );
    }
}

#[tokio::test]
async fn a_stripped_offer_fails_the_proof() {
    let fixture = Fixture::new().await;
    for keeps_offer in [true, false] {
        let ((stream, mut near), mut far) = (pair().await, fixture.connect().await);
        let relay = async {
            forward_hello(&mut near, &mut far, keeps_offer).await;
            forward_hello(&mut far, &mut near, keeps_offer).await;
            let _ = copy_bidirectional(&mut near.tcp, &mut far.tcp).await;
        };
        match (
            keeps_offer,
            tokio::join!(dial(&fixture.two, stream), relay).0,
        ) {
            (true, result) => result.expect("nothing was changed"),
            (false, result) => assert_refused(result, "a relay has changed"),
        }
    }
}

#[tokio::test]
async fn a_relay_that_terminates_tls_fails_the_proof() {
    let fixture = Fixture::new().await;
    let ((stream, mut near), mut far) = (pair().await, fixture.connect().await);
    let relay = async {
        forward_hello(&mut near, &mut far, true).await;
        forward_hello(&mut far, &mut near, true).await;
        near.start_tls(tls::server().expect("a session"))
            .await
            .expect("started");
        far.start_tls(tls::client().expect("a session"))
            .await
            .expect("started");
        let mut proof = [0; 32];
        near.read_exact(&mut proof)
            .await
            .expect("the dialer's proof");
        far.write_all(&proof).await.expect("relayed");
        far.read_exact(&mut proof)
            .await
            .expect("the listener's response");
        near.write_all(&proof).await.expect("relayed");
        proof
    };
    let (result, response) = tokio::join!(dial(&fixture.two, stream), relay);
    assert_refused(result, "a relay has changed");
    assert_eq!(response, [0; 32], "the listener sends no proof");
}

#[tokio::test]
async fn required_refuses_a_peer_without_tls_at_either_end() {
    let two = Fixture::new().await.two;
    for modes in [
        [PeerTls::Required, PeerTls::Off],
        [PeerTls::Off, PeerTls::Required],
    ] {
        let [mut one, two] = modes.map(|tls| Identity { tls, ..two.clone() });
        one.node = NodeId(1);
        let (dialed, mut accepted) = pair().await;
        let accepting = async move { one.accept_handshake(&mut accepted, SHARDS).await.map(drop) };
        let (mut strict, mut other) = tokio::join!(accepting, dial(&two, dialed));
        if two.tls == PeerTls::Required {
            (strict, other) = (other, strict);
        }
        assert_refused(strict, "--peer-tls required");
        other.expect_err("closed");
    }
}

#[tokio::test]
async fn bytes_that_bypass_tls_close_the_connection() {
    let fixture = Fixture::new().await;
    let mut stream = fixture.call().await;
    let frame = encode(&datagram(2, 1, 1)).concat();
    stream.tcp.write_all(&frame).await.expect("sent");
    soon(stream.read_u8()).await.expect_err("closed");
    assert!(fixture.events.is_empty());
}

/// rustls updates its keys after 2^24 records, and the listener never writes a response to that.
#[tokio::test]
async fn a_link_outlives_its_traffic_keys() {
    let mut fixture = Fixture::new().await;
    let mut stream = fixture.call().await;
    for _ in 0..100 {
        let tls = stream.tls.as_mut().expect("a session");
        tls.refresh_traffic_keys().expect("requested");
        stream
            .write_all(&encode(&datagram(2, 1, 1)).concat())
            .await
            .expect("sent");
        assert!(matches!(
            soon(fixture.events.recv()).await,
            Some(Event::Peer(..))
        ));
    }
}
