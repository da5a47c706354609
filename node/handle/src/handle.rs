//! The handle through which other threads reach a broker's shards.

use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Mutex, watch};

use crate::awaited::AwaitedResponses;
use crate::event::Event;
use crate::status::Status;

/// A handle to one broker. It outlives the shards, which start again after resharding.
#[derive(Debug, Default)]
pub struct Handle {
    pub status: Arc<Status>,
    /// The shards' queues. The last shard hosts the metadata.
    pub shards: watch::Sender<Vec<UnboundedSender<Event>>>,
    /// The HTTP API's requests that wait for a broker.
    pub proxied: AwaitedResponses,
    /// Each HTTP produce and consumer instance holds a receiver. A clean stop waits until none is left.
    pub http_work: watch::Sender<()>,
    /// Whoever collects the groups holds this, which bounds the load on the shards.
    pub(crate) groups_turn: Arc<Mutex<()>>,
}

impl Handle {
    pub fn new(status: Status) -> Handle {
        Handle {
            status: Arc::new(status),
            ..Handle::default()
        }
    }
}
