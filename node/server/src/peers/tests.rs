//! Tests of the peer links. Broker 1 runs the real code, and the tests play broker 2 and unauthenticated clients.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use seedlog_base::config::cluster_key::Key;
use seedlog_base::stream::Stream;
use seedlog_core::contract::Input;
use seedlog_core::contract::peer::{Address, Datagram, Forwarded, PeerMessage, QUORUM_SHARD};
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_handle::event::Event;
use seedlog_net::peer::{decode, encode};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use super::handshake::{LinkId, read_frame};
use super::links::Serving;
use super::*;

const FRAME_MAX: usize = 1 << 20;
/// Broker 1 has so many shards with partitions, and a bulk link for each.
pub const SHARDS: u16 = 2;
/// Broker 2's control link to broker 1.
pub const TO_ONE: LinkId = LinkId {
    node: NodeId(1),
    shard: None,
};

pub struct Fixture {
    one: Arc<Peers>,
    serving: Vec<Serving>,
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
        let one = start(identity(1), &port, SHARDS, FRAME_MAX).expect("started");
        let (sender, events) = unbounded_channel();
        one.deliver_to(&[sender.clone(), sender.clone(), sender]);
        Fixture {
            serving: [None, Some(0), Some(1)]
                .map(|it| one.serve_on_this_thread(it))
                .into(),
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
        self.call_shard(None).await
    }

    async fn call_shard(&self, shard: Option<u16>) -> Stream {
        let mut stream = self.connect().await;
        self.two
            .dial_handshake(&mut stream, LinkId { shard, ..TO_ONE }, SHARDS)
            .await
            .expect("met");
        stream
    }

    /// Accepts broker 1's connections as a broker with so many shards, until there is one for each of these links.
    async fn accept(&self, shards: u16, wanted: &[Option<u16>]) -> BTreeMap<Option<u16>, Stream> {
        let mut streams = BTreeMap::new();
        while !wanted.iter().all(|it| streams.contains_key(it)) {
            let (tcp, _) = soon(self.port_of_two.accept()).await.expect("a call");
            let mut stream = Stream::new(tcp);
            if let Ok(hello) = self.two.accept_handshake(&mut stream, shards).await {
                streams.insert(LinkId::dialed_by(&hello).shard, stream);
            }
        }
        streams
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
        .dial_handshake(&mut stream, TO_ONE, SHARDS)
        .await;
    assert!(
        result
            .expect_err("refused")
            .to_string()
            .contains("cluster key")
    );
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
        .dial_handshake(&mut silent[0], TO_ONE, SHARDS)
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
    let streams = fixture.accept(SHARDS, &[None]).await;
    assert!(events.is_empty());
    drop((fixture.port_of_two, streams));
    let event = soon(events.recv()).await;
    assert!(matches!(
        event,
        Some(Event::Input(Input::PeerLost(NodeId(2))))
    ));
}

#[tokio::test]
async fn queues_are_bounded_in_bytes() {
    let (two, mut links) = Peers::new(Fixture::new().await.two, SHARDS, FRAME_MAX);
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

fn bulk(from: i32, to: i32, shard: u16) -> Datagram {
    let mut datagram = datagram(from, to, 1);
    datagram.to.shard = shard;
    datagram
}

async fn next_shard(stream: &mut Stream) -> u16 {
    let frame = soon(read_frame(stream, FRAME_MAX)).await.expect("a frame");
    decode(frame).expect("a datagram").to.shard
}

#[tokio::test]
async fn each_shard_has_a_link_until_the_peer_is_an_older_build() {
    let fixture = Fixture::new().await;
    let mut streams = fixture.accept(5, &[None, Some(0), Some(1)]).await;
    (0..4).for_each(|shard| fixture.one.send(bulk(1, 2, shard)));
    for shard in 0..4 {
        let stream = streams.get_mut(&Some(shard % 2)).expect("accepted");
        assert_eq!(next_shard(stream).await, shard);
    }
    drop(streams);
    let mut streams = fixture.accept(0, &[None, Some(0)]).await;
    let link = &fixture.one.set_address(NodeId(2), "")[1];
    let mut bulk_links = link.peer.bulk_links.subscribe();
    soon(bulk_links.wait_for(|it| *it == 1))
        .await
        .expect("open");
    (0..4).for_each(|shard| fixture.one.send(bulk(1, 2, shard)));
    let stream = streams.get_mut(&Some(0)).expect("accepted");
    for shard in 0..4 {
        assert_eq!(next_shard(stream).await, shard);
    }
}

#[tokio::test]
async fn a_link_delivers_to_any_shard_and_ends_with_its_own() {
    let mut fixture = Fixture::new().await;
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("built");
    fixture.serving.pop();
    let mut unserved = fixture.call_shard(Some(1)).await;
    soon(unserved.read_u8()).await.expect_err("closed");
    let _serving = {
        let _entered = runtime.enter();
        fixture.one.serve_on_this_thread(Some(1))
    };
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    thread::spawn(move || runtime.block_on(stopped));
    let mut streams = Vec::new();
    for shard in [0, 1] {
        let (mut stream, sent) = (fixture.call_shard(Some(shard)).await, bulk(2, 1, 1 - shard));
        stream
            .write_all(&encode(&sent).concat())
            .await
            .expect("sent");
        let event = soon(fixture.events.recv()).await;
        assert!(matches!(event, Some(Event::Peer(it, _)) if *it == sent));
        streams.push(stream);
    }
    drop(stop);
    soon(streams[1].read_u8()).await.expect_err("closed");
    let frame = encode(&bulk(2, 1, 0)).concat();
    streams[0].write_all(&frame).await.expect("sent");
    assert!(soon(fixture.events.recv()).await.is_some());
    let mut beyond = fixture.call_shard(Some(SHARDS)).await;
    soon(beyond.read_u8()).await.expect_err("closed");
}

#[tokio::test]
async fn a_second_process_with_one_id_is_refused_on_a_link_that_the_first_lacks() {
    let mut fixture = Fixture::new().await;
    let mut first = fixture.call().await;
    let frame = encode(&datagram(2, 1, 1)).concat();
    first.write_all(&frame).await.expect("sent");
    soon(fixture.events.recv()).await;
    fixture.two.address = "127.0.0.1:1".into();
    let mut second = fixture.call_shard(Some(1)).await;
    soon(second.read_u8()).await.expect_err("closed");
}

#[tokio::test]
async fn a_flush_returns_once_the_queued_datagrams_are_written() {
    let fixture = Fixture::new().await;
    let mut streams = fixture.accept(SHARDS, &[None]).await;
    let link = &fixture.one.set_address(NodeId(2), "")[0];
    let mut last_error = link.last_error.subscribe();
    soon(last_error.wait_for(Option::is_none))
        .await
        .expect("open");
    fixture.one.send(datagram(1, 2, 1));
    fixture.serving[0].flush().await;
    // No task of this thread runs from here on, as after a shard's end.
    let tcp = streams.remove(&None).expect("accepted").tcp.into_std();
    let tcp = tcp.expect("a socket");
    tcp.set_nonblocking(false).expect("set");
    tcp.set_read_timeout(Some(Duration::from_secs(60)))
        .expect("set");
    assert!(tcp.peek(&mut [0]).expect("it was written") > 0);
}

#[test]
fn a_low_limit_on_open_files_bounds_the_bulk_links() {
    let hosts = [(2, 1 << 20), (64, 1 << 20), (64, 4_096), (8, 341)];
    assert_eq!(
        hosts.map(|(shards, files)| bulk_links(shards, files)),
        [2, 64, 4, 1]
    );
}

#[tokio::test]
async fn bulk_links_follow_the_control_link_to_another_address() {
    let mut fixture = Fixture::new().await;
    let mut old = fixture.accept(SHARDS, &[None, Some(0), Some(1)]).await;
    fixture.port_of_two = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = fixture.port_of_two.local_addr().expect("bound");
    fixture.one.set_address(NodeId(2), &address.to_string());
    old.remove(&None);
    let mut new = fixture.accept(SHARDS, &[None, Some(0), Some(1)]).await;
    fixture.one.send(bulk(1, 2, 1));
    assert_eq!(
        next_shard(new.get_mut(&Some(1)).expect("accepted")).await,
        1
    );
}
