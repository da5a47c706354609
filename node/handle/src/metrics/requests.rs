//! Counts the requests of one shard's connections, their errors and latencies, and the records in them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use seedlog_core::api::table::{FETCH, PRODUCE};
use seedlog_core::api::{
    FetchResponse, ProduceRequest, Request, Response, ShareFetchResponse, TopicRef,
};
use seedlog_core::batch::{parse_bare_header, parse_header};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, RequestId, Uuid};
use seedlog_core::image::Image;
use seedlog_core::time::Instant;

use crate::metrics::histogram::{Histogram, LATENCY, SIZE};

/// The records that clients have written and read. Bytes are those of whole batches, as they were sent.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Traffic {
    pub bytes_in: u64,
    pub records_in: u64,
    pub bytes_out: u64,
    pub records_out: u64,
}

impl Traffic {
    /// Adds other traffic to this.
    pub fn add(&mut self, other: Traffic) {
        self.bytes_in += other.bytes_in;
        self.records_in += other.records_in;
        self.bytes_out += other.bytes_out;
        self.records_out += other.records_out;
    }
}

/// The requests of one API.
#[derive(Clone, Debug)]
pub struct ApiCounts {
    pub requests: u64,
    pub errors: BTreeMap<ErrorCode, u64>,
    pub latency: Histogram,
}

/// The counts whose number does not depend on the topics.
#[derive(Clone, Debug)]
pub struct RequestCounts {
    /// By API key.
    pub apis: BTreeMap<i16, ApiCounts>,
    pub traffic: Traffic,
    pub batch_sizes: Histogram,
    pub accepted_connections: u64,
}

impl Default for RequestCounts {
    fn default() -> RequestCounts {
        let mut counts = RequestCounts {
            apis: BTreeMap::new(),
            traffic: Traffic::default(),
            batch_sizes: Histogram::new(&SIZE),
            accepted_connections: 0,
        };
        // A rate misses the first increase of a series that did not exist before.
        for key in [PRODUCE, FETCH] {
            counts.api(key);
        }
        counts
    }
}

impl RequestCounts {
    fn api(&mut self, key: i16) -> &mut ApiCounts {
        self.apis.entry(key).or_insert_with(|| ApiCounts {
            requests: 0,
            errors: BTreeMap::new(),
            latency: Histogram::new(&LATENCY),
        })
    }

    /// Adds the counts of another shard.
    pub fn add(&mut self, other: &RequestCounts) {
        for (key, more) in &other.apis {
            let own = self.api(*key);
            own.requests += more.requests;
            own.latency.add(&more.latency);
            for (code, count) in &more.errors {
                *own.errors.entry(*code).or_default() += count;
            }
        }
        self.traffic.add(other.traffic);
        self.batch_sizes.add(&other.batch_sizes);
        self.accepted_connections += other.accepted_connections;
    }
}

/// A produced batch, which counts once the response accepts it.
#[derive(Debug)]
struct Batch {
    topic: Uuid,
    index: i32,
    bytes: u64,
    records: u64,
}

#[derive(Debug)]
struct InFlight {
    call: RequestId,
    key: i16,
    since: Instant,
    batches: Vec<Batch>,
}

/// One shard's counters, and the requests that have no response yet.
#[derive(Debug, Default)]
pub struct RequestMetrics {
    pub counts: RequestCounts,
    /// Only topics that exist get an entry, so clients cannot add any.
    pub topics: BTreeMap<Uuid, Traffic>,
    in_flight: BTreeMap<ConnId, VecDeque<InFlight>>,
}

fn id_of(image: &Image, topic: &TopicRef) -> Option<Uuid> {
    image.resolve(topic, false).ok().map(|it| it.0)
}

fn batches_of(request: &ProduceRequest, image: &Image) -> Vec<Batch> {
    let mut batches = Vec::new();
    for it in &request.topics {
        let Some(topic) = id_of(image, &it.topic) else {
            continue;
        };
        batches.extend(it.partitions.iter().filter_map(|it| {
            let header = parse_header(it.records.as_deref()?).ok()?;
            Some(Batch {
                topic,
                index: it.index,
                bytes: header.size as u64,
                records: header.record_count as u64,
            })
        }));
    }
    batches
}

/// The records in a partition's fetched batches. A batch may span pieces, but its header never does.
fn count_records(pieces: &[Bytes]) -> u64 {
    let (mut records, mut next) = (0, 0);
    for piece in pieces {
        while let Some(Ok(header)) = piece.get(next..).map(parse_bare_header) {
            records += header.record_count as u64;
            next += header.size;
        }
        next = next.saturating_sub(piece.len());
    }
    records
}

impl RequestMetrics {
    /// Counts a request that the connection has answered without the core.
    pub fn count_local(&mut self, key: i16) {
        self.counts.api(key).requests += 1;
    }

    /// Counts a request that was just decoded.
    pub fn begin(
        &mut self,
        (conn, call): (ConnId, RequestId),
        request: &Request,
        image: &Image,
        now: Instant,
    ) {
        let key = request.api().key;
        self.counts.api(key).requests += 1;
        let batches = match request {
            Request::Produce(it) => batches_of(it, image),
            _ => Vec::new(),
        };
        let in_flight = InFlight {
            call,
            key,
            since: now,
            batches,
        };
        self.in_flight.entry(conn).or_default().push_back(in_flight);
    }

    /// Counts a response that goes to its socket.
    pub fn finish(
        &mut self,
        (conn, call): (ConnId, RequestId),
        response: &Response,
        image: &Image,
        now: Instant,
    ) {
        let found = self
            .in_flight
            .get_mut(&conn)
            .and_then(|calls| calls.remove(calls.iter().position(|it| it.call == call)?));
        let Some(InFlight {
            key,
            since,
            mut batches,
            ..
        }) = found
        else {
            return;
        };
        let api = self.counts.api(key);
        api.latency.observe(now.0.saturating_sub(since.0) / 1_000);
        let mut has_errors = false;
        response.for_each_error(|code| {
            *api.errors.entry(code).or_default() += 1;
            has_errors = true;
        });
        match response {
            Response::Fetch(it) => self.count_fetched(it, image),
            Response::ShareFetch(it) => self.count_acquired(it, image),
            Response::Produce(it) if has_errors => {
                let mut accepted = BTreeSet::new();
                for topic in &it.topics {
                    let id = id_of(image, &topic.topic);
                    let good = topic
                        .partitions
                        .iter()
                        .filter(|it| it.error == ErrorCode::None);
                    accepted.extend(good.map(|it| (id, it.index)));
                }
                batches.retain(|it| accepted.remove(&(Some(it.topic), it.index)));
            }
            _ => {}
        }
        for Batch {
            topic,
            bytes,
            records,
            ..
        } in batches
        {
            self.counts.batch_sizes.observe(bytes);
            self.count(
                topic,
                image,
                Traffic {
                    bytes_in: bytes,
                    records_in: records,
                    ..Traffic::default()
                },
            );
        }
    }

    /// Forgets the requests of a connection that has closed.
    pub fn close(&mut self, conn: ConnId) {
        self.in_flight.remove(&conn);
    }

    fn count_fetched(&mut self, response: &FetchResponse, image: &Image) {
        for topic in &response.topics {
            let mut traffic = Traffic::default();
            for pieces in topic.partitions.iter().map(|it| &it.records) {
                traffic.bytes_out += pieces.iter().map(|it| it.len() as u64).sum::<u64>();
                traffic.records_out += count_records(pieces);
            }
            if let Some(id) = (traffic.bytes_out > 0)
                .then(|| id_of(image, &topic.topic))
                .flatten()
            {
                self.count(id, image, traffic);
            }
        }
    }

    /// A batch is sent whole, but only its acquired records count as delivered.
    fn count_acquired(&mut self, response: &ShareFetchResponse, image: &Image) {
        for topic in &response.topics {
            for it in topic.partitions.iter().filter(|it| !it.acquired.is_empty()) {
                let records = it
                    .acquired
                    .iter()
                    .map(|it| it.last_offset.abs_diff(it.first_offset) + 1);
                let traffic = Traffic {
                    bytes_out: it.bytes() as u64,
                    records_out: records.sum(),
                    ..Traffic::default()
                };
                self.count(topic.topic_id, image, traffic);
            }
        }
    }

    fn count(&mut self, topic: Uuid, image: &Image, traffic: Traffic) {
        self.counts.traffic.add(traffic);
        self.topics.entry(topic).or_default().add(traffic);
        if self.topics.len() > 2 * image.topics().len() {
            self.topics.retain(|id, _| image.topics().contains_key(id));
        }
    }
}
