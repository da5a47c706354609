//! A log's transactions: those that are open at the log end, and those that markers of the tail have ended.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::batch::{AbortedRange, BatchHeader};
use crate::format::producer::OpenTransaction;

/// A transaction whose marker is in the tail.
#[derive(Clone, Copy, Debug)]
struct Ended {
    transaction: OpenTransaction,
    marker_offset: i64,
}

#[derive(Clone, Debug, Default)]
struct Table {
    /// By producer id.
    open: BTreeMap<i64, OpenTransaction>,
    /// The first offset and the producer id of each open transaction.
    by_offset: BTreeSet<(i64, i64)>,
    /// In the order of their markers.
    ended: VecDeque<Ended>,
    /// The ranges that the tail's markers abort, in log order. A follower that was sent compacted batches has a range
    /// here without ever having seen its transaction open.
    aborted: VecDeque<AbortedRange>,
}

/// A log that has seen no transaction has no table.
#[derive(Clone, Debug, Default)]
pub struct Transactions(Option<Box<Table>>);

impl Table {
    fn insert(&mut self, transaction: OpenTransaction) {
        let id = transaction.producer_id;
        self.remove(id);
        self.open.insert(id, transaction);
        self.by_offset.insert((transaction.first_offset, id));
    }

    fn remove(&mut self, producer_id: i64) -> Option<OpenTransaction> {
        let transaction = self.open.remove(&producer_id)?;
        self.by_offset
            .remove(&(transaction.first_offset, producer_id));
        Some(transaction)
    }
}

impl Transactions {
    /// The table of a log with an empty tail.
    pub fn with_open(open: Vec<OpenTransaction>) -> Transactions {
        let mut table = Box::<Table>::default();
        open.into_iter().for_each(|it| table.insert(it));
        Transactions(Some(table))
    }

    pub fn is_seen(&self) -> bool {
        self.0.is_some()
    }

    pub fn set_seen(&mut self) {
        self.0.get_or_insert_default();
    }

    pub fn of(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.0.as_ref()?.open.get(&producer_id).copied()
    }

    pub fn is_open(&self, producer_id: i64) -> bool {
        self.of(producer_id).is_some()
    }

    pub fn open(&self) -> impl Iterator<Item = OpenTransaction> + '_ {
        self.0.iter().flat_map(|it| it.open.values().copied())
    }

    /// The number of open transactions.
    pub fn count(&self) -> usize {
        self.0.as_ref().map_or(0, |it| it.open.len())
    }

    /// The transactions that are open, or whose marker is in the tail.
    fn all(&self) -> impl Iterator<Item = OpenTransaction> + '_ {
        let ended = self.0.iter().flat_map(|it| &it.ended);
        ended.map(|it| it.transaction).chain(self.open())
    }

    /// The transactions that are open at the start of the tail, which is at this offset.
    pub fn open_at(&self, tail_start: i64) -> Vec<OpenTransaction> {
        Vec::from_iter(self.all().filter(|it| it.first_offset < tail_start))
    }

    /// When the newest transaction started that begins below this offset, if there is one.
    pub fn last_started_below(&self, offset: i64) -> Option<i64> {
        let below = self.all().filter(|it| it.first_offset < offset);
        below.map(|it| it.started_ms).max()
    }

    /// The lowest first offset of the transactions that have no marker below the high watermark.
    pub fn first_undecided(&self, high_watermark: i64) -> Option<i64> {
        let table = self.0.as_ref()?;
        let ended = table.ended.iter().rev();
        let uncommitted = ended.take_while(|it| it.marker_offset >= high_watermark);
        let firsts = uncommitted.map(|it| it.transaction.first_offset);
        let open = table.by_offset.first().map(|(first, _)| *first);
        firsts.chain(open).min()
    }

    pub fn has_marker_from(&self, offset: i64) -> bool {
        let last = self.0.as_ref().and_then(|it| it.ended.back());
        last.is_some_and(|it| it.marker_offset >= offset)
    }

    /// Returns the ranges that the tail's markers abort, from the marker at this offset on.
    pub fn aborted_from(&self, offset: i64) -> impl Iterator<Item = &AbortedRange> {
        self.0.iter().flat_map(move |table| {
            let aborted = &table.aborted;
            aborted.range(aborted.partition_point(|it| it.marker_offset < offset)..)
        })
    }

    /// Records a transactional batch or a marker at the end of the tail.
    ///
    /// Epochs decide nothing here, as they do not for consumers: any marker ends its producer's transaction. If an
    /// unclean election has lost a marker, the producer's next batches join the transaction that is still open.
    pub fn record(&mut self, header: &BatchHeader, records: &[u8], now_ms: i64) {
        let table = self.0.get_or_insert_default();
        if header.is_control() {
            let ended = table.remove(header.producer_id).map(|transaction| Ended {
                transaction,
                marker_offset: header.last_offset(),
            });
            table.ended.extend(ended);
            table.aborted.extend(AbortedRange::of(header, records));
        } else if let Some(open) = table.open.get_mut(&header.producer_id) {
            open.producer_epoch = header.producer_epoch;
        } else {
            table.insert(OpenTransaction {
                producer_id: header.producer_id,
                producer_epoch: header.producer_epoch,
                first_offset: header.base_offset,
                started_ms: now_ms,
            });
        }
    }

    /// Forgets the markers that have left the tail, which now begins at this offset.
    pub fn advance(&mut self, tail_start: i64) {
        let Some(Table { ended, aborted, .. }) = self.0.as_deref_mut() else {
            return;
        };
        ended.drain(..ended.partition_point(|it| it.marker_offset < tail_start));
        aborted.drain(..aborted.partition_point(|it| it.marker_offset < tail_start));
        ended.shrink_to_fit();
        aborted.shrink_to_fit();
    }

    /// Forgets the tail, and keeps the transactions open that begin below this offset. Returns when each transaction
    /// started that was known, by its first offset.
    pub fn rewind(&mut self, kept_below: i64) -> BTreeMap<i64, i64> {
        let started = BTreeMap::from_iter(self.all().map(|it| (it.first_offset, it.started_ms)));
        if self.is_seen() {
            *self = Transactions::with_open(self.open_at(kept_below));
        }
        started
    }
}
