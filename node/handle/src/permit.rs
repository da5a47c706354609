//! Counts client connections by listener, for `max.connections` and each listener's own limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::admission::Admitted;

/// The open connections of one broker.
#[derive(Debug)]
pub struct ConnectionCounts {
    per_listener: Vec<AtomicUsize>,
    freed: Notify,
}

impl ConnectionCounts {
    pub fn new(listeners: usize) -> ConnectionCounts {
        ConnectionCounts {
            per_listener: (0..listeners).map(|_| AtomicUsize::new(0)).collect(),
            freed: Notify::new(),
        }
    }

    pub fn of(&self, listener: usize) -> usize {
        self.per_listener[listener].load(Ordering::Relaxed)
    }

    pub fn total(&self) -> usize {
        (0..self.per_listener.len()).map(|it| self.of(it)).sum()
    }

    /// Completes when a connection has closed.
    pub fn freed(&self) -> Notified<'_> {
        self.freed.notified()
    }

    /// Counts a new connection.
    pub fn permit(self: &Arc<Self>, listener: usize, admitted: Admitted) -> ConnectionPermit {
        self.per_listener[listener].fetch_add(1, Ordering::Relaxed);
        ConnectionPermit {
            count: self.clone(),
            listener,
            admitted,
        }
    }
}

/// Counts one connection against the connection limits until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    count: Arc<ConnectionCounts>,
    /// The index of the listener that accepted the connection.
    pub listener: usize,
    /// The connection's count under its address.
    pub admitted: Admitted,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.count.per_listener[self.listener].fetch_sub(1, Ordering::Relaxed);
        self.count.freed.notify_one();
    }
}
