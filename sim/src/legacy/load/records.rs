//! What a record holds follows from the first bytes of its value, so that every byte of it can be checked
//! when it is read, and nothing has to be kept for that.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::batch::{ATTRIBUTE_LOG_APPEND_TIME, BatchHeader, HEAD_LEN, verify};
use seedlog_core::codec::Malformed;
use seedlog_core::work::plain;
use seedlog_net::records::{self, Borrowed};

use crate::legacy::check::part::Part;
use crate::wire::records::{Filled, headers_of, key_of, word};

pub use crate::wire::records::{PREFIX, record};

/// These bytes are the [`filling`] of this number.
fn fills(bytes: &[u8], number: u64) -> bool {
    let (words, rest) = bytes.as_chunks();
    let known = |(at, bytes): (usize, &[u8; 8])| *bytes == word(number, at);
    words.iter().enumerate().all(known) && *rest == word(number, words.len())[..rest.len()]
}

fn is_filled(bytes: Option<&[u8]>, filled: Filled) -> bool {
    match (bytes, filled) {
        (Some(bytes), Some((number, len))) => bytes.len() == len && fills(bytes, number),
        (bytes, filled) => bytes.is_none() && filled.is_none(),
    }
}

/// A record as it was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// Where it stands.
    pub offset: i64,
    /// The number of its value.
    pub value: u64,
    /// Its timestamp as the topic has it, ms.
    pub time: i64,
}

/// The number of a record, if every byte of it is as it was sent.
fn number_of(record: &Borrowed) -> Result<u64, Malformed> {
    let wrong = Malformed("a record is not what was sent");
    let value = record.value.ok_or(wrong)?;
    let (number, rest) = value.split_first_chunk().ok_or(wrong)?;
    let (time, rest) = rest.split_first_chunk().ok_or(wrong)?;
    let (size, fill) = rest.split_first_chunk().ok_or(wrong)?;
    let number = u64::from_be_bytes(*number);
    let headers = headers_of(number);
    let same = u32::from_be_bytes(*size) as usize == value.len()
        && i64::from_be_bytes(*time) == record.timestamp
        && fills(fill, number)
        && is_filled(record.key, key_of(number))
        && record.headers.len() == headers.len()
        && headers
            .zip(&record.headers)
            .all(|((known, filled), (name, value))| {
                *name == known.as_bytes() && is_filled(*value, filled)
            });
    same.then_some(number).ok_or(wrong)
}

/// The records in fetched bytes from `from` on, checked as a client would, and byte for byte; `head` is
/// told of each batch's head.
pub fn read_batches(
    pieces: &[Bytes],
    from: i64,
    head: &mut dyn FnMut(&BatchHeader),
) -> Result<Vec<Seen>, String> {
    let mut found = Vec::new();
    for batch in records::batches(whole(pieces)).map_err(|bad| bad.0.to_string())? {
        let checked = verify(&batch.1).map_err(|bad| format!("{bad:?}"))?;
        head(&checked);
        read_batch(&checked, &batch.1, &mut |seen| {
            if seen.offset >= from {
                found.push(seen);
            }
        })?;
    }
    Ok(found)
}

fn whole(pieces: &[Bytes]) -> Bytes {
    match pieces {
        [whole] => whole.clone(),
        pieces => Bytes::from(pieces.concat()),
    }
}

/// Every record of a batch whose CRC holds.
fn read_batch(head: &BatchHeader, batch: &Bytes, take: &mut dyn FnMut(Seen)) -> Result<(), String> {
    let plain = plain(head.attributes, &batch.slice(HEAD_LEN..), 1 << 20)
        .map_err(|_| "a batch cannot be decompressed")?;
    let by_broker = head.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
    let each = records::each(head, &plain, |record| {
        take(Seen {
            offset: record.offset,
            value: number_of(&record)?,
            time: match by_broker {
                true => head.max_timestamp,
                false => record.timestamp,
            },
        });
        Ok(())
    });
    each.map_err(|bad| bad.0.to_string())
}

/// What batches hold that were read before, by where they stand. Their CRC is computed at every reading, and
/// only under the same head and CRC are their records not taken apart again.
#[derive(Clone, Debug, Default)]
pub struct ReadBefore(BTreeMap<(Part, i64), (BatchHeader, Vec<Seen>)>);

impl ReadBefore {
    /// Add the records in fetched bytes of a partition to `found`, from `from` on, as [`read_batches`]
    /// finds them.
    pub fn read(
        &mut self,
        part: Part,
        (pieces, from): (&[Bytes], i64),
        found: &mut Vec<Seen>,
        head: &mut dyn FnMut(&BatchHeader),
    ) -> Result<(), String> {
        for batch in records::batches(whole(pieces)).map_err(|bad| bad.0.to_string())? {
            let checked = verify(&batch.1).map_err(|bad| format!("{bad:?}"))?;
            head(&checked);
            let known = self.0.entry((part, checked.base_offset));
            let (known, records) = known.or_insert_with(|| (checked, Vec::new()));
            if *known != checked || records.is_empty() {
                let mut all = Vec::new();
                read_batch(&checked, &batch.1, &mut |seen| all.push(seen))?;
                (*known, *records) = (checked, all);
            }
            let first = records.partition_point(|seen| seen.offset < from);
            found.extend_from_slice(&records[first..]);
        }
        Ok(())
    }
}

/// The offsets and numbers in fetched bytes from `from` on, checked in the same way.
pub fn values(pieces: &[Bytes], from: i64) -> Result<Vec<(i64, u64)>, String> {
    let seen = read_batches(pieces, from, &mut |_| {})?;
    Ok(numbers(&seen))
}

/// Offsets and numbers alone.
pub fn numbers(seen: &[Seen]) -> Vec<(i64, u64)> {
    seen.iter().map(|one| (one.offset, one.value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::batch::complete;
    use seedlog_net::records::Record;

    #[test]
    fn what_is_changed_in_a_record_is_seen() {
        for number in 0..40u64 {
            let sent: Vec<Record> = (0..2).map(|n| record(number + n, 7, 60)).collect();
            let batch = records::build(&sent, None);
            let seen = read_batches(std::slice::from_ref(&batch), 0, &mut |_| {});
            let seen = seen.expect("as it was sent");
            assert_eq!(numbers(&seen), [(0, number), (1, number + 1)]);
            let mut other = sent.clone();
            other[1].timestamp += 1;
            let mut key = sent.clone();
            key[0].key = Some(Bytes::from_static(b"another"));
            let mut header = sent.clone();
            header[1].headers.push(("h".to_string(), None));
            let mut before = ReadBefore::default();
            let mut again = |batch: Bytes| {
                let mut found = Vec::new();
                let read = before.read((0, 0), (&[batch], 1), &mut found, &mut |_| {});
                read.map(|()| numbers(&found))
            };
            for doctored in [other, key, header] {
                assert_eq!(again(batch.clone()), Ok(vec![(1, number + 1)]));
                let batch = records::build(&doctored, None);
                assert!(read_batches(std::slice::from_ref(&batch), 0, &mut |_| {}).is_err());
                assert!(again(batch).is_err());
            }
            // Any byte of a value, under a CRC that is right again.
            for value in sent.iter().filter_map(|record| record.value.as_ref()) {
                let mut places = batch.windows(value.len());
                let from = places
                    .position(|bytes| bytes == &value[..])
                    .expect("it is there");
                for at in from..from + value.len() {
                    let mut bytes = batch.to_vec();
                    bytes[at] ^= 1;
                    complete(&mut bytes);
                    let read = read_batches(&[bytes.into()], 0, &mut |_| {});
                    let wanted = [(0, number), (1, number + 1)];
                    assert!(!read.is_ok_and(|read| numbers(&read) == wanted), "{at}");
                }
            }
        }
    }
}
