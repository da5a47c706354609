//! Accepts client connections on all listeners, up to `max.connections`.
//!
//! The ports are bound at startup, but listen only while the broker serves. A bound port that does not listen refuses
//! connections, so a client moves on to its next bootstrap address at once. At the connection limit the acceptor stops
//! accepting, and new clients wait in the kernel's queue.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use rustix::io::Errno;
use seedlog_base::config::http::HttpOptions;
use seedlog_base::config::listeners::Listener;
use seedlog_base::logging::rate_limit::RateLimited;
use seedlog_base::os;
use seedlog_core::config::{ClientListener, Settings};
use seedlog_handle::admission::{Admission, Admitted};
use seedlog_handle::connections::Connections;
use seedlog_handle::permit::{ConnectionCounts, ConnectionPermit};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tracing::Level;

use crate::error::ServerError;

/// The listen backlog. The kernel caps it at `net.core.somaxconn`.
const BACKLOG: u32 = 4096;
/// The pause after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The minimum time between two warnings about the connection limit.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// One address of one listener.
#[derive(Debug)]
struct Port<Socket> {
    listener: usize,
    address: SocketAddr,
    socket: Socket,
}

/// The client ports of one broker.
#[derive(Debug)]
pub struct Acceptor {
    listeners: Vec<Listener>,
    /// The first bound address of each listener.
    addresses: Vec<SocketAddr>,
    closed: Vec<Port<TcpSocket>>,
    open: Vec<Port<TcpListener>>,
    /// `max.connections`.
    max_connections: usize,
    count: Arc<ConnectionCounts>,
    admission: Admission,
    refusals: RateLimited,
    has_warned: bool,
    warnings: RateLimited,
}

fn bind_one(listener: usize, address: SocketAddr) -> io::Result<Port<TcpSocket>> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    os::check_no_listener(address)?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let address = socket.local_addr()?;
    Ok(Port {
        listener,
        address,
        socket,
    })
}

/// Binds every address of a name to one port, and at least one. A hosts file may list `::1` on a host without IPv6.
fn bind_all(
    listener: usize,
    addresses: Vec<SocketAddr>,
) -> Result<Vec<Port<TcpSocket>>, ServerError> {
    let (mut ports, mut unavailable) = (Vec::<Port<_>>::new(), None);
    let is_unavailable = |error: &io::Error| {
        matches!(
            Errno::from_io_error(error),
            Some(Errno::ADDRNOTAVAIL | Errno::AFNOSUPPORT)
        )
    };
    for mut address in addresses {
        address.set_port(ports.first().map_or(address, |it| it.address).port());
        match bind_one(listener, address) {
            Ok(port) => ports.push(port),
            Err(source) if is_unavailable(&source) => {
                unavailable = unavailable.or(Some(ServerError::Listen { address, source }))
            }
            Err(source) => return Err(ServerError::Listen { address, source }),
        }
    }
    unavailable
        .filter(|_| ports.is_empty())
        .map_or(Ok(ports), Err)
}

impl Acceptor {
    /// Binds the listeners, so that a port in use fails the start early. They refuse clients until [`Acceptor::open`].
    pub fn bind(listeners: &[Listener], settings: &Settings) -> Result<Acceptor, ServerError> {
        let (mut closed, mut addresses) = (Vec::new(), Vec::new());
        for (index, listener) in listeners.iter().enumerate() {
            let ports = bind_all(index, listener.listen.resolve()?)?;
            addresses.push(ports[0].address);
            closed.extend(ports);
        }
        Ok(Acceptor {
            listeners: listeners.to_vec(),
            addresses,
            closed,
            open: Vec::new(),
            max_connections: 0,
            count: Arc::new(ConnectionCounts::new(listeners.len())),
            admission: Admission::new(
                settings.max_connections_per_ip,
                settings.max_unauthenticated,
            ),
            refusals: RateLimited::every(WARN_INTERVAL),
            has_warned: false,
            warnings: RateLimited::every(WARN_INTERVAL),
        })
    }

    /// A view of the open connections, for other threads.
    pub fn connections(&self) -> Connections {
        Connections {
            listeners: self.listeners.iter().map(|it| it.name.clone()).collect(),
            counts: self.count.clone(),
            admission: self.admission.clone(),
        }
    }

    /// Starts listening, with a limit of `max_connections` open connections.
    pub fn open(&mut self, max_connections: usize) -> Result<(), ServerError> {
        self.max_connections = max_connections;
        for Port {
            listener,
            address,
            socket,
        } in self.closed.drain(..)
        {
            let socket = socket
                .listen(BACKLOG)
                .map_err(|source| ServerError::Listen { address, source })?;
            self.open.push(Port {
                listener,
                address,
                socket,
            });
        }
        Ok(())
    }

    /// [`Acceptor::close`] for the listeners of the HTTP API.
    pub fn close_http(&mut self) {
        self.open
            .retain(|it| self.listeners[it.listener].http.is_none());
    }

    /// Stops listening permanently. Open connections stay open.
    pub fn close(&mut self) {
        self.closed.clear();
        self.open.clear();
    }

    /// The first listener's address.
    pub fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    /// The URL of the first HTTP listener that has these options.
    pub fn http_url(&self, wanted: fn(&HttpOptions) -> bool) -> Option<String> {
        let mut all = self.listeners.iter().zip(&self.addresses);
        let (listener, address) = all.find(|it| it.0.http.as_ref().is_some_and(wanted))?;
        let scheme = if listener.has_tls { "https" } else { "http" };
        Some(format!("{scheme}://{address}"))
    }

    /// The listeners, with the ports that the system has chosen.
    pub fn listeners(&self) -> Vec<ClientListener> {
        let each = self
            .listeners
            .iter()
            .zip(&self.addresses)
            .map(|(it, bound)| {
                let advertised = it.advertised();
                let port = if advertised.port == 0 {
                    bound.port()
                } else {
                    advertised.port
                };
                ClientListener {
                    name: it.name.clone(),
                    bound: (it.listen.host.clone(), bound.port()),
                    advertised: (advertised.host.clone(), port),
                    has_tls: it.has_tls,
                    mechanisms: it.mechanisms.clone(),
                    is_http: it.http.is_some(),
                }
            });
        each.collect()
    }

    fn is_full(&self, listener: usize) -> bool {
        self.count.of(listener) >= self.listeners[listener].connections_max
    }

    /// Accepts the next connection on any listener that is below its own limit.
    async fn accept_any(&self) -> io::Result<(TcpStream, SocketAddr, usize)> {
        poll_fn(|context| {
            for port in self.open.iter().filter(|it| !self.is_full(it.listener)) {
                if let Poll::Ready(accepted) = port.socket.poll_accept(context) {
                    return Poll::Ready(
                        accepted.map(|(stream, peer)| (stream, peer, port.listener)),
                    );
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for the next connection. It never completes while the ports are closed.
    pub async fn accept(&mut self) -> (TcpStream, ConnectionPermit) {
        if self.open.is_empty() {
            return std::future::pending().await;
        }
        // A flood on one listener must not keep the others waiting.
        self.open.rotate_left(1);
        loop {
            let (count, max_connections) = (self.count.clone(), self.max_connections);
            let freed = count.freed();
            if count.total() >= max_connections {
                self.warn_once(&format!(
                    "the broker has reached max.connections ({max_connections}); new connections wait until one closes"
                ));
                freed.await;
                continue;
            }
            let full = (0..self.listeners.len()).find(|it| self.is_full(*it));
            if let Some(name) = full.map(|it| self.listeners[it].name.clone()) {
                self.warn_once(&format!(
                    "listener {name} has reached its connection limit; new connections wait until one closes"
                ));
            }
            let accepted = tokio::select! {
                accepted = self.accept_any() => accepted,
                () = freed => continue,
            };
            match accepted {
                Ok((stream, peer, listener)) => {
                    let Some(admitted) = self.admit(peer, listener) else {
                        // A flood of refused connections must not keep the main thread from its other work.
                        tokio::task::yield_now().await;
                        continue;
                    };
                    let permit = count.permit(listener, admitted);
                    // Warn again only after the count has dropped well below the limit.
                    self.has_warned &= count.total() >= max_connections - max_connections / 8;
                    return (stream, permit);
                }
                Err(error) => {
                    self.warn_once(&format!("cannot accept a connection: {error}; retrying"));
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    fn admit(&mut self, peer: SocketAddr, listener: usize) -> Option<Admitted> {
        let (address, listener) = (peer.ip().to_canonical(), &self.listeners[listener]);
        let admitted = self
            .admission
            .admit(address, listener.has_tls || listener.has_login());
        if admitted.is_none() {
            let text = format!(
                "{address} has reached max.connections.per.ip; its new connections are closed"
            );
            self.refusals.log(Level::WARN, &text);
        }
        admitted
    }

    fn warn_once(&mut self, text: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            self.warnings.log(Level::WARN, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn every_address_of_a_name_is_bound_to_one_port() {
        let parsed = |texts: &[&str]| Vec::from_iter(texts.iter().map(|it| it.parse().expect(it)));
        // 192.0.2.1 is reserved for documentation, so no host has it.
        let ports =
            bind_all(0, parsed(&["127.0.0.1:0", "192.0.2.1:0", "127.0.0.2:0"])).expect("bound");
        let port = ports[0].address.port();
        let bound = Vec::from_iter(ports.iter().map(|it| it.address.to_string()));
        assert_eq!(bound, [1, 2].map(|it| format!("127.0.0.{it}:{port}")));
        assert!(bind_all(0, parsed(&["192.0.2.1:0"])).is_err());
    }

    #[tokio::test]
    async fn a_full_listener_keeps_no_other_waiting_and_a_closed_one_refuses() {
        let listeners =
            ["a://127.0.0.1:0?max=1", "b://127.0.0.1:0"].map(|it| Listener::parse(it).expect(it));
        let mut acceptor = Acceptor::bind(&listeners, &Settings::DEFAULT).expect("bound");
        let [a, b] = [0, 1].map(|it| acceptor.addresses[it]);
        let connect = |at| std::net::TcpStream::connect(at).map_err(|it| it.kind());
        assert_eq!(connect(a).err(), Some(io::ErrorKind::ConnectionRefused));
        acceptor.open(10).expect("open");
        let _clients = [a, a].map(|it| connect(it).expect("connected"));
        let first = acceptor.accept().await;
        let _other = connect(b).expect("connected");
        assert_eq!(acceptor.accept().await.1.listener, 1);
        let polled = std::future::Future::poll(
            pin!(acceptor.accept()),
            &mut Context::from_waker(Waker::noop()),
        );
        assert!(polled.is_pending());
        drop(first);
        assert_eq!(acceptor.accept().await.1.listener, 0);
        acceptor.close();
        // Another test starts a child process, which holds a copy of the socket until its `exec`.
        let refusal = async {
            while connect(b).err() != Some(io::ErrorKind::ConnectionRefused) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(10), refusal).await;
        waited.expect("a closed listener refuses");
    }
}
