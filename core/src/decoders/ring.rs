//! The fuzz target for journal recovery.
//!
//! Random bytes never pass a block's checksum, so the input is a script that writes valid blocks and then damages them.

use bytes::{Bytes, BytesMut};

use super::Script;
use crate::batch::{BatchSpec, build_batch, place};
use crate::format::frame::{Frame, JournalRecord, identity_checksum};
use crate::format::ring::{
    BLOCK_HEADER, BlockHeader, BlockSpec, FIRST_PAGE, Owner, PAGE, file_header,
};
use crate::format::ring_scan::{Recovery, scan_journal};
use crate::ids::{PartitionId, Uuid};
use crate::log::Log;

const OWNER: Owner = Owner {
    cluster: Uuid([1; 16]),
    directory: Uuid([2; 16]),
    shard: 0,
};
const RING: u64 = 9;
const BLOCKS_MAX: usize = 40;
const FRAMES_MAX: u8 = 8;
/// The bound on the size of a generated journal file, in pages.
const PAGES_MAX: u64 = 48;

/// Fuzzes `scan_journal` with a journal file that the input generates as a script, or with the raw input.
pub fn recovery(input: &[u8]) {
    recovery_of(input, |_| {});
}

/// Runs [`recovery`], and passes the result of the scan to `seen`.
pub fn recovery_of(input: &[u8], seen: impl FnOnce(&Recovery)) {
    let mut script = Script::new(input);
    let file = match script.byte() {
        0xff => Bytes::copy_from_slice(script.all()),
        _ => image(&mut script),
    };
    let found = Recovery::from(scan_journal(
        &file.clone().into(),
        OWNER,
        &Default::default(),
    ));
    seen(&found);
    let Recovery::Journal(recovered) = found else {
        return;
    };
    let ring = &recovered.ring;
    let frames = recovered.frames();
    assert!(frames.is_sorted_by_key(|(seq, _)| *seq));
    assert!(
        ring.live()
            .iter()
            .all(|block| block.page + block.pages <= ring.capacity())
    );
    assert!(ring.durable_seq() < ring.next_seq() && ring.next_page() <= ring.capacity());
    replay(&frames);
    goes_on(&file, recovered.ring.clone(), frames);
}

/// Checks that frames which recovery accepts build a log that keeps its invariants.
fn replay(frames: &[(u64, Frame)]) {
    let mut log = Log::empty(partition(0), OWNER.cluster, String::new());
    let mut own = frames
        .iter()
        .filter(|(_, frame)| frame.partition == partition(0));
    if own.all(|(seq, it)| log.replay(*seq, it.generation, it.fact.clone()).is_ok())
        && log.find_inconsistency().is_none()
    {
        log.open(1);
        log.check();
    }
}

/// Appends a block where the ring has space, and checks that a new scan finds the old frames and the new one.
fn goes_on(file: &Bytes, mut ring: crate::format::ring::Ring, mut frames: Vec<(u64, Frame)>) {
    let Some(page) = ring.find_space(1) else {
        return;
    };
    let frame = Frame {
        partition: partition(0),
        generation: 0,
        fact: JournalRecord::LogStart(17),
    };
    let tail = ring
        .live()
        .front()
        .map_or(ring.next_seq(), |block| block.seq);
    let spec = BlockSpec {
        tail,
        incarnation: 77,
        ..BlockSpec::default()
    };
    let (seq, pieces) = ring.next_block(page, vec![frame.encode()], spec);
    let mut bytes = BytesMut::from(&file[..]);
    let at = (page * PAGE) as usize;
    let block = pieces.concat();
    bytes[at..at + block.len()].copy_from_slice(&block);
    frames.push((seq, frame));
    match Recovery::from(scan_journal(
        &bytes.freeze().into(),
        OWNER,
        &Default::default(),
    )) {
        Recovery::Journal(again) => assert_eq!(again.frames(), frames),
        other => panic!("a ring that was gone on from: {other:?}"),
    }
}

fn partition(index: u8) -> PartitionId {
    PartitionId {
        topic: Uuid([7; 16]),
        index: u32::from(index % 3),
    }
}

/// Generates a journal file.
fn image(script: &mut Script) -> Bytes {
    let pages = FIRST_PAGE + 1 + script.number() % (PAGES_MAX - FIRST_PAGE);
    let mut file = vec![0; (pages * PAGE) as usize];
    let header = file_header(RING, pages, &OWNER);
    let damaged = script.byte();
    for copy in 0..FIRST_PAGE {
        if damaged & (1 << copy) == 0 {
            let at = (copy * PAGE) as usize;
            file[at..at + header.len()].copy_from_slice(&header);
        }
    }
    let mut last = None;
    for _ in 0..BLOCKS_MAX {
        if script.is_over() {
            break;
        }
        last = Some(block(script, &mut file, last));
    }
    file.into()
}

/// Writes a block that either continues the last one or has arbitrary fields. Returns its header and its end page.
fn block(
    script: &mut Script,
    file: &mut [u8],
    last: Option<(BlockHeader, u64)>,
) -> (BlockHeader, u64) {
    let how = script.byte();
    let before = last.unwrap_or((blank(), FIRST_PAGE));
    let mut payload = BytesMut::new();
    for _ in 0..script.byte() % FRAMES_MAX {
        payload.extend_from_slice(&frame(script));
    }
    let mut header = BlockHeader {
        seq: before.0.seq.wrapping_add(1),
        previous: last.map_or(0, |(header, _)| header.link()),
        attested: before.0.seq,
        tail: before.0.tail.max(1),
        payload: payload.len() as u32,
        payload_crc: crc32c::crc32c(&payload),
        ..before.0
    };
    let mut page = before.1;
    if how & 1 == 1 {
        bend(script, &mut header, &mut page);
    }
    let pages = header.pages();
    let bytes = [&header.encode()[..], &payload[..]].concat();
    let room = (file.len() as u64 / PAGE).saturating_sub(FIRST_PAGE).max(1);
    page = FIRST_PAGE + page.saturating_sub(FIRST_PAGE) % room;
    let at = (page * PAGE) as usize;
    for (to, from) in file[at..].iter_mut().zip(&bytes) {
        *to = *from;
    }
    if how & 2 == 2 {
        let at = at + script.number() as usize % (BLOCK_HEADER + payload.len());
        if let Some(byte) = file.get_mut(at) {
            *byte ^= script.byte();
        }
    }
    (header, page.saturating_add(pages))
}

fn blank() -> BlockHeader {
    BlockHeader {
        ring: RING,
        seq: 0,
        payload: 0,
        payload_crc: 0,
        previous: 0,
        incarnation: 5,
        attested: 0,
        tail: 1,
        proof: Default::default(),
        unsynced_acks: false,
        written_ms: 7,
    }
}

/// Overwrites some of a block's header fields, or its page, with arbitrary values.
fn bend(script: &mut Script, header: &mut BlockHeader, page: &mut u64) {
    let which = script.byte();
    let mut field = |bit: u8, value: &mut u64| {
        if which & (1 << bit) != 0 {
            *value = script.number();
        }
    };
    field(0, &mut header.seq);
    field(1, &mut header.attested);
    field(2, &mut header.tail);
    field(3, page);
    field(4, &mut header.incarnation);
    field(5, &mut header.ring);
    let mut payload = u64::from(header.payload);
    field(6, &mut payload);
    header.payload = payload as u32;
    let mut previous = u64::from(header.previous);
    field(7, &mut previous);
    header.previous = previous as u32;
}

/// Generates the bytes of a frame.
fn frame(script: &mut Script) -> Bytes {
    let kind = script.byte();
    let partition = partition(script.byte());
    let generation = u32::from(kind / 64);
    let fact = match kind % 12 {
        0 => JournalRecord::Create {
            seen: script.signed(),
            dir: "topics/a-0".into(),
        },
        1 => batch(script, partition, generation),
        2 => JournalRecord::LogStart(script.signed()),
        3 => JournalRecord::EpochStart(script.number() as i32, script.signed()),
        4 => JournalRecord::Carried(script.signed()),
        5 => JournalRecord::Drop("topics/a-0".into()),
        6 => JournalRecord::Truncate(script.signed()),
        7 => JournalRecord::Roll(script.signed()),
        8 => JournalRecord::Faulty(script.signed(), script.signed()),
        9 => JournalRecord::Readable(script.signed(), script.signed()),
        10 => match batch(script, partition, generation) {
            JournalRecord::Batch {
                after,
                committed,
                seal,
                batch,
            } => JournalRecord::Extent {
                after,
                committed,
                seal,
                head: batch.slice(..crate::batch::HEADER_LEN),
            },
            other => other,
        },
        _ => {
            let len = script.byte();
            return Bytes::copy_from_slice(script.take(usize::from(len)));
        }
    };
    Frame {
        partition,
        generation,
        fact,
    }
    .encode()
}

/// Generates a valid batch at an arbitrary offset, usually with the correct identity checksum.
fn batch(script: &mut Script, partition: PartitionId, generation: u32) -> JournalRecord {
    let spec = BatchSpec {
        timestamp: script.signed(),
        producer_id: script.signed(),
        producer_epoch: script.number() as i16,
        base_sequence: script.number() as i32,
    };
    let base = script.signed();
    let epoch = script.number() as i32;
    let built = build_batch(spec, &[(None, b"a"), (None, b"b")]);
    // No broker appends a batch whose next offset would overflow.
    let base = base & i64::MAX;
    let base = base.min(i64::MAX - 2);
    let (head, front, rest) = place(&built, base, epoch, None);
    let seal = identity_checksum(OWNER.cluster, partition, generation, &head)
        ^ u32::from(script.byte() == 9);
    JournalRecord::Batch {
        after: base - i64::from(script.byte() % 4),
        committed: script.signed(),
        seal,
        batch: [front, rest].concat().into(),
    }
}
