//! The receiving side of peer links. It accepts connections, performs the handshake, and reads datagrams as fast as the
//! shards take them.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use seedlog_base::logging::rate_limit::{LogOnce, RateLimited};
use seedlog_base::stream::{Stream, is_protocol_error, protocol_error};
use seedlog_core::ids::NodeId;
use seedlog_net::peer::{Hello, decode};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet, yield_now};
use tokio::time::{sleep, timeout};
use tracing::Level;

use super::handshake::{HANDSHAKE_TIMEOUT, LinkId, malformed, read_frame};
use super::links::{Link, Peers};

/// The maximum number of unauthenticated connections. The oldest is closed first, so silent ones cannot keep a peer
/// out.
pub const UNAUTHENTICATED_MAX: usize = 64;
/// The pause after a failed accept.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The minimum time between two log lines about invalid frames.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// The tasks that read authenticated connections, each on the thread of its shard.
#[derive(Default)]
struct Readers {
    tasks: JoinSet<(NodeId, io::Result<Infallible>)>,
    /// The last task of each link, and the address that its peer has claimed.
    current: BTreeMap<LinkId, (AbortHandle, String)>,
}

impl Readers {
    /// The address of another process that is connected with this node id. A restarted peer has no rival for long: the
    /// connections of a dead process end within seconds.
    fn rival(&self, hello: &Hello) -> Option<&str> {
        let mut all = self.current.iter();
        all.find(|(id, (task, at))| {
            id.node == hello.from && !task.is_finished() && *at != hello.address
        })
        .map(|(_, (_, at))| at.as_str())
    }

    /// Reads this connection, in place of the link's last one and of any rival's.
    fn start(&mut self, peers: &Arc<Peers>, hello: Hello, stream: Stream<std::net::TcpStream>) {
        let (id, links) = (
            LinkId::dialed_by(&hello),
            peers.set_address(hello.from, &hello.address),
        );
        if self.rival(&hello).is_some() {
            links.iter().for_each(|it| it.displaced.notify_one());
        }
        // A peer reconnects only after it has abandoned the old connection.
        self.current.retain(|other, (task, at)| {
            let is_replaced = *other == id || (other.node == id.node && *at != hello.address);
            if is_replaced {
                task.abort();
            }
            !is_replaced
        });
        // This node may have fewer links than before, which the dialer has just learned. Or the link's shard has ended.
        let link = links.iter().find(|it| it.id == id);
        let (Some(link), Some(runtime)) = (link, peers.runtime_of(id)) else {
            return;
        };
        let reading = read(peers.clone(), link.clone(), stream);
        let task = self
            .tasks
            .spawn_on(async move { (id.node, reading.await) }, &runtime);
        self.current.insert(id, (task, hello.address));
        link.peer_connected.notify_one();
    }
}

/// Accepts peer connections forever.
pub async fn run(peers: Arc<Peers>, listener: TcpListener) {
    let (mut handshakes, mut unauthenticated) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
    let mut readers = Readers::default();
    let (mut refusals, mut faults) = (LogOnce::default(), RateLimited::every(WARN_INTERVAL));
    loop {
        tokio::select! {
            biased;
            Some(finished) = handshakes.join_next() => match finished {
                Ok((host, Ok((hello, stream)))) => {
                    let Hello { from, address, .. } = &hello;
                    if let Some(first) = readers.rival(&hello) {
                        let wins = peers.is_registered(*from, address);
                        refusals.log(Level::ERROR, duplicate(*from, host, [first, address], wins));
                        if !wins {
                            continue;
                        }
                    }
                    readers.start(&peers, hello, stream);
                }
                Ok((host, Err(error))) if is_protocol_error(&error) => {
                    refusals.log(Level::WARN, format!("refused a peer from {host}: {error}"));
                }
                _ => {}
            },
            Some(ended) = readers.tasks.join_next() => match ended {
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
    if wins {
        format!(
            "dropped a peer that claims {first}: broker {node} is registered at {second}, and has connected from {host}"
        )
    } else {
        format!(
            "refused a peer from {host}: broker {node} is already connected from {first}, and a second one claims {second}"
        )
    }
}

async fn authenticate(
    peers: Arc<Peers>,
    tcp: TcpStream,
) -> io::Result<(Hello, Stream<std::net::TcpStream>)> {
    let mut stream = Stream::new(tcp);
    let handshake = peers.me.accept_handshake(&mut stream, peers.bulk_links);
    let hello = timeout(HANDSHAKE_TIMEOUT, handshake).await??;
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
        let ends = (datagram.from.node, datagram.to.node);
        if ends != (link.id.node, peers.me.node) || datagram.is_bulk() != link.id.is_bulk() {
            return Err(protocol_error(
                "a datagram's sender or receiver does not match its connection",
            ));
        }
        peers.deliver(&link, datagram, bytes).await;
    }
}
