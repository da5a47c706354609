//! The table of peer links, which shards, dialers and the listener share.
//!
//! Each peer has a control link, and usually a bulk link for each shard. If either node has fewer bulk links than that,
//! shards share them. The queues to the sockets and to the shards are bounded in bytes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::contract::Input;
use seedlog_core::contract::peer::Datagram;
use seedlog_core::ids::{NodeId, ShardId};
use seedlog_handle::event::Event;
use seedlog_handle::status::PeerLinks;
use seedlog_net::peer::encode;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Mutex, Notify, OwnedSemaphorePermit, Semaphore, watch};

use super::handshake::{Identity, LinkId};

/// The bytes that a queued datagram is charged in addition to its frame.
const OVERHEAD: usize = 512;
/// The bytes of one kind of traffic from one peer that may wait for the shards. A larger frame takes the whole budget.
const INCOMING_BYTES: usize = 8 << 20;
/// The maximum time that a clean shutdown waits for queued datagrams to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// A frame that waits for its socket, and its share of the queue's budget.
pub type Queued = (Vec<Bytes>, OwnedSemaphorePermit);
/// A new link that needs a dialer, and the receiving end of its queue.
pub type Undialed = (Arc<Link>, UnboundedReceiver<Queued>);

/// What all links to one peer share.
#[derive(Debug)]
pub struct Peer {
    /// The peer's address.
    pub address: watch::Sender<String>,
    /// The address with which the peer is registered, once this node has read that in the metadata.
    registered: watch::Sender<Option<String>>,
    /// The number of bulk links in use, as of the last handshake.
    pub bulk_links: watch::Sender<u16>,
    /// Where the control link last reached the peer. Bulk links dial that, so they wait for no name or dead address.
    pub reached_at: watch::Sender<Option<SocketAddr>>,
    /// Bulk links are dialed one at a time, because the peer limits its unauthenticated connections.
    pub dialing: Mutex<()>,
}

/// The queue budgets of one kind of traffic with one peer. Bulk links share them, so the bound does not grow with the
/// number of shards.
#[derive(Clone, Debug)]
struct Budgets {
    outgoing: Arc<Semaphore>,
    incoming: Arc<Semaphore>,
}

/// One connection in each direction.
#[derive(Debug)]
pub struct Link {
    pub id: LinkId,
    pub peer: Arc<Peer>,
    /// Notified when the registered process displaces another with its id, so that the dialer leaves that one too.
    pub displaced: Notify,
    /// The last error, while the link is down.
    pub last_error: watch::Sender<Option<String>>,
    /// Notified when the peer connects to this node, so that the dialer retries at once.
    pub peer_connected: Notify,
    queue: UnboundedSender<Queued>,
    budgets: Budgets,
}

impl Link {
    /// Whether both nodes have this link, when they have so many bulk links in common.
    pub fn is_among(&self, bulk_links: u16) -> bool {
        self.id.shard.is_none_or(|it| it < bulk_links)
    }
}

/// Keeps a shard's thread registered for its links.
#[derive(Debug)]
pub struct Serving {
    peers: Arc<Peers>,
    shard: Option<u16>,
}

impl Serving {
    /// Waits briefly until the shard's links have written their queues. Peers that are told of a shutdown need not wait
    /// for a timeout.
    pub async fn flush(&self) {
        let links = Vec::from_iter(self.peers.links().values().flatten().cloned());
        let is_served = |it: &&Arc<Link>| it.id.shard == self.shard;
        let is_up = |it: &&Arc<Link>| it.last_error.borrow().is_none();
        // Each queue ends with an empty frame, whose permit returns once the frame is written or dropped.
        let permits = Arc::new(Semaphore::new(links.len()));
        for link in links.iter().filter(is_served).filter(is_up) {
            if let Ok(permit) = permits.clone().try_acquire_owned() {
                let _ = link.queue.send((Vec::new(), permit));
            }
        }
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, permits.acquire_many(links.len() as u32)).await;
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        let runtimes = &self.peers.runtimes;
        runtimes.send_modify(|all| drop(all.remove(&self.shard)));
    }
}

/// A broker's peers. It outlives the shards, which may be started again.
#[derive(Debug)]
pub struct Peers {
    /// This node's identity.
    pub me: Identity,
    /// The most bulk links that this node has to one peer.
    pub bulk_links: u16,
    /// The maximum size of a frame. An outgoing budget is twice this.
    pub frame_max: usize,
    /// The links of each peer, with the control link first.
    links: RwLock<BTreeMap<NodeId, Vec<Arc<Link>>>>,
    to_dial: UnboundedSender<Undialed>,
    receivers: watch::Sender<Vec<UnboundedSender<Event>>>,
    /// The runtimes of the running shards, by [`LinkId::shard`]. A runtime cancels its tasks when its shard ends.
    runtimes: watch::Sender<BTreeMap<Option<u16>, Handle>>,
}

impl Peers {
    /// Creates the table with links to the nodes of `--voters`. The receiver yields every link that is added.
    pub(super) fn new(
        me: Identity,
        bulk_links: u16,
        frame_max: usize,
    ) -> (Peers, UnboundedReceiver<Undialed>) {
        let (to_dial, undialed) = unbounded_channel();
        let peers = Peers {
            me,
            bulk_links,
            frame_max,
            links: RwLock::default(),
            to_dial,
            receivers: watch::Sender::default(),
            runtimes: watch::Sender::default(),
        };
        for (node, address) in peers
            .me
            .voters
            .iter()
            .filter(|(node, _)| *node != peers.me.node)
        {
            peers.set_address(*node, address);
        }
        (peers, undialed)
    }

    fn new_links(&self, node: NodeId, address: &str) -> Vec<Arc<Link>> {
        let peer = Arc::new(Peer {
            address: watch::Sender::new(address.into()),
            registered: watch::Sender::new(None),
            bulk_links: watch::Sender::new(1),
            reached_at: watch::Sender::new(None),
            dialing: Mutex::new(()),
        });
        let [control, bulk] = [(); 2].map(|()| Budgets {
            outgoing: Arc::new(Semaphore::new(2 * self.frame_max)),
            incoming: Arc::new(Semaphore::new(INCOMING_BYTES)),
        });
        let shards = [None].into_iter().chain((0..self.bulk_links).map(Some));
        let links = shards.map(|shard| {
            let (queue, queued) = unbounded_channel();
            let link = Arc::new(Link {
                id: LinkId { node, shard },
                peer: peer.clone(),
                displaced: Notify::new(),
                last_error: watch::Sender::new(Some("not connected yet".into())),
                peer_connected: Notify::new(),
                queue,
                budgets: shard.map_or(&control, |_| &bulk).clone(),
            });
            let _ = self.to_dial.send((link.clone(), queued));
            link
        });
        links.collect()
    }

    /// Records a node's address, as the node or the metadata reports it. Returns its links.
    pub fn set_address(&self, node: NodeId, address: &str) -> Vec<Arc<Link>> {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        let links = links
            .entry(node)
            .or_insert_with(|| self.new_links(node, address));
        // A build of feature level 1 sends no address.
        if !address.is_empty() {
            links[0].peer.address.send_replace(address.into());
        }
        links.clone()
    }

    /// Records the address with which a node is registered. Of two processes with its id, only that one is heard.
    pub fn set_registered(&self, node: NodeId, address: &str) {
        let peer = &self.set_address(node, address)[0].peer;
        peer.registered.send_replace(Some(address.into()));
    }

    /// Whether this node is registered with this address.
    pub(super) fn is_registered(&self, node: NodeId, address: &str) -> bool {
        let links = self.links();
        let peer = links.get(&node).map(|it| &it[0].peer);
        peer.is_some_and(|it| it.registered.borrow().as_deref() == Some(address))
    }

    fn links(&self) -> RwLockReadGuard<'_, BTreeMap<NodeId, Vec<Arc<Link>>>> {
        self.links.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the shards that receive incoming datagrams. The last one is the metadata shard.
    pub fn deliver_to(&self, shards: &[UnboundedSender<Event>]) {
        self.receivers.send_replace(shards.to_vec());
    }

    /// Lets the calling thread read and write the links with this [`LinkId::shard`].
    pub fn serve_on_this_thread(self: &Arc<Peers>, shard: Option<u16>) -> Serving {
        self.runtimes
            .send_modify(|all| drop(all.insert(shard, Handle::current())));
        let peers = self.clone();
        Serving { peers, shard }
    }

    /// The runtime that serves this link, while its shard runs.
    pub(super) fn runtime_of(&self, id: LinkId) -> Option<Handle> {
        self.runtimes.borrow().get(&id.shard).cloned()
    }

    /// Waits until this link's shard runs.
    pub(super) async fn wait_for_shard(&self, id: LinkId) {
        let mut runtimes = self.runtimes.subscribe();
        let _ = runtimes.wait_for(|all| all.contains_key(&id.shard)).await;
    }

    /// Queues a datagram, or drops it if the queue is full. It never blocks.
    pub fn send(&self, datagram: Datagram) {
        let Some(link) = self.links().get(&datagram.to.node).map(|links| {
            let bulk_links = *links[0].peer.bulk_links.borrow();
            if datagram.is_bulk() {
                links[1 + usize::from(datagram.to.shard % bulk_links)].clone()
            } else {
                links[0].clone()
            }
        }) else {
            return;
        };
        let frame = encode(&datagram);
        let bytes = frame.iter().map(Bytes::len).sum::<usize>() + OVERHEAD;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let budget = link.budgets.outgoing.clone();
        if let Ok(permit) = budget.try_acquire_many_owned(bytes) {
            // Dialers run as long as the process.
            let _ = link.queue.send((frame, permit));
        }
    }

    /// Passes a received datagram of this size to its shard, once the link's budget allows it.
    pub(super) async fn deliver(&self, link: &Link, datagram: Datagram, bytes: usize) {
        let bytes = (bytes + OVERHEAD).min(INCOMING_BYTES) as u32;
        let budget = link.budgets.incoming.clone();
        let permit = budget.acquire_many_owned(bytes).await;
        let shards = self.receivers.borrow();
        let quorum = shards.len().checked_sub(1);
        let receiver = quorum.and_then(|last| datagram.receiver(ShardId(last as u16)));
        if let (Some(shard), Ok(permit)) = (receiver, permit) {
            // While the shards restart the datagram is dropped, which the protocol tolerates.
            let _ = shards[usize::from(shard.0)].send(Event::Peer(Box::new(datagram), permit));
        }
    }

    /// Reports to the metadata shard that this peer's process has probably ended.
    pub(super) fn lost(&self, node: NodeId) {
        if let Some(quorum) = self.receivers.borrow().last() {
            let _ = quorum.send(Event::Input(Input::PeerLost(node)));
        }
    }
}

impl PeerLinks for Peers {
    fn unreachable(&self) -> Vec<String> {
        let links = self.links();
        let lines = links.iter().filter_map(|(node, links)| {
            let link = &links[0];
            let why = link.last_error.borrow().clone()?;
            Some(format!(
                "broker {} at {} ({why})",
                node.0,
                *link.peer.address.borrow()
            ))
        });
        lines.collect()
    }
}
