//! Decodes and encodes one version of each API that librdkafka needs to produce, and to consume from the beginning.

use bytes::{Buf, BufMut};

const PARTITIONS: i32 = 6;
pub const PRODUCE: i16 = 0;
pub const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
const INIT_PRODUCER_ID: i16 = 22;
/// Keys and their one version.
pub const OFFERED: [(i16, i16); 6] = [
    (PRODUCE, 3),
    (FETCH, 4),
    (LIST_OFFSETS, 1),
    (METADATA, 1),
    (API_VERSIONS, 3),
    (INIT_PRODUCER_ID, 0),
];
/// The ListOffsets timestamp for the log start offset.
const EARLIEST: i64 = -2;
/// The end offset that is reported for every log. A consumer that starts at the end therefore receives nothing.
const END: i64 = 1 << 60;

/// A topic's name with its length, and an index.
pub type Partition = (Vec<u8>, i32);

/// Takes a string, including its length prefix.
fn text<'a>(request: &mut &'a [u8]) -> &'a [u8] {
    let length = (&request[..]).get_i16().max(0) as usize;
    request.split_off(..2 + length).expect("whole")
}

/// Takes a request's header. Returns its API key, and the beginning of its response.
pub fn header(request: &mut &[u8]) -> (i16, Vec<u8>) {
    let (key, _version, correlation) = (request.get_i16(), request.get_i16(), request.get_i32());
    text(request);
    (key, [[0; 4], correlation.to_be_bytes()].concat())
}

/// Sets the response's length, which includes `records` bytes that are sent separately.
pub fn finish(response: &mut [u8], records: usize) {
    let length = (response.len() + records) as u32 - 4;
    response[..4].copy_from_slice(&length.to_be_bytes());
}

/// Copies the request's topics and partitions to the response, each with error 0 and the fields that `each` adds.
fn partitions<'a>(
    mut request: &'a [u8],
    response: &mut Vec<u8>,
    mut each: impl FnMut(Partition, &mut &'a [u8], &mut Vec<u8>),
) {
    let topics = request.get_i32();
    response.put_i32(topics);
    for _ in 0..topics {
        let (name, count) = (text(&mut request), request.get_i32());
        response.extend(name);
        response.put_i32(count);
        for _ in 0..count {
            let index = request.get_i32();
            response.put_i32(index);
            response.put_i16(0);
            each((name.into(), index), &mut request, response);
        }
    }
}

fn api_versions(response: &mut Vec<u8>) {
    response.extend([0, 0, OFFERED.len() as u8 + 1]);
    for (key, version) in OFFERED {
        response.extend([key, version, version].map(i16::to_be_bytes).concat());
        response.push(0);
    }
    response.extend([0; 5]);
}

/// Broker 0 is the only one, and leads everything.
fn metadata(mut request: &[u8], port: u16, response: &mut Vec<u8>) {
    response.extend(b"\0\0\0\x01\0\0\0\0\0\x09127.0.0.1\0\0");
    response.put_u16(port);
    response.extend([0xff, 0xff, 0, 0, 0, 0]);
    let topics = request.get_i32().max(0);
    response.put_i32(topics);
    for _ in 0..topics {
        response.put_i16(0);
        response.extend(text(&mut request));
        response.push(0);
        response.put_i32(PARTITIONS);
        for partition in 0..PARTITIONS {
            response.put_i16(0);
            response.extend([partition, 0, 1, 0, 1, 0].map(i32::to_be_bytes).concat());
        }
    }
}

/// Handles a request that carries no records. Returns false if the API is not supported.
pub fn other(key: i16, request: &[u8], port: u16, response: &mut Vec<u8>) -> bool {
    match key {
        API_VERSIONS => api_versions(response),
        // No throttling, no error, producer 0 and epoch 0. The log checks no sequence numbers, so producers share an id.
        INIT_PRODUCER_ID => response.extend([0; 16]),
        METADATA => metadata(request, port, response),
        LIST_OFFSETS => partitions(&request[4..], response, |_, request, response| {
            response.put_i64(-1);
            response.put_i64(if request.get_i64() == EARLIEST {
                0
            } else {
                END
            });
        }),
        _ => return false,
    }
    finish(response, 0);
    true
}

/// `append` takes a partition's one batch and returns its offset.
pub fn produce(
    mut request: &[u8],
    response: &mut Vec<u8>,
    mut append: impl FnMut(Partition, &[u8]) -> i64,
) {
    text(&mut request);
    partitions(&request[6..], response, |partition, request, response| {
        let length = request.get_i32() as usize;
        response.put_i64(append(
            partition,
            request.split_off(..length).expect("whole"),
        ));
        response.put_i64(-1);
    });
    response.put_i32(0);
    finish(response, 0);
}

/// Builds a fetch response without its records. `choose` gets a partition, an offset and the position of its records in
/// the response, and returns their size. Returns the request's maximum wait in ms.
pub fn fetch(
    request: &[u8],
    response: &mut Vec<u8>,
    mut choose: impl FnMut(Partition, i64, usize) -> usize,
) -> u32 {
    let mut records = 0;
    response.put_i32(0);
    partitions(&request[17..], response, |partition, request, response| {
        let (offset, _max_bytes) = (request.get_i64(), request.get_i32());
        response.extend([END, END].map(i64::to_be_bytes).concat());
        response.put_i32(0);
        let bytes = choose(partition, offset, response.len() + 4);
        response.put_u32(bytes as u32);
        records += bytes;
    });
    finish(response, records);
    (&request[4..]).get_u32()
}

/// Whether the batch's CRC is correct.
pub fn has_valid_crc(batch: &[u8]) -> bool {
    (&batch[17..]).get_u32() == crc32c::crc32c(&batch[21..])
}

/// The offsets that a batch takes.
pub fn count(batch: &[u8]) -> i64 {
    i64::from((&batch[23..]).get_i32()) + 1
}
