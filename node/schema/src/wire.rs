//! How a record names its schema: by a header, or by a prefix of its key or value.

use std::borrow::Cow;
use std::fmt::{self, Display};

use crate::schema::Guid;

/// The headers that name the schemas of the key and of the value.
pub const HEADERS: [&str; 2] = ["__key_schema_id", "__value_schema_id"];

const BY_ID: u8 = 0;
const BY_GUID: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Id(i32),
    Guid(Guid),
}

impl Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Id(id) => id.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}

fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (&BY_ID, rest) => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Id(i32::from_be_bytes(*id)), rest)),
        (&BY_GUID, rest) => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Guid(Guid(u128::from_be_bytes(*id))), rest)),
        _ => None,
    }
}

/// A key's or value's schema, and the bytes to decode.
pub type Framed<'a> = (SchemaId, Cow<'a, [u8]>);

/// Takes a record's key and value apart. One that names no schema is `None`.
pub fn unframe<'a>(
    parts: [Option<&'a [u8]>; 2],
    headers: &[(&'a [u8], Option<&'a [u8]>)],
) -> [Option<Framed<'a>>; 2] {
    std::array::from_fn(|nth| {
        let bytes = parts[nth]?;
        let header = headers.iter().rfind(|it| it.0 == HEADERS[nth].as_bytes());
        match header.and_then(|it| split(it.1?)) {
            Some((id, [])) => Some((id, bytes.into())),
            // Protobuf's message indexes follow the id.
            Some((id, indexes)) => Some((id, [indexes, bytes].concat().into())),
            None => split(bytes).map(|(id, rest)| (id, rest.into())),
        }
    })
}

/// Puts the prefix before an encoded key or value.
pub fn frame(id: i32, encoded: &[u8]) -> Vec<u8> {
    [&[BY_ID], &id.to_be_bytes()[..], encoded].concat()
}

/// Reads one of Avro's integers. Protobuf's message indexes are such too.
pub(crate) fn read_zigzag(bytes: &mut &[u8]) -> Result<i64, String> {
    let mut bits = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first().ok_or("the record ends too early")?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok((bits >> 1) as i64 ^ -((bits & 1) as i64));
        }
    }
    Err("an integer has more than ten bytes".into())
}

pub(crate) fn write_zigzag(out: &mut Vec<u8>, number: i64) {
    let mut bits = ((number << 1) ^ (number >> 63)) as u64;
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}
