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
    /// The fold of the log, uncommitted records included. Only [`Ledger::apply`] changes it.
    type Hard: Clone + Debug + Default;
    /// Sessions and timers. It begins anew with every leadership, and no replay is compared with it.
    type Soft: Clone + Debug;
    /// One change of the hard state.
    type Record: Clone + Debug;
    /// A part of the hard state that can be read alone.
    type Key: Clone + Debug + Ord;
    /// What is asked, by a client or by a timer.
    type Request: Clone + Debug;
    /// What is answered.
    type Reply: Clone + Debug;

    /// Key and value of a record in the log; a tombstone has no value.
    fn encode(record: &Self::Record) -> (Option<Bytes>, Option<Bytes>);

    /// The way back; `None` for what neither this build nor an older one wrote.
    fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Self::Record>;

    /// The record as part of this producer's transaction; `None` if the ledger takes part in no transactions.
    fn in_transaction(
        _record: Self::Record,
        _producer: ProducerIdAndEpoch,
    ) -> Option<Self::Record> {
        None
    }
    /// The producer of a record from [`Ledger::in_transaction`]. All records of one decision have the same.
    fn producer(_record: &Self::Record) -> Option<ProducerIdAndEpoch> {
        None
    }
    /// The record that stands for a marker. A ledger never decides on one: see
    /// [`Ledgers::marker_appended`](super::Ledgers::marker_appended).
    fn marker(_marker: Marker) -> Option<Self::Record> {
        None
    }
    /// What a record changes.
    fn key(record: &Self::Record) -> Self::Key;

    /// Fold the record at this offset. It cannot fail, and reads no clock.
    fn apply(hard: &mut Self::Hard, offset: i64, record: &Self::Record);

    /// The soft state of a leadership that begins now.
    fn lead(hard: &Self::Hard, turn: &Turn, draws: Stream) -> Self::Soft;

    /// What to append and to answer. The soft state is changed as if the log had the records. Nothing else is decided
    /// until they are applied, or [`Ledger::refused`].
    fn decide(
        hard: &Self::Hard,
        soft: &mut Self::Soft,
        context: &Context,
        request: Self::Request,
    ) -> Decision<Self>;

    /// The log has no room for the records of the last decision: what of the soft state rests on them is made anew from
    /// the hard state. Returns the earlier requests that will not be answered because of that.
    fn refused(
        _hard: &Self::Hard,
        _soft: &mut Self::Soft,
        _context: &Context,
        _records: &[Self::Record],
    ) -> Vec<Ticket> {
        Vec::new()
    }

    /// When the first timer is due, by [`Context::now`], or a time before that.
    fn deadline(_soft: &Self::Soft) -> Option<Instant> {
        None
    }

    /// Take the first timer, if it is due: what it asks. If none is, [`Ledger::deadline`] is later than now from here on.
    fn timer(_soft: &mut Self::Soft, _now: Instant) -> Option<Self::Request> {
        None
    }

    /// Some timer punishes another's silence. The ledger's clock then counts only the time in which this broker
    /// could have heard and answered.
    fn has_sessions(_soft: &Self::Soft) -> bool {
        false
    }

    /// Bytes of memory that clients have made it hold, near enough.
    fn bytes(_hard: &Self::Hard, _soft: &Self::Soft) -> u64 {
        0
    }

    /// A snapshot is to follow this record, however small the log is.
    fn needs_snapshot(_record: &Self::Record) -> bool {
        false
    }

    /// Records that fold to this state from nothing, and of which none changes it. They are appended once the log has
    /// doubled, and the log starts with them once they are committed. None where compaction keeps the log small.
    fn snapshot(_hard: &Self::Hard, _turn: &Turn) -> Vec<Self::Record> {
        Vec::new()
    }
}

/// Names a request until it is answered, which a later decision may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// What a decision is made with, beside its request and the ledger's state.
pub struct Context<'a> {
    /// Configs, metadata and the wall clock.
    pub turn: &'a Turn<'a>,
    /// The ledger's clock: see [`Ledger::has_sessions`]. It begins at the turn's time in [`Ledger::lead`].
    pub now: Instant,
    /// This request.
    pub ticket: Ticket,
    /// The sum of [`Ledger::bytes`] over all ledgers of this kind on the shard.
    pub bytes: u64,
}

/// What answers rest on beside their own records.
#[derive(Clone, Debug)]
pub enum Reads<K> {
    /// These keys: they wait only if one of them has an uncommitted record.
    Keys(Vec<K>),
    /// All of the hard state.
    All,
}

/// What a ledger makes of a request.
#[derive(Clone, Debug)]
pub struct Decision<L: Ledger> {
    /// One atomic batch; may be empty.
    pub records: Vec<L::Record>,
    /// Answers, to this request or to earlier ones. If this one has none, it is parked.
    pub replies: Vec<(Ticket, L::Reply)>,
    /// What it has read.
    pub reads: Reads<L::Key>,
}
