//! Drives the shards of three brokers. The network loses nothing, and the disks store nothing.

use bytes::Bytes;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use seedlog_core::config::{Config, Settings};
use seedlog_core::contract::{Effects, Input};
use seedlog_core::disk::{DiskDone, DiskError, DiskRequest};
use seedlog_core::ids::{ConnId, NodeId, ShardId, Uuid};
use seedlog_core::image::Image;
use seedlog_core::limits::Limits;
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};
use seedlog_net::peer;
use seedlog_net::server::Connection;

pub const BROKERS: usize = 3;
/// The shards of a broker that host partitions. One more hosts the metadata.
const SHARDS: u16 = 2;
const JOURNAL_BYTES: u64 = 512 << 20;
const STEP_NANOS: u64 = 20_000;

#[allow(
    clippy::large_enum_variant,
    reason = "a box would add an allocation that the broker lacks"
)]
enum Event {
    Input(Input),
    Datagram(Bytes),
    Request(ConnId, Bytes),
}

/// A shard, with the inputs of its next turn and the encoded datagrams of its last.
struct Thread {
    shard: Shard,
    out: Effects,
    /// By connection id.
    sockets: Vec<Socket>,
    events: Vec<Event>,
    /// Each with the index of the receiving thread.
    datagrams: Vec<(usize, Vec<Bytes>)>,
}

/// The brokers' side of a client connection.
struct Socket {
    client: usize,
    codec: Connection,
}

pub struct Cluster {
    threads: Vec<Thread>,
    /// Each client's thread and connection.
    clients: Vec<(usize, ConnId)>,
    now: Now,
    random: ChaCha8Rng,
    /// The responses that no client has read, each with its client.
    pub responses: Vec<(usize, Vec<Bytes>)>,
    pub is_counted: bool,
}

fn thread_of(node: NodeId, shard: ShardId) -> usize {
    node.0 as usize * usize::from(SHARDS + 1) + usize::from(shard.0)
}

fn config(node: u8, shard: u16) -> Config {
    Config {
        node: NodeId(node.into()),
        voters: (0..BROKERS as i32).map(NodeId).collect(),
        peer_address: format!("n{node}:9093"),
        rack: None,
        is_broker: true,
        cluster_id: Uuid([9; 16]),
        directory_id: Uuid([node + 1; 16]),
        shard: ShardId(shard),
        shards: SHARDS,
        running: SHARDS,
        advertised: Some((format!("n{node}"), 9092)),
        auto_create_topics: false,
        default_partitions: 1,
        settings: Settings::DEFAULT,
        data_dir: "/data".into(),
        limits: Limits::DEFAULT,
        journal_initial_bytes: JOURNAL_BYTES,
        journal_max_bytes: JOURNAL_BYTES,
        knobs: Default::default(),
    }
}

/// Callgrind counts within this function.
#[inline(never)]
fn counted_turn(cluster: &mut Cluster, at: usize) {
    cluster.turn(at);
    // Prevents a tail call.
    std::hint::black_box(at);
}

impl Cluster {
    pub fn new() -> Cluster {
        let now = Now {
            mono: Instant(1),
            wall_ms: 0,
        };
        let mut threads = Vec::new();
        for node in 0..BROKERS as u8 {
            for shard in 0..=SHARDS {
                let mut out = Effects::default();
                let seed = [threads.len() as u8; 32];
                threads.push(Thread {
                    shard: Shard::boot(config(node, shard), seed, now, &mut out),
                    out,
                    sockets: Vec::new(),
                    events: Vec::new(),
                    datagrams: Vec::new(),
                });
            }
        }
        let mut cluster = Cluster {
            threads,
            clients: Vec::new(),
            now,
            random: ChaCha8Rng::from_seed([0; 32]),
            responses: Vec::new(),
            is_counted: false,
        };
        cluster.pass_seconds(5);
        cluster
    }

    pub fn image(&self) -> &Image {
        self.threads[0].shard.image().expect("a running cluster")
    }

    pub fn random_below(&mut self, bound: usize) -> usize {
        self.random.next_u32() as usize % bound
    }

    /// Connects a client. Clients are numbered from 0.
    pub fn connect(&mut self, node: usize) {
        let shard = self.random_below(SHARDS.into()) as u16;
        let thread = thread_of(NodeId(node as i32), ShardId(shard));
        let sockets = &mut self.threads[thread].sockets;
        let conn = ConnId(sockets.len() as u64);
        let client = self.clients.len();
        let codec = Connection::new(format!("n{node}"), 9092, Limits::DEFAULT);
        sockets.push(Socket { client, codec });
        self.clients.push((thread, conn));
        self.deliver(thread, Input::Connect { conn });
    }

    pub fn send(&mut self, client: usize, frame: Bytes) {
        let (thread, conn) = self.clients[client];
        self.threads[thread]
            .events
            .push(Event::Request(conn, frame));
    }

    fn deliver(&mut self, thread: usize, input: Input) {
        self.threads[thread].events.push(Event::Input(input));
    }

    pub fn pass_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds * 1_000 {
            self.now.mono = self.now.mono.plus_millis(1);
            self.step();
        }
    }

    /// Gives a random thread a turn if it has work, as the scheduler of a busy machine does.
    pub fn step(&mut self) {
        self.now.mono.0 += STEP_NANOS;
        self.now.wall_ms = (self.now.mono.0 / 1_000_000) as i64;
        let at = self.random_below(self.threads.len());
        let thread = &self.threads[at];
        let deadline = thread.shard.next_deadline();
        if !thread.events.is_empty() || deadline.is_some_and(|it| it <= self.now.mono) {
            if self.is_counted {
                counted_turn(self, at)
            } else {
                self.turn(at)
            }
        }
        self.carry_out_effects(at);
    }

    fn turn(&mut self, at: usize) {
        let Thread {
            shard,
            out,
            sockets,
            events,
            datagrams,
        } = &mut self.threads[at];
        for event in events.drain(..) {
            let input = match event {
                Event::Input(input) => input,
                Event::Datagram(it) => Input::Peer(peer::decode(it).expect("a datagram").into()),
                Event::Request(conn, frame) => {
                    let codec = &mut sockets[conn.0 as usize].codec;
                    codec.arrived(&frame).expect("a frame");
                    let decoded = codec.decode().ok().flatten().expect("a request");
                    Input::Client {
                        conn,
                        call: decoded.call,
                        request: decoded.request,
                        held: decoded.held,
                    }
                }
            };
            shard.handle(self.now, input, out);
        }
        shard.settle(self.now, out);
        for (conn, call, response) in out.replies.drain(..) {
            let bytes = response.held_bytes();
            events.push(Event::Input(Input::Sent { conn, bytes }));
            let Socket { client, codec } = &mut sockets[conn.0 as usize];
            codec.reply(call, response);
            self.responses.push((*client, codec.take_output()));
        }
        for datagram in out.peers.drain(..) {
            let shard = datagram.receiver(ShardId(SHARDS)).expect("a shard");
            datagrams.push((thread_of(datagram.to.node, shard), peer::encode(&datagram)));
        }
    }

    fn carry_out_effects(&mut self, at: usize) {
        let mut out = std::mem::take(&mut self.threads[at].out);
        assert_eq!(out.halt, None);
        for disk in out.disk.drain(..) {
            let result = match disk.request {
                DiskRequest::List { .. } => Ok(DiskDone::Listing(Vec::new())),
                DiskRequest::Read { .. } => Err(DiskError::NotFound),
                _ => Ok(DiskDone::Done),
            };
            let op = disk.op;
            self.deliver(at, Input::Disk { op, result });
        }
        let node = self.threads[at].shard.config().node;
        let from = self.threads[at].shard.config().shard;
        for (to, message) in out.neighbours.drain(..) {
            self.deliver(thread_of(node, to), Input::Neighbour { from, message });
        }
        for (to, pieces) in std::mem::take(&mut self.threads[at].datagrams) {
            let frame = pieces.concat().into();
            self.threads[to].events.push(Event::Datagram(frame));
        }
        out.clear();
        self.threads[at].out = out;
    }
}
