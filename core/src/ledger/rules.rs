//! The `Ledger` trait, which each kind of replicated state machine implements.

use std::fmt::Debug;

use bytes::Bytes;

use crate::batch::Marker;
use crate::ids::ProducerIdAndEpoch;
use crate::seed::Stream;
use crate::time::Instant;
use crate::turn::Turn;

/// The rules of one kind of ledger.
pub trait Ledger: Clone + Debug {
    /// The state that replaying the log yields, uncommitted records included. Only [`Ledger::apply`] changes it.
    type Hard: Clone + Debug + Default;
    /// The state outside the log, such as sessions and timers. Every leadership rebuilds it, and no replay checks it.
    type Soft: Clone + Debug;
    /// One change of the hard state.
    type Record: Clone + Debug;
    /// A part of the hard state that can be read alone.
    type Key: Clone + Debug + Ord;
    /// A request from a client or from a timer.
    type Request: Clone + Debug;
    /// The response to a request.
    type Reply: Clone + Debug;

    /// Encodes a record as a key and a value. A tombstone has no value.
    fn encode(record: &Self::Record) -> (Option<Bytes>, Option<Bytes>);

    /// Decodes a record. Returns `None` for bytes that neither this build nor an older one wrote.
    fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Self::Record>;

    /// Marks the record as part of this producer's transaction. Returns `None` if the ledger has no transactions.
    fn in_transaction(
        _record: Self::Record,
        _producer: ProducerIdAndEpoch,
    ) -> Option<Self::Record> {
        None
    }
    /// Returns the producer that [`Ledger::in_transaction`] set. All records of one decision have the same producer.
    fn producer(_record: &Self::Record) -> Option<ProducerIdAndEpoch> {
        None
    }
    /// Returns the record that represents a transaction marker. No decision produces a marker: see
    /// [`Ledgers::marker_appended`](super::Ledgers::marker_appended).
    fn marker(_marker: Marker) -> Option<Self::Record> {
        None
    }
    /// Returns the key that a record changes.
    fn key(record: &Self::Record) -> Self::Key;

    /// Applies the record at this offset. This cannot fail, and reads no clock.
    fn apply(hard: &mut Self::Hard, offset: i64, record: &Self::Record);

    /// Builds the soft state for a leadership that begins now.
    fn lead(hard: &Self::Hard, turn: &Turn, draws: Stream) -> Self::Soft;

    /// Decides on a request, and changes the soft state as if the resulting records were in the log. The runtime starts
    /// no other decision until it has applied those records or called [`Ledger::refused`].
    fn decide(
        hard: &Self::Hard,
        soft: &mut Self::Soft,
        context: &Context,
        request: Self::Request,
    ) -> Decision<Self>;

    /// Rebuilds the soft state that depends on the last decision's records, after the log has refused them. Returns the
    /// parked requests that the rebuild drops.
    fn refused(
        _hard: &Self::Hard,
        _soft: &mut Self::Soft,
        _context: &Context,
        _records: &[Self::Record],
    ) -> Vec<Ticket> {
        Vec::new()
    }

    /// Returns the time at which the first timer is due, or an earlier time, on the clock of [`Context::now`].
    fn deadline(_soft: &Self::Soft) -> Option<Instant> {
        None
    }

    /// Removes the first due timer and returns its request. After `None`, [`Ledger::deadline`] is later than `now`.
    fn timer(_soft: &mut Self::Soft, _now: Instant) -> Option<Self::Request> {
        None
    }

    /// Whether any timer is a session timeout, which heartbeats postpone. The ledger's clock then counts only the
    /// time in which this broker can process heartbeats.
    fn has_sessions(_soft: &Self::Soft) -> bool {
        false
    }

    /// Estimates the bytes of memory that the ledger holds for clients.
    fn bytes(_hard: &Self::Hard, _soft: &Self::Soft) -> u64 {
        0
    }

    /// Whether a snapshot must follow this record, however small the log is.
    fn needs_snapshot(_record: &Self::Record) -> bool {
        false
    }

    /// Returns records that rebuild this state from nothing, and that are no-ops on this state. They are appended once
    /// the log has doubled, and become the log's start once committed. Empty if compaction keeps the log small.
    fn snapshot(_hard: &Self::Hard, _turn: &Turn) -> Vec<Self::Record> {
        Vec::new()
    }
}

/// Identifies a request until it has a response, which may come from a later decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// The inputs of a decision, other than its request and the ledger's state.
pub struct Context<'a> {
    /// The configs, the metadata and the wall clock.
    pub turn: &'a Turn<'a>,
    /// The time on the ledger's clock (see [`Ledger::has_sessions`]). It starts at the turn's time in [`Ledger::lead`].
    pub now: Instant,
    /// The ticket of the request that is being decided.
    pub ticket: Ticket,
    /// The sum of [`Ledger::bytes`] over all ledgers of this kind on the shard.
    pub bytes: u64,
}

/// The hard state that a decision has read. Its responses wait until that state and its own records are committed.
#[derive(Clone, Debug)]
pub enum Reads<K> {
    /// Only these keys. The responses wait only if one of the keys has an uncommitted record.
    Keys(Vec<K>),
    /// All of the hard state.
    All,
}

/// The result of deciding on one request.
#[derive(Clone, Debug)]
pub struct Decision<L: Ledger> {
    /// The records to append as one atomic batch; may be empty.
    pub records: Vec<L::Record>,
    /// The responses to this request or to parked ones. If this request gets none, it is parked.
    pub replies: Vec<(Ticket, L::Reply)>,
    /// The hard state that the responses depend on.
    pub reads: Reads<L::Key>,
}
