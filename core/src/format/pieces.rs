//! A file that was read in pieces, so that each piece is freed as soon as nothing refers to it.

use std::ops::Range;

use bytes::Bytes;

use super::ring::PAGE;

/// The first bytes of a file. Every piece but the last is whole pages.
#[derive(Clone, Debug, Default)]
pub struct Pieces(Vec<(u64, Bytes)>);

impl From<Bytes> for Pieces {
    fn from(whole: Bytes) -> Pieces {
        Pieces(vec![(0, whole)])
    }
}

impl Pieces {
    /// Appends the next piece.
    pub fn push(&mut self, piece: Bytes) {
        self.0.push((self.size(), piece));
    }

    /// The total size.
    pub fn size(&self) -> u64 {
        self.0
            .last()
            .map_or(0, |(at, piece)| at + piece.len() as u64)
    }

    /// The bytes in this range, as far as they were read.
    pub fn slices(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = Bytes> + '_ {
        let first = self
            .0
            .partition_point(|(at, piece)| at + piece.len() as u64 <= start);
        let within = self.0[first..].iter().take_while(move |(at, _)| *at < end);
        within.map(move |(at, piece)| {
            piece.slice(start.saturating_sub(*at) as usize..piece.len().min((end - at) as usize))
        })
    }

    /// The page of this number, as far as it was read.
    pub fn page(&self, number: u64) -> Bytes {
        self.slices(number * PAGE..(number + 1) * PAGE)
            .next()
            .unwrap_or_default()
    }
}
