//! The state of one idempotent producer in one partition, as manifests store it: its epoch and its last batches.

use crate::batch::{sequence_after, BatchHeader};
use crate::codec::{Malformed, Reader, Type, Wire, Writer};
use crate::schema;

/// The batches remembered per producer: as many as a client keeps in flight.
pub const PRODUCER_WINDOW: usize = 5;

schema! {
    /// A batch that is remembered.
    #[derive(Copy)]
    pub(crate) struct RememberedBatch {
        first_sequence: i32;
        last_offset_delta: i32;
        base_offset: i64;
    }
}

impl RememberedBatch {
    pub(crate) fn last_sequence(&self) -> i32 {
        sequence_after(self.first_sequence, self.last_offset_delta)
    }

    pub(crate) fn next_offset(&self) -> i64 {
        self.base_offset
            .saturating_add(i64::from(self.last_offset_delta) + 1)
    }
}

/// The state of one producer: between one and [`PRODUCER_WINDOW`] batches of its newest epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Producer {
    epoch: i16,
    last_seen_ms: i64,
    window: Vec<RememberedBatch>,
}

/// The window's length is stored in one byte.
impl Wire for Producer {
    const TYPE: Type = Type::Other(27);

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        let (epoch, last_seen_ms) = (i16::read(reader)?, i64::read(reader)?);
        let count @ 1..=PRODUCER_WINDOW = usize::from(u8::read(reader)?) else {
            return Err(Malformed("a producer has no batch, or too many"));
        };
        let mut window = Vec::with_capacity(count);
        for _ in 0..count {
            window.push(RememberedBatch::read(reader)?);
        }
        Ok(Producer {
            epoch,
            last_seen_ms,
            window,
        })
    }

    fn write(&self, writer: &mut Writer) {
        self.epoch.write(writer);
        self.last_seen_ms.write(writer);
        (self.window.len() as u8).write(writer);
        self.window.iter().for_each(|batch| batch.write(writer));
    }
}

impl Producer {
    pub(crate) fn epoch(&self) -> i16 {
        self.epoch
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
        if self.epoch != header.producer_epoch {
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

    /// The first sequence, last sequence, base offset and next offset of each remembered batch, oldest first.
    pub(crate) fn sequences(&self) -> impl Iterator<Item = (i32, i32, i64, i64)> + '_ {
        self.window.iter().map(|it| {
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
