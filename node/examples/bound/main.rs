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
//!
//! `bound lead --port P --data DIR --followers ADDRESS,ADDRESS` and two of `bound follow --port P --data DIR` are the
//! same log with three replicas, which `replication.rs` describes.

mod gathering;
mod reading;
mod replication;
mod wire;

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{channel, Receiver, RecvTimeoutError, Sender};
use std::sync::Arc;
use std::time::Duration;

use gathering::{create, huge_pages, sync_name, Gathered, Shared, BUFFER_BYTES};
use reading::{Logs, BLOCK};
use wire::{FETCH, PRODUCE};

const USAGE: &str = "usage: bound dev|follow --port P --data FOLDER, \
                     or bound lead --port P --data FOLDER --followers IP:PORT,IP:PORT";
/// The size of the ring for a connection's small requests. They can be fetched until they are overwritten.
const RING_BYTES: usize = 4 << 20;
/// Four are a tenth faster than one with batches of 1 MB.
const APPENDERS: usize = 4;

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

#[derive(Clone, Copy)]
enum Role {
    Alone,
    Leader([SocketAddr; 2]),
    Follower,
}

fn run(listener: &TcpListener, dir: &Path, role: Role, shared: Shared) -> io::Result<()> {
    let shared = Arc::new(shared);
    std::fs::create_dir(dir)?;
    sync_name(dir)?;
    println!("bound is ready on {}, with nothing", listener.local_addr()?);
    for (nth, client) in listener.incoming().enumerate() {
        let (client, name, shared) = (client?, dir.join(nth.to_string()), shared.clone());
        std::thread::spawn(move || {
            let served = match role {
                Role::Alone => serve(client, &name, &shared),
                Role::Leader(followers) => replication::lead(client, &name, followers, &shared),
                Role::Follower => replication::follow(client, &name),
            };
            served.unwrap_or_else(|error| eprintln!("connection {nth} failed: {error}"));
        });
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words = Vec::from_iter(std::env::args().skip(1));
    let (role, port, dir) = match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["dev", "--port", port, "--data", dir] => (Role::Alone, port, dir),
        ["follow", "--port", port, "--data", dir] => (Role::Follower, port, dir),
        ["lead", "--port", port, "--data", dir, "--followers", followers] => {
            let (first, second) = followers.split_once(',').ok_or(USAGE)?;
            (Role::Leader([first.parse()?, second.parse()?]), port, dir)
        }
        [] | ["dev" | "follow" | "lead", ..] => return Err(USAGE.into()),
        _ => return Ok(()),
    };
    let shared = Shared {
        discards: std::env::var_os("DISCARD").is_some(),
        ..Shared::default()
    };
    let listener = TcpListener::bind(("127.0.0.1", port.parse()?))?;
    Ok(run(&listener, Path::new(dir), role, shared)?)
}

#[cfg(test)]
mod tests;
