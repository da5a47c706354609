//! The least that a durable log has to do, as a bound for `bench/limit.py`: receive, check the CRC, append, sync, answer.
//!
//! `bound FILE` prints its port and serves one connection. A frame is its length, a CRC-32C and a body; an answer is one byte. Frames
//! are received straight into the huge pages from which they are written, while those before them are synced.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::mpsc::{channel, RecvTimeoutError};
use std::time::Duration;

use memmap2::{Advice, MmapMut};

const BUFFER_BYTES: usize = 16 << 20;
const BLOCK: usize = 4096;

fn buffer() -> io::Result<MmapMut> {
    let buffer = MmapMut::map_anon(BUFFER_BYTES)?;
    buffer.advise(Advice::HugePage).map(|()| buffer)
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("usage: bound FILE")?;
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .custom_flags(libc::O_DIRECT)
        .open(path)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?.port());
    let mut stream = listener.accept()?.0;
    stream.set_nodelay(true)?;
    let ((to_disk, filled), (to_socket, emptied), mut answers) = (
        channel::<(MmapMut, usize, usize)>(),
        channel(),
        stream.try_clone()?,
    );
    to_socket.send(buffer()?)?;
    std::thread::spawn(move || {
        for (buffer, bytes, frames) in filled {
            file.write_all(&buffer[..bytes.next_multiple_of(BLOCK)])
                .and_then(|()| file.sync_data())
                .expect("written");
            answers.write_all(&vec![0; frames]).expect("answered");
            let _ = to_socket.send(buffer);
        }
    });
    let (mut open, mut bytes, mut frames, mut head) = (buffer()?, 0, 0, [0; 8]);
    while stream.read_exact(&mut head).is_ok() {
        let head = u64::from_be_bytes(head);
        let body = &mut open[bytes..][..(head >> 32) as usize];
        stream.read_exact(body)?;
        assert_eq!(crc32c::crc32c(body), head as u32);
        (bytes, frames) = (bytes + body.len(), frames + 1);
        // Until the disk is free, whatever else has come joins this write.
        let mut free = emptied.try_recv().ok();
        while free.is_none()
            && (bytes > BUFFER_BYTES / 2 || rustix::io::ioctl_fionread(&stream)? == 0)
        {
            free = match emptied.recv_timeout(Duration::from_micros(100)) {
                Err(RecvTimeoutError::Timeout) => None,
                other => Some(other?),
            };
        }
        if let Some(free) = free {
            to_disk.send((std::mem::replace(&mut open, free), bytes, frames))?;
            (bytes, frames) = (0, 0);
        }
    }
    Ok(())
}
