//! The rule `P7`: what is derived from a log equals the fold of it. A reader's own fold of the
//! batches it was given is held against a replica's tables; and at rest, a live shard's hard state
//! against that of a shard booted from a copy of the disk.

use seedlog_core::metadata::{Image, Record};
use seedlog_core::shard::Shard;

use super::fold::{Derived, replica, tables};
use super::fork::Fork;
use super::view::View;
use crate::disk::SimDisk;
use crate::legacy::check::watch::Watch;

impl View<'_> {
    /// At the end, if nothing moves.
    pub(super) fn compare_at_rest(&mut self) {
        if !self.node.process.moving && self.node.is_ready() {
            let disk = self.fork_disk(&mut self.draws_of("at-rest", self.node.life), false);
            self.compare_with_replay(disk);
        }
    }

    /// At rest: shards booted from this copy of the disk hold what the live ones hold.
    pub(super) fn compare_with_replay(&mut self, disk: SimDisk) {
        if self.settings.watch == Watch::ClientsOnly {
            return;
        }
        let mut fork = Fork::boot(self, disk);
        let differs = match fork.fatal.take() {
            Some(reason) => Some(reason),
            None => self.replay_differs(&fork.shards),
        };
        self.mark("replayed");
        if let Some(text) = differs {
            self.history.violate("P7", text);
        }
    }

    fn replay_differs(&self, replayed: &[Shard]) -> Option<String> {
        let live = &self.node.shards;
        let told = metadata_differs(live, replayed);
        told.or_else(|| {
            let parts = self.history.partitions.keys();
            let mut whole = parts.filter(|part| !self.node.troubles.is_damaged(**part, -1));
            whole.find_map(|part| {
                let (live, replayed) = (replica(live, *part)?, replica(replayed, *part));
                let differs = match replayed {
                    Some(replayed) => replica_differs(
                        &Derived::of(live),
                        &Derived::of(replayed),
                        self.history.partitions[part].producers_from,
                    ),
                    None => Some("gone".to_string()),
                };
                differs.map(|text| format!("{part:?} replayed: {text}"))
            })
        })
    }
}

/// The ledger's state is what the log folds to, and so is the image of every shard that has heard all of
/// it. One that has not is behind: a stop does not wait for a call that it gave up.
fn metadata_differs(live: &[Shard], replayed: &[Shard]) -> Option<String> {
    let replayed = replayed.first()?.image()?;
    let host = live.last()?;
    host.image()?;
    let Some(hard) = host.durable_metadata() else {
        // Not at rest: a record is on its way.
        return None;
    };
    let whole = |image: &&Image| image.offset() >= hard.offset();
    let images = live.iter().filter_map(Shard::image).filter(whole);
    let mut told = std::iter::once(hard).chain(images);
    told.find_map(|live| image_differs(live, replayed))
}

/// A start registers, which raises epochs; all else is the same.
fn image_differs(live: &Image, replayed: &Image) -> Option<String> {
    let mut live = live.clone();
    let started = replayed
        .brokers()
        .values()
        .cloned()
        .map(Record::RegisterBroker);
    live.apply(&Vec::from_iter(started), replayed.offset());
    let same = live.topics() == replayed.topics()
        && live.names() == replayed.names()
        && live.next_producer_id() == replayed.next_producer_id();
    (!same).then(|| format!("metadata: {live:?}, replayed {replayed:?}"))
}

fn replica_differs(live: &Derived, replayed: &Derived, producers_from: i64) -> Option<String> {
    if live.durable_end < live.log_end {
        // Not at rest: a block is on its way.
        return None;
    }
    let marks = |replica: &Derived| (replica.log_end, replica.high_watermark);
    if marks(live) != marks(replayed) {
        return Some(format!("{:?}, was {:?}", marks(replayed), marks(live)));
    }
    let starts = live.log_start..=live.pending_start.max(live.log_start);
    if !starts.contains(&replayed.log_start) {
        return Some(format!(
            "starts at {}, not in {starts:?}",
            replayed.log_start
        ));
    }
    // A log start that is durable may not have reached the live shard yet.
    let epochs = epochs_from(&live.epochs, replayed.log_start);
    if epochs != replayed.epochs {
        return Some(format!("epochs {:?}, was {epochs:?}", replayed.epochs));
    }
    let [was, is] = [live, replayed].map(|it| tables(it, producers_from));
    (was != is).then(|| format!("producers {is:?}, was {was:?}"))
}

/// What is left of epochs when the log starts here: the one that it begins in, and those after it.
fn epochs_from(epochs: &[(i32, i64)], start: i64) -> Vec<(i32, i64)> {
    let ended = epochs.iter().skip(1).filter(|(_, next)| *next <= start);
    let left = epochs.iter().skip(ended.count());
    left.map(|(epoch, first)| (*epoch, (*first).max(start)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::legacy::world::fold::Fold;
    use seedlog_core::batch::BatchHeader;
    use seedlog_core::batch::{BatchSpec, build_batch, parse_header};

    fn head(epoch: i16, sequence: i32, offset: i64) -> BatchHeader {
        let spec = BatchSpec {
            timestamp: 0,
            producer_id: 7,
            producer_epoch: epoch,
            base_sequence: sequence,
        };
        let head = parse_header(&build_batch(spec, &[(None, b"a"), (None, b"b")]));
        BatchHeader {
            base_offset: offset,
            leader_epoch: 1,
            ..head.expect("a head")
        }
    }

    #[test]
    fn a_doctored_table_is_seen() {
        let mut good = Derived::default();
        good.epochs.push((1, 0));
        let heads: Vec<BatchHeader> = (0..7).map(|n| head(0, n * 2, i64::from(n) * 2)).collect();
        let mut fold = Fold::default();
        for head in &heads {
            fold.take(head);
            good.producers.record(head, 0);
        }
        assert_eq!(fold.differs(&good), None);
        let wrong = |change: &dyn Fn(&mut Derived)| {
            let mut doctored = good.clone();
            change(&mut doctored);
            assert!(fold.differs(&doctored).is_some());
            assert!(replica_differs(&good, &doctored, 0).is_some());
        };
        wrong(&|replica| replica.producers.record(&head(0, 14, 14), 0));
        wrong(&|replica| replica.producers.record(&head(1, 0, 14), 0));
        wrong(&|replica| assert_eq!(replica.producers.expire(1), None));
        wrong(&|replica| replica.epochs.push((2, 4)));
        wrong(&|replica| replica.epochs.clear());
        // A replay that has seen the log start move holds the epochs that are left, and no others.
        let all = [(1, 0), (3, 10), (4, 20)];
        for (start, left) in [
            (0, &all[..]),
            (9, &[(1, 9), (3, 10), (4, 20)]),
            (10, &[(3, 10), (4, 20)]),
            (25, &[(4, 25)]),
        ] {
            assert_eq!(epochs_from(&all, start), left, "{start}");
            let (mut live, mut replayed) = (good.clone(), good.clone());
            (live.epochs, live.pending_start) = (all.to_vec(), start);
            (replayed.epochs, replayed.log_start) = (left.to_vec(), start);
            live.log_start = start.min(live.log_start);
            assert_eq!(replica_differs(&live, &replayed, 0), None, "{start}");
            replayed.epochs[0].0 -= 1;
            assert!(replica_differs(&live, &replayed, 0).is_some());
        }
        // What the log start has passed stands in the table alone.
        let mut rest = Fold::default();
        rest.take(&heads[6]);
        let mut started = good.clone();
        started.log_start = 12;
        assert_eq!(rest.differs(&started), None);
        assert!(rest.differs(&good).is_some());
    }
}
