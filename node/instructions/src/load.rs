//! The clients: idempotent producers with one batch in flight each, and consumers at the tail in fetch sessions.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch, parse_header};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::client::Connection;
use seedlog_net::consumer::{TopicPartition, topic_ref};

use crate::cluster::{BROKERS, Cluster};

/// Each has a connection to every broker, and reads its share of the partitions.
const CONSUMERS: usize = 4;
const BATCH_RECORDS: usize = 5;
const RECORD_BYTES: usize = 200;
/// The clients read their responses once in so many steps, as one more thread beside the brokers' nine.
const STEPS: usize = 9;
/// A run fails if the clients read so many times without receiving a record.
const IDLE_READS_MAX: u32 = 10_000;

struct Client {
    codec: Connection,
    broker: usize,
    /// A producer's next sequence in each partition.
    sequences: BTreeMap<TopicPartition, i32>,
    session_epoch: i32,
}

pub struct Load {
    pub cluster: Cluster,
    /// By connection. The producers come first.
    clients: Vec<Client>,
    producers: usize,
    /// The partitions that each broker leads.
    led: [Vec<TopicPartition>; BROKERS],
    unsent: u64,
    unacknowledged: u64,
    unread: u64,
}

fn position(index: i32, fetch_offset: i64) -> PartitionFetch {
    PartitionFetch {
        index,
        fetch_offset,
        max_bytes: 1 << 20,
        ..PartitionFetch::default()
    }
}

impl Load {
    /// Creates the topics, and connects all clients.
    pub fn new(topics: u16, partitions: i32, producers: usize) -> Load {
        let mut load = Load {
            cluster: Cluster::new(),
            clients: Vec::new(),
            producers,
            led: Default::default(),
            unsent: 0,
            unacknowledged: 0,
            unread: 0,
        };
        for nth in 0..producers {
            load.connect(nth % BROKERS);
        }
        let topics = (0..topics).map(|nth| NewTopic {
            name: format!("mixed-{nth}"),
            partitions,
            replication_factor: 3,
            ..NewTopic::default()
        });
        let request = CreateTopicsRequest {
            topics: topics.collect(),
            ..Default::default()
        };
        load.send(0, &Request::CreateTopics(request));
        load.cluster.pass_seconds(1);
        for topic in load.cluster.image().topics().values() {
            for (index, state) in topic.states() {
                let partition = TopicPartition::new(topic.name(), index as i32);
                load.led[state.leader.0 as usize].push(partition);
            }
        }
        for broker in 0..BROKERS {
            let led = load.led[broker].clone();
            for share in led.chunks(led.len().div_ceil(CONSUMERS)) {
                let conn = load.connect(broker);
                let topics = share
                    .chunk_by(|one, next| one.topic == next.topic)
                    .map(|run| {
                        let positions = run.iter().map(|it| position(it.index, 0));
                        TopicFetch::new(topic_ref(&run[0].topic), positions.collect())
                    });
                load.fetch(conn, 0, topics.collect());
            }
        }
        load
    }

    /// Runs until so many further batches are acknowledged and read.
    pub fn run(&mut self, batches: u64) {
        self.unsent = batches;
        self.unacknowledged = batches;
        self.unread = batches;
        (0..self.producers).for_each(|conn| self.produce(conn));
        let mut idle_reads = 0;
        while self.unacknowledged + self.unread > 0 {
            (0..STEPS).for_each(|_| self.cluster.step());
            let unread = self.unread;
            for (conn, pieces) in std::mem::take(&mut self.cluster.responses) {
                let responses = self.clients[conn].codec.receive(pieces.concat().into());
                for (_, response) in responses.expect("a response") {
                    self.receive(conn, response);
                }
            }
            idle_reads = if self.unread < unread {
                0
            } else {
                idle_reads + 1
            };
            assert!(idle_reads < IDLE_READS_MAX, "{unread} batches stay unread");
        }
    }

    fn connect(&mut self, broker: usize) -> usize {
        self.cluster.connect(broker);
        self.clients.push(Client {
            codec: Connection::new("bench"),
            broker,
            sequences: BTreeMap::new(),
            session_epoch: 0,
        });
        self.clients.len() - 1
    }

    fn send(&mut self, conn: usize, request: &Request) {
        let (_, frame) = self.clients[conn].codec.request(request);
        self.cluster.send(conn, frame);
    }

    fn produce(&mut self, conn: usize) {
        if self.unsent == 0 {
            return;
        }
        self.unsent -= 1;
        let client = &mut self.clients[conn];
        let led = &self.led[client.broker];
        let partition = &led[self.cluster.random_below(led.len())];
        let index = partition.index;
        let sequence = client.sequences.entry(partition.clone()).or_default();
        let spec = BatchSpec {
            timestamp: 0,
            producer_id: conn as i64,
            producer_epoch: 0,
            base_sequence: *sequence,
        };
        *sequence += BATCH_RECORDS as i32;
        let record = (None, &[7; RECORD_BYTES][..]);
        let records = Some(build_batch(spec, &[record; BATCH_RECORDS]));
        let partitions = vec![PartitionProduce { index, records }];
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            topics: vec![TopicProduce::new(topic_ref(&partition.topic), partitions)],
            ..Default::default()
        };
        self.send(conn, &Request::Produce(request));
    }

    fn fetch(&mut self, conn: usize, session_id: i32, topics: Vec<TopicFetch>) {
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 50 << 20,
            session_id,
            session_epoch: self.clients[conn].session_epoch,
            topics,
            ..Default::default()
        };
        self.clients[conn].session_epoch += 1;
        self.send(conn, &Request::Fetch(request));
    }

    fn receive(&mut self, conn: usize, response: Response) {
        match response {
            Response::CreateTopics(_) => {}
            Response::Produce(it) => {
                assert_eq!(it.topics[0].partitions[0].error, ErrorCode::None);
                self.unacknowledged -= 1;
                self.produce(conn);
            }
            Response::Fetch(it) => {
                assert_ne!(it.session_id, 0, "{:?}", it.error);
                let topics = Vec::from_iter(it.topics.into_iter().map(|fetched| {
                    let positions = fetched.partitions.iter().filter_map(|part| self.read(part));
                    TopicFetch::new(fetched.topic, positions.collect())
                }));
                self.fetch(conn, it.session_id, topics);
            }
            other => panic!("{other:?} answers no request"),
        }
    }

    /// Counts the fetched batches, and returns the position after them.
    fn read(&mut self, part: &PartitionFetched) -> Option<PartitionFetch> {
        assert_eq!(part.error, ErrorCode::None);
        let mut bytes = &part.records.first()?[..];
        let mut next = None;
        while let Ok(header) = parse_header(bytes) {
            bytes = &bytes[header.size..];
            self.unread -= 1;
            next = Some(position(part.index, header.next_offset()));
        }
        next
    }
}
