//! What one kind of ledger has to say.

use std::fmt::Debug;

use bytes::Bytes;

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
    type Request;
    /// What is answered.
    type Reply: Clone + Debug;

    /// Key and value of a record in the log.
    fn encode(record: &Self::Record) -> (Option<Bytes>, Bytes);

    /// The way back; `None` for what neither this build nor an older one wrote.
    fn decode(key: Option<&[u8]>, value: &[u8]) -> Option<Self::Record>;

    /// What a record changes.
    fn key(record: &Self::Record) -> Self::Key;

    /// Fold the record at this offset. It cannot fail, and reads no clock.
    fn apply(hard: &mut Self::Hard, offset: i64, record: &Self::Record);

    /// The soft state of a leadership that begins now.
    fn lead(hard: &Self::Hard, now: Instant, draws: Stream) -> Self::Soft;

    /// What to append and to answer. It changes nothing, so the log may still refuse it.
    fn decide(
        hard: &Self::Hard,
        soft: &Self::Soft,
        turn: &Turn,
        request: &Self::Request,
    ) -> Decision<Self>;

    /// The records of this request, if it had any, are appended and applied.
    fn decided(soft: &mut Self::Soft, now: Instant, request: &Self::Request);

    /// The first timer: when it is due, and what it asks. It stays until [`Ledger::decided`] takes it away.
    fn timer(_soft: &Self::Soft) -> Option<(Instant, Self::Request)> {
        None
    }

    /// Records that fold to this state from nothing, and of which none changes it. They are appended once the log has
    /// doubled, and the log starts with them once they are committed. None where compaction keeps the log small.
    fn snapshot(_hard: &Self::Hard, _turn: &Turn) -> Vec<Self::Record> {
        Vec::new()
    }
}

/// What an answer rests on beside its own records.
#[derive(Clone, Debug)]
pub enum Reads<K> {
    /// These keys: it waits only if one of them has an uncommitted record.
    Keys(Vec<K>),
    /// All of the hard state.
    All,
}

/// What a ledger makes of a request.
#[derive(Clone, Debug)]
pub struct Decision<L: Ledger> {
    /// One atomic batch; may be empty.
    pub records: Vec<L::Record>,
    /// The answer.
    pub reply: L::Reply,
    /// What it has read.
    pub reads: Reads<L::Key>,
}
