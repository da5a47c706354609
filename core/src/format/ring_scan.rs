//! Scans a journal file at a start: finds its live blocks, and tells a torn tail from damage.
//!
//! At most one block is in flight at a time, and the next block attests it. A bad block at or below the highest
//! attested sequence number is therefore damage. Only a bad block above it is torn, and is cut off.

use bytes::{Buf, Bytes};
use std::collections::{BTreeMap, BTreeSet};

use super::JournalFault;
use super::frame::Frame;
use super::pieces::Pieces;
use super::ring::{
    BLOCK_HEADER, BlockHeader, FILE_HEADER, FILE_MAGIC, FILE_PRELUDE, FIRST_PAGE, FORMAT_VERSION,
    Owner, PAGE, Proof, Ring,
};
use crate::codec::{Form, Malformed, Reader};
use crate::ids::Uuid;
use crate::planted::Knobs;

/// The result of [`scan_journal`], with the fault as text.
#[derive(Clone, Debug, PartialEq)]
pub enum Recovery {
    /// A usable journal.
    Journal(Box<Recovered>),
    /// The journal cannot be used, for this reason.
    Unusable(String),
}

/// The live contents of a journal.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The ring, ready for the next block.
    pub ring: Ring,
    /// Its live blocks in order.
    pub blocks: Vec<Payload>,
    /// The part of the checkpoint log that the blocks build on.
    pub proof: Proof,
    /// The number of blocks that were cut off as torn.
    pub torn: u64,
    /// The pages with the headers of those blocks, which must be erased before the logs are served. A later torn write
    /// could supply just the sectors that such a block lacks, and the next start would then find records that this one
    /// did not.
    pub torn_pages: Vec<u64>,
    /// See [`BlockHeader::unsynced_acks`].
    pub unsynced_acks: bool,
    /// The pages of the ring that may hold frames, whether their blocks are live or not.
    pub written_pages: Vec<u64>,
    /// The copies of the file header that are damaged or name too few pages, the worst first.
    pub stale_headers: Vec<u64>,
}

/// The payload of a live block. Its frames are decoded only when they are replayed, because all at once would double
/// the memory.
#[derive(Clone, Debug, PartialEq)]
pub struct Payload {
    seq: u64,
    slices: Vec<Bytes>,
}

impl Payload {
    /// Decodes the frames, each with the block's sequence number.
    ///
    /// # Errors
    /// The reason why a frame cannot be decoded.
    pub fn frames(self) -> Result<Vec<(u64, Frame)>, String> {
        let seq = self.seq;
        let mut frames = Vec::new();
        let bytes = match &self.slices[..] {
            [whole] => whole.clone(),
            slices => slices.concat().into(),
        };
        let mut reader = Reader::new(bytes, 0, Form::Stored);
        while reader.remaining() > 0 {
            let frame = Frame::read(&mut reader)
                .map_err(|Malformed(why)| format!("block {seq} holds a bad frame: {why}"))?;
            frames.push((seq, frame));
        }
        Ok(frames)
    }
}

impl Recovered {
    /// For tests and fuzzers: the frames of all blocks that decode completely.
    pub fn frames(&self) -> Vec<(u64, Frame)> {
        self.blocks
            .iter()
            .cloned()
            .flat_map(Payload::frames)
            .flatten()
            .collect()
    }
}

impl PartialEq for Recovered {
    fn eq(&self, other: &Recovered) -> bool {
        self.blocks == other.blocks && self.torn == other.torn
    }
}

impl From<Result<Recovered, JournalFault>> for Recovery {
    fn from(scanned: Result<Recovered, JournalFault>) -> Recovery {
        match scanned {
            Ok(recovered) => Recovery::Journal(Box::new(recovered)),
            Err(fault) => Recovery::Unusable(fault.to_string()),
        }
    }
}

/// One copy of the file header.
#[derive(Clone, Copy)]
struct FileHeader {
    ring: u64,
    pages: u64,
}

fn read_header(page: &[u8], owner: Owner, knobs: &Knobs) -> Result<FileHeader, JournalFault> {
    let is_intact = |len: usize| {
        let (fields, crc) = page.split_at_checked(len).unwrap_or_default();
        crc.starts_with(&crc32c::crc32c(fields).to_be_bytes())
    };
    if !is_intact(FILE_PRELUDE) {
        return Err(JournalFault::HeaderDamaged);
    }
    let mut bytes = page;
    if bytes.get_u64() != FILE_MAGIC {
        return Err(JournalFault::NotAJournal);
    }
    let found = bytes.get_u32();
    let supported = FORMAT_VERSION;
    if found != supported && !planted!(knobs, IgnoreFormatVersion) {
        return Err(JournalFault::UnknownVersion { found, supported });
    }
    let ring = bytes.get_u64();
    let mut id = [0; 16];
    bytes.copy_to_slice(&mut id);
    if Uuid(id) != owner.cluster {
        return Err(JournalFault::OtherCluster(Uuid(id)));
    }
    bytes.copy_to_slice(&mut id);
    if Uuid(id) != owner.directory {
        return Err(JournalFault::OtherDirectory(Uuid(id)));
    }
    let shard = bytes.get_u16();
    if shard != owner.shard {
        return Err(JournalFault::OtherShard(shard));
    }
    if !is_intact(FILE_HEADER) {
        return Err(JournalFault::HeaderDamaged);
    }
    let pages = (&page[FILE_PRELUDE + 4..]).get_u64();
    Ok(FileHeader { ring, pages })
}

/// Whether an intact copy of the file header names another format or owner.
pub(crate) fn is_foreign(file: &Pieces, owner: Owner) -> bool {
    let header = |page| read_header(&file.page(page), owner, &Knobs::default());
    (0..FIRST_PAGE).any(|page| header(page).is_err_and(|it| it != JournalFault::HeaderDamaged))
}

/// Finds the live blocks in the contents of a journal file.
///
/// # Errors
/// The first fault that makes the journal unusable.
pub fn scan_journal(file: &Pieces, owner: Owner, knobs: &Knobs) -> Result<Recovered, JournalFault> {
    let copies = [0, 1].map(|page| read_header(&file.page(page), owner, knobs));
    let ring = match copies {
        [Ok(header), _] | [_, Ok(header)] => header.ring,
        [Err(fault), _] => return Err(fault),
    };
    let pages_in = |copy: &u64| copies[*copy as usize].map_or(0, |header| header.pages);
    let capacity = file.size() / PAGE;
    let pages = pages_in(&0).max(pages_in(&1));
    if capacity < pages.max(FIRST_PAGE + 1) && !planted!(knobs, AcceptShortJournalFile) {
        return Err(JournalFault::Shortened {
            bytes: file.size(),
            pages,
            page_bytes: PAGE,
        });
    }
    let chain = chain(file, &scan(file, ring, capacity), knobs)?;
    let mut stale_headers = vec![0, 1];
    stale_headers.retain(|copy| pages_in(copy) < capacity);
    stale_headers.sort_by_key(pages_in);
    assemble(
        file,
        Ring::fresh(ring, capacity),
        chain,
        stale_headers,
        knobs,
    )
}

/// Block headers and their pages by sequence number. Two may share one: a block that an earlier recovery cut off, and
/// its replacement.
type Blocks = BTreeMap<u64, Vec<(BlockHeader, u64)>>;

/// Finds every block header of this ring.
fn scan(file: &Pieces, ring: u64, capacity: u64) -> Blocks {
    let mut blocks = Blocks::new();
    for page in FIRST_PAGE..capacity {
        if let Some(header) = BlockHeader::decode(&file.page(page))
            && header.ring == ring
            && page + header.pages() <= capacity
        {
            blocks.entry(header.seq).or_default().push((header, page));
        }
    }
    blocks
}

fn payload<'a>(
    file: &'a Pieces,
    header: &BlockHeader,
    page: u64,
) -> impl Iterator<Item = Bytes> + use<'a> {
    let at = page * PAGE + BLOCK_HEADER as u64;
    file.slices(at..at + u64::from(header.payload))
}

/// Whether a page has only zeroes, apart from a block header.
fn is_blank(page: &[u8]) -> bool {
    let from = BlockHeader::decode(page).map_or(0, |_| BLOCK_HEADER);
    [0; PAGE as usize].starts_with(&page[from..])
}

fn is_whole(file: &Pieces, header: &BlockHeader, page: u64) -> bool {
    payload(file, header, page).fold(0, |crc, slice| crc32c::crc32c_append(crc, &slice))
        == header.payload_crc
}

struct Chain {
    live: Vec<(BlockHeader, u64)>,
    torn: u64,
    torn_pages: Vec<u64>,
    attested: u64,
}

/// No journal comes near this sequence number. A larger one is forged, and could overflow.
const SEQ_MAX: u64 = u64::MAX / 2;
/// Stale headers may claim pages of newer blocks, but hardly ever twice. A total payload above this multiple of the
/// file size is forged, and would take too long to check.
const OVERLAP_MAX: u64 = 16;

/// Finds the newest block whose whole run, from the tail that it names up to itself, is intact and linked.
///
/// A block without such a run was never promised if it is above the highest attested sequence number: it is torn, or an
/// earlier recovery cut it off. At or below that number it is damage.
fn chain(file: &Pieces, blocks: &Blocks, knobs: &Knobs) -> Result<Chain, JournalFault> {
    let headers = || blocks.values().flatten().map(|(header, _)| header);
    let attested = headers().map(|header| header.attested).max().unwrap_or(0);
    let last = blocks.keys().next_back().copied().unwrap_or(0);
    if last.max(attested) > SEQ_MAX {
        return Err(JournalFault::ImpossibleSequence(last.max(attested)));
    }
    let payload: u64 = headers().map(|header| u64::from(header.payload)).sum();
    if payload > file.size() * OVERLAP_MAX {
        return Err(JournalFault::OverlappingBlocks);
    }
    let runs = Runs::new(file, blocks);
    let damaged = |seq| JournalFault::BlockDamaged { seq, attested };
    // This visits only existing blocks, because the gaps between their numbers may be huge.
    for (&seq, here) in blocks.range(1..).rev() {
        if seq < attested && !planted!(knobs, DamageTakenForTornTail) {
            return Err(damaged(attested));
        }
        let whole = (0..here.len()).filter(|index| runs.gap(seq, *index).is_none());
        let whole = whole.filter(|index| runs.counts(seq, *index));
        // If two blocks fit, neither was attested. The later one attests more.
        if let Some(newest) = whole.max_by_key(|index| here[*index].0.attested) {
            let mut live = runs.live(seq, newest);
            if planted!(knobs, TrustStaleClosingBlock) {
                live.truncate(
                    live.iter()
                        .rposition(|it| it.0.payload == 0)
                        .map_or(usize::MAX, |at| at + 1),
                );
            }
            let torn = last.saturating_sub(seq);
            return Ok(Chain {
                torn_pages: headers_after(blocks, seq, &live),
                live,
                torn,
                attested,
            });
        }
        if seq == attested && !planted!(knobs, DamageTakenForTornTail) {
            let gap = (0..here.len()).filter_map(|index| runs.gap(seq, index));
            return Err(damaged(gap.min().unwrap_or(seq)));
        }
    }
    if attested > 0 && !planted!(knobs, DamageTakenForTornTail) {
        return Err(damaged(attested));
    }
    Ok(Chain {
        live: Vec::new(),
        torn: blocks.len() as u64,
        torn_pages: headers_after(blocks, 0, &[]),
        attested,
    })
}

/// The pages at which blocks after `seq` begin. What looks like a header inside a live block is payload.
fn headers_after(blocks: &Blocks, seq: u64, live: &[(BlockHeader, u64)]) -> Vec<u64> {
    let later = blocks.range(seq + 1..).flat_map(|(_, here)| here);
    let mut pages = BTreeSet::from_iter(later.map(|(_, page)| *page));
    for page in live.iter().flat_map(|(block, at)| *at..at + block.pages()) {
        pages.remove(&page);
    }
    Vec::from_iter(pages)
}

/// How far back each block links to intact blocks. This is computed once in ascending order, so a long run that is
/// broken at its start is not walked again from each of its blocks.
struct Runs<'a> {
    blocks: &'a Blocks,
    /// For a sequence number and a [`BlockHeader::link`], the index of the block that counts.
    links: BTreeMap<(u64, u32), usize>,
    /// The lowest sequence number of the unbroken run that ends in each block. `None` if the block itself is damaged.
    floors: BTreeMap<(u64, usize), Option<u64>>,
}

impl<'a> Runs<'a> {
    fn new(file: &Pieces, blocks: &'a Blocks) -> Runs<'a> {
        let mut runs = Runs {
            blocks,
            links: BTreeMap::new(),
            floors: BTreeMap::new(),
        };
        for (&seq, here) in blocks {
            for (index, (header, page)) in here.iter().enumerate() {
                let before = runs.before(seq, header);
                let below = before.and_then(|key| runs.floors.get(&key).copied().flatten());
                let whole = is_whole(file, header, *page);
                let floor = whole.then_some(below.unwrap_or(seq));
                runs.floors.insert((seq, index), floor);
                // Of two identical headers, as after a misdirected write, an intact block counts, and preferably the
                // one that begins where its predecessor ends.
                let stands = |index: usize| match (runs.floors.get(&(seq, index)), here.get(index))
                {
                    (Some(Some(_)), Some((_, page))) => 1 + u8::from(runs.follows(before, *page)),
                    _ => 0,
                };
                let link = (seq, header.link());
                let twin = runs.links.get(&link).copied();
                if twin.is_none_or(|twin| stands(index) > stands(twin)) {
                    runs.links.insert(link, index);
                }
            }
        }
        runs
    }

    /// Whether a block at this page begins where its predecessor ends, or at the ring's start.
    fn follows(&self, before: Option<(u64, usize)>, page: u64) -> bool {
        let before = before.and_then(|(seq, index)| self.blocks.get(&seq)?.get(index));
        before.is_some_and(|(header, at)| page == at + header.pages() || page == FIRST_PAGE)
    }

    /// Whether this is the block that counts among those with identical headers.
    fn counts(&self, seq: u64, index: usize) -> bool {
        let header = self.blocks.get(&seq).and_then(|here| here.get(index));
        let link = header.map(|(header, _)| (seq, header.link()));
        link.and_then(|link| self.links.get(&link)) == Some(&index)
    }

    /// The block that this one names as its predecessor.
    fn before(&self, seq: u64, header: &BlockHeader) -> Option<(u64, usize)> {
        let before = seq.checked_sub(1)?;
        let index = self.links.get(&(before, header.previous))?;
        Some((before, *index))
    }

    /// The newest sequence that is missing or damaged between this block and the tail that it names.
    fn gap(&self, seq: u64, index: usize) -> Option<u64> {
        let tail = self.blocks.get(&seq)?.get(index)?.0.tail;
        match self.floors.get(&(seq, index)).copied().flatten() {
            None => Some(seq),
            Some(floor) => (floor > tail).then(|| floor - 1),
        }
    }

    /// The blocks from the tail that this one names up to itself.
    fn live(&self, seq: u64, index: usize) -> Vec<(BlockHeader, u64)> {
        let mut live = Vec::new();
        let mut at = Some((seq, index));
        let mut tail = None;
        while let Some((seq, index)) = at {
            let Some(block) = self.blocks.get(&seq).and_then(|here| here.get(index)) else {
                break;
            };
            live.push(*block);
            let tail = *tail.get_or_insert(block.0.tail);
            at = self.before(seq, &block.0).filter(|_| seq > tail);
        }
        live.reverse();
        live
    }
}

/// Whether the blocks follow each other in the file, and wrap to its start at most once.
fn are_in_a_ring(live: &[(BlockHeader, u64)]) -> bool {
    let end = |(header, page): &(BlockHeader, u64)| page + header.pages();
    let back = live.windows(2).filter(|pair| pair[1].1 < end(&pair[0]));
    match (live.first(), live.last()) {
        (Some(first), Some(last)) => match back.count() {
            0 => true,
            1 => end(last) <= first.1,
            _ => false,
        },
        _ => true,
    }
}

fn assemble(
    file: &Pieces,
    mut out: Ring,
    chain: Chain,
    stale_headers: Vec<u64>,
    knobs: &Knobs,
) -> Result<Recovered, JournalFault> {
    let mut blocks = Vec::new();
    if !are_in_a_ring(&chain.live) {
        return Err(JournalFault::OverlappingBlocks);
    }
    for (header, page) in &chain.live {
        blocks.push(Payload {
            seq: header.seq,
            slices: payload(file, header, *page).collect(),
        });
        let written_ms = header.written_ms;
        let written_ms = planted!(knobs, RecoveredBlocksLoseTime => 0, else written_ms);
        out.hold(header, *page, written_ms);
    }
    out.synced(chain.attested);
    let last = chain.live.last().map(|(block, _)| block);
    let is_written = |page: &u64| !is_blank(&file.page(*page));
    Ok(Recovered {
        written_pages: (FIRST_PAGE..out.capacity()).filter(is_written).collect(),
        ring: out,
        blocks,
        torn: chain.torn,
        torn_pages: chain.torn_pages,
        proof: last.map(|block| block.proof).unwrap_or_default(),
        unsynced_acks: last.is_some_and(|block| block.unsynced_acks),
        stale_headers,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::frame::JournalRecord;
    use crate::format::ring::{BlockSpec, file_header};
    use crate::ids::PartitionId;
    use crate::planted::Bug;

    fn recover(file: &Pieces, owner: Owner, knobs: Knobs) -> Recovery {
        scan_journal(file, owner, &knobs).into()
    }

    const OWNER: Owner = Owner {
        cluster: Uuid([1; 16]),
        directory: Uuid([2; 16]),
        shard: 0,
    };

    fn frame(offset: i64) -> Frame {
        Frame {
            partition: PartitionId {
                topic: Uuid([7; 16]),
                index: 3,
            },
            generation: 0,
            fact: JournalRecord::LogStart(offset),
        }
    }

    fn spec(incarnation: u64) -> BlockSpec {
        BlockSpec {
            tail: 1,
            incarnation,
            ..BlockSpec::default()
        }
    }

    /// A file with `blocks` blocks of one frame each, every one but the last attested.
    fn journal(blocks: i64) -> (Vec<u8>, Ring) {
        let mut file = vec![0; 64 * PAGE as usize];
        let header = file_header(9, 64, &OWNER);
        file[..PAGE as usize].copy_from_slice(&header);
        file[PAGE as usize..2 * PAGE as usize].copy_from_slice(&header);
        let mut ring = Ring::fresh(9, 64);
        for offset in 0..blocks {
            let page = ring.find_space(1).expect("room");
            let (seq, pieces) = ring.next_block(page, vec![frame(offset).encode()], spec(5));
            ring.synced(seq);
            let at = (page * PAGE) as usize;
            let bytes = pieces.concat();
            file[at..at + bytes.len()].copy_from_slice(&bytes);
        }
        (file, ring)
    }

    fn read(file: &[u8]) -> Recovery {
        let mut pieces = Pieces::default();
        file.chunks(PAGE as usize)
            .for_each(|page| pieces.push(Bytes::copy_from_slice(page)));
        recover(&pieces, OWNER, Knobs::default())
    }

    #[test]
    fn a_whole_journal_comes_back() {
        let (file, ring) = journal(5);
        let Recovery::Journal(found) = read(&file) else {
            panic!("journal")
        };
        let offsets: Vec<_> = found
            .frames()
            .iter()
            .map(|(seq, f)| (*seq, f.clone()))
            .collect();
        assert_eq!(
            offsets,
            (0..5).map(|o| (o as u64 + 1, frame(o))).collect::<Vec<_>>()
        );
        assert_eq!(
            (found.ring.next_page(), found.ring.next_seq(), found.torn),
            (ring.next_page(), 6, 0)
        );
    }

    #[test]
    fn only_the_last_block_may_be_torn() {
        let (file, _) = journal(5);
        for block in 0..5u64 {
            let mut bad = file.clone();
            bad[((FIRST_PAGE + block) * PAGE) as usize + BLOCK_HEADER + 3] ^= 1;
            match (block, read(&bad)) {
                (4, Recovery::Journal(found)) => {
                    assert_eq!((found.frames().len(), found.torn), (4, 1))
                }
                (0..=3, Recovery::Unusable(_)) => {}
                (_, found) => panic!("block {block}: {found:?}"),
            }
        }
    }

    #[test]
    fn a_file_that_was_cut_short_is_refused_wherever_it_was_cut() {
        let (file, _) = journal(5);
        for len in (1..file.len())
            .step_by(511)
            .chain([PAGE as usize, 2 * PAGE as usize])
        {
            match read(&file[..len]) {
                Recovery::Unusable(reason) => assert!(
                    reason.contains("its end is missing") || len < FILE_HEADER + 4,
                    "{len}: {reason}"
                ),
                found => panic!("{len}: {found:?}"),
            }
        }
        let knobs = Knobs::with(Bug::AcceptShortJournalFile);
        let cut = Bytes::copy_from_slice(&file[..4 * PAGE as usize]);
        match recover(&cut.into(), OWNER, knobs) {
            Recovery::Journal(found) => assert_eq!(found.frames().len(), 2, "the planted bug"),
            found => panic!("{found:?}"),
        }
    }

    #[test]
    fn copies_of_the_header_that_say_too_little_are_named_and_the_worst_is_first() {
        let (file, _) = journal(2);
        let smaller = file_header(9, 32, &OWNER);
        let with = |copies: [Option<&[u8]>; 2]| {
            let mut file = file.clone();
            for (page, copy) in copies.iter().enumerate() {
                if let Some(bytes) = copy {
                    file[page * PAGE as usize..][..bytes.len()].copy_from_slice(bytes);
                }
            }
            match read(&file) {
                Recovery::Journal(found) => {
                    assert_eq!((found.frames().len(), found.ring.capacity()), (2, 64));
                    found.stale_headers
                }
                found => panic!("{found:?}"),
            }
        };
        let bad: &[u8] = &[0xff; 8];
        assert_eq!(with([None, None]), []);
        assert_eq!(with([Some(bad), None]), [0]);
        assert_eq!(with([None, Some(&smaller)]), [1]);
        assert_eq!(with([Some(&smaller), Some(&smaller)]), [0, 1]);
        assert_eq!(with([Some(&smaller), Some(bad)]), [1, 0]);
    }

    #[test]
    fn the_planted_bug_cuts_durable_blocks() {
        let (mut file, _) = journal(5);
        file[((FIRST_PAGE + 2) * PAGE) as usize + BLOCK_HEADER + 3] ^= 1;
        let knobs = Knobs::with(Bug::DamageTakenForTornTail);
        let Recovery::Journal(found) = recover(&Bytes::from(file).into(), OWNER, knobs) else {
            panic!()
        };
        assert_eq!(found.frames().len(), 2);
    }

    #[test]
    fn a_block_that_was_cut_off_does_not_come_back() {
        let (file, _) = journal(5);
        // Block 4 is lost, so 5 is cut; the next start writes another block 4 that looks the same.
        let mut cut = file.clone();
        let at = ((FIRST_PAGE + 3) * PAGE) as usize;
        cut[at..at + PAGE as usize].fill(0);
        let last = ((FIRST_PAGE + 4) * PAGE) as usize;
        let mut header = BlockHeader::decode(&cut[last..]).expect("block 5");
        header.attested = 3;
        cut[last..last + BLOCK_HEADER].copy_from_slice(&header.encode());
        let Recovery::Journal(mut found) = read(&cut) else {
            panic!("journal")
        };
        assert_eq!((found.frames().len(), found.torn), (3, 2));
        assert_eq!(found.torn_pages.last(), Some(&(FIRST_PAGE + 4)));
        let (_, pieces) = found
            .ring
            .next_block(FIRST_PAGE + 3, vec![frame(3).encode()], spec(6));
        cut[at..at + PAGE as usize].copy_from_slice(&pieces.concat());
        let Recovery::Journal(found) = read(&cut) else {
            panic!("journal")
        };
        assert_eq!((found.frames().len(), found.torn), (4, 1));
    }

    /// Changes the header of this block, and updates its checksum.
    fn reword(file: &mut [u8], block: u64, change: impl FnOnce(&mut BlockHeader)) {
        let at = ((FIRST_PAGE + block) * PAGE) as usize;
        let mut header = BlockHeader::decode(&file[at..]).expect("a block");
        change(&mut header);
        file[at..at + BLOCK_HEADER].copy_from_slice(&header.encode());
    }

    #[test]
    fn a_forged_sequence_is_neither_counted_down_from_nor_gone_on_from() {
        let (good, _) = journal(5);
        // A block that is not linked to its predecessor is torn, however large the gap in sequence numbers.
        let mut file = good.clone();
        reword(&mut file, 4, |header| header.seq = SEQ_MAX);
        let Recovery::Journal(found) = read(&file) else {
            panic!("journal")
        };
        assert_eq!((found.frames().len(), found.torn), (4, SEQ_MAX - 4));
        for forge in [
            |header: &mut BlockHeader| header.seq = u64::MAX,
            |header: &mut BlockHeader| header.attested = u64::MAX,
            |header: &mut BlockHeader| (header.seq, header.tail) = (u64::MAX, u64::MAX),
            |header: &mut BlockHeader| header.attested = SEQ_MAX,
            |header: &mut BlockHeader| header.attested = 9,
        ] {
            let mut file = good.clone();
            reword(&mut file, 4, forge);
            assert!(matches!(read(&file), Recovery::Unusable(_)));
        }
        let mut only = good.clone();
        reword(&mut only, 0, |header| {
            (header.seq, header.tail) = (SEQ_MAX, SEQ_MAX)
        });
        for block in 1..5 {
            let at = ((FIRST_PAGE + block) * PAGE) as usize;
            only[at..at + PAGE as usize].fill(0);
        }
        let Recovery::Journal(found) = read(&only) else {
            panic!("journal")
        };
        assert_eq!(found.ring.next_seq(), SEQ_MAX + 1);
    }

    #[test]
    fn a_damaged_twin_of_a_block_does_not_stand_in_for_it() {
        let (mut file, _) = journal(5);
        // Block 3 has a duplicate at another page, and one of the two is damaged.
        let at = ((FIRST_PAGE + 2) * PAGE) as usize;
        let twin = (40 * PAGE) as usize;
        file.copy_within(at..at + PAGE as usize, twin);
        for damaged in [at, twin] {
            let mut file = file.clone();
            file[damaged + BLOCK_HEADER + 3] ^= 1;
            match (damaged == twin, read(&file)) {
                (true, Recovery::Journal(found)) => assert_eq!(found.frames().len(), 5),
                // The block is intact, but the ring would not have placed it there.
                (false, Recovery::Unusable(reason)) => {
                    assert!(reason.contains("its blocks overlap"))
                }
                (_, found) => panic!("{found:?}"),
            }
        }
    }

    #[test]
    fn a_link_tells_every_header_from_another() {
        let (file, _) = journal(1);
        let header = BlockHeader::decode(&file[(FIRST_PAGE * PAGE) as usize..]).expect("a block");
        let links = (0..100_000).map(|payload_crc| {
            BlockHeader {
                payload_crc,
                ..header
            }
            .link()
        });
        assert_eq!(
            links.collect::<std::collections::BTreeSet<_>>().len(),
            100_000
        );
    }

    #[test]
    fn a_whole_twin_of_a_block_does_not_move_the_ring() {
        let (mut file, mut ring) = journal(0);
        let mut put = |file: &mut [u8], page: u64| {
            let (seq, pieces) = ring.next_block(page, vec![frame(1).encode()], spec(5));
            ring.synced(seq);
            let bytes = pieces.concat();
            let at = (page * PAGE) as usize;
            file[at..at + bytes.len()].copy_from_slice(&bytes);
        };
        (20..25).for_each(|page| put(&mut file, page));
        let mut last = file.clone();
        put(&mut last, 25);
        for (block, twin) in (20..25).flat_map(|block| [(block, 5), (block, 40)]) {
            let at = (block * PAGE) as usize..((block + 1) * PAGE) as usize;
            for (file, head) in [(&file, 25), (&last, 26)] {
                let mut file = file.clone();
                file.copy_within(at.clone(), (twin * PAGE) as usize);
                let Recovery::Journal(found) = read(&file) else {
                    panic!("{block} at {twin}");
                };
                assert_eq!(found.ring.next_page(), head, "{block} at {twin}");
                assert_eq!(found.frames().len() as u64, head - 20, "{block} at {twin}");
            }
        }
    }

    #[test]
    fn blocks_that_lie_over_each_other_are_refused() {
        let (_, mut ring) = journal(0);
        let (mut file, _) = journal(0);
        // The third block lies before the first in the file, and the fourth before the third.
        for page in [20, 21, 10, 5] {
            let (seq, pieces) = ring.next_block(page, vec![frame(1).encode()], spec(5));
            ring.synced(seq);
            let bytes = pieces.concat();
            let at = (page * PAGE) as usize;
            file[at..at + bytes.len()].copy_from_slice(&bytes);
            match (page, read(&file)) {
                (5, Recovery::Unusable(reason)) => assert!(reason.contains("its blocks overlap")),
                (10 | 20 | 21, Recovery::Journal(_)) => {}
                (_, found) => panic!("{page}: {found:?}"),
            }
        }
    }

    #[test]
    fn strangers_and_unknown_versions_are_refused() {
        let (file, _) = journal(2);
        let other = Owner {
            directory: Uuid([3; 16]),
            ..OWNER
        };
        let bytes = Bytes::from(file.clone());
        assert!(matches!(
            recover(&bytes.into(), other, Knobs::default()),
            Recovery::Unusable(_)
        ));
        for version in [FORMAT_VERSION as u8 - 1, FORMAT_VERSION as u8 + 1] {
            let mut stamped = file.clone();
            for copy in 0..2 {
                let at = copy * PAGE as usize;
                stamped[at + 11] = version;
                let from = at;
                let to = at + FILE_PRELUDE;
                let crc = crc32c::crc32c(&stamped[from..to]);
                stamped[to..to + 4].copy_from_slice(&crc.to_be_bytes());
            }
            let named = format!("version {version} ");
            assert!(
                matches!(read(&stamped), Recovery::Unusable(reason) if reason.contains(&named)),
                "{named}"
            );
        }
        // A journal gets its name only once it is formatted, so a blank one has been damaged.
        for blank in [&[0; 8192][..], &[]] {
            assert!(matches!(read(blank), Recovery::Unusable(_)));
        }
    }
}
