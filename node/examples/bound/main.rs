//! The least that a durable log has to do, as a bound for the broker: receive, check the CRC, append, sync, answer.
//!
//! It knows just enough of Kafka's protocol for a producer, and of the broker's command line to stand in its place in a benchmark:
//! `bound dev --port P --data FOLDER` prints its port and serves; any other command does nothing. Every topic exists, with six
//! partitions. It looks at no record and keeps no index, and nothing can be read back.
//!
//! Requests are received straight into the huge pages from which they are written, while those before them are synced. A small one
//! that finds the disk idle is written over old bytes by the thread that received it: no length changes, and nobody is woken.
//!
//! With `DISCARD` set it neither checks nor writes. What is measured then is the client and the socket.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{channel, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use bytes::{Buf, BufMut};
use memmap2::{Advice, MmapMut};

const BUFFER_BYTES: usize = 16 << 20;
const BLOCK: usize = 4096;
/// Four are a tenth faster than one with batches of 1 MB.
const APPENDERS: usize = 4;
const PARTITIONS: i32 = 6;
const PRODUCE: i16 = 0;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
/// Keys and their one version. librdkafka writes batches of today's format only to a broker that also offers Fetch 4.
const OFFERED: [(i16, i16); 4] = [(PRODUCE, 3), (1, 4), (METADATA, 1), (API_VERSIONS, 3)];

/// Requests that are written together, and what they are answered then.
struct Gathered {
    memory: MmapMut,
    bytes: usize,
    answers: Vec<u8>,
}

impl Gathered {
    fn new() -> io::Result<Gathered> {
        let memory = MmapMut::map_anon(BUFFER_BYTES)?;
        memory.advise(Advice::HugePage)?;
        Ok(Gathered {
            memory,
            bytes: 0,
            answers: Vec::new(),
        })
    }

    /// Write and sync. Returns the bytes written.
    fn write(&mut self, file: &File, at: u64) -> io::Result<u64> {
        let bytes = std::mem::take(&mut self.bytes).next_multiple_of(BLOCK);
        file.write_all_at(&self.memory[..bytes], at)?;
        file.sync_data().map(|()| bytes as u64)
    }

    fn answer(&mut self, mut client: &TcpStream) -> io::Result<()> {
        client.write_all(&std::mem::take(&mut self.answers))
    }
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    let options = options.write(true).create_new(true);
    options.custom_flags(libc::O_DIRECT).open(path)
}

/// A string with its length, as it stands in the request.
fn text<'a>(request: &mut &'a [u8]) -> &'a [u8] {
    let length = (&request[..]).get_i16().max(0) as usize;
    request.split_off(..2 + length).expect("whole")
}

fn api_versions(answer: &mut Vec<u8>) {
    answer.extend([0, 0, OFFERED.len() as u8 + 1]);
    for (key, version) in OFFERED {
        answer.extend([key, version, version].map(i16::to_be_bytes).concat());
        answer.push(0);
    }
    answer.extend([0; 5]);
}

/// Broker 0 is the only one, and leads everything.
fn metadata(mut request: &[u8], port: u16, answer: &mut Vec<u8>) {
    answer.extend(b"\0\0\0\x01\0\0\0\0\0\x09127.0.0.1\0\0");
    answer.put_u16(port);
    answer.extend([0xff, 0xff, 0, 0, 0, 0]);
    let topics = request.get_i32().max(0);
    answer.put_i32(topics);
    for _ in 0..topics {
        answer.put_i16(0);
        answer.extend(text(&mut request));
        answer.push(0);
        answer.put_i32(PARTITIONS);
        for partition in 0..PARTITIONS {
            answer.put_i16(0);
            answer.extend([partition, 0, 1, 0, 1, 0].map(i32::to_be_bytes).concat());
        }
    }
}

/// Every batch is said to be at offset 0.
fn produce(mut request: &[u8], checks: bool, answer: &mut Vec<u8>) {
    text(&mut request);
    request.advance(6);
    let topics = request.get_i32();
    answer.put_i32(topics);
    for _ in 0..topics {
        answer.extend(text(&mut request));
        let partitions = request.get_i32();
        answer.put_i32(partitions);
        for _ in 0..partitions {
            answer.put_i32(request.get_i32());
            let length = request.get_i32() as usize;
            let mut batch = &request.split_off(..length).expect("whole")[17..];
            assert!(!checks || batch.get_u32() == crc32c::crc32c(batch));
            answer.extend([0; 10].into_iter().chain([0xff; 8]));
        }
    }
    answer.put_i32(0);
}

/// The request's key, and its answer. Requests that are not offered get none.
fn answer_to(mut request: &[u8], port: u16, checks: bool) -> (i16, Vec<u8>) {
    let (key, _version, correlation) = (request.get_i16(), request.get_i16(), request.get_i32());
    text(&mut request);
    let mut answer = [[0; 4], correlation.to_be_bytes()].concat();
    match key {
        API_VERSIONS => api_versions(&mut answer),
        METADATA => metadata(request, port, &mut answer),
        PRODUCE => produce(request, checks, &mut answer),
        _ => return (key, Vec::new()),
    }
    let length = answer.len() as u32 - 4;
    answer[..4].copy_from_slice(&length.to_be_bytes());
    (key, answer)
}

/// Threads that append to a file each, and one that answers in the order of the requests.
struct Appenders {
    lanes: Vec<Sender<Gathered>>,
    next: usize,
    emptied: Receiver<Gathered>,
    free: Vec<Gathered>,
}

impl Appenders {
    fn start(name: &Path, client: TcpStream) -> io::Result<Appenders> {
        let (mut lanes, mut written, mut free) = (Vec::new(), Vec::new(), Vec::new());
        for nth in 0..APPENDERS {
            let log = create(&name.with_extension(nth.to_string()))?;
            let ((lane, filled), (done, synced)) = (channel::<Gathered>(), channel());
            std::thread::spawn(move || {
                let mut end = 0;
                for mut gathered in filled {
                    end += gathered.write(&log, end).expect("written");
                    let _ = done.send(gathered);
                }
            });
            lanes.push(lane);
            written.push(synced);
            free.push(Gathered::new()?);
        }
        let (back, emptied) = channel();
        std::thread::spawn(move || {
            for mut gathered in written.iter().cycle().map_while(|it| it.recv().ok()) {
                let _ = (gathered.answer(&client), back.send(gathered));
            }
        });
        Ok(Appenders {
            lanes,
            next: 0,
            emptied,
            free,
        })
    }

    /// Until one of them is free, whatever else has come joins what is `open`. True once one is.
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
        let _ = self.lanes[self.next].send(full);
        self.next = (self.next + 1) % APPENDERS;
    }
}

fn serve(mut client: TcpStream, name: &Path, ring: &File, is_durable: bool) -> io::Result<()> {
    client.set_nodelay(true)?;
    let port = client.local_addr()?.port();
    let mut disk = Appenders::start(name, client.try_clone()?)?;
    let (mut open, mut in_ring, mut length) = (Gathered::new()?, 0, [0; 4]);
    while client.read_exact(&mut length).is_ok() {
        let request = &mut open.memory[open.bytes..][..u32::from_be_bytes(length) as usize];
        client.read_exact(request)?;
        match answer_to(request, port, is_durable) {
            (PRODUCE, answer) if is_durable => {
                open.bytes += request.len();
                open.answers.extend(answer);
            }
            (_, answer) => client.write_all(&answer)?,
        }
        if open.bytes == 0 || !disk.wait(&open, &client)? {
            continue;
        }
        if disk.free.len() == APPENDERS && open.bytes <= BLOCK {
            in_ring += open.write(ring, in_ring % BUFFER_BYTES as u64)?;
            open.answer(&client)?;
        } else {
            disk.append(&mut open);
        }
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let words = Vec::from_iter(std::env::args().skip(1));
    let (port, folder) = match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["dev", "--port", port, "--data", folder] => (port.parse()?, Path::new(folder)),
        [] | ["dev", ..] => return Err("usage: bound dev --port P --data FOLDER".into()),
        _ => return Ok(()),
    };
    let is_durable = std::env::var_os("DISCARD").is_none();
    std::fs::create_dir(folder)?;
    let ring = create(&folder.join("ring"))?;
    ring.write_all_at(&Gathered::new()?.memory, 0)?;
    ring.sync_data()?;
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    println!("{}", listener.local_addr()?.port());
    for (nth, client) in listener.incoming().enumerate() {
        let (client, ring) = (client?, ring.try_clone()?);
        let name = folder.join(nth.to_string());
        // The client of a connection that fails says so.
        std::thread::spawn(move || serve(client, &name, &ring, is_durable));
    }
    Ok(())
}
