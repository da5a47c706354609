//! Builds records whose key, headers and value are all derived from one number.

use bytes::Bytes;
use seedlog_net::records::Record;

/// The bytes of a value before its filler: the record's number, its timestamp and the value's size.
pub const PREFIX: usize = 20;

/// Returns the `at`-th group of eight bytes in the filler for this number.
pub fn word(number: u64, at: usize) -> [u8; 8] {
    let word = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (word ^ (at as u8 as u64 * 0x0101_0101_0101_0101)).to_le_bytes()
}

/// Appends `len` bytes of filler.
fn fill(bytes: &mut Vec<u8>, number: u64, len: usize) {
    for at in 0..len / 8 {
        bytes.extend_from_slice(&word(number, at));
    }
    bytes.extend_from_slice(&word(number, len / 8)[..len % 8]);
}

fn filling(number: u64, len: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(len);
    fill(&mut bytes, number, len);
    bytes
}

/// The filler number and the length of a key or a header's value; `None` for null.
pub type Filled = Option<(u64, usize)>;

pub fn key_of(number: u64) -> Filled {
    match number % 4 {
        0 => None,
        1 => Some((0, 0)),
        _ => Some((number ^ 1, 3 + number as usize % 20)),
    }
}

/// Returns the headers of this record. Names may repeat or be empty, and values may be null or empty.
pub fn headers_of(number: u64) -> impl ExactSizeIterator<Item = (&'static str, Filled)> {
    (0..(number / 7 % 4) as usize).map(move |at| {
        let at = at as u64;
        let name = ["", "h", "trace"][(number + at) as usize % 3];
        let value = match (number / 5 + at) % 3 {
            0 => None,
            1 => Some((0, 0)),
            _ => Some((number ^ 2, 7)),
        };
        (name, value)
    })
}

fn bytes_of(filled: Filled) -> Option<Bytes> {
    filled.map(|(number, len)| Bytes::from(filling(number, len)))
}

/// Builds the record with this number. Its value has `size` bytes, but at least [`PREFIX`].
pub fn record(number: u64, timestamp: i64, size: usize) -> Record {
    let size = size.max(PREFIX);
    let mut value = Vec::with_capacity(size);
    value.extend_from_slice(&number.to_be_bytes());
    value.extend_from_slice(&timestamp.to_be_bytes());
    value.extend_from_slice(&(size as u32).to_be_bytes());
    fill(&mut value, number, size - PREFIX);
    Record {
        offset: 0,
        timestamp,
        key: bytes_of(key_of(number)),
        value: Some(Bytes::from(value)),
        headers: headers_of(number)
            .map(|(name, value)| (name.to_string(), bytes_of(value)))
            .collect(),
    }
}
