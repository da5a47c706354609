//! The byte stream of a peer or an HTTP client: TCP, with or without TLS.

use std::io::{self, ErrorKind, IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::Connection;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::coop;

use crate::transport::{decrypt, flush, handshake, send};

/// The most ciphertext that a connection holds. A batch of frames up to this size takes one write.
const SEND_BUFFER_BYTES: usize = 256 << 10;
/// RFC 5705 leaves labels with this prefix to private use.
const EXPORTER_LABEL: &[u8] = b"EXPERIMENTAL seedlog peer";

/// An error that the peer caused, as opposed to the network. Such errors are logged.
pub fn protocol_error(why: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.into())
}

/// Whether the error came from [`protocol_error`].
pub fn is_protocol_error(error: &io::Error) -> bool {
    error.kind() == ErrorKind::InvalidData
}

/// Turns an error of rustls into a [`protocol_error`], and keeps one of the socket.
fn tls_error(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::Other => protocol_error(format!("TLS failed: {error}")),
        _ => error,
    }
}

/// One connection. With a socket of `std`, it is on its way to another runtime.
#[derive(Debug)]
pub struct Stream<Socket = TcpStream> {
    pub tcp: Socket,
    pub tls: Option<Box<Connection>>,
}

impl Stream {
    /// A stream without TLS.
    pub fn new(tcp: TcpStream) -> Stream {
        Stream { tcp, tls: None }
    }

    /// Performs the TLS handshake. Returns the exporter value, which only the two ends of this session know.
    pub async fn start_tls(&mut self, mut tls: Connection) -> io::Result<Vec<u8>> {
        tls.set_buffer_limit(Some(SEND_BUFFER_BYTES));
        handshake(&mut tls, &self.tcp).await.map_err(tls_error)?;
        let exported = tls.export_keying_material(vec![0; 32], EXPORTER_LABEL, None);
        self.tls = Some(Box::new(tls));
        exported.map_err(io::Error::other)
    }

    /// Sends these bytes.
    pub async fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all_vectored(&mut [IoSlice::new(bytes)]).await
    }

    /// Sends these slices.
    pub async fn write_all_vectored(&mut self, mut left: &mut [IoSlice<'_>]) -> io::Result<()> {
        while !left.is_empty() {
            let written = match &mut self.tls {
                None => self.tcp.write_vectored(left).await?,
                Some(tls) => {
                    let encrypted = tls.writer().write_vectored(left)?;
                    send(tls, &self.tcp).await?;
                    encrypted
                }
            };
            match written {
                0 => return Err(ErrorKind::WriteZero.into()),
                _ => IoSlice::advance_slices(&mut left, written),
            }
        }
        Ok(())
    }

    /// Writes a part of these slices. With TLS, they are sent only once [`Stream::poll_flush`] is ready.
    pub fn poll_write(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_flush(context))?;
        match &mut self.tls {
            None => Pin::new(&mut self.tcp).poll_write_vectored(context, slices),
            Some(tls) => Poll::Ready(tls.writer().write_vectored(slices)),
        }
    }

    /// Sends the ciphertext that rustls holds.
    pub fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(tls) = &mut self.tls else {
            return Poll::Ready(Ok(()));
        };
        loop {
            match flush(tls, &self.tcp) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready!(self.tcp.poll_write_ready(context))?
                }
                result => return Poll::Ready(result),
            }
        }
    }

    /// Takes the stream out of its runtime.
    pub fn into_std(self) -> io::Result<Stream<std::net::TcpStream>> {
        let (tcp, tls) = (self.tcp.into_std()?, self.tls);
        Ok(Stream { tcp, tls })
    }
}

impl Stream<std::net::TcpStream> {
    /// Moves the stream into the current runtime.
    pub fn into_tokio(self) -> io::Result<Stream> {
        let (tcp, tls) = (TcpStream::from_std(self.tcp)?, self.tls);
        Ok(Stream { tcp, tls })
    }

    /// Moves the stream into the current runtime, for reading.
    pub fn into_reader(self) -> io::Result<BufReader<Stream>> {
        let stream = self.into_tokio()?;
        Ok(match stream.tls {
            // rustls has a buffer already, and a second one would cost a copy. Every read bypasses one of this size.
            Some(_) => BufReader::with_capacity(1, stream),
            None => BufReader::new(stream),
        })
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Stream { tcp, tls } = self.get_mut();
        let Some(tls) = tls else {
            return Pin::new(tcp).poll_read(context, buffer);
        };
        loop {
            // A peer that always has more to send must leave the thread to the other links. Each read costs a unit of
            // the task's budget, with or without plaintext. Without a unit, this wakes the task and returns `Pending`.
            let budget = ready!(coop::poll_proceed(context));
            match decrypt(tls, tcp, buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready!(tcp.poll_read_ready(context))?
                }
                Ok(it) if it.plaintext.is_none() => budget.made_progress(),
                read => {
                    budget.made_progress();
                    return Poll::Ready(read.map(drop).map_err(tls_error));
                }
            }
        }
    }
}
