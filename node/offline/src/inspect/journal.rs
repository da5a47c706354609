//! `seedlog inspect journal`: prints the blocks of a journal and their frames, in write order.
//!
//! It reports only bad checksums and missing blocks. Whether a bad block is a torn write is for recovery to decide: see
//! `seedlog check`.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

use bytes::Buf;
use seedlog_core::batch;
use seedlog_core::codec::{Form, Malformed, Reader};
use seedlog_core::format::frame::{Frame, JournalRecord};
use seedlog_core::format::ring::{
    BLOCK_HEADER, BlockHeader, FILE_MAGIC, FILE_PRELUDE, FIRST_PAGE, FORMAT_VERSION, PAGE,
};

use super::segment::{describe_batch, describe_marker};

/// Prints the journal. Returns the number of damaged places among the blocks that are still needed.
pub fn show(file: &File, all: bool) -> io::Result<u64> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let (ring, pages) = (ring_of(file)?, file.metadata()?.len() / PAGE);
    writeln!(
        out,
        "version={FORMAT_VERSION} ring={ring:016x} pages={pages}"
    )?;
    let mut blocks = Vec::new();
    for page in FIRST_PAGE..pages {
        let mut bytes = [0; BLOCK_HEADER];
        file.read_exact_at(&mut bytes, page * PAGE)?;
        let header = BlockHeader::decode(&bytes).filter(|header| header.ring == ring);
        blocks.extend(header.map(|header| (header, page)));
    }
    blocks.sort_by_key(|(header, _)| header.seq);
    let tail = blocks.last().map_or(0, |(header, _)| header.tail);
    blocks.retain(|(header, _)| all || header.seq >= tail);
    let (mut damaged, mut next) = (0, tail.max(1));
    for (header, page) in &blocks {
        let BlockHeader {
            seq,
            payload,
            written_ms,
            attested,
            ..
        } = *header;
        if seq > next {
            writeln!(out, "DAMAGED: blocks {next} to {} are not found", seq - 1)?;
            damaged += 1;
        }
        next = next.max(seq.saturating_add(1));
        let bytes = payload_of(file, header, *page, pages)?;
        let verdict = if bytes.is_some() { "ok" } else { "BAD" };
        let state = if seq >= tail { "needed" } else { "free" };
        writeln!(
            out,
            "block {seq}  page={page} bytes={payload} time={written_ms} attested={attested} tail={} {state} crc={verdict}",
            header.tail
        )?;
        let is_whole = match bytes {
            Some(bytes) => show_frames(&mut out, bytes)?,
            None => false,
        };
        damaged += u64::from(!is_whole && seq >= tail);
    }
    writeln!(out, "blocks={} damaged={damaged}", blocks.len())?;
    out.flush().map(|()| damaged)
}

/// Reads the ring's id from the first intact copy of the file header.
fn ring_of(file: &File) -> io::Result<u64> {
    for page in 0..FIRST_PAGE {
        let mut bytes = [0; FILE_PRELUDE + 4];
        match file.read_exact_at(&mut bytes, page * PAGE) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            read => read?,
        }
        let (mut fields, crc) = bytes.split_at(FILE_PRELUDE);
        if crc == crc32c::crc32c(fields).to_be_bytes() && fields.get_u64() == FILE_MAGIC {
            return match fields.get_u32() {
                FORMAT_VERSION => Ok(fields.get_u64()),
                other => Err(io::Error::other(format!(
                    "format version {other} is unknown (this build reads {FORMAT_VERSION})"
                ))),
            };
        }
    }
    Err(io::Error::other(
        "the file is not a journal, or both header pages are damaged; journals are named journal/*.ring",
    ))
}

/// Reads a block's payload. Returns `None` if it extends beyond the file or fails its checksum.
fn payload_of(
    file: &File,
    header: &BlockHeader,
    page: u64,
    pages: u64,
) -> io::Result<Option<Vec<u8>>> {
    if page + header.pages() > pages {
        return Ok(None);
    }
    let mut bytes = vec![0; header.payload as usize];
    file.read_exact_at(&mut bytes, page * PAGE + BLOCK_HEADER as u64)?;
    Ok((crc32c::crc32c(&bytes) == header.payload_crc).then_some(bytes))
}

/// Prints a block's frames. Returns whether all of them could be decoded.
fn show_frames(out: &mut impl Write, payload: Vec<u8>) -> io::Result<bool> {
    let mut reader = Reader::new(payload.into(), 0, Form::Stored);
    while reader.remaining() > 0 {
        let Frame {
            partition,
            generation,
            fact,
        } = match Frame::read(&mut reader) {
            Ok(frame) => frame,
            Err(Malformed(why)) => return writeln!(out, "  DAMAGED frame: {why}").map(|()| false),
        };
        let fact = match fact {
            JournalRecord::Batch {
                committed, batch, ..
            } => match batch::verify(&batch) {
                Ok(header) => {
                    let text = describe_batch(&header) + &describe_marker(&header, &batch);
                    format!("Batch {text} committed={committed}")
                }
                Err(why) => return writeln!(out, "  DAMAGED batch: {why:?}").map(|()| false),
            },
            JournalRecord::Extent {
                committed,
                head: header,
                ..
            } => match batch::parse_bare_header(&header) {
                Ok(header) => format!("Extent {} committed={committed}", describe_batch(&header)),
                Err(why) => return writeln!(out, "  DAMAGED extent: {why:?}").map(|()| false),
            },
            other => format!("{other:?}"),
        };
        let (topic, index) = (partition.topic.to_base64(), partition.index);
        writeln!(out, "  {topic}/{index} generation={generation} {fact}")?;
    }
    Ok(true)
}
