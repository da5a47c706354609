//! The connections between the nodes of a cluster. A broker without a peer port has none.
//!
//! A node dials each peer twice, for control and for bulk traffic, and only sends on those connections (`dialer.rs`).
//! It receives on the two that the peer dials (`listener.rs`). Control and bulk each have a thread, so no heartbeat
//! waits behind records. Queues are bounded in bytes (`links.rs`): a full outgoing queue drops datagrams, and a full
//! incoming queue pauses the reading.

mod dialer;
#[cfg(test)]
mod fairness_tests;
mod handshake;
mod links;
mod listener;
mod resolver;
mod stream;
#[cfg(test)]
mod tests;
mod tls;
#[cfg(test)]
mod tls_tests;

use std::sync::Arc;
use std::{io, thread};

use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};

pub use handshake::{Identity, Key};
pub use links::Peers;
pub use tls::PeerTls;

/// The descriptors to reserve for a cluster of up to 16 nodes: four connections per peer, unauthenticated connections,
/// the listener and two runtimes.
pub fn descriptors(me: &Identity) -> u64 {
    (4 * me.voters.len().max(16) + listener::UNAUTHENTICATED_MAX + 12) as u64
}

/// Starts the threads that listen and dial until the process ends.
pub fn start(
    me: Identity,
    listener: &std::net::TcpListener,
    frame_max: usize,
) -> io::Result<Arc<Peers>> {
    let (control, bulk) = (runtime("peers-control")?, runtime("peers-bulk")?);
    listener.set_nonblocking(true)?;
    let listener = {
        let _entered = control.enter();
        TcpListener::from_std(listener.try_clone()?)?
    };
    let (peers, mut links) = Peers::new(me, frame_max);
    let peers = Arc::new(peers);
    let (dialing, runtimes) = (peers.clone(), [control.clone(), bulk.clone()]);
    control.spawn(async move {
        while let Some((link, queue)) = links.recv().await {
            runtimes[usize::from(link.id.is_bulk)].spawn(dialer::run(dialing.clone(), link, queue));
        }
    });
    control.spawn(listener::run(peers.clone(), listener, bulk));
    Ok(peers)
}

fn runtime(name: &str) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let run = move || runtime.block_on(crate::server::memory::purge_this_thread());
    thread::Builder::new().name(name.into()).spawn(run)?;
    Ok(handle)
}
