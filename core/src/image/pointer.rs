//! A partition's pointer into its archive: the only fact that makes an object in the remote store count.

use std::fmt;
use std::str::FromStr;

use crate::schema;

schema! {
    /// A range of an object in the remote store.
    #[non_exhaustive]
    #[derive(PartialOrd, Ord)]
    pub struct Part {
        /// The object's key.
        key: String;
        /// The first byte.
        position: u64;
        /// The number of bytes.
        len: u32;
        /// Their CRC-32C.
        checksum: u32;
    }
}

/// One history of a partition's archive. A new fork begins when the metadata has gone back. Newer forks sort last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Fork {
    /// The wall time of its beginning, in ms since 1970.
    pub time_ms: u64,
    /// A random number.
    pub draw: u32,
}

impl fmt::Display for Fork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:013}-{:08x}", self.time_ms, self.draw)
    }
}

impl Fork {
    pub(crate) fn parse(text: &str) -> Option<Fork> {
        let (time, draw) = text.split_once('-')?;
        Some(Fork {
            time_ms: time.parse().ok()?,
            draw: u32::from_str_radix(draw, 16).ok()?,
        })
    }
}

/// Which records of a partition are in the remote store, and the index that lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Pointer {
    /// The fork to which the leader uploads.
    pub fork: Fork,
    /// The number of indexes that this fork has committed. While it is 0, `index` belongs to another fork.
    pub number: u64,
    /// The log start offset that clients see.
    pub start: i64,
    /// The offset after the last uploaded record, or `start` if that is higher.
    pub end: i64,
    /// The leader epoch of the record before `end`; -1 if it is unknown.
    pub end_epoch: i32,
    /// The store may be ahead of the metadata, so the partition serves nobody until its leader has compared them.
    pub awaits_adoption: bool,
    /// The size of the listed records.
    pub bytes: u64,
    /// The wall time of the last upload, in ms since 1970.
    pub uploaded_ms: i64,
    /// The start that `index` has. It lists objects that are no longer needed if `start` is higher.
    pub(crate) listed_start: i64,
    /// The size of the oldest object, and the time from which it ages. They tell when retention must read the index.
    pub(crate) oldest_bytes: u64,
    pub(crate) oldest_ms: i64,
    /// No listed record has a larger timestamp. A search for a later time thus needs no store.
    pub(crate) max_timestamp: i64,
    /// In a restored topic, the number of the original's index that the partition has adopted. It is 0 in another
    /// topic, and once the partition borrows nothing any more.
    pub(crate) adopted_number: u64,
    /// The leader epoch of the last unclean election that the archive has reached, and the offset at which it began.
    /// A log forgets the epochs below its start. Both are 0 without such an election.
    pub(crate) unclean_epoch: i32,
    pub(crate) unclean_start: i64,
    /// The index; `None` until the leader has put the fork's first.
    pub index: Option<Part>,
}

impl Pointer {
    /// A pointer without records, at this offset.
    pub(crate) fn empty(fork: Fork, offset: i64) -> Pointer {
        Pointer {
            fork,
            start: offset,
            end: offset,
            end_epoch: -1,
            listed_start: offset,
            ..Pointer::default()
        }
    }

    /// Whether the archive holds no record at or after the start.
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Whether the index was written for this fork and this start. An empty archive gets one too, so that a restore
    /// finds its offsets, and a check can tell it from a lost one.
    pub(crate) fn has_current_index(&self) -> bool {
        self.number > 0 && self.listed_start >= self.start
    }

    /// This pointer, with a start of at least this offset.
    pub(crate) fn raised_to(mut self, start: i64) -> Pointer {
        self.start = self.start.max(start);
        if self.start > self.end {
            (self.end, self.end_epoch) = (self.start, -1);
        }
        self
    }

    /// Names what a commit builds on. Every commit changes it, except one that only raises the start.
    pub(crate) fn base(pointer: Option<&Pointer>) -> String {
        let base = |it: &Pointer| format!("{} {} {}", it.fork, it.number, it.awaits_adoption);
        pointer.map(base).unwrap_or_default()
    }

    /// Parses the text that `Display` writes.
    pub(crate) fn parse(text: &str) -> Option<Pointer> {
        fn next<T: FromStr>(words: &mut std::str::Split<char>) -> Option<T> {
            words.next()?.parse().ok()
        }
        let words = &mut text.split(' ');
        let mut pointer = Pointer {
            fork: Fork::parse(words.next()?)?,
            number: next(words)?,
            start: next(words)?,
            end: next(words)?,
            end_epoch: next(words)?,
            awaits_adoption: next(words)?,
            bytes: next(words)?,
            uploaded_ms: next(words)?,
            listed_start: next(words)?,
            oldest_bytes: next(words)?,
            oldest_ms: next(words)?,
            max_timestamp: next(words)?,
            adopted_number: next(words)?,
            unclean_epoch: next(words)?,
            unclean_start: next(words)?,
            index: None,
        };
        if let Some(key) = next(words) {
            pointer.index = Some(Part {
                key,
                position: 0,
                len: next(words)?,
                checksum: next(words)?,
            });
        }
        let is_valid = words.next().is_none()
            && (0..=pointer.end).contains(&pointer.start)
            && (pointer.is_empty() || pointer.index.is_some());
        is_valid.then_some(pointer)
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Pointer {
            fork,
            number,
            start,
            end,
            end_epoch,
            awaits_adoption,
            bytes,
            uploaded_ms,
            listed_start,
            oldest_bytes,
            oldest_ms,
            max_timestamp,
            adopted_number,
            unclean_epoch,
            unclean_start,
            index,
        } = self;
        write!(
            f,
            "{fork} {number} {start} {end} {end_epoch} {awaits_adoption} {bytes} "
        )?;
        write!(
            f,
            "{uploaded_ms} {listed_start} {oldest_bytes} {oldest_ms} {max_timestamp} {adopted_number}"
        )?;
        write!(f, " {unclean_epoch} {unclean_start}")?;
        index
            .iter()
            .try_for_each(|it| write!(f, " {} {} {}", it.key, it.len, it.checksum))
    }
}
