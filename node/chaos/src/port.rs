//! Ports that stay reserved while nothing listens on them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket};

use crate::error::ChaosError;

/// A bound socket that does not listen. Linux refuses connections to it, and gives its port to no socket that asks for
/// a free one. A broker or a relay can still listen on the port, because all of them set `SO_REUSEADDR`.
#[derive(Debug)]
pub struct Port {
    pub address: SocketAddr,
    _reservation: TcpSocket,
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address).map(|()| socket)
}

impl Port {
    /// Reserves this port, or a free one for port 0.
    pub fn reserve(address: SocketAddr) -> Result<Port, ChaosError> {
        let reserved = bind(address).and_then(|socket| {
            Ok(Port {
                address: socket.local_addr()?,
                _reservation: socket,
            })
        });
        reserved.map_err(ChaosError::io(format!("cannot listen on {address}")))
    }

    pub fn on_loopback() -> Result<Port, ChaosError> {
        Port::reserve((Ipv4Addr::LOCALHOST, 0).into())
    }

    pub fn listen(&self) -> io::Result<TcpListener> {
        bind(self.address)?.listen(1_024)
    }
}
