//! The keys of a compaction: for each the offset of its last record.
//!
//! A key is known by 96 bits of its SipHash under a secret of the pass, so nobody can make two keys meet, and by chance
//! two of ten million do in one pass of 10^15. Hash and offset make one number; the numbers are kept sorted, in
//! pieces that jobs share and never change. Kafka has a hash table of MD5 sums (`SkimpyOffsetMap.java`).

use std::sync::Arc;

use siphasher::sip128::SipHasher13;

/// Entries, rising, each hash once.
pub type Run = Arc<[u128]>;

/// Bytes of an entry.
pub const ENTRY_BYTES: u64 = 16;
/// The bits of an entry that hold its offset.
const OFFSET: u128 = u32::MAX as u128;

/// The last offsets of the keys of some adjacent records.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyMap {
    /// What keys are hashed under.
    pub secret: [u8; 16],
    /// The first offset that counts: what is below was compacted before.
    pub first: i64,
    /// The offset after the last one.
    pub end: i64,
    /// Each holds higher hashes than the one before; none is empty.
    pub leaves: Vec<Run>,
}

impl KeyMap {
    fn hash(&self, key: &[u8]) -> u128 {
        SipHasher13::new_with_key(&self.secret).hash(key).as_u128() & !OFFSET
    }

    /// The entry of a record; `None` if it is too far from the first for this pass.
    pub fn entry(&self, key: &[u8], offset: i64) -> Option<u128> {
        u32::try_from(offset - self.first)
            .ok()
            .map(|delta| self.hash(key) | u128::from(delta))
    }

    /// A later record has this key.
    pub fn is_replaced(&self, key: &[u8], offset: i64) -> bool {
        let hash = self.hash(key);
        let leaf = self
            .leaves
            .partition_point(|leaf| leaf[leaf.len() - 1] < hash);
        let entry = self
            .leaves
            .get(leaf)
            .and_then(|leaf| leaf.get(find(leaf, hash)));
        entry.is_some_and(|it| it & !OFFSET == hash && self.first + (it & OFFSET) as i64 > offset)
    }

    /// The entries that this leaf is for: from its own first, or from 0, up to those of the next.
    pub fn span(&self, leaf: usize) -> (u128, u128) {
        let start = |leaf: usize| self.leaves.get(leaf).map(|it| it[0] & !OFFSET);
        (
            start(leaf).filter(|_| leaf > 0).unwrap_or(0),
            start(leaf + 1).map_or(u128::MAX, |next| next - 1),
        )
    }
}

/// The place of the first entry that is not below `hash`. Hashes are spread evenly, so its distance from a known entry
/// tells nearly where it is: three guesses touch fewer lines of the cache than halving does, which a map of 100 MB has
/// none of.
fn find(leaf: &[u128], hash: u128) -> usize {
    let top = |entry: u128| (entry >> 66) as i64;
    let last = leaf.len() - 1;
    let apart = ((top(leaf[last]) - top(leaf[0])) / leaf.len() as i64).max(1);
    let guess = |at: usize| {
        (at as i64 + (top(hash) - top(leaf[at])) / apart).clamp(0, last as i64) as usize
    };
    let at = guess(guess(guess(0)));
    let (from, to) = (at.saturating_sub(16), (at + 16).min(last));
    match leaf[from] < hash && hash <= leaf[to] {
        true => from + leaf[from..to].partition_point(|it| *it < hash),
        false => leaf.partition_point(|it| *it < hash),
    }
}

/// Of these rising entries the last of each hash.
pub fn lasts(mut entries: Vec<u128>) -> Vec<u128> {
    entries.dedup_by(|later, kept| {
        let is_same = *later & !OFFSET == *kept & !OFFSET;
        *kept = if is_same { *later } else { *kept };
        is_same
    });
    entries
}

/// The entries of these runs within this span, in leaves of so many at most.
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

    proptest::proptest! {
        #[test]
        fn a_record_is_replaced_if_a_table_of_its_keys_says_so(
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
            for (key, offset) in records.into_iter().chain((0..3_100u16).map(|it| (it.to_be_bytes(), 0))) {
                assert_eq!(map.is_replaced(&key, offset), table.get(&key).is_some_and(|last| *last > offset));
            }
            assert_eq!(map.entry(b"far", 10 + (1 << 32)), None);
        }
    }
}
