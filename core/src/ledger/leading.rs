//! A loaded ledger on the leader: turns decisions and snapshots into batches, and applies them once they are appended.

use bytes::Bytes;

use super::clock::Clock;
use super::loading::{AppliedState, LogSize};
use super::rules::{Context, Decision, Ledger, Reads, Ticket};
use crate::batch::{BatchSpec, build_nullable, into_transactional};
use crate::format::ring::PAGE;
use crate::ids::ProducerIdAndEpoch;
use crate::time::Instant;
use crate::turn::Turn;

/// The batches that a ledger wants appended. Before using that ledger again, the caller must pass the proposal to
/// [`Ledgers::appended`](super::Ledgers::appended), [`Ledgers::refused`](super::Ledgers::refused) or
/// [`Ledgers::hold`](super::Ledgers::hold). Only a snapshot may be dropped.
#[must_use]
#[derive(Clone, Debug)]
pub struct Proposal<L: Ledger> {
    batches: Vec<Bytes>,
    decision: Decision<L>,
    /// The request that was decided; `None` for a snapshot.
    ticket: Option<Ticket>,
}

impl<L: Ledger> Proposal<L> {
    /// Returns the batches to append. A decision has one batch, or none if it only reads; a snapshot may have several.
    pub fn batches(&self) -> &[Bytes] {
        &self.batches
    }

    /// Returns the records in the batches.
    pub fn records(&self) -> &[L::Record] {
        &self.decision.records
    }

    /// Returns the producer whose transaction the records belong to, if any.
    pub fn producer(&self) -> Option<ProducerIdAndEpoch> {
        self.records().first().and_then(L::producer)
    }

    /// Returns the total size of the batches.
    pub fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }

    /// Whether the batches are a snapshot, with which the log will start.
    pub fn is_snapshot(&self) -> bool {
        self.ticket.is_none()
    }

    /// Returns the ticket of the decided request, if the decision has no response for it.
    pub(super) fn parked_ticket(&self) -> Option<Ticket> {
        let replies = &self.decision.replies;
        self.ticket
            .filter(|own| replies.iter().all(|(to, _)| to != own))
    }
}

/// Encodes records into batches. A batch ends once its keys and values have `enough` bytes.
fn batches<L: Ledger>(records: &[L::Record], enough: u64, turn: &Turn) -> Vec<Bytes> {
    let encoded: Vec<_> = records.iter().map(L::encode).collect();
    let mut batches = Vec::new();
    let mut next = Vec::new();
    let mut bytes = 0;
    for (nth, (key, value)) in encoded.iter().enumerate() {
        next.push((key.as_deref(), value.as_deref()));
        bytes += key.iter().chain(value).map(Bytes::len).sum::<usize>() as u64;
        if bytes >= enough || nth + 1 == encoded.len() {
            let batch = build_nullable(BatchSpec::plain(turn.now.wall_ms), &next);
            batches.push(match L::producer(&records[nth]) {
                Some(producer) => into_transactional(&batch, producer.id, producer.epoch),
                None => batch,
            });
            next.clear();
            bytes = 0;
        }
    }
    batches
}

/// A ledger while this broker leads its partition.
#[derive(Clone, Debug)]
pub struct Leading<L: Ledger> {
    applied: AppliedState<L>,
    soft: L::Soft,
    clock: Clock,
    size: LogSize,
    /// The expected bytes of a snapshot. The log needs more than twice as many before a snapshot is worth writing.
    snapshot_bytes: u64,
    /// See [`Ledger::needs_snapshot`].
    needs_snapshot: bool,
    /// The start and end offsets of an uncommitted snapshot.
    snapshot: Option<(i64, i64)>,
}

impl<L: Ledger> Leading<L> {
    pub fn new(applied: AppliedState<L>, soft: L::Soft, size: LogSize, now: Instant) -> Self {
        let mut clock = Clock::new(now);
        clock.track_commits(applied.awaited(&Reads::All).is_some(), false);
        Leading {
            applied,
            soft,
            clock,
            size,
            snapshot_bytes: 0,
            needs_snapshot: false,
            snapshot: None,
        }
    }

    pub fn applied(&self) -> &AppliedState<L> {
        &self.applied
    }

    pub fn soft_mut(&mut self) -> &mut L::Soft {
        &mut self.soft
    }

    /// See [`Ledger::bytes`].
    pub fn memory(&self) -> u64 {
        L::bytes(self.applied.hard(), &self.soft)
    }

    /// Advances the clock (see [`Clock::read`]). Call this before anything else in a turn.
    pub fn read_clock(&mut self, turn: &Turn, held_until: Instant) {
        let has_sessions = L::has_sessions(&self.soft) && !planted!(turn, SessionsRunDuringStall);
        // Without a lease every heartbeat is refused.
        let held_until = if turn.has_lease() || planted!(turn, SessionsRunWithoutLease) {
            held_until
        } else {
            turn.now.mono
        };
        self.clock.read(turn.now.mono, held_until, has_sessions);
    }

    /// Returns when the ledger's timers next need a turn.
    pub fn wake_at(&self) -> Option<Instant> {
        let has_sessions = L::has_sessions(&self.soft);
        L::deadline(&self.soft).map(|at| self.clock.wake_at(at, has_sessions))
    }

    /// Removes a due timer, and returns its request.
    pub fn timer(&mut self) -> Option<L::Request> {
        L::timer(&mut self.soft, self.clock.time())
    }

    fn context<'a>(&self, turn: &'a Turn<'a>, ticket: Ticket, bytes: u64) -> Context<'a> {
        Context {
            turn,
            now: self.clock.time(),
            ticket,
            bytes,
        }
    }

    /// Decides a request, and encodes the resulting records. `bytes` becomes [`Context::bytes`].
    pub fn decide(
        &mut self,
        turn: &Turn,
        ticket: Ticket,
        bytes: u64,
        request: L::Request,
    ) -> Proposal<L> {
        let context = self.context(turn, ticket, bytes);
        let mut decision = L::decide(self.applied.hard(), &mut self.soft, &context, request);
        if !decision.records.is_empty() {
            decision.reads = Reads::All;
        }
        let producers = || decision.records.iter().map(L::producer);
        let is_of_one = producers().zip(producers().skip(1)).all(|(a, b)| a == b);
        assert!(is_of_one, "one batch for two transactions");
        Proposal {
            batches: batches::<L>(&decision.records, u64::MAX, turn),
            decision,
            ticket: Some(ticket),
        }
    }

    /// Proposes a snapshot if the log is large enough. If the caller drops it, the next one waits for the log to grow.
    pub fn snapshot(&mut self, turn: &Turn) -> Option<Proposal<L>> {
        self.snapshot_of(turn, self.size.bytes, turn.config.journal_max_bytes / 256)
    }

    /// [`Leading::snapshot`] for a log that may have to stay in its journal, where each batch takes a block and the page
    /// that attests it. Without space for segments, only a snapshot frees those.
    pub fn snapshot_for_journal(&mut self, turn: &Turn) -> Option<Proposal<L>> {
        let bytes = self.size.bytes + 2 * PAGE * self.size.batches;
        self.snapshot_of(turn, bytes, turn.config.journal_initial_bytes / 8)
    }

    /// Proposes a snapshot if `log_bytes` exceeds twice the snapshot's size by `least`.
    fn snapshot_of(&mut self, turn: &Turn, log_bytes: u64, least: u64) -> Option<Proposal<L>> {
        let is_worthwhile =
            |snapshot_bytes: u64| self.needs_snapshot || log_bytes > 2 * snapshot_bytes + least;
        if self.snapshot.is_some() || !is_worthwhile(self.snapshot_bytes) {
            return None;
        }
        let records = L::snapshot(self.applied.hard(), turn);
        let proposal = Proposal {
            batches: batches::<L>(&records, turn.config.journal_max_bytes / 1024, turn),
            decision: Decision {
                records,
                replies: Vec::new(),
                reads: Reads::All,
            },
            ticket: None,
        };
        let bytes = proposal.bytes() as u64;
        self.snapshot_bytes = bytes.max(log_bytes / 2);
        (bytes > 0 && is_worthwhile(bytes)).then_some(proposal)
    }

    /// Applies an appended proposal. Returns its responses, and the offset whose commit they wait for, if any.
    pub fn appended(&mut self, proposal: Proposal<L>) -> (Vec<(Ticket, L::Reply)>, Option<i64>) {
        let from = self.applied.end();
        let bytes = proposal.bytes() as u64;
        let is_change = !proposal.is_snapshot();
        let decision = proposal.decision;
        let end = from + decision.records.len() as i64;
        self.needs_snapshot =
            is_change && (self.needs_snapshot || decision.records.iter().any(L::needs_snapshot));
        if end > from {
            self.applied
                .apply((from..).zip(decision.records).collect(), end, is_change);
            self.clock.track_commits(true, false);
        }
        if is_change {
            self.size.bytes += bytes;
            self.size.batches += u64::from(end > from);
        } else {
            self.size = LogSize { bytes, batches: 0 };
            self.snapshot_bytes = bytes;
            self.snapshot = Some((from, end));
        }
        let awaited = self.applied.awaited(&decision.reads);
        assert!(
            end == from || awaited == Some(end),
            "a response before its commit"
        );
        (decision.replies, awaited)
    }

    /// Applies a transaction marker that was appended at this offset.
    pub fn marker_appended(&mut self, offset: i64, marker: L::Record) {
        self.applied.apply(vec![(offset, marker)], offset + 1, true);
        self.clock.track_commits(true, false);
    }

    /// Drops a proposal that the log has refused. Returns the requests that fail with it.
    pub fn refused(&mut self, turn: &Turn, proposal: Proposal<L>) -> Vec<Ticket> {
        let Some(own) = proposal.ticket else {
            return Vec::new();
        };
        let context = self.context(turn, own, 0);
        let decision = proposal.decision;
        let hard = self.applied.hard();
        let mut ended = L::refused(hard, &mut self.soft, &context, &decision.records);
        ended.extend(decision.replies.iter().map(|(to, _)| *to).chain([own]));
        ended
    }

    /// See [`AppliedState::commit`].
    pub fn commit(&mut self, high_watermark: i64) -> Option<(i64, Vec<L::Record>)> {
        let committed = self.applied.commit(high_watermark);
        let is_pending = self.applied.awaited(&Reads::All).is_some();
        self.clock.track_commits(is_pending, committed.is_some());
        committed
    }

    /// Returns the new log start offset, once a whole snapshot is below this high watermark.
    pub fn committed_snapshot(&mut self, high_watermark: i64) -> Option<i64> {
        self.snapshot
            .take_if(|(_, end)| *end <= high_watermark)
            .map(|(from, _)| from)
    }
}
