//! Forwards admin requests to the controller, and its responses back (KIP-590).
//!
//! A request takes effect at most once. When the controller changes, the request goes to the new one only if the
//! metadata shows that it had no effect (`metadata/resend.rs`). Without a response, the client is told that the outcome
//! is unknown.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::api::table::{Api, ApiRequest, find};
use crate::api::*;
use crate::codec::{Reader, Wire, Writer};
use crate::contract::peer::{Address, Forwarded, PeerMessage};
use crate::ids::Caller;
use crate::image::{Image, Record, SECURITY_SINCE};
use crate::metadata::{Changes, Fate, Subjects};
use crate::principal::Identity;
use crate::time::Instant;
use crate::turn::Turn;

/// A request counts as lost if the controller has not responded within this time.
const RESPONSE_MS: u64 = 10_000;
/// A request waits for a controller as long as its client does, but no longer than this.
const WAIT_MAX_MS: u64 = 60_000;
/// The approximate limit of the requests that wait at the controller.
const WAITING_BYTES: usize = 16 << 20;
/// A larger request is not forwarded, and times out: the thread that would decide it also serves heartbeats.
const REQUEST_BYTES: usize = 4 << 20;

/// API key, feature level, and the version at which the API is forwarded from that level on. A controller drops a
/// version that its build lacks, so a newer one gets a row of its own with the next level.
const VERSIONS: [(i16, i16, i16); 18] = [
    (CreateTopicsRequest::API.key, 1, 7),
    (DeleteTopicsRequest::API.key, 1, 6),
    (InitProducerIdRequest::API.key, 1, 5),
    (AlterConfigsRequest::API.key, 1, 2),
    (CreatePartitionsRequest::API.key, 1, 3),
    (ElectLeadersRequest::API.key, 1, 2),
    (IncrementalAlterConfigsRequest::API.key, 1, 1),
    (AlterPartitionReassignmentsRequest::API.key, 1, 1),
    (ListPartitionReassignmentsRequest::API.key, 1, 0),
    (DescribeQuorumRequest::API.key, 1, 2),
    // Version 2 has no results for each feature, which older clients need.
    (UpdateFeaturesRequest::API.key, 1, 1),
    (UnregisterBrokerRequest::API.key, 1, 0),
    (AddRaftVoterRequest::API.key, 1, 0),
    (RemoveRaftVoterRequest::API.key, 1, 0),
    (CreateAclsRequest::API.key, SECURITY_SINCE, 3),
    (DeleteAclsRequest::API.key, SECURITY_SINCE, 3),
    (AlterClientQuotasRequest::API.key, SECURITY_SINCE, 1),
    (AlterUserScramCredentialsRequest::API.key, SECURITY_SINCE, 0),
];

/// Encodes the request in a version that every controller of this level reads. `None` if it is not forwarded.
fn encoded(request: &Request, level: i16) -> Option<Forwarded> {
    let api = request.api();
    let forwards = VERSIONS
        .iter()
        .filter(|&&(key, since, _)| key == api.key && since <= level);
    let version = forwards.map(|&(_, _, version)| version).max()?;
    let message = body(api, version, |writer| match request {
        // The controller only hands out a block of ids, so it is not told the client's timeout.
        Request::InitProducerId(it) => InitProducerIdRequest {
            transaction_timeout_ms: i32::MAX,
            ..it.clone()
        }
        .write(writer),
        _ => request.write(writer),
    });
    match request {
        _ if message.body.len() <= REQUEST_BYTES => Some(message),
        // `kafka-topics --describe` names every partition. [`filter_reassignments`] drops what was not asked for.
        Request::ListPartitionReassignments(it) => {
            let all = ListPartitionReassignmentsRequest {
                topics: None,
                timeout_ms: it.timeout_ms,
            };
            encoded(&Request::ListPartitionReassignments(all), level)
        }
        _ => None,
    }
}

/// Keeps only the reassignments that the client asked for.
fn filter_reassignments(request: &Request, response: &mut Response) {
    let (
        Request::ListPartitionReassignments(ListPartitionReassignmentsRequest {
            topics: Some(requested),
            ..
        }),
        Response::ListPartitionReassignments(sent),
    ) = (request, response)
    else {
        return;
    };
    let partitions = requested
        .iter()
        .flat_map(|it| it.partitions.iter().map(|index| (&it.name, *index)));
    let requested = BTreeSet::from_iter(partitions.take_while(|_| !sent.topics.is_empty()));
    sent.topics.retain_mut(|topic| {
        topic
            .partitions
            .retain(|it| requested.contains(&(&topic.name, it.index)));
        !topic.partitions.is_empty()
    });
}

fn body(api: &Api, version: i16, write: impl FnOnce(&mut Writer)) -> Forwarded {
    let mut writer = Writer::new(version, api.form(version));
    write(&mut writer);
    Forwarded {
        key: api.key,
        version,
        body: writer.into_bytes(),
        ..Forwarded::default()
    }
}

fn reader(message: &Forwarded) -> Option<Reader> {
    let api = find(message.key).filter(|it| (it.min..=it.max).contains(&message.version))?;
    let form = api.form(message.version);
    Some(Reader::new(message.body.clone(), message.version, form))
}

#[derive(Clone, Debug)]
enum Stage {
    Unsent,
    Sent {
        epoch: i32,
        at: Instant,
        /// The state of the request's subjects when it was sent. With `None` the request is never sent again.
        before: Option<Subjects>,
        /// Whether a later record may be the request's effect, even if further records have undone that.
        may_be_applied: bool,
    },
    /// The response leaves once this broker has published the metadata up to this offset.
    Responded(i64, Response),
}

#[derive(Clone, Debug)]
struct Forward {
    caller: Caller,
    identity: Identity,
    request: Request,
    until: Instant,
    stage: Stage,
}

/// The requests that this broker forwards for its clients.
#[derive(Clone, Debug, Default)]
pub struct Outgoing {
    forwards: BTreeMap<u64, Forward>,
    tokens: u64,
}

impl Outgoing {
    pub fn submit(&mut self, turn: &Turn, caller: Caller, identity: &Identity, request: &Request) {
        let wait_ms = u64::try_from(request.admin_timeout_ms()).unwrap_or(0);
        self.insert(Forward {
            caller,
            identity: identity.clone(),
            request: request.clone(),
            until: turn.after_ms(wait_ms.clamp(RESPONSE_MS, WAIT_MAX_MS)),
            stage: Stage::Unsent,
        });
    }

    /// A controller accepts tokens only in ascending order, so each attempt gets a new one.
    fn insert(&mut self, forward: Forward) {
        self.tokens += 1;
        self.forwards.insert(self.tokens, forward);
    }

    pub fn receive_response(&mut self, message: &Forwarded) {
        if let Some(forward) = self.forwards.get_mut(&message.token) {
            let response =
                reader(message).and_then(|mut it| Response::read(message.key, &mut it).ok());
            let mut response = response.unwrap_or(Response::Nothing);
            filter_reassignments(&forward.request, &mut response);
            forward.stage = Stage::Responded(message.offset, response);
        }
    }

    /// Sends the requests that wait for a controller.
    pub fn send(&mut self, turn: &mut Turn, me: Address, controller: Address, epoch: i32) {
        self.settle(turn);
        for (token, forward) in &mut self.forwards {
            if !matches!(forward.stage, Stage::Unsent) {
                continue;
            }
            let Some(message) = encoded(&forward.request, turn.image.level()) else {
                forward.stage = Stage::Responded(0, Response::Nothing);
                continue;
            };
            let (principal, address) = forward.identity.to_texts();
            let message = Forwarded {
                token: *token,
                epoch,
                principal,
                address,
                ..message
            };
            turn.send(me, controller, PeerMessage::Request(message));
            forward.stage = Stage::Sent {
                epoch,
                at: turn.now.mono,
                before: Subjects::of(turn.image, &forward.request),
                may_be_applied: false,
            };
        }
    }

    /// Notes which sent requests may have caused these newly committed records, which follow offset `from`.
    pub fn observe(&mut self, image: &Image, from: i64, records: &[Record]) {
        // This node has skipped to a snapshot, and will never see the records before it.
        let has_gap = from != image.offset();
        let mut changes = None;
        for forward in self.forwards.values_mut() {
            if let Stage::Sent {
                before: Some(before),
                may_be_applied: flag @ false,
                ..
            } = &mut forward.stage
            {
                let changes = changes.get_or_insert_with(|| Changes::of(image, records));
                *flag = !before.is_empty() && (has_gap || changes.may_stem_from(&forward.request));
            }
        }
    }

    /// Answers or queues again the requests whose controller has a successor in the metadata.
    fn settle(&mut self, turn: &Turn) {
        let newest = turn.image.controller().map_or(-1, |it| it.epoch);
        let mut again = Vec::new();
        for (token, forward) in &mut self.forwards {
            let fate = match &forward.stage {
                Stage::Sent {
                    epoch,
                    before: Some(before),
                    may_be_applied,
                    ..
                } if *epoch < newest => {
                    match before.fate(turn.image, turn.config, &forward.request) {
                        Fate::NotApplied
                            if *may_be_applied && !planted!(turn, ResendUndoneRequest) =>
                        {
                            Fate::Unknown
                        }
                        fate => fate,
                    }
                }
                _ => continue,
            };
            forward.stage = match fate {
                Fate::NotApplied => {
                    again.push(*token);
                    Stage::Unsent
                }
                Fate::Applied(response) => Stage::Responded(turn.image.offset(), response),
                Fate::Unknown => Stage::Responded(0, Response::Nothing),
            };
        }
        for token in again {
            if let Some(forward) = self.forwards.remove(&token) {
                self.insert(forward);
            }
        }
    }

    /// Takes the requests that have ended by `now`. [`Response::Nothing`] means that the outcome is unknown.
    pub fn finished(
        &mut self,
        now: Instant,
        current: i32,
        published: i64,
    ) -> Vec<(Caller, Response)> {
        let mut finished = Vec::new();
        self.forwards.retain(|_, forward| {
            let response = match &mut forward.stage {
                Stage::Responded(offset, response) if *offset <= published => {
                    std::mem::replace(response, Response::Nothing)
                }
                Stage::Sent {
                    epoch,
                    before: None,
                    ..
                } if *epoch != current => Response::Nothing,
                Stage::Sent { epoch, at, .. }
                    if *epoch == current && at.plus_millis(RESPONSE_MS) <= now =>
                {
                    Response::Nothing
                }
                _ if forward.until <= now => Response::Nothing,
                _ => return true,
            };
            finished.push((forward.caller, response));
            false
        });
        finished
    }

    pub fn unfinished(&self) -> usize {
        self.forwards.len()
    }
}

fn request_in(message: &Forwarded) -> Option<Request> {
    Request::read(message.key, &mut reader(message)?).ok()
}

/// The forwarded requests that the controller has received.
#[derive(Clone, Debug, Default)]
pub struct Incoming {
    /// The last token of each sender in this epoch.
    tokens: BTreeMap<Address, u64>,
    waiting: VecDeque<(Address, Forwarded)>,
    waiting_bytes: usize,
    /// The requests that are decided, and have no response yet.
    decided: BTreeMap<u64, (Address, Forwarded)>,
    numbers: u64,
}

impl Incoming {
    pub fn receive(&mut self, from: Address, message: Forwarded) {
        let last = self.tokens.entry(from).or_default();
        if message.token > *last && self.waiting_bytes < WAITING_BYTES {
            *last = message.token;
            self.waiting_bytes += size_of::<Forwarded>() + message.body.len();
            self.waiting.push_back((from, message));
        }
    }

    /// Drops all requests, because the controller has resigned.
    pub fn clear(&mut self) {
        *self = Incoming {
            numbers: self.numbers,
            ..Incoming::default()
        };
    }

    /// Returns the request that [`Incoming::next_request`] would take.
    pub fn peek(&self) -> Option<Request> {
        self.waiting.iter().find_map(|it| request_in(&it.1))
    }

    /// Takes the next request to decide, with its number and its client's identity.
    pub fn next_request(&mut self) -> Option<(u64, Identity, Request)> {
        loop {
            let (from, mut message) = self.waiting.pop_front()?;
            let request = request_in(&message);
            self.waiting_bytes -= size_of::<Forwarded>() + std::mem::take(&mut message.body).len();
            if let Some(request) = request {
                self.numbers += 1;
                let identity = Identity::from_texts(&message.principal, &message.address);
                self.decided.insert(self.numbers, (from, message));
                return Some((self.numbers, identity, request));
            }
        }
    }

    /// Sends the response to the request of this number. It depends on the metadata up to `offset`.
    pub fn respond(
        &mut self,
        turn: &mut Turn,
        me: Address,
        number: u64,
        offset: i64,
        response: &Response,
    ) {
        let Some((to, request)) = self.decided.remove(&number) else {
            return;
        };
        let mut sent = match find(request.key).filter(|_| *response != Response::Nothing) {
            Some(api) => Forwarded {
                offset,
                ..body(api, request.version, |writer| response.write(writer))
            },
            None => Forwarded {
                key: -1,
                ..Forwarded::default()
            },
        };
        sent.token = request.token;
        sent.epoch = request.epoch;
        turn.send(me, to, PeerMessage::Response(sent));
    }

    pub fn unfinished(&self) -> usize {
        self.waiting.len() + self.decided.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::LEVEL;

    /// A field of a newer version would be lost on the way without a row for it.
    #[test]
    fn the_newest_version_of_each_forwarded_api_has_a_row() {
        for (key, ..) in VERSIONS {
            let request = Request::empty(key).expect("an API");
            let newest = request.api().max - i16::from(key == UpdateFeaturesRequest::API.key);
            assert_eq!(
                encoded(&request, LEVEL).map(|it| it.version),
                Some(newest),
                "API {key}"
            );
        }
    }

    #[test]
    fn a_request_for_producer_ids_has_the_bytes_that_older_builds_send() {
        let request = Request::InitProducerId(InitProducerIdRequest {
            transaction_timeout_ms: 60_000,
            knows_fenced: true,
            ..Default::default()
        });
        let wanted = [&[0][..], &i32::MAX.to_be_bytes(), &[0xff; 10], &[0]].concat();
        assert_eq!(
            encoded(&request, LEVEL).map(|it| it.body),
            Some(wanted.into())
        );
    }

    #[test]
    fn a_long_list_of_partitions_is_asked_for_as_all_and_its_answer_is_narrowed() {
        let mut requested = ListPartitionReassignmentsRequest {
            topics: Some(vec![Default::default()]),
            timeout_ms: 0,
        };
        for topic in requested.topics.iter_mut().flatten() {
            topic.partitions = (1..REQUEST_BYTES as i32 / 3).collect();
        }
        let request = Request::ListPartitionReassignments(requested);
        assert!(encoded(&request, LEVEL).is_some_and(|it| it.body.len() < 10));
        let moving = |indexes: &[i32]| {
            let mut sent = ListPartitionReassignmentsResponse {
                topics: vec![Default::default()],
                ..Default::default()
            };
            sent.topics[0]
                .partitions
                .resize_with(indexes.len(), Default::default);
            sent.topics[0]
                .partitions
                .iter_mut()
                .zip(indexes)
                .for_each(|(it, index)| it.index = *index);
            Response::ListPartitionReassignments(sent)
        };
        let mut response = moving(&[0, 1]);
        filter_reassignments(&request, &mut response);
        assert_eq!(response, moving(&[1]));
    }
}
