//! The sending end of a link: it dials until it is through, and writes what shards have queued.

use std::convert::Infallible;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{timeout, Instant};
use tracing::Level;

use super::handshake::{is_refusal, MET_WITHIN};
use super::links::{Link, LinkId, Peers, Queued};
use super::resolver::Name;
use crate::logging::writer::{log, Once};

/// The pause between two tries doubles from the one to the other.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// A new try is quicker than the system's ever rarer repeats.
const CONNECTED_WITHIN: Duration = Duration::from_secs(1);
/// Frames in one write at most.
const FRAMES_AT_ONCE: usize = 64;

/// Keep a link up for good.
pub async fn run(peers: Arc<Peers>, link: Arc<Link>, mut queue: UnboundedReceiver<Queued>) {
    let (node, is_bulk) = link.id;
    let (mut pause, mut was_up, mut refusals) = (PAUSE_MIN, false, Once::default());
    let mut names = Default::default();
    loop {
        let whom = format!("broker {} at {}", node.0, *link.address.borrow());
        let error = match dial(&peers, &link, &mut names).await {
            Ok(stream) => {
                link.trouble.send_replace(None);
                (was_up, refusals) = (true, Once::default());
                let since = Instant::now();
                let Err(error) = write(stream, &mut queue).await;
                // A peer that hangs up at once, again and again, is not dialed in a spin.
                if since.elapsed() > PAUSE_MAX {
                    pause = PAUSE_MIN;
                }
                error
            }
            Err(error) => error,
        };
        // A process that ends may take one more connection with it, so the refusal need not come at the first try.
        if !is_bulk && was_up && error.kind() == ErrorKind::ConnectionRefused {
            was_up = false;
            peers.lost(node);
            log(Level::INFO, &format!("{whom} is down"));
        }
        if !is_bulk && is_refusal(&error) {
            refusals.log(
                Level::ERROR,
                format!("the handshake with {whom} failed: {error}"),
            );
        }
        link.trouble.send_replace(Some(error.to_string()));
        // A datagram waits for one try: so the answer to a peer that has only just come up is not lost.
        while queue.try_recv().is_ok() {}
        let _ = timeout(pause, link.called.notified()).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

/// First where `--voters` has the peer, which may be a tunnel; then where it has said that it is.
async fn dial(
    peers: &Peers,
    link: &Link,
    [of_voters, of_peer]: &mut [Name; 2],
) -> io::Result<TcpStream> {
    let told = link.address.borrow().clone();
    if let Some((_, named)) = peers
        .me
        .voters
        .iter()
        .find(|it| it.0 == link.id.0 && it.1 != told)
    {
        if let Ok(stream) = dial_at(peers, link.id, of_voters, named).await {
            return Ok(stream);
        }
    }
    dial_at(peers, link.id, of_peer, &told).await
}

/// The name is looked up each time: a broker may come back at another address.
async fn dial_at(peers: &Peers, id: LinkId, name: &mut Name, text: &str) -> io::Result<TcpStream> {
    let mut connected = Err(io::Error::other("the host name has no address"));
    for address in name.resolve(text).await? {
        connected = match (connected, connect(address).await) {
            // That says more than an address of a family that this host does not have.
            (Err(first), Err(_)) if first.kind() == ErrorKind::ConnectionRefused => Err(first),
            (_, next) => next,
        };
        if connected.is_ok() {
            break;
        }
    }
    let mut stream = connected?;
    timeout(MET_WITHIN, peers.me.call(&mut stream, id.0, id.1)).await??;
    Ok(stream)
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // It may be given the port of a broker on this host that is down, which must be able to come back.
    socket.set_reuseaddr(true)?;
    timeout(CONNECTED_WITHIN, socket.connect(address)).await?
}

/// Until the connection breaks.
async fn write(
    mut stream: TcpStream,
    queue: &mut UnboundedReceiver<Queued>,
) -> io::Result<Infallible> {
    let mut frames = Vec::new();
    loop {
        tokio::select! {
            // The other end says nothing after the meeting: this is how its end is heard at once.
            read = stream.read_u8() => return read.and(Err(io::Error::other("the peer sent unexpected data"))),
            _ = queue.recv_many(&mut frames, FRAMES_AT_ONCE) => {}
        }
        let pieces = frames.iter().flat_map(|(pieces, _)| pieces);
        let mut slices = Vec::from_iter(pieces.map(|piece| IoSlice::new(piece)));
        let mut left = &mut slices[..];
        while !left.is_empty() {
            match stream.write_vectored(left).await? {
                0 => return Err(ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut left, written),
            }
        }
        frames.clear();
    }
}
