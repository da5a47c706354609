//! The connections between the nodes of a cluster. A broker without a peer port has none.
//!
//! A node dials each peer once for control traffic, and once for each shard's bulk traffic, so no heartbeat waits behind
//! records. It only sends on those connections (`dialer.rs`), and receives on those that the peer dials (`listener.rs`).
//!
//! One thread makes the connections and performs the handshakes. It then hands each connection to the thread of the
//! shard that uses it, so that a datagram wakes no other thread. Queues are bounded in bytes (`links.rs`): a full
//! outgoing queue drops datagrams, and a full incoming queue pauses the reading.

mod dialer;
#[cfg(test)]
mod fairness_tests;
mod handshake;
mod links;
mod listener;
mod resolver;
#[cfg(test)]
mod tests;
mod tls;
#[cfg(test)]
mod tls_tests;

use std::sync::Arc;
use std::{io, thread};

use tokio::net::TcpListener;
use tokio::runtime::Builder;

pub use handshake::Identity;
pub use links::Peers;
pub use tls::PeerTls;

/// The number of bulk links to each peer: one for each shard, unless that takes much of the limit on open files.
pub fn bulk_links(shards: u16, open_files: u64) -> u16 {
    u64::from(shards).min(open_files / 1_024).max(1) as u16
}

/// The descriptors to reserve for a cluster of up to 16 nodes: two connections per link, unauthenticated connections,
/// the listener and its runtime.
pub fn descriptors(me: &Identity, bulk_links: u16) -> u64 {
    let links = (1 + usize::from(bulk_links)) * me.voters.len().max(16);
    (2 * links + listener::UNAUTHENTICATED_MAX + 8) as u64
}

/// Starts the thread that listens and dials until the process ends.
pub fn start(
    me: Identity,
    listener: &std::net::TcpListener,
    bulk_links: u16,
    frame_max: usize,
) -> io::Result<Arc<Peers>> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    listener.set_nonblocking(true)?;
    let listener = {
        let _entered = runtime.enter();
        TcpListener::from_std(listener.try_clone()?)?
    };
    let (peers, mut links) = Peers::new(me, bulk_links, frame_max);
    let peers = Arc::new(peers);
    runtime.spawn(listener::run(peers.clone(), listener));
    let dialing = peers.clone();
    let dial = async move {
        while let Some((link, queue)) = links.recv().await {
            tokio::spawn(dialer::run(dialing.clone(), link, queue));
        }
    };
    let run = move || runtime.block_on(dial);
    thread::Builder::new().name("peers".into()).spawn(run)?;
    Ok(peers)
}
