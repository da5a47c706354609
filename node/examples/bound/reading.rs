//! The in-memory index of batches, and the fetch path: a direct read into a huge page, a CRC check, and a socket write.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::wire::{self, Partition};

/// The alignment that direct I/O needs.
pub const BLOCK: usize = 4096;
/// A partition's share of a response, apart from its first batch. Six shares are about the size of the broker's
/// responses.
const SHARE_BYTES: usize = 1 << 20;

/// A batch that is acknowledged, or about to be.
#[derive(Clone)]
pub struct Batch {
    pub offsets: std::ops::Range<i64>,
    pub position: usize,
    pub bytes: usize,
}

/// A partition.
#[derive(Default)]
pub struct Log {
    /// The offset of the next batch.
    pub end: i64,
    /// The durable batches in order, each with its file.
    pub batches: Vec<(Arc<File>, Batch)>,
}

pub type Logs = Mutex<BTreeMap<Partition, Log>>;

impl Log {
    fn share(&self, offset: i64) -> impl Iterator<Item = &(Arc<File>, Batch)> {
        let (first, mut bytes) = (
            self.batches
                .partition_point(|it| it.1.offsets.end <= offset),
            0,
        );
        self.batches[first..].iter().take_while(move |(_, it)| {
            bytes += it.bytes;
            bytes == it.bytes || bytes <= SHARE_BYTES
        })
    }
}

/// Handles a fetch. Each batch is read into the aligned `memory`, and sent while it is still in the CPU cache.
pub fn fetch(
    request: &[u8],
    mut response: Vec<u8>,
    logs: &Logs,
    memory: &mut [u8],
    mut client: &TcpStream,
) -> io::Result<()> {
    let mut selected = Vec::new();
    let wait_ms = wire::fetch(request, &mut response, |partition, offset, place| {
        let logs = logs.lock().expect("unharmed");
        let share = logs
            .get(&partition)
            .into_iter()
            .flat_map(|it| it.share(offset));
        share
            .inspect(|it| selected.push((place, (*it).clone())))
            .map(|it| it.1.bytes)
            .sum()
    });
    if selected.is_empty() {
        std::thread::sleep(Duration::from_millis(wait_ms.into()));
    }
    let mut sent = 0;
    for (place, (file, batch)) in selected {
        client.write_all(&response[std::mem::replace(&mut sent, place)..place])?;
        let before = batch.position % BLOCK;
        let blocks = &mut memory[..(before + batch.bytes).next_multiple_of(BLOCK)];
        file.read_exact_at(blocks, (batch.position - before) as u64)?;
        let bytes = &mut blocks[before..][..batch.bytes];
        assert!(wire::has_valid_crc(bytes));
        bytes[..8].copy_from_slice(&batch.offsets.start.to_be_bytes());
        client.write_all(bytes)?;
    }
    client.write_all(&response[sent..])
}
