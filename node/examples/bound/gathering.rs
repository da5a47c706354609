//! The buffer in which requests are received and from which they are written, and the files for direct I/O.

use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use memmap2::{Advice, MmapMut};

use crate::reading::{Batch, Logs, BLOCK};
use crate::wire::{self, Partition};

pub const BUFFER_BYTES: usize = 16 << 20;

/// The state that all connections share.
#[derive(Default)]
pub struct Shared {
    pub logs: Logs,
    pub discards: bool,
}

pub fn huge_pages() -> io::Result<MmapMut> {
    let memory = MmapMut::map_anon(BUFFER_BYTES)?;
    memory.advise(Advice::HugePage).map(|()| memory)
}

/// Requests that are written together, with their batches and their responses.
pub struct Gathered {
    pub memory: MmapMut,
    pub bytes: usize,
    pub batches: Vec<(Partition, Batch)>,
    pub responses: Vec<u8>,
}

impl Gathered {
    pub fn new() -> io::Result<Gathered> {
        Ok(Gathered {
            memory: huge_pages()?,
            bytes: 0,
            batches: Vec::new(),
            responses: Vec::new(),
        })
    }

    /// Adds the produce request in this range of the memory.
    pub fn take(&mut self, body: std::ops::Range<usize>, mut response: Vec<u8>, shared: &Shared) {
        self.bytes = body.end;
        wire::produce(&self.memory[body], &mut response, |partition, batch| {
            assert!(shared.discards || wire::has_valid_crc(batch));
            let mut logs = shared.logs.lock().expect("unharmed");
            let end = &mut logs.entry(partition.clone()).or_default().end;
            let first = std::mem::replace(end, *end + wire::count(batch));
            let batch = Batch {
                offsets: first..*end,
                position: batch.as_ptr().addr() - self.memory.as_ptr().addr(),
                bytes: batch.len(),
            };
            self.batches.push((partition, batch));
            first
        });
        self.responses.extend(response);
    }

    /// Write and sync. Returns the bytes written.
    pub fn write(&mut self, file: &File, at: usize) -> io::Result<usize> {
        let bytes = self.bytes.next_multiple_of(BLOCK);
        self.batches.iter_mut().for_each(|it| it.1.position += at);
        file.write_all_at(&self.memory[..bytes], at as u64)?;
        file.sync_data().map(|()| bytes)
    }

    /// Makes the batches, which are durable in this file, available to fetches.
    pub fn publish(&mut self, file: &Arc<File>, logs: &Logs) {
        let mut logs = logs.lock().expect("unharmed");
        for (partition, batch) in self.batches.drain(..) {
            logs.entry(partition)
                .or_default()
                .batches
                .push((file.clone(), batch));
        }
    }

    /// Sends the responses, and empties the buffer.
    pub fn response(&mut self, mut client: &TcpStream) -> io::Result<()> {
        self.bytes = 0;
        self.batches.clear();
        client.write_all(&std::mem::take(&mut self.responses))
    }
}

pub fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    let options = options.read(true).write(true).create_new(true);
    options.custom_flags(libc::O_DIRECT).open(path)
}

/// Syncs the directory entry of this file or directory.
pub fn sync_name(path: &Path) -> io::Result<()> {
    File::open(std::path::absolute(path)?.parent().unwrap_or(path))?.sync_all()
}
