//! The receiving side of peer links. It accepts connections, performs the handshake, and reads datagrams as fast as the
//! shards take them.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use seedlog_core::ids::NodeId;
use seedlog_net::peer::{decode, Hello};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::{yield_now, AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::Level;

use super::handshake::{malformed, read_frame, HANDSHAKE_TIMEOUT};
use super::links::{Link, LinkId, Peers};
use super::stream::{is_protocol_error, protocol_error, Stream};
use crate::logging::rate_limit::{LogOnce, RateLimited};

/// The maximum number of unauthenticated connections. The oldest is closed first, so silent ones cannot keep a peer
/// out.
pub const UNAUTHENTICATED_MAX: usize = 64;
/// The pause after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The minimum time between two log lines about invalid frames.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Accepts peer connections forever. Bulk links are read on the `bulk` runtime.
pub async fn run(peers: Arc<Peers>, listener: TcpListener, bulk: Handle) {
    let (mut handshakes, mut unauthenticated) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
    let (mut readers, mut current) = (JoinSet::new(), BTreeMap::<_, (AbortHandle, String)>::new());
    let (mut refusals, mut faults) = (LogOnce::default(), RateLimited::every(WARN_INTERVAL));
    loop {
        tokio::select! {
            biased;
            Some(finished) = handshakes.join_next() => match finished {
                Ok((host, Ok((hello, stream)))) => {
                    let Hello { from, is_bulk, address, .. } = hello;
                    let id = LinkId { node: from, is_bulk };
                    // A restarted peer is not refused for long: the connection of a dead process ends within seconds.
                    let rival = current.get(&id).filter(|(old, at)| !old.is_finished() && *at != address);
                    if let Some((_, first)) = rival {
                        let wins = peers.is_registered(id, &address);
                        refusals.log(Level::ERROR, duplicate(from, host, [first, &address], wins));
                        if !wins {
                            continue;
                        }
                    }
                    let link = peers.set_address(from, &address)[usize::from(is_bulk)].clone();
                    rival.inspect(|_| link.displaced.notify_one());
                    let runtime = if is_bulk { bulk.clone() } else { Handle::current() };
                    let reading = read(peers.clone(), link.clone(), stream);
                    let reader = readers.spawn_on(async move { (from, reading.await) }, &runtime);
                    // A peer reconnects only after it has abandoned the old connection.
                    if let Some((old, _)) = current.insert(id, (reader, address)) {
                        old.abort();
                    }
                    link.peer_connected.notify_one();
                }
                Ok((host, Err(error))) if is_protocol_error(&error) => {
                    refusals.log(Level::WARN, format!("refused a peer from {host}: {error}"));
                }
                _ => {}
            },
            Some(ended) = readers.join_next() => match ended {
                Ok((node, Err(error))) if is_protocol_error(&error) => {
                    faults.log(Level::ERROR, &format!("closed the connection from broker {}: {error}", node.0));
                }
                _ => {}
            },
            accepted = listener.accept() => {
                let Ok((stream, from)) = accepted else {
                    sleep(ACCEPT_BACKOFF).await;
                    continue;
                };
                let handshake = authenticate(peers.clone(), stream);
                unauthenticated.retain(|it| !it.is_finished());
                unauthenticated.push_back(handshakes.spawn(async move { (from.ip(), handshake.await) }));
                let excess = unauthenticated.len().saturating_sub(UNAUTHENTICATED_MAX);
                unauthenticated.drain(..excess).for_each(|oldest| oldest.abort());
                // Let the aborted task close its socket before another is accepted.
                yield_now().await;
            }
        }
    }
}

/// The log line about two processes with one node id. The second one `wins` if it is the registered one.
fn duplicate(NodeId(node): NodeId, host: IpAddr, [first, second]: [&str; 2], wins: bool) -> String {
    match wins {
        true => format!(
            "dropped a peer that claims {first}: broker {node} is registered at {second}, and has connected from {host}"
        ),
        false => format!(
            "refused a peer from {host}: broker {node} is already connected from {first}, and a second one claims {second}"
        ),
    }
}

async fn authenticate(
    peers: Arc<Peers>,
    tcp: TcpStream,
) -> io::Result<(Hello, Stream<std::net::TcpStream>)> {
    let mut stream = Stream::new(tcp);
    let hello = timeout(HANDSHAKE_TIMEOUT, peers.me.accept_handshake(&mut stream)).await??;
    Ok((hello, stream.into_std()?))
}

/// Reads datagrams until the connection breaks.
async fn read(
    peers: Arc<Peers>,
    link: Arc<Link>,
    stream: Stream<std::net::TcpStream>,
) -> io::Result<Infallible> {
    let mut stream = stream.into_reader()?;
    loop {
        let frame = read_frame(&mut stream, peers.frame_max).await?;
        let bytes = frame.len();
        let datagram = decode(frame).map_err(malformed)?;
        let id = LinkId {
            node: datagram.from.node,
            is_bulk: datagram.is_bulk(),
        };
        if id != link.id || datagram.to.node != peers.me.node {
            return Err(protocol_error(
                "a datagram's sender or receiver does not match its connection",
            ));
        }
        peers.deliver(&link, datagram, bytes).await;
    }
}
