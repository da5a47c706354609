//! A minimal durable log, which gives an upper bound for the broker's benchmarks. It only receives, checks the CRC,
//! appends, syncs and responds.
//!
//! It speaks just enough of the Kafka protocol for a producer, and for a consumer that starts at the beginning. `bound
//! dev --port P --data DIR` prints a banner and serves, and any other command does nothing, so it can replace the
//! broker in a benchmark. Every topic exists and has six partitions. It parses no records, and its index is only in
//! memory.
//!
//! Requests are received straight into the huge pages from which they are written, while earlier ones are being synced.
//! If the disk is idle, the receiving thread writes a small request itself over old bytes, so no file grows and no
//! thread is woken.
//!
//! With `DISCARD` set it neither checks nor writes, which measures only the client and the socket.

mod reading;
mod wire;

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{channel, Receiver, RecvTimeoutError, Sender};
use std::sync::Arc;
use std::time::Duration;

use memmap2::{Advice, MmapMut};

use reading::{Batch, Logs};
use wire::{Partition, FETCH, PRODUCE};

const BUFFER_BYTES: usize = 16 << 20;
/// The size of the ring for a connection's small requests. They can be fetched until they are overwritten.
const RING_BYTES: usize = 4 << 20;
const BLOCK: usize = 4096;
/// Four are a tenth faster than one with batches of 1 MB.
const APPENDERS: usize = 4;

/// The state that all connections share.
#[derive(Default)]
struct Shared {
    logs: Logs,
    discards: bool,
}

fn huge_pages() -> io::Result<MmapMut> {
    let memory = MmapMut::map_anon(BUFFER_BYTES)?;
    memory.advise(Advice::HugePage).map(|()| memory)
}

/// Requests that are written together, with their batches and their responses.
struct Gathered {
    memory: MmapMut,
    bytes: usize,
    batches: Vec<(Partition, Batch)>,
    responses: Vec<u8>,
}

impl Gathered {
    fn new() -> io::Result<Gathered> {
        Ok(Gathered {
            memory: huge_pages()?,
            bytes: 0,
            batches: Vec::new(),
            responses: Vec::new(),
        })
    }

    /// Adds the produce request in this range of the memory.
    fn take(&mut self, body: std::ops::Range<usize>, mut response: Vec<u8>, shared: &Shared) {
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
    fn write(&mut self, file: &File, at: usize) -> io::Result<usize> {
        let bytes = self.bytes.next_multiple_of(BLOCK);
        self.batches.iter_mut().for_each(|it| it.1.position += at);
        file.write_all_at(&self.memory[..bytes], at as u64)?;
        file.sync_data().map(|()| bytes)
    }

    /// Makes the batches, which are durable in this file, available to fetches.
    fn publish(&mut self, file: &Arc<File>, logs: &Logs) {
        let mut logs = logs.lock().expect("unharmed");
        for (partition, batch) in self.batches.drain(..) {
            logs.entry(partition)
                .or_default()
                .batches
                .push((file.clone(), batch));
        }
    }

    /// Sends the responses, and empties the buffer.
    fn response(&mut self, mut client: &TcpStream) -> io::Result<()> {
        self.bytes = 0;
        self.batches.clear();
        client.write_all(&std::mem::take(&mut self.responses))
    }
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    let options = options.read(true).write(true).create_new(true);
    options.custom_flags(libc::O_DIRECT).open(path)
}

/// Syncs the directory entry of this file or directory.
fn sync_name(path: &Path) -> io::Result<()> {
    File::open(std::path::absolute(path)?.parent().unwrap_or(path))?.sync_all()
}

/// The file of a connection's small requests, each of which takes a block.
struct Ring {
    file: Arc<File>,
    written: usize,
}

impl Ring {
    fn new(name: &Path) -> io::Result<Ring> {
        let file = Arc::new(create(&name.with_extension("ring"))?);
        sync_name(name).map(|()| Ring { file, written: 0 })
    }

    /// Writes and acknowledges a request. The rest of the ring is filled after the first response, which should not
    /// wait for that.
    fn append(&mut self, open: &mut Gathered, client: &TcpStream, logs: &Logs) -> io::Result<()> {
        self.written += open.write(&self.file, self.written % RING_BYTES)?;
        open.publish(&self.file, logs);
        open.response(client)?;
        if self.written == BLOCK {
            self.file
                .write_all_at(&open.memory[BLOCK..RING_BYTES], BLOCK as u64)?;
            self.file.sync_data()?;
        }
        Ok(())
    }
}

/// Threads that each append to their own file, and one that responds in request order.
struct Appenders {
    queues: Vec<Sender<Gathered>>,
    next: usize,
    emptied: Receiver<Gathered>,
    free: Vec<Gathered>,
}

impl Appenders {
    fn start(name: &Path, client: TcpStream, shared: Arc<Shared>) -> io::Result<Appenders> {
        let (mut queues, mut written, mut free) = (Vec::new(), Vec::new(), Vec::new());
        for nth in 0..APPENDERS {
            let log = Arc::new(create(&name.with_extension(nth.to_string()))?);
            let ((lane, filled), (done, synced)) = (channel::<Gathered>(), channel());
            std::thread::spawn(move || {
                let mut end = 0;
                for mut gathered in filled {
                    end += gathered.write(&log, end).expect("written");
                    let _ = done.send((log.clone(), gathered));
                }
            });
            queues.push(lane);
            written.push(synced);
            free.push(Gathered::new()?);
        }
        sync_name(name)?;
        let (back, emptied) = channel();
        std::thread::spawn(move || {
            for (file, mut gathered) in written.iter().cycle().map_while(|it| it.recv().ok()) {
                gathered.publish(&file, &shared.logs);
                let _ = (gathered.response(&client), back.send(gathered));
            }
        });
        Ok(Appenders {
            queues,
            next: 0,
            emptied,
            free,
        })
    }

    fn is_idle(&mut self) -> bool {
        self.free.extend(self.emptied.try_iter());
        self.free.len() == APPENDERS
    }

    /// Waits for a free appender. Returns false if another request has arrived first, which then joins `open`.
    fn wait(&mut self, open: &Gathered, client: &TcpStream) -> io::Result<bool> {
        self.free.extend(self.emptied.try_iter());
        while self.free.is_empty()
            && (open.bytes > BUFFER_BYTES / 2 || rustix::io::ioctl_fionread(client)? == 0)
        {
            match self.emptied.recv_timeout(Duration::from_micros(100)) {
                Err(RecvTimeoutError::Timeout) => {}
                other => self.free.push(other.map_err(io::Error::other)?),
            }
        }
        Ok(!self.free.is_empty())
    }

    fn append(&mut self, open: &mut Gathered) {
        let full = std::mem::replace(open, self.free.pop().expect("waited for"));
        let _ = self.queues[self.next].send(full);
        self.next = (self.next + 1) % APPENDERS;
    }
}

fn serve(mut client: TcpStream, name: &Path, shared: &Arc<Shared>) -> io::Result<()> {
    client.set_nodelay(true)?;
    let port = client.local_addr()?.port();
    let (mut appenders, mut ring) = (None::<Appenders>, None);
    let (mut open, mut read, mut length) = (Gathered::new()?, huge_pages()?, [0; 4]);
    while client.read_exact(&mut length).is_ok() {
        let end = open.bytes + u32::from_be_bytes(length) as usize;
        client.read_exact(&mut open.memory[open.bytes..end])?;
        let mut body = &open.memory[open.bytes..end];
        match wire::header(&mut body) {
            (PRODUCE, response) => open.take(end - body.len()..end, response, shared),
            (FETCH, response) => reading::fetch(body, response, &shared.logs, &mut read, &client)?,
            (key, mut response) => {
                if wire::other(key, body, port, &mut response) {
                    client.write_all(&response)?;
                }
            }
        }
        if shared.discards {
            open.response(&client)?;
        }
        if open.bytes == 0 {
            continue;
        }
        if open.bytes <= BLOCK && appenders.as_mut().is_none_or(Appenders::is_idle) {
            let own = ring.take().map_or_else(|| Ring::new(name), Ok)?;
            ring.insert(own).append(&mut open, &client, &shared.logs)?;
            continue;
        }
        let start = || Appenders::start(name, client.try_clone()?, shared.clone());
        let disk = appenders.take().map_or_else(start, Ok)?;
        let disk = appenders.insert(disk);
        if disk.wait(&open, &client)? {
            disk.append(&mut open);
        }
    }
    Ok(())
}

fn run(listener: &TcpListener, dir: &Path, shared: Shared) -> io::Result<()> {
    let shared = Arc::new(shared);
    std::fs::create_dir(dir)?;
    sync_name(dir)?;
    println!("bound is ready on {}, with nothing", listener.local_addr()?);
    for (nth, client) in listener.incoming().enumerate() {
        let (client, name, shared) = (client?, dir.join(nth.to_string()), shared.clone());
        // If a connection fails, its client reports that.
        std::thread::spawn(move || serve(client, &name, &shared));
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words = Vec::from_iter(std::env::args().skip(1));
    let (port, dir) = match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["dev", "--port", port, "--data", dir] => (port.parse()?, Path::new(dir)),
        [] | ["dev", ..] => return Err("usage: bound dev --port P --data FOLDER".into()),
        _ => return Ok(()),
    };
    let shared = Shared {
        discards: std::env::var_os("DISCARD").is_some(),
        ..Shared::default()
    };
    Ok(run(&TcpListener::bind(("127.0.0.1", port))?, dir, shared)?)
}

#[cfg(test)]
mod tests;
