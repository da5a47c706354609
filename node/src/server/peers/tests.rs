//! Tests of the peer links. Broker 1 runs the real code, and the tests play broker 2 and unauthenticated clients.

use std::future::Future;
use std::time::Duration;

use seedlog_core::contract::peer::{Address, Datagram, Forwarded, PeerMessage, QUORUM_SHARD};
use seedlog_core::contract::Input;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_net::peer::encode;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{unbounded_channel, UnboundedReceiver};
use tokio::time::timeout;

use super::stream::Stream;
use super::*;
use crate::server::event::Event;

const FRAME_MAX: usize = 1 << 20;

pub struct Fixture {
    one: Arc<Peers>,
    pub events: UnboundedReceiver<Event>,
    pub two: Identity,
    port_of_two: TcpListener,
}

pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(60), future)
        .await
        .expect("in time")
}

impl Fixture {
    pub async fn new() -> Fixture {
        let port = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port_of_two = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let addresses =
            [port.local_addr(), port_of_two.local_addr()].map(|it| it.expect("bound").to_string());
        let identity = |node| Identity {
            node: NodeId(node),
            address: addresses[node as usize - 1].clone(),
            cluster: Uuid([1; 16]),
            voters: (1..).map(NodeId).zip(addresses.clone()).collect(),
            key: Key(b"secret".into()),
            tls: PeerTls::Auto,
        };
        let one = start(identity(1), &port, FRAME_MAX).expect("started");
        let (sender, events) = unbounded_channel();
        one.deliver_to(&[sender]);
        Fixture {
            one,
            events,
            two: identity(2),
            port_of_two,
        }
    }

    pub async fn connect(&self) -> Stream {
        let tcp = TcpStream::connect(&self.two.voters[0].1).await;
        Stream::new(tcp.expect("connected"))
    }

    pub async fn call(&self) -> Stream {
        let mut stream = self.connect().await;
        self.two
            .dial_handshake(&mut stream, NodeId(1), false)
            .await
            .expect("met");
        stream
    }
}

pub fn datagram(from: i32, to: i32, bytes: usize) -> Datagram {
    let address = |node| Address {
        node: NodeId(node),
        incarnation: 1,
        shard: QUORUM_SHARD,
    };
    let body = vec![7; bytes].into();
    let message = PeerMessage::Request(Forwarded {
        body,
        ..Forwarded::default()
    });
    Datagram {
        from: address(from),
        to: address(to),
        message,
    }
}

#[tokio::test]
async fn a_peer_can_send_only_under_its_own_id() {
    let mut fixture = Fixture::new().await;
    let mut stream = fixture.call().await;
    let frames = [2, 3].map(|from| encode(&datagram(from, 1, 100_000)).concat());
    stream.write_all(&frames.concat()).await.expect("sent");
    soon(stream.read_u8()).await.expect_err("closed");
    assert!(
        matches!(fixture.events.try_recv(), Ok(Event::Peer(it, _)) if *it == datagram(2, 1, 100_000))
    );
    assert!(fixture.events.is_empty());
}

#[tokio::test]
async fn another_key_is_refused_at_both_ends() {
    let mut fixture = Fixture::new().await;
    fixture.two.key = Key(b"a guess".into());
    let mut stream = fixture.connect().await;
    let result = fixture
        .two
        .dial_handshake(&mut stream, NodeId(1), false)
        .await;
    assert!(result
        .expect_err("refused")
        .to_string()
        .contains("cluster key"));
    let _ = stream.write_all(&encode(&datagram(2, 1, 1)).concat()).await;
    soon(stream.read_u8()).await.expect_err("closed");
    assert!(fixture.events.is_empty());
}

#[tokio::test]
async fn silent_connections_keep_no_peer_out_and_are_closed() {
    let fixture = Fixture::new().await;
    let mut silent = Vec::new();
    for _ in 0..listener::UNAUTHENTICATED_MAX + 8 {
        silent.push(fixture.connect().await);
    }
    fixture.call().await;
    let oldest = fixture
        .two
        .dial_handshake(&mut silent[0], NodeId(1), false)
        .await;
    oldest.expect_err("it is closed");
    for mut stream in silent {
        soon(stream.read_u8()).await.expect_err("closed");
    }
}

#[tokio::test]
async fn the_current_shards_are_notified_of_a_lost_peer() {
    let fixture = Fixture::new().await;
    let (sender, mut events) = unbounded_channel();
    fixture.one.deliver_to(&[unbounded_channel().0, sender]);
    loop {
        let (tcp, _) = soon(fixture.port_of_two.accept()).await.expect("a call");
        if fixture
            .two
            .accept_handshake(&mut Stream::new(tcp))
            .await
            .is_ok_and(|it| !it.is_bulk)
        {
            break;
        }
    }
    assert!(events.is_empty());
    drop(fixture.port_of_two);
    let event = soon(events.recv()).await;
    assert!(matches!(
        event,
        Some(Event::Input(Input::PeerLost(NodeId(2))))
    ));
}

#[tokio::test]
async fn queues_are_bounded_in_bytes() {
    let (two, mut links) = Peers::new(Fixture::new().await.two, FRAME_MAX);
    let (link, mut queue) = links.try_recv().expect("a link");
    for _ in 0..2 {
        (0..100).for_each(|_| two.send(datagram(2, 1, 100_000)));
        assert_eq!(std::iter::from_fn(|| queue.try_recv().ok()).count(), 20);
    }
    let (sender, mut events) = unbounded_channel();
    two.deliver_to(&[sender]);
    let deliver = || {
        timeout(
            Duration::ZERO,
            two.deliver(&link, datagram(1, 2, 1), 5 << 20),
        )
    };
    deliver().await.expect("there is room");
    deliver().await.expect_err("there is none");
    drop(events.recv().await);
    deliver().await.expect("there is room again");
}

#[tokio::test]
async fn of_two_processes_with_one_id_the_registered_one_is_heard() {
    let mut fixture = Fixture::new().await;
    let registered = fixture.two.address.clone();
    fixture.one.set_registered(NodeId(2), &registered);
    let mut call_as = async |address: &str, is_heard: bool| {
        fixture.two.address = address.into();
        let mut stream = fixture.call().await;
        let _ = stream.write_all(&encode(&datagram(2, 1, 1)).concat()).await;
        tokio::select! {
            _ = fixture.events.recv() => assert!(is_heard, "{address}"),
            _ = soon(stream.read_u8()) => assert!(!is_heard, "{address}"),
        }
        stream
    };
    let mut first = call_as("127.0.0.1:1", true).await;
    let _second = call_as(&registered, true).await;
    soon(first.read_u8()).await.expect_err("closed");
    call_as("127.0.0.1:1", false).await;
}
