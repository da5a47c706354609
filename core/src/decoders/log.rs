//! The fuzz targets for journal frames, journal block headers and a segment's batch index.

use bytes::{Bytes, BytesMut};

use super::Script;
use crate::codec::{Form, Reader};
use crate::format::batch_index::{
    ABORT_ENTRY_VERSION, ENTRY_LEN, ENTRY_VERSION, Owner, decode_aborted, decode_entries,
};
use crate::format::frame::Frame;
use crate::format::ring::{BLOCK_HEADER, BLOCK_MAGIC, BlockHeader};
use crate::ids::{PartitionId, Uuid};

/// Runs one of the three targets below, chosen by the first byte.
pub fn journal(input: &[u8]) {
    let Some((which, rest)) = input.split_first() else {
        return;
    };
    match which % 3 {
        0 => frames(rest),
        1 => block_headers(rest),
        _ => rows(rest),
    }
}

/// Fuzzes [`Frame::read`] with consecutive frames.
pub fn frames(input: &[u8]) {
    let mut reader = Reader::new(Bytes::copy_from_slice(input), 0, Form::Stored);
    let mut from = 0;
    while let Ok(frame) = Frame::read(&mut reader) {
        let to = input.len() - reader.remaining();
        assert_eq!(frame.encode(), input[from..to], "a frame has one form");
        from = to;
    }
}

/// Fuzzes [`BlockHeader::decode`] with the raw input, and again with a valid magic and checksum.
pub fn block_headers(input: &[u8]) {
    let completed = input.get(..BLOCK_HEADER).map(|header| {
        let mut header = header.to_vec();
        header[..4].copy_from_slice(&BLOCK_MAGIC.to_be_bytes());
        let crc = crc32c::crc32c(&header[..BLOCK_HEADER - 4]);
        header[BLOCK_HEADER - 4..].copy_from_slice(&crc.to_be_bytes());
        header
    });
    if let Some(completed) = &completed {
        assert!(BlockHeader::decode(completed).is_some());
    }
    for bytes in [Some(input), completed.as_deref()].into_iter().flatten() {
        if let Some(header) = BlockHeader::decode(bytes) {
            assert_eq!(BlockHeader::decode(&header.encode()), Some(header));
            assert!(header.pages() > 0);
            header.link();
        }
    }
}

/// Fuzzes [`decode_entries`] with any number of index entries, with raw or corrected checksums.
pub fn rows(input: &[u8]) {
    let mut script = Script::new(input);
    let complete = script.byte() % 2 == 1;
    let mut bytes = BytesMut::from(script.all());
    let partition = PartitionId {
        topic: Uuid([7; 16]),
        index: 0,
    };
    let owner = Owner::of(Uuid([1; 16]), partition);
    if complete {
        for row in bytes.as_chunks_mut::<ENTRY_LEN>().0 {
            row[0] = [ABORT_ENTRY_VERSION, ENTRY_VERSION][usize::from(row[0] % 2)];
            let crc = owner.crc(&row[..ENTRY_LEN - 4]);
            row[ENTRY_LEN - 4..].copy_from_slice(&crc.to_be_bytes());
        }
    }
    let rows = decode_entries(owner, &bytes);
    assert_eq!(rows.len(), bytes.len() / ENTRY_LEN);
    for (row, stored) in rows.iter().zip(bytes.chunks(ENTRY_LEN)) {
        let Some(row) = row else {
            assert!(!complete, "a whole row was refused");
            continue;
        };
        let mut again = BytesMut::new();
        row.encode_with(decode_aborted(stored), owner, &mut again);
        assert_eq!(again, stored);
    }
}
