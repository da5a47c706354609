//! What shards, dialers and the listener share: two links to each peer, and the way to the shards.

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

/// What a datagram that waits is charged beside its frame.
const OVERHEAD: usize = 512;
/// Bytes of one link that wait for the shards. A larger frame waits alone.
const INCOMING_BYTES: usize = 8 << 20;
/// A clean stop waits no longer for its last words to be sent.
const FLUSHED_WITHIN: Duration = Duration::from_millis(500);

/// A peer, and whether the link is the one for bulk.
pub type LinkId = (NodeId, bool);
/// A frame that waits for its socket, and its room in the queue.
pub type Queued = (Vec<Bytes>, OwnedSemaphorePermit);
/// A new link, and the other end of its queue.
pub type Undialed = (Arc<Link>, UnboundedReceiver<Queued>);

/// Both directions of one kind of traffic with one peer.
#[derive(Debug)]
pub struct Link {
    /// Which.
    pub id: LinkId,
    /// Where the peer listens.
    pub address: watch::Sender<String>,
    /// Why nothing can be sent, while that is so.
    pub trouble: watch::Sender<Option<String>>,
    /// The peer has called, so it is worth dialing at once.
    pub called: Notify,
    queue: UnboundedSender<Queued>,
    outgoing: Arc<Semaphore>,
    incoming: Arc<Semaphore>,
}

/// A broker's peers. It outlives the shards, which may be started again.
#[derive(Debug)]
pub struct Peers {
    /// This broker.
    pub me: Identity,
    /// Bytes of a frame at most. An outgoing queue holds twice as many.
    pub frame_max: usize,
    links: RwLock<BTreeMap<LinkId, Arc<Link>>>,
    to_dial: UnboundedSender<Undialed>,
    shards: watch::Sender<Vec<UnboundedSender<Event>>>,
}

impl Peers {
    /// With the links as they come to be: first those to the nodes of `--voters`.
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
            peers.locate(*node, address);
        }
        (peers, undialed)
    }

    /// This node listens there, by its own word or the metadata's.
    /// Returns its links for control and for bulk.
    pub fn locate(&self, node: NodeId, address: &str) -> [Arc<Link>; 2] {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        [(node, false), (node, true)].map(|id| {
            let link = links.entry(id).or_insert_with(|| {
                let (queue, queued) = unbounded_channel();
                let link = Arc::new(Link {
                    id,
                    address: watch::Sender::new(address.into()),
                    trouble: watch::Sender::new(Some("not connected yet".into())),
                    called: Notify::new(),
                    queue,
                    outgoing: Arc::new(Semaphore::new(2 * self.frame_max)),
                    incoming: Arc::new(Semaphore::new(INCOMING_BYTES)),
                });
                let _ = self.to_dial.send((link.clone(), queued));
                link
            });
            // A build of level 1 names none.
            if !address.is_empty() {
                link.address.send_replace(address.into());
            }
            link.clone()
        })
    }

    fn links(&self) -> RwLockReadGuard<'_, BTreeMap<LinkId, Arc<Link>>> {
        self.links.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on these shards get what comes. The last one is the quorum's.
    pub fn deliver_to(&self, shards: &[UnboundedSender<Event>]) {
        self.shards.send_replace(shards.to_vec());
    }

    /// Send it, or drop it if there is no room. It never waits.
    pub fn send(&self, datagram: Datagram) {
        let Some(link) = self
            .links()
            .get(&(datagram.to.node, datagram.is_bulk()))
            .cloned()
        else {
            return;
        };
        let frame = encode(&datagram);
        let bytes = frame.iter().map(Bytes::len).sum::<usize>() + OVERHEAD;
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        if let Ok(room) = link.outgoing.clone().try_acquire_many_owned(bytes) {
            // Dialers run as long as the process.
            let _ = link.queue.send((frame, room));
        }
    }

    /// Hand over what came in a frame of so many bytes, once there is room.
    pub(super) async fn deliver(&self, link: &Link, datagram: Datagram, bytes: usize) {
        let bytes = (bytes + OVERHEAD).min(INCOMING_BYTES) as u32;
        let room = link.incoming.clone().acquire_many_owned(bytes).await;
        let shards = self.shards.borrow();
        let quorum = shards.len().checked_sub(1);
        let receiver = quorum.and_then(|last| datagram.receiver(ShardId(last as u16)));
        if let (Some(shard), Ok(room)) = (receiver, room) {
            // Between two lives of the shards it is lost, as any may be.
            let _ = shards[usize::from(shard.0)].send(Event::Peer(Box::new(datagram), room));
        }
    }

    /// This peer's process is most likely gone.
    pub(super) fn lost(&self, node: NodeId) {
        if let Some(quorum) = self.shards.borrow().last() {
            let _ = quorum.send(Event::Input(Input::PeerLost(node)));
        }
    }

    /// Each peer that is not reached, and why.
    pub fn unreached(&self) -> Vec<String> {
        let links = self.links();
        let control = links.iter().filter(|((_, is_bulk), _)| !is_bulk);
        let lines = control.filter_map(|((node, _), link)| {
            let why = link.trouble.borrow().clone()?;
            Some(format!(
                "broker {} at {} ({why})",
                node.0,
                *link.address.borrow()
            ))
        });
        lines.collect()
    }

    /// Wait a little for what is queued: peers that hear of a stop need not wait for silence.
    pub async fn flush(&self) {
        let links = self.links().clone();
        let emptied = async {
            for link in links
                .values()
                .filter(|link| link.trouble.borrow().is_none())
            {
                let _ = link.outgoing.acquire_many(2 * self.frame_max as u32).await;
            }
        };
        let _ = tokio::time::timeout(FLUSHED_WITHIN, emptied).await;
    }
}
