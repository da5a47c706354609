//! What clients know of a partition's offsets, in blocks: most questions are about offsets side by side.

use std::collections::BTreeMap;

const BLOCK: usize = 64;

/// What is known of one offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Known {
    /// The value that stands there, from acks and from reads.
    pub value: Option<u64>,
    /// The timestamp of its record, ms.
    pub time: Option<i64>,
    /// It was acknowledged.
    pub acked: bool,
    /// A consumer has seen it.
    pub seen: bool,
}

/// What is known of each offset.
#[derive(Clone, Debug, Default)]
pub struct Offsets(BTreeMap<i64, Box<[Known; BLOCK]>>);

/// The block an offset is in, and its place there.
fn place(offset: i64) -> (i64, usize) {
    let block = BLOCK as i64;
    (offset.div_euclid(block), offset.rem_euclid(block) as usize)
}

impl Offsets {
    /// What is known of this offset, to be changed.
    pub fn of(&mut self, offset: i64) -> &mut Known {
        let (block, at) = place(offset);
        let block = self.0.entry(block);
        &mut block.or_insert_with(|| Box::new([Known::default(); BLOCK]))[at]
    }

    /// What is known of this offset.
    pub fn get(&self, offset: i64) -> Known {
        let (block, at) = place(offset);
        self.0
            .get(&block)
            .map_or(Known::default(), |block| block[at])
    }

    /// All from this offset on; of some of them nothing is known.
    pub fn from(&self, start: i64) -> impl Iterator<Item = (i64, &Known)> {
        let blocks = self.0.range(place(start).0..);
        let all = blocks.flat_map(|(block, known)| (block * BLOCK as i64..).zip(known.iter()));
        all.skip_while(move |(offset, _)| *offset < start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_hold_what_a_map_holds() {
        let (mut offsets, mut plain) = (Offsets::default(), BTreeMap::new());
        for offset in [-3, 0, 1, 62, 63, 64, 65, 500, i64::MAX / 2] {
            offsets.of(offset).value = Some(offset as u64);
            plain.insert(offset, offset as u64);
        }
        let values = |offsets: &Offsets, start| -> Vec<(i64, u64)> {
            let all = offsets.from(start);
            all.filter_map(|(at, known)| Some((at, known.value?)))
                .collect()
        };
        for start in [-9, 0, 1, 63, 64, 499] {
            let wanted: Vec<_> = plain.range(start..).map(|(at, it)| (*at, *it)).collect();
            assert_eq!(values(&offsets, start), wanted, "from {start}");
        }
        assert_eq!(offsets.get(i64::MAX), Known::default());
        assert_eq!(offsets.get(0).value, plain.get(&0).copied());
    }
}
