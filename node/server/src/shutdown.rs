//! The steps of a clean stop, from the signal until the shards are told to halt.
//!
//! The HTTP API finishes its work, and a broker with peers hands over its leaderships. It then goes on answering its
//! clients for a while, because some retry at a partition's former leader and fail if that broker is gone.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use seedlog_core::contract::Input;
use seedlog_handle::Handle;
use seedlog_handle::event::Event;
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep, timeout};

use crate::options::Options;

/// The longest wait for HTTP produces to end, and for consumer instances to leave their groups.
const HTTP_DRAIN: Duration = Duration::from_secs(3);
/// The longest time for which a broker serves after its handover. A client may sit in a fetch of 5 s at another broker
/// before it comes back.
const LINGER: Duration = Duration::from_secs(6);
/// A client that has closed its last connection may retry within this time.
const RECONNECT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One broker's clean stop.
pub struct Shutdown {
    handle: Arc<Handle>,
    /// The queues of all shards, the metadata shard's last.
    shards: Vec<UnboundedSender<Event>>,
    /// The indexes of the listeners that speak Kafka's protocol.
    listeners: Vec<usize>,
    linger: Duration,
    /// Notified when the metadata shard reports the end of the handover.
    pub handed_over: Notify,
}

impl Shutdown {
    pub fn new(
        options: &Options,
        handle: Arc<Handle>,
        shards: Vec<UnboundedSender<Event>>,
    ) -> Shutdown {
        let listeners = options.listeners.iter().enumerate();
        Shutdown {
            handle,
            shards,
            listeners: listeners
                .filter(|(_, it)| it.http.is_none())
                .map(|(index, _)| index)
                .collect(),
            // Brokers that share a process stop together, so their clients have nowhere to go.
            linger: match options.label() {
                Some(_) => Duration::ZERO,
                None => LINGER.min(options.stop_max / 4),
            },
            handed_over: Notify::new(),
        }
    }

    /// Completes when the broker is to take no more requests.
    pub async fn prepare(&self) {
        let status = &self.handle.status;
        let had_clients = self.has_clients();
        let _ = timeout(HTTP_DRAIN, self.handle.http_work.closed()).await;
        let Some(quorum) = self.shards.last().filter(|_| status.peers.get().is_some()) else {
            return;
        };
        let _ = quorum.send(Event::Input(Input::HandOver));
        self.handed_over.notified().await;
        if had_clients || self.has_clients() {
            let _ = timeout(self.linger, self.until_unused()).await;
        }
    }

    /// Waits until the clients have left, or no other broker is left for them.
    async fn until_unused(&self) {
        let mut used_at = Instant::now();
        while self.handle.status.has_other_brokers.load(Relaxed) && used_at.elapsed() < RECONNECT {
            sleep(POLL_INTERVAL).await;
            if self.has_clients() {
                used_at = Instant::now();
            }
        }
    }

    fn has_clients(&self) -> bool {
        let connections = self.handle.status.connections.as_ref();
        connections.is_some_and(|all| self.listeners.iter().any(|it| all.counts.of(*it) > 0))
    }

    /// Tells all shards to respond to what they have accepted, and to halt.
    pub fn halt_shards(&self) {
        for shard in &self.shards {
            let _ = shard.send(Event::Input(Input::Shutdown));
        }
    }
}
