//! The table of peer links, which shards, dialers and the listener share.
//!
//! Each peer has a control link and a bulk link. Their queues to the socket and to the shards are bounded in bytes.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::Input;
use seedlog_core::ids::{NodeId, ShardId};
use seedlog_net::peer::encode;
use tokio::sync::mpsc::{unbounded_channel, UnboundedReceiver, UnboundedSender};
use tokio::sync::{watch, Notify, OwnedSemaphorePermit, Semaphore};

use super::handshake::Identity;
use crate::server::event::Event;

/// The bytes that a queued datagram is charged in addition to its frame.
const OVERHEAD: usize = 512;
/// The bytes of one link that may wait for the shards. A larger frame takes the whole budget.
const INCOMING_BYTES: usize = 8 << 20;
/// The maximum time that a clean shutdown waits for queued datagrams to be sent.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Identifies one of the two links to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId {
    /// The peer.
    pub node: NodeId,
    /// Whether the link carries bulk traffic, as opposed to control traffic.
    pub is_bulk: bool,
}
/// A frame that waits for its socket, and its share of the queue's budget.
pub type Queued = (Vec<Bytes>, OwnedSemaphorePermit);
/// A new link that needs a dialer, and the receiving end of its queue.
pub type Undialed = (Arc<Link>, UnboundedReceiver<Queued>);

/// Both directions of one kind of traffic with one peer.
#[derive(Debug)]
pub struct Link {
    /// The peer and the kind of traffic.
    pub id: LinkId,
    /// The peer's address.
    pub address: watch::Sender<String>,
    /// The address with which the peer is registered, once this node has read that in the metadata.
    pub registered: watch::Sender<Option<String>>,
    /// Notified when the registered process displaces another with its id, so that the dialer leaves that one too.
    pub displaced: Notify,
    /// The last error, while the link is down.
    pub last_error: watch::Sender<Option<String>>,
    /// Notified when the peer connects to this node, so that the dialer retries at once.
    pub peer_connected: Notify,
    queue: UnboundedSender<Queued>,
    outgoing: Arc<Semaphore>,
    incoming: Arc<Semaphore>,
}

/// A broker's peers. It outlives the shards, which may be started again.
#[derive(Debug)]
pub struct Peers {
    /// This node's identity.
    pub me: Identity,
    /// The maximum size of a frame. An outgoing queue holds twice this.
    pub frame_max: usize,
    links: RwLock<BTreeMap<LinkId, Arc<Link>>>,
    to_dial: UnboundedSender<Undialed>,
    shards: watch::Sender<Vec<UnboundedSender<Event>>>,
}

impl Peers {
    /// Creates the table with links to the nodes of `--voters`. The receiver yields every link that is added.
    pub(super) fn new(me: Identity, frame_max: usize) -> (Peers, UnboundedReceiver<Undialed>) {
        let (to_dial, undialed) = unbounded_channel();
        let peers = Peers {
            me,
            frame_max,
            links: RwLock::default(),
            to_dial,
            shards: watch::Sender::default(),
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

    /// Records a node's address, as the node or the metadata reports it. Returns its control link and its bulk link.
    pub fn set_address(&self, node: NodeId, address: &str) -> [Arc<Link>; 2] {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        [false, true].map(|is_bulk| {
            let id = LinkId { node, is_bulk };
            let link = links.entry(id).or_insert_with(|| {
                let (queue, queued) = unbounded_channel();
                let link = Arc::new(Link {
                    id,
                    address: watch::Sender::new(address.into()),
                    registered: watch::Sender::new(None),
                    displaced: Notify::new(),
                    last_error: watch::Sender::new(Some("not connected yet".into())),
                    peer_connected: Notify::new(),
                    queue,
                    outgoing: Arc::new(Semaphore::new(2 * self.frame_max)),
                    incoming: Arc::new(Semaphore::new(INCOMING_BYTES)),
                });
                let _ = self.to_dial.send((link.clone(), queued));
                link
            });
            // A build of feature level 1 sends no address.
            if !address.is_empty() {
                link.address.send_replace(address.into());
            }
            link.clone()
        })
    }

    /// Records the address with which a node is registered. Of two processes with its id, only that one is heard.
    pub fn set_registered(&self, node: NodeId, address: &str) {
        for link in self.set_address(node, address) {
            link.registered.send_replace(Some(address.into()));
        }
    }

    /// Whether the node of this link is registered with this address.
    pub(super) fn is_registered(&self, id: LinkId, address: &str) -> bool {
        let links = self.links();
        let link = links.get(&id);
        link.is_some_and(|it| it.registered.borrow().as_deref() == Some(address))
    }

    fn links(&self) -> RwLockReadGuard<'_, BTreeMap<LinkId, Arc<Link>>> {
        self.links.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the shards that receive incoming datagrams. The last one is the metadata shard.
    pub fn deliver_to(&self, shards: &[UnboundedSender<Event>]) {
        self.shards.send_replace(shards.to_vec());
    }

    /// Queues a datagram, or drops it if the queue is full. It never blocks.
    pub fn send(&self, datagram: Datagram) {
        let Some(link) = self
            .links()
            .get(&LinkId {
                node: datagram.to.node,
                is_bulk: datagram.is_bulk(),
            })
            .cloned()
        else {
            return;
        };
        let frame = encode(&datagram);
        let bytes = frame.iter().map(Bytes::len).sum::<usize>() + OVERHEAD;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        if let Ok(permit) = link.outgoing.clone().try_acquire_many_owned(bytes) {
            // Dialers run as long as the process.
            let _ = link.queue.send((frame, permit));
        }
    }

    /// Passes a received datagram of this size to its shard, once the link's budget allows it.
    pub(super) async fn deliver(&self, link: &Link, datagram: Datagram, bytes: usize) {
        let bytes = (bytes + OVERHEAD).min(INCOMING_BYTES) as u32;
        let permit = link.incoming.clone().acquire_many_owned(bytes).await;
        let shards = self.shards.borrow();
        let quorum = shards.len().checked_sub(1);
        let receiver = quorum.and_then(|last| datagram.receiver(ShardId(last as u16)));
        if let (Some(shard), Ok(permit)) = (receiver, permit) {
            // While the shards restart the datagram is dropped, which the protocol tolerates.
            let _ = shards[usize::from(shard.0)].send(Event::Peer(Box::new(datagram), permit));
        }
    }

    /// Reports to the metadata shard that this peer's process has probably ended.
    pub(super) fn lost(&self, node: NodeId) {
        if let Some(quorum) = self.shards.borrow().last() {
            let _ = quorum.send(Event::Input(Input::PeerLost(node)));
        }
    }

    /// Describes each peer that cannot be reached, with the reason.
    pub fn unreachable(&self) -> Vec<String> {
        let links = self.links();
        let control = links.iter().filter(|(id, _)| !id.is_bulk);
        let lines = control.filter_map(|(LinkId { node, .. }, link)| {
            let why = link.last_error.borrow().clone()?;
            Some(format!(
                "broker {} at {} ({why})",
                node.0,
                *link.address.borrow()
            ))
        });
        lines.collect()
    }

    /// Waits briefly for the queues to drain. Peers that are told of a shutdown need not wait for a timeout.
    pub async fn flush(&self) {
        let links = self.links().clone();
        let emptied = async {
            for link in links
                .values()
                .filter(|link| link.last_error.borrow().is_none())
            {
                let _ = link.outgoing.acquire_many(2 * self.frame_max as u32).await;
            }
        };
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, emptied).await;
    }
}
