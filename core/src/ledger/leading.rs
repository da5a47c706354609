//! A ledger that is loaded: decisions and snapshots become batches, and are applied once the log has them.

use bytes::Bytes;

use super::loading::Fold;
use super::rules::{Decision, Ledger, Reads};
use crate::batch::{build_batch, BatchSpec};
use crate::time::Instant;
use crate::turn::Turn;

/// Batches that a ledger wants appended. Nothing has changed, so it may be dropped. Otherwise
/// [`Ledgers::appended`](super::Ledgers::appended) follows before anything else is asked of that ledger.
#[must_use]
pub struct Proposal<L: Ledger> {
    batches: Vec<Bytes>,
    records: Vec<L::Record>,
    /// `None` for a snapshot.
    decided: Option<(L::Request, L::Reply, Reads<L::Key>)>,
}

impl<L: Ledger> Proposal<L> {
    /// What to append: nothing for a read, one batch for another decision.
    pub fn batches(&self) -> &[Bytes] {
        &self.batches
    }

    /// Their size.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    /// The log will start with them.
    pub fn is_snapshot(&self) -> bool {
        self.decided.is_none()
    }
}

/// These records in batches, each ending once it has so many bytes.
fn batches<L: Ledger>(records: &[L::Record], enough: u64, turn: &Turn) -> Vec<Bytes> {
    let encoded: Vec<_> = records.iter().map(L::encode).collect();
    let (mut batches, mut next, mut bytes) = (Vec::new(), Vec::new(), 0);
    for (nth, (key, value)) in encoded.iter().enumerate() {
        next.push((key.as_deref(), &value[..]));
        bytes += (key.as_ref().map_or(0, Bytes::len) + value.len()) as u64;
        if bytes >= enough || nth + 1 == encoded.len() {
            batches.push(build_batch(BatchSpec::plain(turn.now.wall_ms), &next));
            (next, bytes) = (Vec::new(), 0);
        }
    }
    batches
}

/// A ledger while this broker leads its partition.
#[derive(Clone, Debug)]
pub struct Leading<L: Ledger> {
    fold: Fold<L>,
    soft: L::Soft,
    /// Bytes of the log from its start, or from its last snapshot, on.
    bytes: u64,
    /// It is not worth a snapshot before it has twice as many as these.
    snapshot_bytes: u64,
    /// Offsets of a snapshot that is not committed.
    snapshot: Option<(i64, i64)>,
}

impl<L: Ledger> Leading<L> {
    pub fn new(fold: Fold<L>, soft: L::Soft, bytes: u64) -> Self {
        Leading {
            fold,
            soft,
            bytes,
            snapshot_bytes: 0,
            snapshot: None,
        }
    }

    pub fn fold(&self) -> &Fold<L> {
        &self.fold
    }

    pub fn timer(&self) -> Option<(Instant, L::Request)> {
        L::timer(&self.soft)
    }

    pub fn decide(&self, turn: &Turn, request: L::Request) -> Proposal<L> {
        let Decision {
            records,
            reply,
            reads,
        } = L::decide(self.fold.hard(), &self.soft, turn, &request);
        let reads = if records.is_empty() {
            reads
        } else {
            Reads::All
        };
        Proposal {
            batches: batches::<L>(&records, u64::MAX, turn),
            records,
            decided: Some((request, reply, reads)),
        }
    }

    /// A snapshot, if the log is worth one. If it is dropped, the next comes a while later.
    pub fn snapshot(&mut self, turn: &Turn) -> Option<Proposal<L>> {
        let least = turn.config.journal_max_bytes / 256;
        let is_worth = |snapshot_bytes: u64| self.bytes > 2 * snapshot_bytes + least;
        if self.snapshot.is_some() || !is_worth(self.snapshot_bytes) {
            return None;
        }
        let records = L::snapshot(self.fold.hard(), turn);
        let proposal = Proposal {
            batches: batches::<L>(&records, least / 4, turn),
            records,
            decided: None,
        };
        let bytes = proposal.bytes() as u64;
        self.snapshot_bytes = bytes.max(self.bytes / 2);
        (bytes > 0 && is_worth(bytes)).then_some(proposal)
    }

    /// The log has these batches. Returns the answer, and the offset that it waits for if it does.
    pub fn appended(
        &mut self,
        now: Instant,
        proposal: Proposal<L>,
    ) -> Option<(L::Reply, Option<i64>)> {
        let (from, bytes) = (self.fold.end(), proposal.bytes() as u64);
        let end = from + proposal.records.len() as i64;
        if end > from {
            self.fold.apply(
                (from..).zip(proposal.records).collect(),
                end,
                proposal.decided.is_some(),
            );
        }
        let Some((request, reply, reads)) = proposal.decided else {
            (self.bytes, self.snapshot_bytes, self.snapshot) = (bytes, bytes, Some((from, end)));
            return None;
        };
        self.bytes += bytes;
        L::decided(&mut self.soft, now, &request);
        Some((reply, self.fold.awaited(&reads)))
    }

    /// See [`Fold::commit`].
    pub fn commit(&mut self, high_watermark: i64) -> Option<(i64, Vec<L::Record>)> {
        self.fold.commit(high_watermark)
    }

    /// Where the log may start, once all of a snapshot is below this high watermark.
    pub fn committed_snapshot(&mut self, high_watermark: i64) -> Option<i64> {
        self.snapshot
            .take_if(|(_, end)| *end <= high_watermark)
            .map(|(from, _)| from)
    }
}
