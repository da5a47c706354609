//! Compares a range of offsets in the source and in its copy, by a hash of each record.
//!
//! Compaction removes other records on each side. There, the records that both have must be equal, and so must each
//! key's last value.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::Hasher;
use std::ops::{Range, RangeInclusive};

use seedlog_core::api::PartitionFetched;
use seedlog_core::planted::Knobs;
use siphasher::sip128::{Hasher128, SipHasher13};

use super::batches::{Batches, Codecs, Record, Unreadable};

/// A side reads no further batch of a response once it has this many records that are not compared yet.
const DIGESTS_MAX: usize = 100_000;

/// One of the two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Source,
    Target,
}

impl Side {
    pub const BOTH: [Side; 2] = [Side::Source, Side::Target];
}

impl fmt::Display for Side {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        to.write_str(["source", "target"][*self as usize])
    }
}

/// The first difference between the source and its copy, with its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The timestamps, keys, values or headers differ.
    Record(i64),
    /// Only this side has a record there.
    Only(Side, i64),
    /// Only on this side is that record the last value of its key.
    LastValue(Side, i64),
}

impl fmt::Display for Difference {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Difference::Record(offset) => write!(to, "the records at offset {offset} differ"),
            Difference::Only(side, offset) => {
                write!(to, "only the {side} has a record at offset {offset}")
            }
            Difference::LastValue(side, offset) => {
                write!(
                    to,
                    "offset {offset} is its key's last value only on the {side}"
                )
            }
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Digest {
    offset: i64,
    record: u128,
    key: Option<u128>,
    is_tombstone: bool,
}

impl Digest {
    fn of(record: &Record) -> Digest {
        let mut whole = SipHasher13::new();
        whole.write_i64(record.timestamp);
        whole.write(record.fields);
        Digest {
            offset: record.offset,
            record: whole.finish128().as_u128(),
            key: record.key.map(|it| SipHasher13::new().hash(it).as_u128()),
            is_tombstone: record.is_tombstone,
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Reader {
    position: i64,
    digests: VecDeque<Digest>,
    /// Whether the position has reached the last stable offset of the last response.
    is_at_end: bool,
}

/// The offset of each key's last value on each side. One pass over the logs covers only as many keys as fit in memory.
#[derive(Clone, Debug)]
struct Keys {
    last: BTreeMap<u128, [Option<i64>; 2]>,
    /// The hashes of this pass.
    hashes: RangeInclusive<u128>,
    most: usize,
}

impl Keys {
    fn record(&mut self, side: Side, digest: Digest) {
        let Some(key) = digest.key.filter(|it| self.hashes.contains(it)) else {
            return;
        };
        self.last.entry(key).or_default()[side as usize] =
            (!digest.is_tombstone).then_some(digest.offset);
        if self.last.len() > self.most
            && let Some((highest, _)) = self.last.pop_last()
        {
            self.hashes = *self.hashes.start()..=highest - 1;
        }
    }
}

/// See the [module](self). The caller fetches what [`Comparison::next_fetch`] names, with `read_committed`.
#[derive(Clone, Debug)]
pub struct Comparison {
    offsets: Range<i64>,
    compacts: bool,
    readers: [Reader; 2],
    keys: Option<Keys>,
    shared: u64,
    difference: Option<Difference>,
}

impl Comparison {
    /// Compares only records, and no last values.
    pub(super) fn of_records(offsets: Range<i64>, compacts: bool) -> Comparison {
        let reader = Reader {
            position: offsets.start,
            ..Reader::default()
        };
        Comparison {
            offsets,
            compacts,
            readers: [reader.clone(), reader],
            keys: None,
            shared: 0,
            difference: None,
        }
    }

    /// `offsets` must begin at the higher log start. Beyond `keys_max` keys, it reads a compacted topic several times.
    pub fn new(offsets: Range<i64>, compacts: bool, keys_max: usize) -> Comparison {
        let keys = Keys {
            last: BTreeMap::new(),
            hashes: 0..=u128::MAX,
            most: keys_max.max(1),
        };
        Comparison {
            keys: compacts.then_some(keys),
            ..Comparison::of_records(offsets, compacts)
        }
    }

    /// The offsets that it compares. Their start rises with a log start.
    pub fn offsets(&self) -> Range<i64> {
        self.offsets.clone()
    }

    /// The offset below which this pass has compared all records.
    pub fn position(&self) -> i64 {
        let [source, target] = &self.readers;
        source.position.min(target.position).min(self.offsets.end)
    }

    /// The number of records that this pass has found on both sides.
    pub fn shared(&self) -> u64 {
        self.shared
    }

    pub fn difference(&self) -> Option<Difference> {
        self.difference
    }

    /// Returns `None` once the result is known.
    pub fn next_fetch(&self) -> Option<(Side, i64)> {
        let is_open = |side: &Side| {
            let reader = &self.readers[*side as usize];
            let has_doubts = self.keys.as_ref().is_some_and(|it| !it.last.is_empty());
            reader.position < self.offsets.end || (has_doubts && !reader.is_at_end)
        };
        let open = Side::BOTH.into_iter().filter(is_open);
        let each = open.map(|it| (it, self.readers[it as usize].position));
        each.min_by_key(|it| it.1)
            .filter(|_| self.difference.is_none())
    }

    /// Whether the next fetch lies below this log start.
    pub fn is_below(&self, start: i64) -> bool {
        self.next_fetch().is_some_and(|(_, offset)| offset < start)
    }

    /// Leaves out the offsets below a log start that has risen.
    pub fn skip_to(&mut self, start: i64) {
        self.offsets.start = start.min(self.offsets.end);
        for reader in &mut self.readers {
            reader.position = reader.position.max(start);
            reader.digests.retain(|it| it.offset >= start);
        }
        // The skipped records may have replaced these values.
        self.keys.iter_mut().for_each(|it| it.last.clear());
        self.advance();
    }

    /// Takes the successful result of [`Comparison::next_fetch`]. Returns false if it has brought nothing new.
    pub fn take(&mut self, fetched: &PartitionFetched, codecs: Codecs) -> Result<bool, Unreadable> {
        let Some((side, position)) = self.next_fetch() else {
            return Ok(false);
        };
        let end = self.keys.as_ref().map_or(self.offsets.end, |_| i64::MAX);
        let reader = &mut self.readers[side as usize];
        let mut batches = Batches::new(fetched, position, codecs, &Knobs::default());
        while reader.position < end
            && (reader.digests.len() < DIGESTS_MAX || reader.position == position)
        {
            let (batch, from) = (batches.next()?, reader.position);
            let Some(batch) = batch else {
                reader.position = batches.position();
                break;
            };
            batch.each(from, |it| reader.digests.push_back(Digest::of(&it)))?;
            reader.position = batches.position();
        }
        reader.is_at_end = reader.position >= fetched.last_stable_offset;
        let has_advanced =
            reader.position > position || (reader.is_at_end && position >= self.offsets.end);
        self.advance();
        Ok(has_advanced)
    }

    fn advance(&mut self) {
        let position = self.position();
        while self.difference.is_none() {
            let fronts = self.readers.iter().filter_map(|it| it.digests.front());
            let Some(offset) = fronts.map(|it| it.offset).min().filter(|it| *it < position) else {
                break;
            };
            let take = |it: &mut Reader| it.digests.pop_front_if(|it| it.offset == offset);
            let digests = self.readers.each_mut().map(take);
            self.compare(offset, digests);
        }
        if position == self.offsets.end && self.difference.is_none() {
            self.compare_last_values();
        }
    }

    fn compare(&mut self, offset: i64, digests: [Option<Digest>; 2]) {
        match digests {
            [Some(source), Some(target)] if source.record == target.record => self.shared += 1,
            [Some(_), Some(_)] => self.difference = Some(Difference::Record(offset)),
            _ if self.compacts => {}
            [Some(_), None] => self.difference = Some(Difference::Only(Side::Source, offset)),
            [None, _] => self.difference = Some(Difference::Only(Side::Target, offset)),
        }
        for (side, digest) in Side::BOTH.into_iter().zip(digests) {
            if let (Some(keys), Some(digest)) = (&mut self.keys, digest) {
                keys.record(side, digest);
            }
        }
    }

    /// A record beyond the compared offsets may have let compaction remove a value, so both sides read on to their ends.
    fn compare_last_values(&mut self) {
        let Some(keys) = &mut self.keys else {
            return;
        };
        keys.last.retain(|_, [source, target]| source != target);
        let later = self.readers.iter_mut().flat_map(|it| it.digests.drain(..));
        later
            .filter_map(|it| it.key)
            .for_each(|it| _ = keys.last.remove(&it));
        if let Some(&[source, target]) = keys.last.values().next() {
            let side = if source > target {
                Side::Source
            } else {
                Side::Target
            };
            let is_final = self.readers.iter().all(|it| it.is_at_end);
            let offset = source.max(target).filter(|_| is_final);
            self.difference = offset.map(|it| Difference::LastValue(side, it));
        } else if let Some(next) = keys.hashes.end().checked_add(1) {
            keys.hashes = next..=u128::MAX;
            let keys = self.keys.take().filter(|_| !self.offsets.is_empty());
            *self = Comparison {
                keys,
                ..Comparison::of_records(self.offsets(), true)
            };
        }
    }
}
