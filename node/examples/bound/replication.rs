//! The least that a replicated durable log can do for one producer.
//!
//! The leader's thread reads every request that has arrived, sends them to both followers as one frame, and writes and
//! syncs the frame while the followers do the same. It responds when both followers have acknowledged the frame.
//! Requests that arrive meanwhile form the next frame. Each process therefore runs one thread for a commit, and that
//! thread blocks only on a socket or on the disk.
//!
//! Each producer connection has its own files and its own connections to the followers. The leader serves no fetches,
//! and checks no sequence numbers.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Buf;

use crate::gathering::{create, huge_pages, sync_name, Gathered, Shared, BUFFER_BYTES};
use crate::reading::BLOCK;
use crate::wire::{self, PRODUCE};

/// The size of the length before a request or a frame.
const PREFIX: usize = 4;
/// A follower's whole reply to a frame.
pub const SYNCED: [u8; 1] = [1];

/// A file that is filled once and then overwritten in a circle, so that a sync has no metadata to write.
struct Journal {
    file: File,
    position: usize,
}

impl Journal {
    fn new(name: &Path) -> io::Result<Journal> {
        let file = create(&name.with_extension("journal"))?;
        file.write_all_at(&huge_pages()?, 0)?;
        file.sync_all()?;
        sync_name(name).map(|()| Journal { file, position: 0 })
    }

    /// Makes the first `bytes` of the aligned `memory` durable.
    fn append(&mut self, memory: &[u8], bytes: usize) -> io::Result<()> {
        let blocks = &memory[..bytes.next_multiple_of(BLOCK)];
        if self.position + blocks.len() > BUFFER_BYTES {
            self.position = 0;
        }
        self.file.write_all_at(blocks, self.position as u64)?;
        self.position += blocks.len();
        self.file.sync_data()
    }
}

/// The end of the request or frame that starts at `start`.
fn end_of(memory: &[u8], start: usize) -> usize {
    start + PREFIX + (&memory[start..]).get_u32() as usize
}

/// Reads what has arrived, and then the rest of the last request or frame. Returns the size, which is 0 at the end of
/// the stream. A small request takes one system call.
fn receive(mut socket: &TcpStream, memory: &mut [u8]) -> io::Result<usize> {
    let (mut filled, mut start) = (socket.read(&mut memory[..BUFFER_BYTES / 2])?, 0);
    while start < filled {
        let mut fill_to = |memory: &mut [u8], end: usize| {
            let missing = filled..end.max(filled);
            filled = missing.end;
            let too_large = || io::Error::other("a request is larger than the buffer");
            socket.read_exact(memory.get_mut(missing).ok_or_else(too_large)?)
        };
        fill_to(memory, start + PREFIX)?;
        start = end_of(memory, start);
        fill_to(memory, start)?;
    }
    Ok(filled)
}

/// The three copies of a producer's frames.
struct Replicas {
    journal: Journal,
    followers: Vec<TcpStream>,
}

impl Replicas {
    fn new(name: &Path, addresses: [SocketAddr; 2]) -> io::Result<Replicas> {
        let mut followers = Vec::new();
        for address in addresses {
            let named = |it| io::Error::other(format!("cannot reach follower {address}: {it}"));
            let follower = TcpStream::connect(address).map_err(named)?;
            follower.set_nodelay(true)?;
            followers.push(follower);
        }
        Journal::new(name).map(|journal| Replicas { journal, followers })
    }

    /// Returns when the frame in the first `bytes` of `memory` is durable in all three processes.
    fn commit(&mut self, memory: &[u8], bytes: usize) -> io::Result<()> {
        for follower in &mut self.followers {
            follower.write_all(&memory[..bytes])?;
        }
        self.journal.append(memory, bytes)?;
        // The follower that got the frame last tends to finish last, so the second read seldom blocks.
        let mut followers = self.followers.iter_mut().rev();
        followers.try_for_each(|it| it.read_exact(&mut [0; SYNCED.len()]))
    }
}

/// Serves a client of the leader.
pub fn lead(
    client: TcpStream,
    name: &Path,
    followers: [SocketAddr; 2],
    shared: &Shared,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let port = client.local_addr()?.port();
    let (mut open, mut replicas) = (Gathered::new()?, None);
    loop {
        let received = receive(&client, &mut open.memory[PREFIX..])?;
        if received == 0 {
            return Ok(());
        }
        open.memory[..PREFIX].copy_from_slice(&(received as u32).to_be_bytes());
        let mut start = PREFIX;
        while start < PREFIX + received {
            let end = end_of(&open.memory, start);
            let mut body = &open.memory[start + PREFIX..end];
            let (key, mut response) = wire::header(&mut body);
            if key == PRODUCE {
                open.take(end - body.len()..end, response, shared);
            } else if wire::other(key, body, port, &mut response) {
                open.responses.extend(response);
            } else {
                return Err(io::Error::other(format!("the leader has no API {key}")));
            }
            start = end;
        }
        if !open.batches.is_empty() {
            let connect = || Replicas::new(name, followers);
            let own = replicas.take().map_or_else(connect, Ok)?;
            replicas.insert(own).commit(&open.memory, start)?;
        }
        open.response(&client)?;
    }
}

/// Serves a connection from the leader, which sends the next frame only after the reply to the last one.
pub fn follow(mut leader: TcpStream, name: &Path) -> io::Result<()> {
    leader.set_nodelay(true)?;
    let (mut memory, mut journal) = (huge_pages()?, None);
    loop {
        let bytes = receive(&leader, &mut memory)?;
        if bytes == 0 {
            return Ok(());
        }
        let own = journal.take().map_or_else(|| Journal::new(name), Ok)?;
        journal.insert(own).append(&memory, bytes)?;
        leader.write_all(&SYNCED)?;
    }
}
