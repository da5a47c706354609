//! Ports that stay reserved while nothing listens on them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};

use seedlog_base::os::{IS_PORTABLE, check_no_listener};
use seedlog_base::random;
use tokio::net::{TcpListener, TcpSocket};

use crate::error::ChaosError;

/// Neither macOS nor Linux gives these to a socket that asks for a free port.
const PORTABLE_PORTS: Range<u16> = 10_000..19_000;

/// A bound socket that does not listen. Linux refuses connections to it, and gives its port to no socket that asks for
/// a free one. A broker or a relay can still listen on the port, because all of them set `SO_REUSEADDR`.
#[derive(Debug)]
pub struct Port {
    pub address: SocketAddr,
    _reservation: OwnedFd,
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address).map(|()| socket)
}

fn reserve(address: SocketAddr) -> io::Result<Port> {
    check_no_listener(address)?;
    let socket = bind(address)?;
    let address = socket.local_addr()?;
    // macOS lets no second TCP socket share the port. A UDP socket at least keeps other runs away.
    let _reservation = if IS_PORTABLE {
        UdpSocket::bind(address)?.into()
    } else {
        socket.as_fd().try_clone_to_owned()?
    };
    Ok(Port {
        address,
        _reservation,
    })
}

/// Begins at a random port, so that the clients of the previous run do not reach this one.
fn reserve_portable(address: SocketAddr) -> io::Result<Port> {
    let drawn = u128::from_le_bytes(random::uuid().map_err(io::Error::other)?.0);
    let ports = PORTABLE_PORTS
        .cycle()
        .skip(drawn as usize % PORTABLE_PORTS.len());
    let mut tried = ports.take(PORTABLE_PORTS.len());
    let found = tried.find_map(|it| reserve((address.ip(), it).into()).ok());
    found.map_or_else(|| reserve(address), Ok)
}

impl Port {
    /// Reserves this port, or a free one for port 0.
    pub fn reserve(address: SocketAddr) -> Result<Port, ChaosError> {
        let reserved = if IS_PORTABLE && address.port() == 0 {
            reserve_portable(address)
        } else {
            reserve(address)
        };
        reserved.map_err(ChaosError::io(format!("cannot listen on {address}")))
    }

    pub fn on_loopback() -> Result<Port, ChaosError> {
        Port::reserve((Ipv4Addr::LOCALHOST, 0).into())
    }

    pub fn listen(&self) -> io::Result<TcpListener> {
        bind(self.address)?.listen(1_024)
    }
}
