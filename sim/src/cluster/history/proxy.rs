//! The HTTP API's producer in a plan `with http`, and the state that a broker keeps around it: the known leaders and
//! the requests in flight.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::planted::Knobs;
use seedlog_core::principal::{Identity, Principal};
use seedlog_core::time::Instant;
use seedlog_net::proxy::{Action, Attempt, Producer, Submission, TIMEOUT_MS, Ticket};
use seedlog_net::records::{self, Record};

/// A timestamp in the year 2286. No broker accepts it, whatever its clock says.
pub const INVALID_TIMESTAMP: i64 = 10_000_000_000_000;
/// The longest time that a Produce waits for a free connection. After that it fails without being sent.
const QUEUED_US: u64 = 250_000;

/// Returns the identity of an HTTP client. Each pair of clients shares a user, and differs only in the address.
pub fn identity_of(client: u8) -> Identity {
    Identity {
        principal: Principal::user(&format!("web-{}", client / 2)).expect("it is a name"),
        address: Some([10, 1, 0, client].into()),
    }
}

/// Returns the batch in one of the producer's requests.
pub fn batch_of(request: &Request) -> Bytes {
    let Request::Produce(request) = request else {
        return Bytes::new();
    };
    let batch = request.topics[0].partitions[0].records.clone();
    batch.unwrap_or_default()
}

fn instant(now_us: u64) -> Instant {
    Instant(now_us * 1_000)
}

/// A request that an HTTP client posts. The key of each record names that client.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    pub client: u8,
    pub topic: String,
    pub records: Vec<(PartitionId, Record)>,
    /// The client's own producer id, epoch and sequence.
    pub producer: Option<records::Producer>,
    /// Whether another request may have the same records. A failure of this one then says nothing about them.
    pub is_repeated: bool,
}

/// A request to a broker whose response the producer waits for.
#[derive(Clone, Copy, Debug)]
enum Awaited {
    ProducerId,
    Produce {
        attempt: Attempt,
        id: PartitionId,
        leader: NodeId,
        until_us: u64,
    },
}

/// A request that a connection is to send.
#[derive(Clone, Debug)]
pub struct ProxyRequest {
    pub number: u64,
    pub request: Request,
    /// The partition and its leader, for a Produce.
    pub route: Option<(PartitionId, NodeId)>,
}

#[derive(Clone, Debug)]
pub struct Proxy {
    timeout_ms: u64,
    knobs: Knobs,
    producer: Producer,
    /// The partitions that had a leader in the last Metadata response, by topic name and index.
    pub leaders: BTreeMap<(String, i32), (PartitionId, NodeId)>,
    /// The actions that wait for a free connection, each with the time at which it was queued.
    queued: VecDeque<(u64, Action)>,
    /// The requests in flight, by number. The response to any other request is dropped.
    awaited: BTreeMap<u64, Awaited>,
    calls: u64,
    /// The HTTP requests without a response, each with its deadline.
    pub waiting: BTreeMap<Ticket, (u64, HttpRequest)>,
    /// The newest Produce attempt since the last restart.
    pub last_attempt: Option<Attempt>,
    /// The newest acknowledged batch with a client's own sequence.
    pub last_sequenced: Option<(PartitionId, records::Producer)>,
    /// The pairs of a client and a partition that has acknowledged one of its records in the phase `Writing`.
    pub served: BTreeSet<(u8, PartitionId)>,
}

impl Default for Proxy {
    fn default() -> Proxy {
        Proxy::new(TIMEOUT_MS, Knobs::default())
    }
}

impl Proxy {
    pub fn new(timeout_ms: u64, knobs: Knobs) -> Proxy {
        Proxy {
            timeout_ms,
            knobs,
            producer: Producer::new(timeout_ms, knobs),
            leaders: BTreeMap::new(),
            queued: VecDeque::new(),
            awaited: BTreeMap::new(),
            calls: 0,
            waiting: BTreeMap::new(),
            last_attempt: None,
            last_sequenced: None,
            served: BTreeSet::new(),
        }
    }

    /// Restarts the producer. Pending HTTP requests get no response, and batches in flight may still arrive.
    pub fn restart(&mut self) {
        *self = Proxy {
            calls: self.calls,
            last_sequenced: self.last_sequenced,
            ..Proxy::new(self.timeout_ms, self.knobs)
        };
    }

    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.queued.is_empty() && self.awaited.is_empty()
    }

    pub fn submit(&mut self, now_us: u64, request: HttpRequest) {
        let records = request.records.iter();
        let submission = Submission {
            identity: identity_of(request.client),
            topic: request.topic.as_str().into(),
            records: Vec::from_iter(records.map(|(id, it)| (id.index as i32, it.clone()))),
            producer: request.producer,
        };
        let ticket = self.producer.submit(instant(now_us), submission);
        let deadline_us = now_us + self.timeout_ms * 1_000;
        self.waiting.insert(ticket, (deadline_us, request));
    }

    /// Abandons each Produce that is overdue or whose leader has changed, and returns the producer's next actions.
    pub fn poll(&mut self, now_us: u64) -> Vec<Action> {
        for (number, awaited) in self.awaited.clone() {
            if let Awaited::Produce {
                id,
                leader,
                until_us,
                ..
            } = awaited
                && (now_us >= until_us || !self.leaders.values().any(|it| *it == (id, leader)))
            {
                self.end_call(now_us, number, Err(ErrorCode::RequestTimedOut));
            }
        }
        self.producer.poll(instant(now_us))
    }

    pub fn queue(&mut self, now_us: u64, action: Action) {
        self.queued.push_back((now_us, action));
    }

    /// Returns the next request for a free connection. A Produce is abandoned at `until_us` at the latest.
    pub fn begin_call(&mut self, now_us: u64, until_us: u64) -> Option<ProxyRequest> {
        let (awaited, request, route) = loop {
            let (queued_us, action) = self.queued.pop_front()?;
            let Action::Send {
                attempt,
                target: (topic, index),
                request,
                ..
            } = action
            else {
                let request = Request::InitProducerId(Default::default());
                break (Awaited::ProducerId, request, None);
            };
            let route = self.leaders.get(&(topic.to_string(), index));
            if let Some(&(id, leader)) = route.filter(|_| now_us < queued_us + QUEUED_US) {
                let awaited = Awaited::Produce {
                    attempt,
                    id,
                    leader,
                    until_us,
                };
                break (awaited, request, Some((id, leader)));
            }
            let unsent = Err(ErrorCode::LeaderNotAvailable);
            self.producer.responded(instant(now_us), attempt, unsent);
        };
        self.calls += 1;
        self.awaited.insert(self.calls, awaited);
        Some(ProxyRequest {
            number: self.calls,
            request,
            route,
        })
    }

    /// Whether the producer still waits for this request: it has neither abandoned the request nor restarted.
    pub fn awaits(&self, number: u64) -> bool {
        self.awaited.contains_key(&number)
    }

    /// Returns the number of batches in flight for this partition.
    pub fn in_flight(&self, partition: PartitionId) -> usize {
        let is_for = |it: &&Awaited| matches!(it, Awaited::Produce { id, .. } if *id == partition);
        self.awaited.values().filter(is_for).count()
    }

    /// Passes the result of a request to the producer, if the producer still waits for it.
    pub fn end_call(&mut self, now_us: u64, number: u64, response: Result<Response, ErrorCode>) {
        let now = instant(now_us);
        match (self.awaited.remove(&number), response) {
            (Some(Awaited::Produce { attempt, .. }), response) => {
                self.producer.responded(now, attempt, response)
            }
            (Some(Awaited::ProducerId), Ok(Response::InitProducerId(response)))
                if response.error == ErrorCode::None =>
            {
                self.producer
                    .add_producer_id(now, Some(response.producer_id))
            }
            (Some(Awaited::ProducerId), _) => self.producer.add_producer_id(now, None),
            (None, _) => {}
        }
    }
}
