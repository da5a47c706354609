//! Times the syncs of one shard, from the request until the shard has the result. That is what a producer waits for.

use seedlog_core::disk::{DiskOp, DiskRequest};
use seedlog_core::ids::OpId;
use seedlog_core::time::Instant;

use crate::metrics::histogram::{Histogram, LATENCY, SIZE};

/// The values of the label `kind`, in the order of [`Kind`].
pub const KINDS: [&str; 3] = ["journal", "write_through", "background"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Journal,
    WriteThrough,
    /// Segments, checkpoints and directories. No acknowledgement waits for these.
    Background,
}

/// The syncs that have completed.
#[derive(Clone, Debug)]
pub struct SyncCounts {
    /// In the order of [`KINDS`].
    pub latencies: [Histogram; KINDS.len()],
    /// The bytes that one sync of the journal covers.
    pub block_sizes: Histogram,
}

impl Default for SyncCounts {
    fn default() -> SyncCounts {
        SyncCounts {
            latencies: KINDS.map(|_| Histogram::new(&LATENCY)),
            block_sizes: Histogram::new(&SIZE),
        }
    }
}

impl SyncCounts {
    /// Adds the counts of another shard.
    pub fn add(&mut self, other: &SyncCounts) {
        self.latencies
            .iter_mut()
            .zip(&other.latencies)
            .for_each(|(own, more)| own.add(more));
        self.block_sizes.add(&other.block_sizes);
    }
}

/// One shard's counters, and the syncs that are in flight.
#[derive(Debug, Default)]
pub struct SyncMetrics {
    pub counts: SyncCounts,
    /// Oldest first.
    in_flight: Vec<(OpId, Kind, Instant)>,
}

impl SyncMetrics {
    /// Notes an operation that goes to a disk thread, if it syncs.
    pub fn begin(&mut self, op: &DiskOp, now: impl FnOnce() -> Instant) {
        let kind = match &op.request {
            DiskRequest::Write {
                file,
                pieces,
                sync: true,
                ..
            } if file.ends_with(".ring") => {
                self.counts
                    .block_sizes
                    .observe(pieces.iter().map(|it| it.len() as u64).sum());
                Kind::Journal
            }
            DiskRequest::Sync { file } if file.ends_with(".ring") => Kind::Journal,
            request if request.is_write_through() => Kind::WriteThrough,
            DiskRequest::Write { sync: true, .. }
            | DiskRequest::Sync { .. }
            | DiskRequest::SyncMany { .. }
            | DiskRequest::SyncDir { .. } => Kind::Background,
            _ => return,
        };
        self.in_flight.push((op.op, kind, now()));
    }

    /// Counts an operation that has completed, if it has synced.
    pub fn finish(&mut self, op: OpId, now: Instant) {
        if let Some(nth) = self.in_flight.iter().position(|it| it.0 == op) {
            let (_, kind, since) = self.in_flight.remove(nth);
            self.counts.latencies[kind as usize].observe(now.0.saturating_sub(since.0) / 1_000);
        }
    }

    /// The age of the oldest sync in flight, in milliseconds. A sync that hangs is in no histogram.
    pub fn oldest_ms(&self, now: Instant) -> u64 {
        self.in_flight
            .first()
            .map_or(0, |it| now.millis_since(it.2))
    }
}
