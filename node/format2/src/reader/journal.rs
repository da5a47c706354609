//! Finds the live blocks of a format 2 journal.
//!
//! A journal is a ring of two header pages and then blocks, each padded to whole pages. Every block attests the newest
//! block that was durable when it was written. A bad block that is attested is damage, and any other bad block is a
//! torn write.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use bytes::{Buf, Bytes};
use rustix::fs::OFlags;
use seedlog_base::memory::check_fits;
use seedlog_disk::data_dir::Stamp;
use seedlog_disk::handle::open_to_read;

use super::error::JournalError;
use super::fields::checked;

const PAGE: usize = 4096;
/// The smallest ring that any build created.
const PAGES_MIN: u64 = 16;
const FILE_MAGIC: u64 = 0x5345_4544_4c4f_474a;
const BLOCK_MAGIC: u32 = 0x5ed1_0b10;
/// Bytes of a file header before its first checksum.
const PRELUDE_LEN: usize = 54;

/// The version of a journal. It also determines the layout of its frames and of its segments' batch indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The released version.
    Four,
    /// The last version before format 3.
    Eight,
}

impl Version {
    fn block_header_len(self) -> usize {
        match self {
            Version::Four => 64,
            Version::Eight => 72,
        }
    }
}

/// The contents of one journal.
#[derive(Debug)]
pub struct Journal {
    pub version: Version,
    /// Sequence and payload of each live block, oldest first.
    pub blocks: Vec<(u64, Bytes)>,
    /// Whether a block after the last live one is incomplete or damaged.
    is_torn: bool,
    /// Whether records may have been acknowledged without a sync, and no clean shutdown followed.
    unsynced_acks: bool,
}

struct FileHeader {
    version: Version,
    ring: u64,
    /// The minimum number of pages that the file must have.
    pages: u64,
}

#[derive(Clone, Debug)]
struct Block {
    /// Where it begins in the file.
    position: usize,
    /// Where the next block begins, unless the ring wraps.
    end: usize,
    seq: u64,
    /// `None` if its checksum is wrong.
    payload: Option<Bytes>,
    /// The checksum by which the next block refers to this one, as its `previous`.
    link: u32,
    previous: u32,
    attested: u64,
    /// The sequence of the oldest block that is still needed.
    tail: u64,
    unsynced_acks: bool,
}

/// Blocks by sequence. A block that an earlier recovery cut off shares its sequence with the one that replaced it.
type Blocks = BTreeMap<u64, Vec<Block>>;

impl Journal {
    /// Reads the ring of this shard.
    pub fn read(root: &Path, stamp: &Stamp, shard: u16) -> Result<Journal, JournalError> {
        let path = root.join(format!("journal/shard-{shard}.ring"));
        let read = open_to_read(&path, OFlags::NONBLOCK).and_then(|(mut file, size)| {
            check_fits(size as usize)?;
            let mut bytes = Vec::with_capacity(size as usize);
            file.read_to_end(&mut bytes).map(|_| Bytes::from(bytes))
        });
        let file = read?;
        let copies = [0, PAGE].map(|at| file_header(file.get(at..).unwrap_or(&[]), stamp, shard));
        let pages = copies.iter().flatten().map(|it| it.pages).max();
        let [first, second] = copies;
        let header = first.or_else(|why| second.map_err(|_| why))?;
        if !file.len().is_multiple_of(PAGE) || Some((file.len() / PAGE) as u64) < pages {
            return Err(JournalError::Truncated { bytes: file.len() });
        }
        let blocks = scan(&file, &header)?;
        let live = live_blocks(&blocks)?;
        let next = live.last().map_or(2 * PAGE, |it| it.end);
        let payload = |it: &&Block| Some((it.seq, it.payload.clone()?));
        Ok(Journal {
            version: header.version,
            blocks: live.iter().filter_map(payload).collect(),
            is_torn: blocks.keys().next_back() > live.last().map(|it| &it.seq)
                || [2 * PAGE, next]
                    .into_iter()
                    .any(|at| has_bad_header(&file, at, &header)),
            unsynced_acks: live.last().is_some_and(|it| it.unsynced_acks),
        })
    }

    /// Warnings about records that a crash may have lost.
    pub fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        let torn = "the last write is incomplete or damaged, and is ignored";
        let unsynced = "the broker did not stop cleanly; after a loss of power, a topic with flush.messages \
             above 1 may lack its last records";
        let all = [(self.is_torn, torn), (self.unsynced_acks, unsynced)];
        all.into_iter().filter(|it| it.0).map(|it| it.1.into())
    }
}

fn file_header(page: &[u8], stamp: &Stamp, shard: u16) -> Result<FileHeader, JournalError> {
    let mut fields = checked(page, PRELUDE_LEN).ok_or(JournalError::HeaderDamaged)?;
    if fields.get_u64() != FILE_MAGIC {
        return Err(JournalError::NotAJournal);
    }
    let (version, pages) = match fields.get_u32() {
        4 => (Version::Four, PAGES_MIN),
        8 => {
            let longer = checked(page, PRELUDE_LEN + 12).ok_or(JournalError::HeaderDamaged)?;
            (Version::Eight, (&longer[PRELUDE_LEN + 4..]).get_u64())
        }
        other => return Err(JournalError::UnknownVersion(other)),
    };
    let ring = fields.get_u64();
    let ids = [fields.get_u128(), fields.get_u128()].map(u128::to_be_bytes);
    if ids != [stamp.cluster.0, stamp.directory.0] {
        return Err(JournalError::OtherDirectory);
    }
    match fields.get_u16() {
        own if own == shard => Ok(FileHeader {
            version,
            ring,
            pages,
        }),
        other => Err(JournalError::OtherShard(other)),
    }
}

/// Whether the page at this position starts like a block of this ring, but fails its checksum.
fn has_bad_header(file: &[u8], position: usize, header: &FileHeader) -> bool {
    let Some(page) = file.get(position..position + PAGE) else {
        return false;
    };
    let mut fields = page;
    (fields.get_u32() == BLOCK_MAGIC || fields.get_u64() == header.ring)
        && checked(page, header.version.block_header_len() - 4).is_none()
}

/// Finds every block of this ring, live or not.
fn scan(file: &Bytes, header: &FileHeader) -> Result<Blocks, JournalError> {
    let header_len = header.version.block_header_len();
    let mut blocks = Blocks::new();
    for position in (2 * PAGE..file.len()).step_by(PAGE) {
        let stored = &file[position..position + header_len];
        let Some(mut fields) = checked(stored, header_len - 4) else {
            continue;
        };
        if fields.get_u32() != BLOCK_MAGIC || fields.get_u64() != header.ring {
            continue;
        }
        let (seq, len, crc) = (fields.get_u64(), fields.get_u32(), fields.get_u32());
        let from = position + header_len;
        // A ring durably grew before its new pages were used.
        if from + len as usize > file.len() {
            return Err(JournalError::BlockTruncated { seq });
        }
        let payload = file.slice(from..from + len as usize);
        let (previous, _incarnation) = (fields.get_u32(), fields.get_u64());
        blocks.entry(seq).or_default().push(Block {
            position,
            end: (from + payload.len()).next_multiple_of(PAGE),
            seq,
            payload: (crc32c::crc32c(&payload) == crc).then_some(payload),
            link: match header.version {
                Version::Four => crc32c::crc32c(stored),
                Version::Eight => (&stored[header_len - 4..]).get_u32(),
            },
            previous,
            attested: fields.get_u64(),
            tail: fields.get_u64(),
            unsynced_acks: fields.get_u8() == 1,
        });
    }
    Ok(blocks)
}

/// Finds the newest block whose chain back to its tail is intact, and returns that chain, oldest first.
fn live_blocks(blocks: &Blocks) -> Result<Vec<&Block>, JournalError> {
    let attested = blocks.values().flatten().map(|it| it.attested).max();
    let attested = attested.unwrap_or(0);
    // A block on a broken chain needs the same missing block, so no chain is walked twice.
    let (mut broken, mut missing) = (BTreeSet::new(), attested);
    for (_, twins) in blocks.range(attested.max(1)..).rev() {
        let mut twins = Vec::from_iter(twins);
        // Of two blocks with the same sequence, the later one attests more.
        twins.sort_by_key(|it| std::cmp::Reverse(it.attested));
        for newest in twins {
            if broken.contains(&newest.position) {
                continue;
            }
            let mut chain = Vec::new();
            match walk(blocks, newest, &mut chain) {
                Ok(()) => return Ok(chain.into_iter().rev().collect()),
                Err(seq) => missing = missing.min(seq),
            }
            broken.extend(chain.iter().map(|it| it.position));
        }
    }
    match attested {
        0 => Ok(Vec::new()),
        _ => Err(JournalError::BlockDamaged { seq: missing }),
    }
}

/// Follows the links from `newest` down to its tail. Fails with the sequence that is damaged or missing.
fn walk<'a>(blocks: &'a Blocks, newest: &'a Block, chain: &mut Vec<&'a Block>) -> Result<(), u64> {
    let mut block = Some(newest).filter(|it| it.payload.is_some());
    for seq in (newest.tail.clamp(1, newest.seq)..=newest.seq).rev() {
        let whole = block.ok_or(seq)?;
        chain.push(whole);
        let mut before = blocks.get(&(seq - 1)).into_iter().flatten();
        block = before.find(|it| it.link == whole.previous && it.payload.is_some());
    }
    Ok(())
}
