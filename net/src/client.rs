//! The client's side of a connection: encodes typed requests into frames, and decodes frames into typed responses.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use seedlog_core::api::table::{API_VERSIONS, APIS, Api, ApiRequest, FETCH, PRODUCE, find};
use seedlog_core::api::{
    ApiVersionsRequest, ApiVersionsResponse, FinalizedFeature, OffsetCommitRequest,
    OffsetFetchRequest, Request, Response,
};
use seedlog_core::codec::{Form, Malformed, Reader, Wire, Writer};
use seedlog_core::error_code::ErrorCode;

use crate::compat;
use crate::server::Close;

/// The first version of ApiVersions that has features (KIP-584).
const LEVELS_SINCE: i16 = 3;

/// Returns the highest version of an API that a client without topic ids can use.
fn highest(api: &Api) -> i16 {
    match api.key {
        PRODUCE | FETCH => api.max.min(12),
        key if key == OffsetCommitRequest::API.key || key == OffsetFetchRequest::API.key => {
            api.max.min(9)
        }
        _ => api.max,
    }
}

/// Whether the request is a Fetch or an OffsetCommit that has the id of each of its topics.
fn has_ids(request: &Request) -> bool {
    match request {
        Request::Fetch(it) => it.topics.iter().all(|it| !it.topic.id.is_zero()),
        Request::OffsetCommit(it) => it.topics.iter().all(|it| !it.topic.id.is_zero()),
        _ => false,
    }
}

/// Decodes the part of a response's frame that follows its correlation id.
pub(crate) fn read_response(api: &Api, version: i16, frame: Bytes) -> Result<Response, Malformed> {
    let mut reader = Reader::new(frame, version, api.form(version));
    reader.skip_tagged()?;
    let mut response = Response::read(api.key, &mut reader)?;
    compat::response_read(&mut response, version);
    if reader.remaining() > 0 {
        return Err(Malformed("bytes follow the message"));
    }
    Ok(response)
}

/// One connection, as a client sees it.
#[derive(Clone, Debug)]
pub struct Connection {
    client_id: String,
    input: BytesMut,
    next_correlation: i32,
    pending: BTreeMap<i32, (&'static Api, i16)>,
    versions: BTreeMap<i16, i16>,
    /// The versions above `versions`, which have topic ids in place of names (KIP-516).
    versions_with_ids: BTreeMap<i16, i16>,
    /// The APIs of which the broker serves no version that this build knows.
    unserved: BTreeSet<i16>,
}

impl Connection {
    /// Creates a connection with this client id, at the highest versions that this build knows.
    pub fn new(client_id: &str) -> Connection {
        Connection {
            client_id: client_id.to_string(),
            input: BytesMut::new(),
            next_correlation: 0,
            pending: BTreeMap::new(),
            versions: BTreeMap::new(),
            versions_with_ids: BTreeMap::new(),
            unserved: BTreeSet::new(),
        }
    }

    /// Returns the frame of an ApiVersions request of version 0, which every broker knows. Pass the response to
    /// [`Connection::take_versions`].
    pub fn request_versions(&mut self) -> Bytes {
        self.frame((API_VERSIONS, 0), &[]).1
    }

    /// Takes the ApiVersions response, without its length prefix. From then on each API uses the highest version that
    /// both sides know.
    ///
    /// # Errors
    /// If the response is malformed or has an error.
    pub fn take_versions(&mut self, mut frame: Bytes) -> Result<(), Close> {
        frame
            .try_get_i32()
            .map_err(|_| Malformed("a response has no header"))?;
        let served = ApiVersionsResponse::read(&mut Reader::new(frame, 0, Form::Classic))?;
        if served.error != ErrorCode::None {
            return Err(Malformed("the broker did not return its API versions").into());
        }
        for api in &APIS {
            let theirs = served.apis.iter().find(|it| it.key == api.key);
            let shared = theirs.map(|it| (api.min.max(it.min), highest(api).min(it.max)));
            match shared {
                Some((min, max)) if min <= max => drop(self.versions.insert(api.key, max)),
                _ => drop(self.unserved.insert(api.key)),
            }
            let with_ids = theirs.map(|it| api.max.min(it.max));
            let with_ids = with_ids.filter(|it| *it > highest(api));
            self.versions_with_ids
                .extend(with_ids.map(|it| (api.key, it)));
        }
        Ok(())
    }

    /// Returns the frame that requests the cluster's feature levels. Pass the response to [`Connection::levels_in`].
    pub fn request_levels(&mut self) -> Bytes {
        let request = ApiVersionsRequest {
            client_software_name: "seedlog".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let mut writer = Writer::new(LEVELS_SINCE, Form::Flexible);
        writer.tagged(&[]);
        request.write(&mut writer);
        self.frame((API_VERSIONS, LEVELS_SINCE), &writer.finish()).1
    }

    /// Returns the finalized feature levels in an ApiVersions response, which comes without its length prefix.
    pub fn levels_in(mut frame: Bytes) -> Option<Vec<FinalizedFeature>> {
        frame.try_get_i32().ok()?;
        let response =
            ApiVersionsResponse::read(&mut Reader::new(frame, LEVELS_SINCE, Form::Flexible));
        Some(response.ok()?.finalized_features)
    }

    /// Returns the name of the request's API, if the broker serves no version of it that this build knows.
    pub fn unserved(&self, request: &Request) -> Option<&'static str> {
        let api = request.api();
        self.unserved.contains(&api.key).then_some(api.name)
    }

    /// Returns the version that requests of the API `key` use.
    pub fn version_of(&self, key: i16) -> i16 {
        let known = self.versions.get(&key).copied();
        known.unwrap_or_else(|| find(key).map_or(0, highest))
    }

    /// Returns the version that sends this request by topic ids, if it has them and the broker supports them. Such a
    /// request cannot reach a recreated topic of the same name.
    pub fn version_with_ids(&self, request: &Request) -> Option<i16> {
        let version = self.versions_with_ids.get(&request.api().key);
        version.copied().filter(|_| has_ids(request))
    }

    /// Sets the version that requests of the API `key` use.
    pub fn set_version(&mut self, key: i16, version: i16) {
        self.versions.insert(key, version);
    }

    /// Encodes a request, and returns its correlation id and its frame. A Produce with acks=0 expects no response.
    pub fn request(&mut self, request: &Request) -> (i32, Bytes) {
        let api = request.api();
        let version = (self.version_with_ids(request)).unwrap_or_else(|| self.version_of(api.key));
        let mut request = request.clone();
        compat::request_to_write(&mut request, version);
        let mut writer = Writer::new(version, api.form(version));
        writer.tagged(&[]);
        let pieces = compat::write_request(&mut request, writer);
        let (correlation, frame) = self.frame((api.key, version), &pieces);
        if !matches!(request, Request::Produce(produce) if produce.acks == 0) {
            self.pending.insert(correlation, (api, version));
        }
        (correlation, frame)
    }

    fn frame(&mut self, (key, version): (i16, i16), pieces: &[Bytes]) -> (i32, Bytes) {
        let correlation = self.next_correlation;
        self.next_correlation = self.next_correlation.wrapping_add(1);
        let mut header = BytesMut::new();
        header.put_i16(key);
        header.put_i16(version);
        header.put_i32(correlation);
        header.put_i16(self.client_id.len() as i16);
        header.put_slice(self.client_id.as_bytes());
        let size: usize = pieces.iter().map(Bytes::len).sum::<usize>() + header.len();
        let mut frame = BytesMut::with_capacity(4 + size);
        frame.put_i32(size as i32);
        frame.put_slice(&header);
        pieces.iter().for_each(|piece| frame.put_slice(piece));
        (correlation, frame.freeze())
    }

    /// Takes bytes from the socket, and returns the complete responses with their correlation ids.
    pub fn receive(&mut self, chunk: Bytes) -> Result<Vec<(i32, Response)>, Close> {
        self.input.extend_from_slice(&chunk);
        let mut responses = Vec::new();
        while self.input.len() >= 4 {
            let mut size = [0; 4];
            size.copy_from_slice(&self.input[..4]);
            let size = usize::try_from(i32::from_be_bytes(size))
                .map_err(|_| Malformed("a response has a negative size"))?;
            if self.input.len() < 4 + size {
                break;
            }
            self.input.advance(4);
            let frame = self.input.split_to(size).freeze();
            responses.push(self.response(frame)?);
        }
        Ok(responses)
    }

    fn response(&mut self, mut frame: Bytes) -> Result<(i32, Response), Close> {
        let correlation = frame
            .try_get_i32()
            .map_err(|_| Malformed("a response has no header"))?;
        let (api, version) = self
            .pending
            .remove(&correlation)
            .ok_or(Malformed("a response matches no request"))?;
        Ok((correlation, read_response(api, version, frame)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::api::{FetchRequest, MetadataRequest, ProduceRequest, TopicFetch, TopicRef};
    use seedlog_core::ids::Uuid;

    fn versions_response(served: &[(i16, i16, i16)]) -> Bytes {
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        frame.put_i16(0);
        frame.put_i32(served.len() as i32);
        for (key, min, max) in served {
            frame.put_i16(*key);
            frame.put_i16(*min);
            frame.put_i16(*max);
        }
        frame.freeze()
    }

    #[test]
    fn each_api_uses_the_highest_version_that_both_know() {
        let metadata = Request::Metadata(MetadataRequest::default());
        let produce = Request::Produce(ProduceRequest::default());
        let mut client = Connection::new("test");
        // Two ranges of Kafka 2.1, and one that lies above this build's versions.
        let taken = client.take_versions(versions_response(&[(3, 0, 7), (1, 0, 10), (0, 99, 100)]));
        assert!(taken.is_ok());
        assert_eq!((client.version_of(3), client.version_of(1)), (7, 10));
        assert_eq!(client.request(&metadata).1[6..8], [0, 7]);
        assert_eq!(client.unserved(&metadata), None);
        assert_eq!(client.unserved(&produce), Some("Produce"));
        for length in 0..versions_response(&[(3, 0, 7)]).len() {
            let short = versions_response(&[(3, 0, 7)]).slice(..length);
            assert!(
                Connection::new("test").take_versions(short).is_err(),
                "{length}"
            );
        }
    }

    #[test]
    fn produce_and_fetch_use_the_last_version_that_has_names() {
        let versions = |client: &Connection| [PRODUCE, FETCH].map(|key| client.version_of(key));
        let mut client = Connection::new("test");
        assert_eq!(versions(&client), [12, 12]);
        let taken = client.take_versions(versions_response(&[(0, 0, 13), (1, 4, 18)]));
        assert_eq!((taken, versions(&client)), (Ok(()), [12, 12]));
    }

    #[test]
    fn a_fetch_goes_by_ids_if_it_has_all_and_the_broker_takes_them() {
        let version = |served, ids: &[u8]| {
            let topic = |id: &u8| TopicFetch {
                topic: TopicRef {
                    name: "t".into(),
                    id: Uuid([*id; 16]),
                },
                partitions: Vec::new(),
            };
            let request = Request::Fetch(FetchRequest {
                topics: ids.iter().map(topic).collect(),
                ..FetchRequest::default()
            });
            let mut client = Connection::new("test");
            assert_eq!(
                client.take_versions(versions_response(&[(1, 4, served)])),
                Ok(())
            );
            let sent = client.request(&request).1[7];
            (sent, client.version_with_ids(&request).is_some())
        };
        assert_eq!(version(13, &[1]), (13, true));
        assert_eq!(version(13, &[1, 0]), (12, false));
        assert_eq!(version(12, &[1]), (12, false));
        assert_eq!(version(99, &[1]), (FetchRequest::API.max as u8, true));
    }
}
