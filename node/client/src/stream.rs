//! A blocking socket, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// With `tls`, the first write does the handshake, and the certificate must name the host of `address`.
    pub fn new(
        socket: TcpStream,
        address: &str,
        tls: Option<&Arc<ClientConfig>>,
    ) -> io::Result<Stream> {
        socket.set_nodelay(true)?;
        let Some(config) = tls else {
            return Ok(Stream::Plain(socket));
        };
        let host = address.rsplit_once(':').map_or(address, |it| it.0);
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_string());
        let session = ClientConnection::new(config.clone(), name.map_err(io::Error::other)?);
        let stream = StreamOwned::new(session.map_err(io::Error::other)?, socket);
        Ok(Stream::Tls(Box::new(stream)))
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => &stream.sock,
        }
    }

    /// Whether the TLS handshake is incomplete.
    pub fn is_handshaking(&self) -> bool {
        matches!(self, Stream::Tls(stream) if stream.conn.is_handshaking())
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.read(buffer),
            Stream::Tls(stream) => match stream.read(buffer) {
                // Frames carry their size, so a close without close_notify cannot truncate one unnoticed.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(0),
                other => other,
            },
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.write(bytes),
            Stream::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Stream::Plain(_) => Ok(()),
            Stream::Tls(stream) => stream.flush(),
        }
    }
}
