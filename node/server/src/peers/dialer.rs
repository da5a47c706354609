//! The sending side of a peer link. It connects, reconnects with backoff, and writes the frames that shards have
//! queued.

use std::convert::Infallible;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use seedlog_base::logging::line::Line;
use seedlog_base::logging::rate_limit::{LogOnce, RateLimited};
use seedlog_base::logging::writer::log;
use seedlog_base::stream::{Stream, is_protocol_error};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout};
use tracing::Level;

use super::handshake::HANDSHAKE_TIMEOUT;
use super::links::{Link, Peers, Queued};
use super::resolver::Resolver;

/// The backoff between connection attempts doubles from the minimum to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(250);
/// A new attempt is quicker than waiting for the kernel's SYN backoff.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of frames in one write.
const FRAMES_AT_ONCE: usize = 64;
/// The minimum time between two warnings about a link without TLS.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps a link connected, forever.
pub async fn run(peers: Arc<Peers>, link: Arc<Link>, queue: UnboundedReceiver<Queued>) {
    // The queue outlives each task that writes it, which ends with its shard.
    let queue = Arc::new(Mutex::new(queue));
    let (node, is_bulk) = (link.id.node, link.id.is_bulk());
    let (mut pause, mut was_up, mut refusals) = (BACKOFF_MIN, false, LogOnce::default());
    let (mut resolvers, mut warnings) = (Default::default(), RateLimited::every(WARN_INTERVAL));
    loop {
        peers.wait_for_shard(link.id).await;
        let dialed = if is_bulk {
            dial_bulk(&peers, &link, &queue).await
        } else {
            dial_control(&peers, &link, &mut resolvers).await
        };
        let peer = format!("broker {} at {}", node.0, *link.peer.address.borrow());
        let error = match dialed {
            Ok(stream) => {
                if !is_bulk && peers.me.offers_tls() && stream.tls.is_none() {
                    let text = format!(
                        "{peer} does not offer TLS, so the traffic with it is not encrypted"
                    );
                    warnings.log_line(
                        Line::event(Level::WARN, "peer_without_tls", text).with("node", node.0),
                    );
                }
                link.last_error.send_replace(None);
                (was_up, refusals) = (true, LogOnce::default());
                let since = Instant::now();
                let Err(error) = write_on_shard(&peers, &link, stream, &queue).await;
                // Reset the backoff only if the connection lasted, so that a peer that keeps hanging up does not cause
                // a busy loop.
                if since.elapsed() > BACKOFF_MAX {
                    pause = BACKOFF_MIN;
                }
                error
            }
            Err(error) => error,
        };
        // A dying process may still accept one connection, so the refusal need not come at the first attempt.
        if !is_bulk && was_up && error.kind() == ErrorKind::ConnectionRefused {
            was_up = false;
            peers.lost(node);
            log(Level::INFO, &format!("{peer} is down"));
        }
        if !is_bulk && is_protocol_error(&error) {
            refusals.log(
                Level::ERROR,
                format!("the handshake with {peer} failed: {error}"),
            );
        }
        link.last_error.send_replace(Some(error.to_string()));
        // A queued datagram survives until the next attempt has failed, so a response to a peer that has just started
        // is not lost.
        while queue.lock().await.try_recv().is_ok() {}
        let _ = timeout(pause, link.peer_connected.notified()).await;
        pause = BACKOFF_MAX.min(2 * pause);
    }
}

/// Dials the address of the control link, once the peer is known to have this link.
async fn dial_bulk(
    peers: &Peers,
    link: &Link,
    queue: &Mutex<UnboundedReceiver<Queued>>,
) -> io::Result<Stream> {
    let peer = &link.peer;
    let is_used = || link.is_among(*peer.bulk_links.borrow());
    let (mut bulk_links, mut queue) = (peer.bulk_links.subscribe(), queue.lock().await);
    while !is_used() {
        tokio::select! {
            biased;
            _ = bulk_links.changed() => {}
            // Frames from before the link fell out of use would keep their part of the shared budget.
            _ = queue.recv() => {}
        }
    }
    let _ = peer.reached_at.subscribe().wait_for(Option::is_some).await;
    let _turn = peer.dialing.lock().await;
    let unused = || io::Error::other("the peer has fewer links now");
    let address = peer.reached_at.borrow().filter(|_| is_used());
    let stream = shake_hands(peers, link, connect(address.ok_or_else(unused)?).await?).await?;
    is_used().then_some(stream).ok_or_else(unused)
}

/// Tries the peer's address in `--voters` first, which may be a tunnel, and then the address that it advertises.
async fn dial_control(
    peers: &Peers,
    link: &Link,
    [of_voters, of_peer]: &mut [Resolver; 2],
) -> io::Result<Stream> {
    let advertised = link.peer.address.borrow().clone();
    if let Some((_, named)) = peers
        .me
        .voters
        .iter()
        .find(|it| it.0 == link.id.node && it.1 != advertised)
        && let Ok(stream) = dial_at(peers, link, of_voters, named).await
    {
        return Ok(stream);
    }
    dial_at(peers, link, of_peer, &advertised).await
}

/// Connects and performs the handshake. The name is resolved each time, because a broker may return at another address.
async fn dial_at(
    peers: &Peers,
    link: &Link,
    name: &mut Resolver,
    text: &str,
) -> io::Result<Stream> {
    let mut connected = Err(io::Error::other("the host name has no address"));
    for address in name.resolve(text).await? {
        connected = match (connected, connect(address).await) {
            // A refusal is more informative than the error for an address family that this host lacks.
            (Err(first), Err(_)) if first.kind() == ErrorKind::ConnectionRefused => Err(first),
            (_, next) => next,
        };
        if connected.is_ok() {
            break;
        }
    }
    let tcp = connected?;
    let address = tcp.peer_addr()?;
    let stream = shake_hands(peers, link, tcp).await?;
    link.peer.reached_at.send_replace(Some(address));
    Ok(stream)
}

/// Performs the handshake, which also tells how many bulk links the two nodes have in common.
async fn shake_hands(peers: &Peers, link: &Link, tcp: TcpStream) -> io::Result<Stream> {
    let mut stream = Stream::new(tcp);
    let handshake = peers
        .me
        .dial_handshake(&mut stream, link.id, peers.bulk_links);
    let theirs = timeout(HANDSHAKE_TIMEOUT, handshake).await??;
    let bulk_links = theirs.bulk_links.min(peers.bulk_links).max(1);
    link.peer.bulk_links.send_replace(bulk_links);
    Ok(stream)
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // The kernel may pick the port of a stopped broker on this host as the source port. That broker must still be able
    // to bind it.
    socket.set_reuseaddr(true)?;
    timeout(CONNECT_TIMEOUT, socket.connect(address)).await?
}

/// Lets the link's shard write the queued frames, until the connection breaks, the shard ends, or the control link
/// reaches the peer elsewhere.
async fn write_on_shard(
    peers: &Peers,
    link: &Link,
    stream: Stream,
    queue: &Arc<Mutex<UnboundedReceiver<Queued>>>,
) -> io::Result<Infallible> {
    let runtime = peers.runtime_of(link.id);
    let runtime = runtime.ok_or_else(|| io::Error::other("its shard has ended"))?;
    let (address, stream) = (stream.tcp.peer_addr()?, stream.into_std()?);
    let mut queue = queue.clone().lock_owned().await;
    let mut writing = runtime.spawn(async move { write(stream.into_tokio()?, &mut queue).await });
    let mut reached_at = link.peer.reached_at.subscribe();
    let why = tokio::select! {
        ended = &mut writing => return ended?,
        () = link.displaced.notified() => "another process had its id",
        _ = reached_at.wait_for(|it| *it != Some(address)) => "the peer has another address",
    };
    writing.abort();
    Err(io::Error::other(why))
}

/// Writes queued frames until the connection breaks.
async fn write(
    mut stream: Stream,
    queue: &mut UnboundedReceiver<Queued>,
) -> io::Result<Infallible> {
    let mut frames = Vec::new();
    loop {
        tokio::select! {
            // The peer sends nothing after the handshake, so this read detects a closed connection at once.
            read = stream.read_u8() => return read.and(Err(io::Error::other("the peer sent unexpected data"))),
            _ = queue.recv_many(&mut frames, FRAMES_AT_ONCE) => {}
        }
        let pieces = frames.iter().flat_map(|(pieces, _)| pieces);
        let mut slices = Vec::from_iter(pieces.map(|piece| IoSlice::new(piece)));
        stream.write_all_vectored(&mut slices).await?;
        frames.clear();
    }
}
