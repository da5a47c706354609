//! Drives rustls over a socket, and wraps a client's byte stream with or without TLS. No call blocks.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};

use bytes::BufMut;
use rustix::net::sendmsg;
use rustls::Connection;
use tokio::io::{Interest, Ready};
use tokio::net::TcpStream;

use crate::tls::errors::describe;

/// The ciphertext after which one read ends, so that other connections get their turn.
const DECRYPT_BYTES_MAX: usize = 256 << 10;
/// The most ciphertext that rustls buffers for sending.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// Gives rustls the reads and writes of a socket. They fail with `WouldBlock` instead of waiting.
struct Nonblocking<'a>(&'a TcpStream);

impl Nonblocking<'_> {
    /// Asks the kernel even if tokio has not seen the socket become writable. That takes a third of its buffer, which hides
    /// a slow reader's progress for seconds.
    fn or_probe(&self, tried: io::Result<usize>, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match tried {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(sendmsg(
                self.0,
                slices,
                &mut Default::default(),
                crate::os::MSG_NOSIGNAL,
            )?),
            other => other,
        }
    }
}

impl Read for Nonblocking<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Nonblocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.or_probe(self.0.try_write(bytes), &[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.or_probe(self.0.try_write_vectored(slices), slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes the ciphertext that rustls holds.
pub fn flush(tls: &mut Connection, tcp: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        if tls.write_tls(&mut Nonblocking(tcp))? == 0 {
            return Err(ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

/// Sends all ciphertext that rustls holds.
pub async fn send(tls: &mut Connection, tcp: &TcpStream) -> io::Result<()> {
    loop {
        match flush(tls, tcp) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => tcp.writable().await?,
            result => return result,
        }
    }
}

/// Performs either side of a TLS handshake.
pub async fn handshake(tls: &mut Connection, tcp: &TcpStream) -> io::Result<()> {
    send(tls, tcp).await?;
    while tls.is_handshaking() {
        tcp.readable().await?;
        match tls.read_tls(&mut Nonblocking(tcp)) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            read => read?,
        };
        let processed = tls.process_new_packets();
        // After an error this sends the alert that tells the other end why.
        let sent = send(tls, tcp).await;
        processed.map_err(|error| match error {
            rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
                io::Error::other(match tls {
                    Connection::Server(_) => "the client does not speak TLS",
                    Connection::Client(_) => "the server does not speak TLS",
                })
            }
            other => io::Error::other(describe(&other)),
        })?;
        sent?;
        // A client that never stops sending must not delay the others, or its own timeout.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// What one call of [`decrypt`] has done.
pub struct Decrypted {
    /// The bytes taken from the socket.
    pub ciphertext: usize,
    /// The bytes put into the buffer: 0 at the end of the stream, and `None` if there is no plaintext yet.
    pub plaintext: Option<usize>,
}

/// Moves plaintext that rustls holds into `buffer`.
fn take_plaintext(tls: &mut Connection, buffer: &mut impl BufMut) -> io::Result<Option<usize>> {
    let mut reader = tls.reader();
    match reader.fill_buf() {
        Ok(plaintext) => {
            let size = plaintext.len().min(buffer.remaining_mut());
            buffer.put_slice(&plaintext[..size]);
            reader.consume(size);
            Ok(Some(size))
        }
        // Many clients close without an alert. Requests carry their length, so a truncated one is never decoded.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(Some(0)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

/// Decrypts some bytes into `buffer`. Reads the socket at most once, because a sender can supply records without
/// plaintext forever.
pub fn decrypt(
    tls: &mut Connection,
    tcp: &TcpStream,
    buffer: &mut impl BufMut,
) -> io::Result<Decrypted> {
    let (mut ciphertext, mut plaintext) = (0, take_plaintext(tls, buffer)?);
    if plaintext.is_none() {
        // This repeats the error of a bad record, even if nothing more arrives.
        tls.process_new_packets()
            .map_err(|it| io::Error::other(describe(&it)))?;
        ciphertext = tls.read_tls(&mut Nonblocking(tcp))?;
        tls.process_new_packets()
            .map_err(|it| io::Error::other(describe(&it)))?;
        plaintext = take_plaintext(tls, buffer)?;
    }
    Ok(Decrypted {
        ciphertext,
        plaintext,
    })
}

/// One client connection.
pub struct Transport {
    tcp: TcpStream,
    tls: Option<Box<RefCell<Connection>>>,
    /// Whether rustls may hold plaintext, for which the socket would not become readable.
    may_hold_plaintext: Cell<bool>,
    /// Whether the last read found no plaintext in `DECRYPT_BYTES_MAX` of ciphertext.
    must_yield: Cell<bool>,
}

impl Transport {
    /// The bytes that have arrived and are still in the kernel.
    pub fn unread(&self) -> usize {
        rustix::io::ioctl_fionread(&self.tcp).map_or(0, |bytes| bytes as usize)
    }

    /// Takes a socket, and the state of its finished TLS handshake if it had one.
    pub fn new(tcp: TcpStream, mut tls: Option<Connection>) -> Transport {
        if let Some(tls) = &mut tls {
            tls.set_buffer_limit(Some(SEND_BUFFER_BYTES));
        }
        Transport {
            tcp,
            may_hold_plaintext: Cell::new(tls.is_some()),
            must_yield: Cell::new(false),
            tls: tls.map(|it| Box::new(RefCell::new(it))),
        }
    }

    /// Waits until a read may succeed.
    pub async fn readable(&self) -> io::Result<()> {
        if self.must_yield.take() {
            tokio::task::yield_now().await;
        }
        if self.may_hold_plaintext.get() {
            Ok(())
        } else {
            self.tcp.readable().await
        }
    }

    /// Waits until a write may succeed.
    pub async fn writable(&self) -> io::Result<()> {
        self.tcp.writable().await
    }

    /// Waits for a state of the socket.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        self.tcp.ready(interest).await
    }

    /// Reads into a slice.
    pub fn try_read(&self, mut buffer: &mut [u8]) -> io::Result<usize> {
        self.try_read_buf(&mut buffer)
    }

    fn try_read_plain(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let space = buffer.chunk_mut().len();
        let size = self.tcp.try_read_buf(buffer)?;
        if (1..space).contains(&size) {
            // A short read has emptied the socket, so clearing its readiness saves the read that would fail. This thread
            // also polls for events, so it cannot miss the one for later bytes.
            let would_block = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
            let _ = self.tcp.try_io(Interest::READABLE, would_block);
        }
        Ok(size)
    }

    /// Reads into the free space of a buffer. After `WouldBlock`, wait with [`readable`](Self::readable).
    pub fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return self.try_read_plain(buffer);
        };
        let (mut size, mut ciphertext) = (0, 0);
        self.may_hold_plaintext.set(true);
        while buffer.has_remaining_mut() && ciphertext < DECRYPT_BYTES_MAX {
            match decrypt(&mut tls.borrow_mut(), &self.tcp, buffer) {
                Ok(it) if it.plaintext == Some(0) => break,
                Ok(it) => {
                    size += it.plaintext.unwrap_or(0);
                    ciphertext += it.ciphertext;
                }
                // The next read meets the error again.
                Err(_) if size > 0 => break,
                Err(error) => {
                    self.may_hold_plaintext.set(false);
                    return Err(error);
                }
            }
        }
        if size == 0 && ciphertext >= DECRYPT_BYTES_MAX {
            self.must_yield.set(true);
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(size)
    }

    /// Writes a part of these bytes.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self.tls {
            Some(_) => self.try_write_vectored(&[IoSlice::new(bytes)]),
            None => Nonblocking(&self.tcp).write(bytes),
        }
    }

    /// Writes a part of these slices. With TLS, the bytes are sent only once nothing is [unflushed](Self::unflushed).
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(tls) = &self.tls else {
            return Nonblocking(&self.tcp).write_vectored(slices);
        };
        self.try_flush()?;
        tls.borrow_mut().writer().write_vectored(slices)
    }

    /// Writes the bytes that are encrypted but not sent.
    pub fn try_flush(&self) -> io::Result<()> {
        self.tls
            .as_ref()
            .map_or(Ok(()), |tls| flush(&mut tls.borrow_mut(), &self.tcp))
    }

    /// The number of bytes that are encrypted but not sent.
    pub fn unflushed(&self) -> usize {
        // Every read has processed its records, so this call only reports. After an error nothing more can be sent.
        let state = self
            .tls
            .as_ref()
            .and_then(|it| it.borrow_mut().process_new_packets().ok());
        state.map_or(0, |it| it.tls_bytes_to_write())
    }
}

impl Drop for Transport {
    /// Sends TLS's closing alert if the socket takes it. Clients report a close without it as an error.
    fn drop(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.get_mut().send_close_notify();
            let _ = self.try_flush();
        }
    }
}
