//! Reads one page from a broker's metrics port.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::error::{ClientError, ClientErrorKind, ConnectionError};

const TIMEOUT: Duration = Duration::from_secs(10);
const PAGE_BYTES_MAX: u64 = 64 << 20;

fn connect(address: &str) -> Result<TcpStream, ConnectionError> {
    let mut result = Err(ConnectionError::NoAddress);
    for target in address
        .to_socket_addrs()
        .map_err(ConnectionError::Resolve)?
    {
        result = result.or_else(|_| {
            TcpStream::connect_timeout(&target, TIMEOUT).map_err(ConnectionError::Socket)
        });
    }
    result
}

fn exchange(mut stream: TcpStream, path: &str) -> io::Result<Vec<u8>> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut response = Vec::new();
    stream.take(PAGE_BYTES_MAX).read_to_end(&mut response)?;
    Ok(response)
}

/// Returns the body of a page whose status is 200 or 503, which are the two that the health checks have.
pub fn get(address: &str, path: &str) -> Result<String, ClientError> {
    let stream = connect(address).map_err(|it| ClientError::unreachable(address, it))?;
    let response = match exchange(stream, path) {
        // The client port resets a connection that speaks HTTP.
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Vec::new(),
        other => {
            other.map_err(|it| ClientError::unreachable(address, ConnectionError::Broken(it)))?
        }
    };
    let response = String::from_utf8_lossy(&response);
    match (response.split(' ').nth(1), response.split_once("\r\n\r\n")) {
        (Some("200" | "503"), Some((_, body))) => Ok(body.into()),
        _ => Err(ClientErrorKind::Malformed(format!(
            "{address} does not serve {path}; give the address of a broker's --metrics-port"
        ))
        .into()),
    }
}
