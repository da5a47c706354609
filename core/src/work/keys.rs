//! The key map of a compaction pass: the offset of the last record of each key.
//!
//! A key is represented by 96 bits of its SipHash under a secret of the pass, so a producer cannot force a collision.
//! With ten million keys, a chance collision occurs in one pass of 10^15. Hash and offset form one number, and the
//! numbers are kept in sorted, immutable runs that jobs share. Kafka uses a hash table of MD5 sums
//! (`SkimpyOffsetMap.java`).

use std::sync::Arc;

use siphasher::sip128::SipHasher13;

/// Entries in ascending order, with at most one for each hash.
pub type Run = Arc<[u128]>;

/// The size of an entry, in bytes.
pub const ENTRY_BYTES: u64 = 16;
/// The bits of an entry that hold its offset.
const OFFSET: u128 = u32::MAX as u128;
/// The interpolation steps of a search. Each cuts the distance to about its square root: four take 2^17 to one or two.
const GUESSES: usize = 4;

/// The last offset of each key in a range of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyMap {
    /// The SipHash key.
    pub secret: [u8; 16],
    /// The first offset of the range. An earlier pass has compacted the records below it.
    pub first: i64,
    /// The exclusive end of the range.
    pub end: i64,
    /// The entries, split into non-empty runs in ascending order of hash.
    pub leaves: Vec<Run>,
}

impl KeyMap {
    fn hash(&self, key: &[u8]) -> u128 {
        SipHasher13::new_with_key(&self.secret).hash(key).as_u128() & !OFFSET
    }

    /// Returns the entry for a record, or `None` if its distance from `first` does not fit into 32 bits.
    pub fn entry(&self, key: &[u8], offset: i64) -> Option<u128> {
        u32::try_from(offset - self.first)
            .ok()
            .map(|delta| self.hash(key) | u128::from(delta))
    }

    /// Returns the last offset of each of these keys, or `None` for a key that the map lacks.
    ///
    /// A map of 100 MB fits in no CPU cache, and each step of a search depends on the previous read. So the searches
    /// advance in lockstep, and their memory reads overlap (group prefetching: Chen and others, ICDE 2004).
    pub fn last_offsets<'a>(
        &self,
        keys: impl Iterator<Item = Option<&'a [u8]>>,
    ) -> impl Iterator<Item = Option<i64>> + '_ {
        let begin = |key: Option<&[u8]>| Search::begin(&self.leaves, self.hash(key?));
        let mut searches = Vec::from_iter(keys.map(begin));
        for _ in 0..GUESSES {
            searches.iter_mut().flatten().for_each(Search::guess);
        }
        let offset = |search: Option<Search>| Some(self.first + (search?.end()? & OFFSET) as i64);
        searches.into_iter().map(offset)
    }

    /// Returns the inclusive range that a leaf covers: from its first hash (0 for the first leaf) up to the next leaf.
    pub fn span(&self, leaf: usize) -> (u128, u128) {
        let start = |leaf: usize| self.leaves.get(leaf).map(|it| it[0] & !OFFSET);
        (
            start(leaf).filter(|_| leaf > 0).unwrap_or(0),
            start(leaf + 1).map_or(u128::MAX, |next| next - 1),
        )
    }
}

/// An interpolation search for one hash. Hashes are uniform whatever the keys are, so the difference from a known entry
/// predicts the position closely.
struct Search<'a> {
    hash: u128,
    /// The first leaf whose last entry is not below the hash.
    leaf: &'a [u128],
    /// The mean difference between adjacent entries, in units of [`top`].
    apart: i64,
    at: usize,
}

/// Returns the highest 62 bits of an entry, so that no difference overflows.
fn top(entry: u128) -> i64 {
    (entry >> 66) as i64
}

impl Search<'_> {
    /// Starts a search. Returns `None` if all entries are below the hash.
    fn begin(leaves: &[Run], hash: u128) -> Option<Search<'_>> {
        let last = |leaf: &Run| leaf[leaf.len() - 1];
        let leaf = leaves.get(leaves.partition_point(|it| last(it) < hash))?;
        let apart = ((top(last(leaf)) - top(leaf[0])) / leaf.len() as i64).max(1);
        Some(Search {
            hash,
            leaf,
            apart,
            at: 0,
        })
    }

    fn guess(&mut self) {
        let away = (top(self.hash) - top(self.leaf[self.at])) / self.apart;
        self.at = (self.at as i64 + away).clamp(0, self.leaf.len() as i64 - 1) as usize;
    }

    /// Returns the entry with the hash, by a linear scan. The scan works from any position: guesses only shorten it.
    fn end(self) -> Option<u128> {
        let below = self.leaf[..self.at].iter().rposition(|it| *it < self.hash);
        let rest = &self.leaf[below.unwrap_or(0)..];
        let entry = rest.iter().copied().find(|it| *it >= self.hash)?;
        (entry & !OFFSET == self.hash).then_some(entry)
    }
}

/// Keeps only the last entry of each hash. The entries must be sorted.
pub fn lasts(mut entries: Vec<u128>) -> Vec<u128> {
    entries.dedup_by(|later, kept| {
        let is_same = *later & !OFFSET == *kept & !OFFSET;
        *kept = if is_same { *later } else { *kept };
        is_same
    });
    entries
}

/// Merges the entries of `runs` that lie in the inclusive range into leaves of at most `leaf_max` entries.
pub fn merge(runs: &[Run], (from, to): (u128, u128), leaf_max: usize) -> Vec<Run> {
    let within = runs
        .iter()
        .map(|run| &run[run.partition_point(|it| *it < from)..run.partition_point(|it| *it <= to)]);
    let mut all = Vec::from_iter(within).concat();
    // The stable sort finds the runs, and merges them.
    all.sort();
    let all = lasts(all);
    let size = all.len().div_ceil(all.len().div_ceil(leaf_max).max(1));
    all.chunks(size.max(1)).map(Run::from).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_search_ends_right_wherever_its_guesses_have_led() {
        // Offset 0 makes an entry equal to its hash.
        let leaf = [1 << 32, 3 << 32 | OFFSET, 4 << 32, 6 << 32 | 9];
        for (hash, at) in (0..7).flat_map(|hash| (0..4).map(move |at| (hash << 32, at))) {
            let leaves = [Run::from(leaf)];
            let search = Search::begin(&leaves, hash).expect("a leaf");
            let wanted = leaf.into_iter().find(|it| it & !OFFSET == hash);
            assert_eq!(Search { at, ..search }.end(), wanted, "{hash:x} from {at}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_key_has_the_last_offset_that_a_table_has_for_it(
            keys in proptest::collection::vec(0..3_000u16, 1..4_000), leaf_max in 1..2_000usize,
        ) {
            let mut map = KeyMap { secret: [7; 16], first: 10, end: 10, leaves: Vec::new() };
            let records = Vec::from_iter(keys.iter().map(|it| it.to_be_bytes()).zip(10..));
            for piece in records.chunks(900) {
                let mut run = Vec::from_iter(piece.iter().filter_map(|(key, offset)| map.entry(key, *offset)));
                run.sort();
                let run = Run::from(lasts(run));
                let merged = (0..map.leaves.len().max(1)).flat_map(|leaf| {
                    let runs = Vec::from_iter(map.leaves.get(leaf).into_iter().chain([&run]).cloned());
                    merge(&runs, map.span(leaf), leaf_max)
                });
                map.leaves = merged.collect();
            }
            let table = BTreeMap::from_iter(records.iter().copied());
            let asked = Vec::from_iter((0..3_100u16).flat_map(|it| [Some(it.to_be_bytes()), None]));
            let found = map.last_offsets(asked.iter().map(|it| Some(&it.as_ref()?[..])));
            let wanted = asked.iter().map(|it| table.get(it.as_ref()?).copied());
            assert_eq!(Vec::from_iter(found), Vec::from_iter(wanted));
            assert_eq!(map.entry(b"far", 10 + (1 << 32)), None);
        }
    }
}
