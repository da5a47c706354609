//! Parses the uncompressed records of a batch, and checks that they have the form that clients expect
//! (`DefaultRecord.java`).

use std::io::{self, Read};

use bytes::{BufMut, BytesMut};

use super::BatchHeader;
use crate::codec::Malformed;

/// Writes a zigzag varint, the integer encoding of records.
#[inline]
pub fn put_varint(out: &mut BytesMut, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
    while zigzag >= 0x80 {
        out.put_u8((zigzag as u8 & 0x7f) | 0x80);
        zigzag >>= 7;
    }
    out.put_u8(zigzag as u8);
}

/// Reads a zigzag varint from a stream.
pub fn get_varint(bytes: &mut impl Read) -> io::Result<i64> {
    let mut value: u64 = 0;
    for shift in (0..64).step_by(7) {
        let mut byte = [0];
        bytes.read_exact(&mut byte)?;
        value |= u64::from(byte[0] & 0x7f) << shift;
        if byte[0] & 0x80 == 0 {
            return Ok(((value >> 1) as i64) ^ -((value & 1) as i64));
        }
    }
    Err(io::ErrorKind::InvalidData.into())
}

/// A record that borrows from its batch. Its headers are not parsed yet.
#[derive(Clone, Debug)]
pub struct RawRecord<'a> {
    /// The timestamp minus the batch's base timestamp, in ms (Kafka's `timestampDelta`).
    pub time_delta: i64,
    /// The offset minus the batch's base offset.
    pub offset_delta: i64,
    /// The key; `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value; `None` for null.
    pub value: Option<&'a [u8]>,
    /// The record headers.
    pub headers: Headers<'a>,
}

/// An iterator over the headers of a record, which yields each key and value.
#[derive(Clone, Debug)]
pub struct Headers<'a> {
    left: i64,
    rest: &'a [u8],
}

impl<'a> Headers<'a> {
    /// Whether all headers are read, and the record ends with the last.
    #[doc(hidden)]
    pub fn is_exhausted(&self) -> bool {
        self.left == 0 && self.rest.is_empty()
    }

    fn next_header(&mut self) -> Result<(&'a [u8], Option<&'a [u8]>), Malformed> {
        let name = field(&mut self.rest)?.ok_or(Malformed("a header has no name"))?;
        Ok((name, field(&mut self.rest)?))
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Result<(&'a [u8], Option<&'a [u8]>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left <= 0 {
            return None;
        }
        self.left -= 1;
        Some(self.next_header())
    }
}

/// Parses the first record of `plain`, the uncompressed records of a batch, and advances `plain` past it.
pub fn take_record<'a>(plain: &mut &'a [u8]) -> Result<RawRecord<'a>, Malformed> {
    let length = usize::try_from(varint32(plain)?);
    let length = length.map_err(|_| Malformed("a record's length is negative"))?;
    let mut body = split(plain, length)?;
    split(&mut body, 1)?;
    Ok(RawRecord {
        time_delta: varint(&mut body)?,
        offset_delta: varint32(&mut body)?,
        key: field(&mut body)?,
        value: field(&mut body)?,
        headers: Headers {
            left: varint32(&mut body)?,
            rest: body,
        },
    })
}

/// Reads like [`get_varint`], but from a slice. Most varints in a record have one byte.
fn varint(bytes: &mut &[u8]) -> Result<i64, Malformed> {
    let mut value: u64 = 0;
    for (index, shift) in (0..64).step_by(7).enumerate() {
        let byte = *bytes.get(index).ok_or(Malformed("a varint is cut off"))?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            *bytes = &bytes[index + 1..];
            return Ok(((value >> 1) as i64) ^ -((value & 1) as i64));
        }
    }
    Err(Malformed("a varint is too long"))
}

/// Checks that a varint of `bytes` bytes is valid for a 32-bit field: at most five bytes, and a value that fits. Such
/// fields are the lengths, the header count and the offset delta (`DefaultRecord.java`). Kafka and every client reject
/// a longer varint, whatever its value.
pub fn narrow(value: i64, bytes: usize) -> Result<i64, Malformed> {
    if bytes <= 5 && i32::try_from(value).is_ok() {
        Ok(value)
    } else {
        Err(Malformed("a varint of 32 bits is too long"))
    }
}

/// Reads a 32-bit varint, with a fast path for one or two bytes. A record has five such varints, nearly all that short.
/// With small records, a function call and a loop for each would take a third of the broker's user-space time.
#[inline(always)]
fn varint32(bytes: &mut &[u8]) -> Result<i64, Malformed> {
    let (value, rest) = match *bytes {
        [low @ 0..=0x7f, rest @ ..] => (i64::from(*low), rest),
        [low, high @ 0..=0x7f, rest @ ..] => (i64::from(low & 0x7f) | i64::from(*high) << 7, rest),
        _ => return long_varint32(bytes),
    };
    *bytes = rest;
    Ok((value >> 1) ^ -(value & 1))
}

fn long_varint32(bytes: &mut &[u8]) -> Result<i64, Malformed> {
    let before = bytes.len();
    let value = varint(bytes)?;
    narrow(value, before - bytes.len())
}

fn split<'a>(bytes: &mut &'a [u8], size: usize) -> Result<&'a [u8], Malformed> {
    let cut_off = Malformed("a record is cut off");
    let (taken, rest) = bytes.split_at_checked(size).ok_or(cut_off)?;
    *bytes = rest;
    Ok(taken)
}

/// Reads a length-prefixed field, or `None` for null.
fn field<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Malformed> {
    match varint32(bytes)? {
        -1 => Ok(None),
        length => {
            let length =
                usize::try_from(length).map_err(|_| Malformed("a field has an invalid length"))?;
            split(bytes, length).map(Some)
        }
    }
}

/// The most invalid records of one batch that a response lists (KIP-467). Further ones are rejected without being
/// listed, so that the response stays small compared to its request.
pub const NAMED_MAX: usize = 1_000;

/// The compression settings for batches that the broker rewrites.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Compression {
    /// The codec of `compression.type`, as attribute bits; `None` keeps the producer's codec.
    pub codec: Option<i16>,
    /// The value of `compression.gzip.level`; -1 for the codec's default.
    pub gzip_level: i8,
    /// The value of `compression.zstd.level`.
    pub zstd_level: i32,
}

impl Compression {
    /// Kafka's defaults.
    pub const DEFAULT: Compression = Compression {
        codec: None,
        gzip_level: -1,
        zstd_level: 3,
    };
}

/// A topic's requirements for the records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RecordRules {
    /// The smallest allowed timestamp, in ms: the broker's time minus `message.timestamp.before.max.ms`.
    pub oldest: i64,
    /// The largest allowed timestamp, in ms.
    pub youngest: i64,
    /// Whether every record needs a key, because the topic is compacted.
    pub keyed: bool,
}

impl RecordRules {
    /// The rules that accept every record.
    pub const NONE: RecordRules = RecordRules {
        oldest: i64::MIN,
        youngest: i64::MAX,
        keyed: false,
    };

    /// The rules that reject every record, whatever its timestamp.
    pub const NEVER: RecordRules = RecordRules {
        oldest: i64::MAX,
        youngest: i64::MIN,
        keyed: false,
    };

    /// Whether a record may have this timestamp. -1 means that it has none (`LogValidator.java`).
    fn allows(&self, time: i64) -> bool {
        let has_no_timestamp = time == -1 && *self != RecordRules::NEVER;
        has_no_timestamp || (self.oldest..=self.youngest).contains(&time)
    }
}

/// The result of validating a batch whose records are all well formed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Checked {
    /// The largest timestamp, in ms, but at least -1.
    pub youngest: i64,
    /// The index and timestamp of each record whose timestamp is out of bounds, in order; at most [`NAMED_MAX`].
    pub outside: Vec<(i32, i64)>,
    /// The index of each record that lacks a required key, in order; at most [`NAMED_MAX`].
    pub keyless: Vec<i32>,
}

/// Validates the records of a batch one at a time, and accumulates a [`Checked`].
#[derive(Clone, Debug)]
pub struct Tally {
    base_timestamp: i64,
    count: i32,
    next: i32,
    rules: RecordRules,
    checked: Checked,
}

impl Tally {
    /// Starts before the first record of the batch with this header.
    pub fn new(header: &BatchHeader, rules: RecordRules) -> Tally {
        Tally {
            base_timestamp: header.base_timestamp,
            count: header.record_count,
            next: 0,
            rules,
            checked: Checked {
                youngest: -1,
                outside: Vec::new(),
                keyless: Vec::new(),
            },
        }
    }

    /// Whether the header counts more records than have been validated so far.
    pub fn wants_more(&self) -> bool {
        self.next < self.count
    }

    /// Validates the next record by its deltas. Its offset delta must equal its index, and its timestamp must not
    /// overflow.
    ///
    /// Kafka accepts other offset deltas. It rewrites a compressed batch with consecutive offsets, for clients of an
    /// older format (`LogValidator.validateMessagesAndAssignOffsetsCompressed`). It stores an uncompressed batch
    /// unchanged, so that consumers see offsets of other batches. Seedlog rejects both on purpose: it stores the bytes
    /// that were sent, apart from the header, and no producer of this format is known to send such a batch.
    pub fn note(
        &mut self,
        time_delta: i64,
        offset_delta: i64,
        has_key: bool,
    ) -> Result<(), Malformed> {
        if offset_delta != i64::from(self.next) {
            return Err(Malformed("record offsets do not increase by one"));
        }
        let time = self.base_timestamp.checked_add(time_delta);
        let time = time.ok_or(Malformed("a timestamp is too far from the first"))?;
        let checked = &mut self.checked;
        checked.youngest = checked.youngest.max(time);
        if !self.rules.allows(time) && checked.outside.len() < NAMED_MAX {
            checked.outside.push((self.next, time));
        }
        if self.rules.keyed && !has_key && checked.keyless.len() < NAMED_MAX {
            checked.keyless.push(self.next);
        }
        self.next += 1;
        Ok(())
    }

    /// Validates one whole record, given the bytes after its length. A header key may be any bytes, but not null.
    pub fn take(&mut self, mut body: &[u8]) -> Result<(), Malformed> {
        split(&mut body, 1)?;
        let time_delta = varint(&mut body)?;
        let offset_delta = varint32(&mut body)?;
        let has_key = field(&mut body)?.is_some();
        field(&mut body)?;
        let headers = varint32(&mut body)?;
        if headers < 0 {
            return Err(Malformed("the number of headers is negative"));
        }
        for _ in 0..headers {
            field(&mut body)?.ok_or(Malformed("a header has no name"))?;
            field(&mut body)?;
        }
        match body {
            [] => self.note(time_delta, offset_delta, has_key),
            _ => Err(Malformed("a record has bytes after its headers")),
        }
    }

    /// Returns the result, after the last record.
    pub fn done(self) -> Checked {
        self.checked
    }
}

/// Validates the uncompressed records of a batch: every length fits, offsets increase by one, and no bytes are left
/// over. One malformed record would block every consumer at its offset forever.
pub fn check_records(
    header: &BatchHeader,
    mut records: &[u8],
    rules: RecordRules,
) -> Result<Checked, Malformed> {
    let mut tally = Tally::new(header, rules);
    while tally.wants_more() {
        let length = usize::try_from(varint32(&mut records)?);
        let length = length.map_err(|_| Malformed("a record's length is negative"))?;
        tally.take(split(&mut records, length)?)?;
    }
    match records {
        [] => Ok(tally.done()),
        _ => Err(Malformed("bytes follow the last record")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, HEADER_LEN, build_batch, parse_header};

    #[test]
    fn short_varints_are_read_as_any_other() {
        for [low, high] in (0..=u16::MAX).map(u16::to_le_bytes) {
            let bytes = [low, high, 1];
            for length in 0..=bytes.len() {
                let mut short = &bytes[..length];
                let mut any = &bytes[..length];
                assert_eq!(varint32(&mut short), long_varint32(&mut any));
                assert_eq!(short, any);
            }
        }
    }

    fn batch() -> (BatchHeader, Vec<u8>) {
        let batch = build_batch(
            BatchSpec::plain(70),
            &[(Some(b"key"), b"value"), (None, b"w")],
        );
        let header = parse_header(&batch).expect("a head");
        (header, batch[HEADER_LEN..].to_vec())
    }

    #[test]
    fn well_formed_records_pass_with_their_times() {
        let (header, mut records) = batch();
        let youngest = |header: &BatchHeader, records: &[u8]| {
            let checked = check_records(header, records, RecordRules::NONE).expect("well formed");
            assert_eq!(checked.outside, []);
            checked.youngest
        };
        assert_eq!(youngest(&header, &records), 70);
        // The first record's timestamp delta: -3, then 3.
        records[2] = 5;
        assert_eq!(youngest(&header, &records), 70);
        records[2] = 6;
        assert_eq!(youngest(&header, &records), 73);
        // A header in the last record: "h" without a value.
        let tail = records.len() - 1;
        records.splice(tail.., [2, 2, b'h', 1]);
        let second = records.len() - 11;
        records[second] += 6;
        assert_eq!(youngest(&header, &records), 73);
        // Without timestamps, or with all before 1970, the largest timestamp is -1 (`LogValidator.java`).
        let base_timestamp = -80;
        assert_eq!(
            youngest(
                &BatchHeader {
                    base_timestamp,
                    ..header
                },
                &records
            ),
            -1
        );
    }

    #[test]
    fn records_outside_the_bounds_are_named_up_to_a_thousand() {
        let (header, mut records) = batch();
        records[2] = 5;
        let outside = |oldest, youngest| {
            let rules = RecordRules {
                oldest,
                youngest,
                keyed: false,
            };
            check_records(&header, &records, rules)
                .expect("well formed")
                .outside
        };
        assert_eq!(outside(67, 70), []);
        assert_eq!(outside(68, 70), [(0, 67)]);
        assert_eq!(outside(67, 69), [(1, 70)]);
        assert_eq!(outside(100, 200), [(0, 67), (1, 70)]);
        // -1 means no timestamp. Any other negative value is a timestamp before 1970.
        let bare = BatchHeader {
            base_timestamp: 2,
            ..header
        };
        let rules = RecordRules {
            oldest: 3,
            keyed: false,
            youngest: 9,
        };
        assert_eq!(
            check_records(&bare, &records, rules).expect("fine").outside,
            [(1, 2)]
        );
        let many = build_batch(
            BatchSpec::plain(70),
            &vec![(None, &b"v"[..]); NAMED_MAX + 5],
        );
        let header = parse_header(&many).expect("a head");
        let all = check_records(&header, &many[HEADER_LEN..], rules).expect("well formed");
        assert_eq!(all.outside.len(), NAMED_MAX);
    }

    #[test]
    fn timestamps_may_lie_further_apart_than_32_bits() {
        // The base timestamp is 0, and the records have 0, `now` and 3.
        let now = 1_790_000_000_000;
        let mut records = BytesMut::new();
        for (index, time) in [0, now, 3].into_iter().enumerate() {
            let mut record = BytesMut::from(&[0][..]);
            put_varint(&mut record, time);
            put_varint(&mut record, index as i64);
            record.put_slice(&[1, 1, 0]);
            put_varint(&mut records, record.len() as i64);
            records.put_slice(&record);
        }
        let (header, _) = batch();
        let header = BatchHeader {
            base_timestamp: 0,
            record_count: 3,
            ..header
        };
        let checked = check_records(&header, &records, RecordRules::NONE).expect("well formed");
        assert_eq!(checked.youngest, now);
        let beyond = BatchHeader {
            base_timestamp: i64::MAX - 2,
            ..header
        };
        assert!(check_records(&beyond, &records, RecordRules::NONE).is_err());
    }

    #[test]
    fn any_length_or_offset_that_does_not_fit_is_seen() {
        let (header, records) = batch();
        let refused = |records: &[u8]| check_records(&header, records, RecordRules::NONE).is_err();
        for cut in 0..records.len() {
            assert!(refused(&records[..cut]), "cut at {cut}");
        }
        assert!(refused(&[&records[..], &[0]].concat()));
        // Corrupt lengths, offset deltas and the header count. Attributes, timestamps and contents may be anything.
        let second = 1 + records[0] as usize / 2;
        for at in [0, 3, 4, 8, 14, second, second + 3, second + 5] {
            for change in [1, 2, 3, 4, 0x80, 0xff] {
                let mut bad = records.clone();
                bad[at] ^= change;
                assert!(refused(&bad), "{change:#x} at {at}");
            }
        }
    }
}
