//! The fuzz targets for whole connections: bytes must decode the same however they are split into reads.

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_core::api::Response;
use seedlog_core::batch::HEADER_LEN;
use seedlog_core::decoders::Script;

use super::messages::{request_with_response, server_side, version_of};
use crate::server::Close;
use crate::{client, records, server};
use seedlog_core::api::table::APIS;

/// The sizes of the reads in which a stream arrives. They come from the front of the input, and repeat.
struct Pieces<'a> {
    sizes: &'a [u8],
    at: usize,
}

impl<'a> Pieces<'a> {
    fn new(script: &mut Script<'a>) -> Pieces<'a> {
        let len = script.byte() % 8;
        Pieces {
            sizes: script.take(usize::from(len)),
            at: 0,
        }
    }

    /// Takes the next read from `rest`.
    fn next<'b>(&mut self, rest: &mut &'b [u8]) -> &'b [u8] {
        let size = self.sizes.get(self.at % self.sizes.len().max(1));
        self.at += 1;
        let size = size.map_or(rest.len(), |size| usize::from(*size).max(1));
        let (piece, left) = rest.split_at(size.min(rest.len()));
        *rest = left;
        piece
    }
}

/// The result of decoding a stream on the broker's side.
#[derive(Debug, Default, PartialEq)]
struct Heard {
    requests: Vec<server::DecodedRequest>,
    closed: Option<Close>,
    output: Vec<u8>,
}

impl Heard {
    /// Decodes every complete request, and responds to it at once.
    fn decode(&mut self, broker: &mut server::Connection) {
        while self.closed.is_none() && broker.waiting().is_some() {
            match broker.decode() {
                Err(close) => self.closed = Some(close),
                Ok(None) => {}
                Ok(Some(decoded)) => {
                    let response = Response::empty(decoded.request.api().key);
                    broker.reply(decoded.call, response.unwrap_or(Response::Nothing));
                    self.requests.push(decoded);
                }
            }
            self.output.extend(broker.take_output().concat());
        }
    }
}

/// Fuzzes the broker's side of a connection. The first byte selects valid length prefixes or a raw stream.
pub fn server_connection(input: &[u8]) {
    let mut script = Script::new(input);
    let framed = script.byte().is_multiple_of(2);
    let mut pieces = Pieces::new(&mut script);
    let stream = if framed {
        frames(&mut script)
    } else {
        script.all().to_vec()
    };
    let mut one = server_side();
    let mut whole = Heard::default();
    // The requests before an invalid frame are decoded first.
    let ended = one.arrived(&stream).err();
    whole.decode(&mut one);
    whole.closed = whole.closed.take().or(ended);
    let mut other = server_side();
    let mut parts = Heard::default();
    let mut rest = &stream[..];
    while !rest.is_empty() && parts.closed.is_none() {
        let piece = pieces.next(&mut rest);
        let ended = arrive(&mut other, piece, pieces.at.is_multiple_of(2)).err();
        // Frames are copies, so their bytes count twice while the buffer that they came from is alive.
        assert!(other.buffered_bytes() <= 2 * stream.len());
        parts.decode(&mut other);
        parts.closed = parts.closed.take().or(ended);
        // A closed connection keeps its undecoded bytes until it is dropped.
        assert!(parts.closed.is_some() || other.buffered_bytes() <= stream.len());
    }
    assert_eq!(whole, parts);
    assert_eq!(one.pending_requests(), other.pending_requests());
    if whole.closed.is_none() {
        assert_eq!(one.buffered_bytes(), other.buffered_bytes());
        assert_eq!(one.missing(), other.missing());
    }
}

/// Delivers bytes through `arrived`, or straight into the incoming frame's buffer.
fn arrive(broker: &mut server::Connection, piece: &[u8], by_room: bool) -> Result<(), Close> {
    let missing = broker.missing();
    if !by_room || missing == 0 {
        return broker.arrived(piece);
    }
    let (now, later) = piece.split_at(piece.len().min(missing));
    let mut buffer = broker.read_buffer();
    let fits = now.len().min(bytes::BufMut::remaining_mut(&buffer));
    buffer.put_slice(&now[..fits]);
    broker.filled(fits);
    broker.arrived(&now[fits..])?;
    broker.arrived(later)
}

/// Builds request frames whose headers name a supported API, followed by arbitrary bytes.
fn frames(script: &mut Script) -> Vec<u8> {
    let mut out = BytesMut::new();
    while !script.is_over() {
        let api = APIS[usize::from(script.byte()) % APIS.len()];
        let version = i16::from(script.byte() % 20);
        let len = usize::from(script.byte());
        let body = script.take(len);
        out.put_i32(8 + body.len() as i32);
        out.put_i16(api.key);
        out.put_i16(version);
        out.put_i32(out.len() as i32);
        out.put_slice(body);
    }
    out.to_vec()
}

/// Fuzzes the client's side of a connection: it sends requests, and receives arbitrary bytes in arbitrary pieces.
pub fn client_connection(input: &[u8]) {
    let mut script = Script::new(input);
    let mut client = client::Connection::new("fuzz");
    for _ in 0..=script.byte() % 4 {
        let served = APIS[usize::from(script.byte()) % APIS.len()];
        let (api, version) = version_of(served.key, script.byte());
        client.set_version(api.key, version);
        if let Some(request) = request_with_response(api.key) {
            client.request(&request);
        }
    }
    let mut pieces = Pieces::new(&mut script);
    let stream = response_stream(&mut script);
    let mut other = client.clone();
    let whole = client.receive(Bytes::copy_from_slice(&stream));
    let mut parts = Ok(Vec::new());
    let mut rest = &stream[..];
    while let (false, Ok(responses)) = (rest.is_empty(), &mut parts) {
        let piece = pieces.next(&mut rest);
        match other.receive(Bytes::copy_from_slice(piece)) {
            Ok(more) => responses.extend(more),
            Err(close) => parts = Err(close),
        }
    }
    // A single read loses the responses before a bad one, but the connection closes either way.
    assert_eq!(whole, parts);
}

/// Builds response frames with small correlation ids, followed by the rest of the input unchanged.
fn response_stream(script: &mut Script) -> Vec<u8> {
    let mut out = BytesMut::new();
    for _ in 0..script.byte() % 5 {
        let correlation = i32::from(script.byte() % 5);
        let len = usize::from(script.byte());
        let body = script.take(len);
        out.put_i32(4 + body.len() as i32);
        out.put_i32(correlation);
        out.put_slice(body);
    }
    out.put_slice(script.all());
    out.to_vec()
}

/// Fuzzes a client's parsing of the record batches in a Fetch response.
pub fn fetched(input: &[u8]) {
    let bytes = Bytes::copy_from_slice(input);
    let Ok(batches) = records::batches(bytes) else {
        return;
    };
    let sizes: usize = batches.iter().map(|(header, _)| header.size).sum();
    assert!(sizes <= input.len(), "more batches than bytes");
    for (header, batch) in batches {
        assert_eq!(batch.len(), header.size);
        let Ok(read) = records::read(&header, batch.slice(HEADER_LEN..)) else {
            continue;
        };
        assert_eq!(read.len(), header.record_count as usize);
        // An empty batch is never built.
        if read.is_empty() {
            continue;
        }
        let built = records::build(&read, None);
        let again = records::batches(built.clone()).map(|mut batches| batches.remove(0));
        let (header, batch) = again.unwrap_or_else(|error| panic!("a built batch: {error:?}"));
        let again = records::read(&header, batch.slice(HEADER_LEN..));
        let kept = |records: &[records::Record]| -> Vec<_> {
            let fields = records.iter().map(|record| {
                let record = record.clone();
                (record.timestamp, record.key, record.value, record.headers)
            });
            fields.collect()
        };
        assert_eq!(again.map(|again| kept(&again)), Ok(kept(&read)));
    }
}
