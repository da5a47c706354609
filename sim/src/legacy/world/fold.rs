//! What a log says of its producers and epochs, folded by a reader of our own.

use std::collections::BTreeMap;

use seedlog_core::batch::BatchHeader;
use seedlog_core::log::Producers;
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use crate::legacy::check::part::Part;
use crate::legacy::load::ops::topic_name;

/// Batches remembered of a producer (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`): clients have five under way.
const PRODUCER_WINDOW: usize = 5;

/// A producer's batch: first and last sequence, base offset, offset after it.
pub type Sent = (i32, i32, i64, i64);

/// What a replica has derived from its log, as plain values: a test can doctor these, and not a replica.
#[derive(Clone, Debug, Default)]
pub struct Derived {
    pub log_start: i64,
    pub pending_start: i64,
    pub high_watermark: i64,
    pub durable_end: i64,
    pub log_end: i64,
    pub epochs: Vec<(i32, i64)>,
    pub producers: Producers,
}

impl Derived {
    pub fn of(replica: &Replica) -> Derived {
        let log = replica.log();
        Derived {
            log_start: log.start(),
            pending_start: log.pending_start(),
            high_watermark: replica.high_watermark(),
            durable_end: log.durable_end(),
            log_end: log.end(),
            epochs: log.epochs().to_vec(),
            producers: log.producers().clone(),
        }
    }
}

/// What the batches of a partition, read from its start to its end, say of its producers and epochs.
#[derive(Debug, Default)]
pub struct Fold {
    /// Producers count for their batches from this offset on: older ones may have expired.
    pub producers_from: i64,
    pub producers: BTreeMap<i64, (i16, Vec<Sent>)>,
    /// (epoch, first base offset, last base offset), oldest first.
    pub epochs: Vec<(i32, i64, i64)>,
}

impl Fold {
    /// The next batch of the log.
    pub fn take(&mut self, head: &BatchHeader) {
        match self.epochs.last_mut() {
            Some((epoch, _, last)) if *epoch == head.leader_epoch => *last = head.base_offset,
            _ => {
                let (epoch, base) = (head.leader_epoch, head.base_offset);
                self.epochs.push((epoch, base, base));
            }
        }
        if !head.has_producer() || head.base_offset < self.producers_from {
            return;
        }
        let (epoch, sent) = self.producers.entry(head.producer_id).or_default();
        if *epoch != head.producer_epoch {
            (*epoch, *sent) = (head.producer_epoch, Vec::new());
        }
        let first = head.base_sequence;
        let last = (i64::from(first) + i64::from(head.last_offset_delta)) % (1 << 31);
        let base = head.base_offset;
        sent.push((
            first,
            last as i32,
            base,
            base + i64::from(head.last_offset_delta) + 1,
        ));
    }

    /// What a replica's tables say otherwise, of a log read whole.
    pub fn differs(&self, replica: &Derived) -> Option<String> {
        let mut known = tables(replica, self.producers_from);
        for (id, (epoch, sent)) in &self.producers {
            let Some((table_epoch, mut window)) = known.remove(id) else {
                return Some(format!("producer {id} is not in the table"));
            };
            window.retain(|batch| batch.3 > replica.log_start);
            let recent = &sent[sent.len().saturating_sub(PRODUCER_WINDOW)..];
            if (table_epoch, &window[..]) != (*epoch, recent) {
                return Some(format!(
                    "producer {id}: epoch {epoch} {recent:?} in the log, {table_epoch} {window:?} in the table"
                ));
            }
        }
        // Those left have nothing in the log any more.
        for (id, (_, window)) in known {
            if let Some(batch) = window.iter().find(|batch| batch.3 > replica.log_start) {
                return Some(format!("producer {id}: {batch:?} is not in the log"));
            }
        }
        self.epochs_differ(replica)
    }

    pub fn epochs_differ(&self, replica: &Derived) -> Option<String> {
        let of = |offset: i64| {
            // The first batch may begin before the log does; its epoch then begins with the log.
            let offset = offset.max(replica.log_start);
            let begun = |(_, start): &&(i32, i64)| *start <= offset;
            replica.epochs.iter().rfind(begun).map(|(epoch, _)| *epoch)
        };
        let wrong = |(epoch, first, last): &&(i32, i64, i64)| {
            of(*first) != Some(*epoch) || of(*last) != Some(*epoch)
        };
        let (epoch, first, last) = self.epochs.iter().find(wrong)?;
        Some(format!(
            "epoch {epoch} at {first}..={last}, the cache has {:?}",
            replica.epochs
        ))
    }
}

/// A replica's producer table: (epoch, batches remembered from this offset on) by id.
pub fn tables(replica: &Derived, from: i64) -> BTreeMap<i64, (i16, Vec<Sent>)> {
    let rows = replica
        .producers
        .remembered()
        .filter_map(|(id, epoch, batches)| {
            let batches: Vec<Sent> = batches.filter(|batch| batch.2 >= from).collect();
            (!batches.is_empty()).then_some((id, (epoch, batches)))
        });
    rows.collect()
}

/// The replica of a partition, on whichever of these shards it is.
pub fn replica(shards: &[Shard], (topic, index): Part) -> Option<&Replica> {
    let name = topic_name(topic);
    let id = shards.iter().find_map(|shard| {
        let image = shard.image()?;
        image.names().get(&name).copied()
    })?;
    let own = |replica: &&Replica| {
        (replica.log().id().topic, replica.log().id().index) == (id, index as u32)
    };
    shards.iter().flat_map(Shard::replicas).find(own)
}
