//! The broker's side of a client connection: decodes frames into typed requests, and encodes responses in request
//! order.

#[doc(hidden)]
pub use crate::legacy::server::*;
use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use seedlog_core::api::table::{API_VERSIONS, Api, ApiRequest, PRODUCE, find};
use seedlog_core::api::{Request, Response, SaslAuthenticateRequest};
use seedlog_core::codec::{Form, Malformed, Reader, Wire, Writer};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::RequestId;
use seedlog_core::limits::{CLIENT_ID_CHARS, Limits};

use crate::compat::{self, Address};
use crate::handshake;
use crate::login::{self, PendingLogin};

/// The reason why the connection must be closed. Kafka also closes without a response in these cases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Close {
    /// The text for the log.
    pub reason: String,
}

/// Reads a request's header from its client id on. Returns the id, and a reader of the request's body.
#[inline]
pub(crate) fn read_client_id(
    rest: Bytes,
    api: &Api,
    version: i16,
    limits: &Limits,
) -> Result<(String, Reader), Malformed> {
    // The client id keeps its non-flexible encoding in every header version.
    let mut reader = Reader::new(rest, version, Form::Classic).with_items(limits.items_in(api.key));
    let client_id = Option::<String>::read(&mut reader)?.unwrap_or_default();
    reader.switch(version, api.form(version));
    reader.skip_tagged()?;
    Ok((client_id, reader))
}

impl From<Malformed> for Close {
    fn from(malformed: Malformed) -> Close {
        Close {
            reason: malformed.0.to_string(),
        }
    }
}

/// A request whose response has not been written yet.
#[derive(Clone, Debug)]
struct Slot {
    id: RequestId,
    api: &'static Api,
    version: i16,
    /// The correlation id. `None` for a bare SASL token, whose response has no header.
    correlation: Option<i32>,
    /// The bytes of memory charged for a Produce; 0 for other requests.
    held: u64,
    response: Option<Vec<Bytes>>,
}

impl Slot {
    /// Returns a writer for the body of the response.
    fn writer(&self) -> Writer {
        let mut writer = Writer::new(self.version, self.api.form(self.version));
        if self.api.tagged_response_header {
            writer.tagged(&[]);
        }
        writer
    }
}

/// The bytes of memory charged for each element of a decoded request, in addition to its frame.
const ITEM_BYTES: u64 = 96;
/// The bytes charged for each element of a Produce: a batch in flight has journal frames, index entries and responses.
/// With 49,000 partitions of one record each from 20 clients, a batch takes 560 bytes.
const BATCH_BYTES: u64 = 512;
/// The fixed bytes charged for any request but Produce, for its entries in the tables of waiting requests.
const REQUEST_BYTES: u64 = 320;

/// The number of pending requests at which an ApiVersions waits undecoded. Its response is built at once, and is
/// charged to no pool while it waits for earlier responses.
const API_VERSIONS_MAX: usize = 16;
/// The most frames that are split off ahead of decoding, unless they average at least `FRAME_BYTES`. One read may bring
/// thousands of small frames, and each costs memory beyond its bytes.
const FRAMES_AT_ONCE: usize = 16;
const FRAME_BYTES: usize = 1 << 10;
/// The largest frame buffer that is allocated at once. A larger buffer grows as its bytes arrive, so that a length
/// prefix alone cannot claim more memory.
const RESERVE_AT_ONCE: usize = 8 << 20;

/// A complete request that waits to be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// Whether the request is a Produce, which is charged to a pool of its own.
    pub produce: bool,
    /// Whether the request is small, and so may use the memory that is reserved for small requests.
    pub small: bool,
}

/// A decoded request.
#[derive(Clone, Debug, PartialEq)]
pub struct DecodedRequest {
    /// The request's sequence number on its connection.
    pub call: RequestId,
    /// The request's body.
    pub request: Request,
    /// The bytes of memory charged for the request.
    pub held: u64,
}

/// One connection, as the broker sees it.
#[derive(Clone, Debug)]
pub struct Connection {
    address: Address,
    /// The client's address, in the form that describes a group member's host.
    peer: String,
    level: handshake::Finalized,
    limits: Limits,
    /// The complete frames that are not decoded yet, without their length prefixes.
    frames: VecDeque<Bytes>,
    frame_bytes: usize,
    /// The bytes after those frames that are not split yet, and the size of the buffer that they keep alive.
    unsplit: Bytes,
    unsplit_bytes: usize,
    /// The error, if the bytes after the last complete frame do not begin a valid frame.
    bad: Option<Close>,
    /// The length prefix of the incoming frame, as far as it has arrived.
    length: Length,
    /// The bytes of the incoming frame, and the number that are missing.
    partial: BytesMut,
    missing: usize,
    requests: VecDeque<DecodedRequest>,
    slots: VecDeque<Slot>,
    /// The number of Produce requests in `slots`, and the bytes charged for them.
    produces: usize,
    produce_bytes: u64,
    /// Whether the last Produce had a small frame but was large in memory, because it named many partitions. If such
    /// requests counted as small, they would take the large requests' part of the pool without waiting for it.
    has_wide_produces: bool,
    output: Vec<Bytes>,
    next_request_id: u64,
    /// See [`Connection::last_header`].
    last_header: (i16, String),
    has_new_client_id: bool,
    /// `None` if the client has logged in, or need not.
    login: Option<PendingLogin>,
    is_paused: bool,
}

/// The received bytes of a four-byte length prefix.
#[derive(Clone, Copy, Debug, Default)]
struct Length {
    bytes: [u8; 4],
    len: usize,
}

impl Connection {
    /// Creates a connection that reached the broker at this address.
    pub fn new(host: String, port: u16, limits: Limits) -> Connection {
        Connection {
            address: Address { host, port },
            peer: String::new(),
            level: None,
            limits,
            frames: VecDeque::new(),
            frame_bytes: 0,
            unsplit: Bytes::new(),
            unsplit_bytes: 0,
            bad: None,
            produces: 0,
            produce_bytes: 0,
            has_wide_produces: false,
            length: Length::default(),
            partial: BytesMut::new(),
            missing: 0,
            requests: VecDeque::new(),
            slots: VecDeque::new(),
            output: Vec::new(),
            next_request_id: 0,
            last_header: (API_VERSIONS, String::new()),
            has_new_client_id: false,
            login: None,
            is_paused: false,
        }
    }

    /// Requires a SASL login. Until the login has succeeded, the connection accepts only a few small frames of the
    /// login's APIs, one at a time.
    pub fn with_login(self) -> Connection {
        let login = Some(PendingLogin::default());
        Connection { login, ..self }
    }

    /// Whether the client has yet to log in.
    pub fn awaits_login(&self) -> bool {
        self.login.is_some()
    }

    /// Carries out an entry of [`seedlog_core::contract::Effects::pauses`]: a paused connection has no request
    /// [waiting](Connection::waiting).
    pub fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Whether a quota has paused the connection, so that the driver must not read it.
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Returns the client id, if it has changed since the last call. The driver passes it on as
    /// [`seedlog_core::contract::Input::ClientId`], before the request that it has just decoded.
    pub fn take_client_id(&mut self) -> Option<String> {
        std::mem::take(&mut self.has_new_client_id).then(|| self.last_header.1.clone())
    }

    /// Sets the client's address.
    pub fn with_peer(self, address: &str) -> Connection {
        let peer = format!("/{address}");
        Connection { peer, ..self }
    }

    /// Sets the feature level that ApiVersions reports, if this metadata belongs to a cluster.
    pub fn set_feature_level(&mut self, image: &seedlog_core::image::Image) {
        self.level = image.controller().map(|_| (image.level(), image.offset()));
    }

    /// Takes bytes from the socket, and splits them into frames, a few at a time. [`Connection::decode`] then decodes
    /// the frames one at a time.
    ///
    /// # Errors
    /// If the next frame to decode has an invalid length.
    pub fn arrived(&mut self, bytes: &[u8]) -> Result<(), Close> {
        if self.unsplit.is_empty() {
            let rest = self.split_frames(bytes);
            self.keep_unsplit(Bytes::copy_from_slice(rest));
        } else {
            self.keep_unsplit([&self.unsplit, bytes].concat().into());
        }
        match self.bad.take_if(|_| self.frames.is_empty()) {
            Some(bad) => Err(bad),
            None => Ok(()),
        }
    }

    fn keep_unsplit(&mut self, bytes: Bytes) {
        self.unsplit_bytes = bytes.len();
        self.unsplit = bytes;
    }

    /// Splits frames off these bytes until enough frames are queued. Returns the remaining bytes.
    fn split_frames<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [u8] {
        while !bytes.is_empty() && self.bad.is_none() && !self.has_frames_enough() {
            if self.missing > 0 {
                let (now, later) = bytes.split_at(bytes.len().min(self.missing));
                self.grow_frame_buffer();
                self.partial.extend_from_slice(now);
                self.missing -= now.len();
                bytes = later;
                self.end_frame();
                continue;
            }
            let byte = bytes[0];
            let later = &bytes[1..];
            self.length.bytes[self.length.len] = byte;
            self.length.len += 1;
            bytes = later;
            if self.length.len == 4 {
                self.bad = self.begin_frame().err();
            }
        }
        match self.bad {
            // The bytes after an invalid length are dropped.
            Some(_) => &[],
            None => bytes,
        }
    }

    fn has_frames_enough(&self) -> bool {
        let count = self.frames.len();
        // The response to a login's frame decides how the next one is read.
        if self.awaits_login() {
            return count > 0 || !self.slots.is_empty();
        }
        count >= FRAMES_AT_ONCE && self.frame_bytes < count * FRAME_BYTES
    }

    fn split_more_frames(&mut self) {
        let unsplit = std::mem::take(&mut self.unsplit);
        let left = self.split_frames(&unsplit).len();
        match left {
            0 => self.unsplit_bytes = 0,
            left => self.unsplit = unsplit.slice(unsplit.len() - left..),
        }
    }

    /// Returns the number of bytes that the incoming frame still lacks, or 0 if no frame has begun.
    pub fn missing(&self) -> usize {
        self.missing
    }

    /// Returns the buffer of the incoming frame, so that the driver can read into it without a copy. The driver then
    /// calls [`Connection::filled`].
    pub fn read_buffer(&mut self) -> bytes::buf::Limit<&mut BytesMut> {
        self.grow_frame_buffer();
        let missing = self.missing;
        (&mut self.partial).limit(missing)
    }

    /// Records that this many bytes were read into [`Connection::read_buffer`].
    pub fn filled(&mut self, bytes: usize) {
        self.missing -= bytes;
        self.end_frame();
    }

    fn begin_frame(&mut self) -> Result<(), Close> {
        let size = i32::from_be_bytes(std::mem::take(&mut self.length).bytes);
        let most = self.limits.request_max_bytes;
        let sizes = match self.login {
            Some(login) if login.is_bare() => 1..=login::FRAME_BYTES_MAX.min(most),
            Some(_) => 8..=login::FRAME_BYTES_MAX.min(most),
            None => 8..=most,
        };
        let allowed = |size: &usize| sizes.contains(size);
        // A TLS record starts with its type, 22 for a handshake, and the major version 3.
        let hint = match size >> 16 {
            0x1603 => ": the client speaks TLS, and this listener does not",
            _ => "",
        };
        self.missing = usize::try_from(size)
            .ok()
            .filter(allowed)
            .ok_or_else(|| Close {
                reason: format!("a request of {size} bytes{hint}"),
            })?;
        Ok(())
    }

    fn grow_frame_buffer(&mut self) {
        let here = self.partial.len();
        if self.partial.capacity() == here {
            let whole = here + self.missing;
            let capacity = whole.min(RESERVE_AT_ONCE.max(here * 2));
            self.partial.reserve(capacity - here);
        }
    }

    fn end_frame(&mut self) {
        if self.missing == 0 {
            let frame = std::mem::take(&mut self.partial).freeze();
            self.frame_bytes += frame.len();
            self.frames.push_back(frame);
        }
    }

    /// Returns the number of bytes that have arrived and are not decoded.
    pub fn buffered_bytes(&self) -> usize {
        self.frame_bytes + self.unsplit_bytes + self.partial.len() + self.length.len
    }

    /// Describes the next complete request. Returns `None` if there is none, if the connection is paused, or if too
    /// many of its requests are in flight.
    pub fn waiting(&self) -> Option<Waiting> {
        if self.is_paused || (self.awaits_login() && !self.slots.is_empty()) {
            return None;
        }
        let produce = match self.frames.front() {
            Some(frame) => frame.starts_with(&[0, 0]) && !self.awaits_login(),
            // There is no frame to inspect yet: `decode` splits one off or reports the error.
            None => self.has_frame().then_some(false)?,
        };
        // The connection itself responds to ApiVersions, and queues that response behind those of earlier requests.
        let hello = self
            .frames
            .front()
            .is_some_and(|it| it.starts_with(&[0, 18]));
        let full = self.slots.len() >= self.limits.calls_per_connection
            || (hello && self.slots.len() >= API_VERSIONS_MAX)
            || (produce && self.has_produces_enough());
        let size = self.frames.front().map_or(0, Bytes::len) as u64;
        let small = size <= self.limits.small_request_bytes && !(produce && self.has_wide_produces);
        (!full).then_some(Waiting { produce, small })
    }

    fn has_produces_enough(&self) -> bool {
        self.produces >= self.limits.produces_per_connection
            || self.produce_bytes >= self.limits.produce_bytes_per_connection
    }

    /// Whether a complete request waits, even if it may not be decoded now. Bytes that have arrived behind a request of
    /// the login count as one.
    pub fn has_frame(&self) -> bool {
        !self.frames.is_empty() || self.bad.is_some() || !self.unsplit.is_empty()
    }

    /// Decodes the next complete request. Returns `None` if the core has nothing to handle, as for ApiVersions.
    ///
    /// # Errors
    /// If the next bytes are not a valid request.
    pub fn decode(&mut self) -> Result<Option<DecodedRequest>, Close> {
        let Some(frame) = self.frames.pop_front() else {
            self.split_more_frames();
            return self
                .bad
                .take_if(|_| self.frames.is_empty())
                .map_or(Ok(None), Err);
        };
        self.frame_bytes -= frame.len();
        let decoded = match self.login {
            Some(login) if login.is_bare() => self.bare_token(frame).map(Some),
            _ => self.frame(frame),
        };
        if self.frames.is_empty() {
            self.split_more_frames();
        }
        decoded
    }

    /// Takes bytes from the socket, and decodes all complete requests for [`Connection::next_request`].
    pub fn receive(&mut self, bytes: Bytes) -> Result<(), Close> {
        self.arrived(&bytes)?;
        while self.has_frame() && (!self.awaits_login() || self.slots.is_empty()) {
            let request = self.decode()?;
            self.requests.extend(request);
        }
        Ok(())
    }

    /// Creates the next request's slot in the order of responses. Fails if a pending login forbids the request.
    fn next_slot(
        &mut self,
        api: &'static Api,
        version: i16,
        correlation: Option<i32>,
    ) -> Result<Slot, Close> {
        if let Some(reason) = self
            .login
            .as_mut()
            .and_then(|it| it.reason_to_close(api.key))
        {
            return Err(Close { reason });
        }
        self.last_header.0 = api.key;
        self.next_request_id += 1;
        Ok(Slot {
            id: RequestId(self.next_request_id - 1),
            api,
            version,
            correlation,
            held: 0,
            response: None,
        })
    }

    /// Wraps a token that follows SaslHandshake version 0, as kafka-python 2.0 sends them.
    fn bare_token(&mut self, auth_bytes: Bytes) -> Result<DecodedRequest, Close> {
        let slot = self.next_slot(&SaslAuthenticateRequest::API, 0, None)?;
        let id = slot.id;
        let held = auth_bytes.len() as u64 + REQUEST_BYTES;
        self.slots.push_back(slot);
        let request = Request::SaslAuthenticate(SaslAuthenticateRequest { auth_bytes });
        Ok(DecodedRequest {
            call: id,
            request,
            held,
        })
    }

    fn frame(&mut self, mut frame: Bytes) -> Result<Option<DecodedRequest>, Close> {
        let size = frame.len() as u64;
        let key = frame.get_i16();
        let version = frame.get_i16();
        let correlation = frame.get_i32();
        let unknown = || Close {
            reason: format!("API {key} version {version} is not served"),
        };
        let api = find(key).ok_or_else(unknown)?;
        let mut slot = self.next_slot(api, version, Some(correlation))?;
        let id = slot.id;
        if !(api.min..=api.max).contains(&version) {
            if key != API_VERSIONS {
                return Err(unknown());
            }
            slot.version = 0;
            let mut writer = slot.writer();
            handshake::unsupported_version().write(&mut writer);
            self.respond_at_once(slot, writer);
            return Ok(None);
        }
        let (client_id, mut reader) = read_client_id(frame, api, version, &self.limits)?;
        if client_id != self.last_header.1 {
            let short: String = client_id.chars().take(CLIENT_ID_CHARS).collect();
            self.has_new_client_id |= short != self.last_header.1;
            self.last_header.1 = short;
        }
        if key == API_VERSIONS {
            let mut writer = slot.writer();
            handshake::api_versions(&mut reader, &mut writer, self.level)?;
            self.respond_at_once(slot, writer);
            return Ok(None);
        }
        let mut request = compat::read_request(key, &mut reader)?;
        compat::request_read(&mut request, version);
        if let Some(client) = compat::client_of(&mut request) {
            (client.id, client.host) = (client_id, self.peer.clone());
        }
        // Bytes after the message are ignored, as in Kafka. In a Metadata request for all topics, librdkafka 2.16
        // leaves three bytes of a longer array count behind.
        let (least, each) = match key {
            PRODUCE => (0, BATCH_BYTES),
            _ => (REQUEST_BYTES, ITEM_BYTES),
        };
        let held = size + least + each * u64::from(reader.items());
        if key == PRODUCE {
            slot.held = held;
            self.produces += 1;
            self.produce_bytes += held;
            let small = self.limits.small_request_bytes;
            self.has_wide_produces = size <= small && held > 2 * small;
        }
        self.slots.push_back(slot);
        Ok(Some(DecodedRequest {
            call: id,
            request,
            held,
        }))
    }

    /// Queues the response to a request that the core does not see, in request order.
    fn respond_at_once(&mut self, slot: Slot, body: Writer) {
        let response = Some(body.finish());
        self.slots.push_back(Slot { response, ..slot });
        self.flush();
    }

    /// Takes the next request that [`Connection::receive`] has decoded.
    pub fn next_request(&mut self) -> Option<DecodedRequest> {
        self.requests.pop_front()
    }

    /// Encodes the core's response to a request, and queues it in request order.
    pub fn reply(&mut self, id: RequestId, mut response: Response) {
        let Some(slot) = self.slots.iter_mut().find(|slot| slot.id == id) else {
            return;
        };
        self.login = self.login.and_then(|it| it.after(&response, slot.version));
        slot.response = Some(match response {
            Response::Nothing => Vec::new(),
            // A bare token has no place for an error, so only the close reports one.
            Response::SaslAuthenticate(it) if slot.correlation.is_none() => {
                Vec::from_iter((it.error == ErrorCode::None).then_some(it.auth_bytes))
            }
            _ => {
                compat::response_to_write(&mut response, slot.version, &self.address);
                let mut writer = slot.writer();
                match &response {
                    Response::DescribeConfigs(it) => it.write_with_inherited(&mut writer),
                    other => other.write(&mut writer),
                }
                writer.finish()
            }
        });
        self.flush();
    }

    /// Moves responses to the output, up to the first request that has none yet.
    fn flush(&mut self) {
        while self
            .slots
            .front()
            .is_some_and(|slot| slot.response.is_some())
        {
            let Some(slot) = self.slots.pop_front() else {
                return;
            };
            // A Produce counts until now, because nothing else accounts for a response that waits for an earlier one.
            self.produces -= usize::from(slot.api.key == PRODUCE);
            self.produce_bytes -= slot.held;
            let response = slot.response.unwrap_or_default();
            if response.is_empty() {
                continue;
            }
            let size: usize = response.iter().map(Bytes::len).sum();
            // Requests and Fetch responses are bounded far below 2 GiB.
            debug_assert!(i32::try_from(size + 4).is_ok(), "the length of a response");
            let correlation = slot.correlation.map(i32::to_be_bytes);
            let correlation = correlation.as_ref().map_or(&[][..], |it| it);
            let header = [
                &((size + correlation.len()) as i32).to_be_bytes()[..],
                correlation,
            ]
            .concat();
            self.output.push(Bytes::from(header));
            self.output.extend(response);
        }
    }

    /// Takes the bytes for the socket, in order.
    pub fn take_output(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.output)
    }

    /// Returns the API key of the request that was decoded last, and the first 128 characters of its client id.
    pub fn last_header(&self) -> (i16, &str) {
        (self.last_header.0, &self.last_header.1)
    }

    /// Counts the requests whose responses are not in the output yet.
    pub fn pending_requests(&self) -> usize {
        self.slots.len()
    }
}
