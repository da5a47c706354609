//! The state of one idempotent producer in one partition, as manifests store it: its epoch, its last batches, and its
//! open transaction.

use crate::batch::{BatchHeader, sequence_after};
use crate::codec::{Malformed, Reader, Type, Wire, Writer};
use crate::schema;

/// The batches remembered per producer: as many as a client keeps in flight.
pub const PRODUCER_WINDOW: usize = 5;

/// The version of manifests from which they hold the state of transactions.
pub(super) const TRANSACTIONS_VERSION: u8 = 3;
/// In place of a sequence: the producer may go on with any.
const ANY_SEQUENCE: i32 = -1;

schema! {
    /// A transaction that has a batch in a log, and no marker yet.
    #[derive(Copy)]
    pub struct OpenTransaction {
        /// The producer id.
        producer_id: i64;
        /// The producer epoch of its last batch.
        producer_epoch: i16;
        /// The offset of its first record.
        first_offset: i64;
        /// The wall time at which this broker appended its first batch, or recovered it from the journal, in ms.
        started_ms: i64;
    }

    /// A batch that is remembered. An empty one, with a `last_offset_delta` of -1, holds only the next sequence.
    #[derive(Copy)]
    pub(crate) struct RememberedBatch {
        first_sequence: i32;
        last_offset_delta: i32;
        base_offset: i64;
    }
}

impl RememberedBatch {
    fn empty(next_sequence: i32, end: i64) -> RememberedBatch {
        RememberedBatch {
            first_sequence: next_sequence,
            last_offset_delta: -1,
            base_offset: end,
        }
    }

    fn is_empty(&self) -> bool {
        self.last_offset_delta == -1
    }

    pub(crate) fn last_sequence(&self) -> i32 {
        sequence_after(self.first_sequence, self.last_offset_delta)
    }

    pub(crate) fn next_offset(&self) -> i64 {
        self.base_offset
            .saturating_add(i64::from(self.last_offset_delta) + 1)
    }
}

/// The state of one producer: between one and [`PRODUCER_WINDOW`] batches of its newest epoch, or one empty batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Producer {
    epoch: i16,
    /// The coordinator epoch of the producer's last marker, or -1.
    coordinator_epoch: i32,
    last_seen_ms: i64,
    window: Vec<RememberedBatch>,
}

impl Default for Producer {
    fn default() -> Producer {
        Producer {
            epoch: 0,
            coordinator_epoch: -1,
            last_seen_ms: 0,
            window: Vec::new(),
        }
    }
}

/// The window's length is stored in one byte.
impl Wire for Producer {
    const TYPE: Type = Type::Other(27);

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        let epoch = i16::read(reader)?;
        let last_seen_ms = i64::read(reader)?;
        let count @ 1..=PRODUCER_WINDOW = usize::from(u8::read(reader)?) else {
            return Err(Malformed("a producer has no batch, or too many"));
        };
        let mut window = Vec::with_capacity(count);
        for _ in 0..count {
            window.push(RememberedBatch::read(reader)?);
        }
        let coordinator_epoch = if reader.version() >= TRANSACTIONS_VERSION.into() {
            i32::read(reader)?
        } else {
            -1
        };
        Ok(Producer {
            epoch,
            coordinator_epoch,
            last_seen_ms,
            window,
        })
    }

    fn write(&self, writer: &mut Writer) {
        self.epoch.write(writer);
        self.last_seen_ms.write(writer);
        (self.window.len() as u8).write(writer);
        self.window.iter().for_each(|batch| batch.write(writer));
        if writer.version() >= TRANSACTIONS_VERSION.into() {
            self.coordinator_epoch.write(writer);
        }
    }
}

impl Producer {
    pub(crate) fn epoch(&self) -> i16 {
        self.epoch
    }

    pub(crate) fn coordinator_epoch(&self) -> i32 {
        self.coordinator_epoch
    }

    pub(crate) fn set_coordinator_epoch(&mut self, epoch: i32) {
        self.coordinator_epoch = epoch;
    }

    /// The sequence that its next batch in this epoch must have, if that is known.
    pub(crate) fn next_sequence(&self) -> Option<i32> {
        let last = self.window.last()?;
        Some(sequence_after(last.last_sequence(), 1)).filter(|it| *it != ANY_SEQUENCE)
    }

    /// The wall time of its last append.
    pub(crate) fn last_seen_ms(&self) -> i64 {
        self.last_seen_ms
    }

    pub(crate) fn set_last_seen_ms(&mut self, wall_ms: i64) {
        self.last_seen_ms = wall_ms;
    }

    /// Its remembered batches, oldest first.
    pub(crate) fn window(&self) -> &[RememberedBatch] {
        &self.window
    }

    /// Records a batch that was appended at this wall time.
    pub fn record(&mut self, header: &BatchHeader, now_ms: i64) {
        // Compaction clears the transactional bit of such a batch.
        if header.base_sequence < 0 {
            return self.record_unsequenced(header, now_ms);
        }
        if self.epoch != header.producer_epoch || self.window.last().is_some_and(|it| it.is_empty())
        {
            self.window.clear();
        }
        (self.epoch, self.last_seen_ms) = (header.producer_epoch, now_ms);
        if self.window.len() == PRODUCER_WINDOW {
            self.window.remove(0);
        }
        // There may be a million producers, and a capacity of eight would take 48 MB more.
        self.window.reserve_exact(1);
        self.window.push(RememberedBatch {
            first_sequence: header.base_sequence,
            last_offset_delta: header.last_offset_delta,
            base_offset: header.base_offset,
        });
    }

    /// Records a marker, or a batch that a coordinator has written in the producer's name.
    fn record_unsequenced(&mut self, header: &BatchHeader, now_ms: i64) {
        // The end stays that of the last batch with a sequence, whose header compaction keeps.
        let (next_sequence, end) = if self.window.is_empty() || !header.is_control() {
            (Some(ANY_SEQUENCE), header.next_offset())
        } else if header.producer_epoch > self.epoch {
            (Some(0), self.end())
        } else {
            // The batches are forgotten, because a retry must not be acknowledged with an aborted offset.
            let next_sequence = self.next_sequence().unwrap_or(ANY_SEQUENCE);
            (
                header.aborts_transaction().then_some(next_sequence),
                self.end(),
            )
        };
        if let Some(next_sequence) = next_sequence {
            self.window = vec![RememberedBatch::empty(next_sequence, end)];
        }
        (self.epoch, self.last_seen_ms) = (self.epoch.max(header.producer_epoch), now_ms);
    }

    /// The first sequence, last sequence, base offset and next offset of each remembered batch, oldest first.
    pub(crate) fn sequences(&self) -> impl Iterator<Item = (i32, i32, i64, i64)> + '_ {
        self.window.iter().filter(|it| !it.is_empty()).map(|it| {
            (
                it.first_sequence,
                it.last_sequence(),
                it.base_offset,
                it.next_offset(),
            )
        })
    }

    /// The offset after its last batch.
    pub(crate) fn end(&self) -> i64 {
        self.window.last().map_or(0, |batch| batch.next_offset())
    }
}
