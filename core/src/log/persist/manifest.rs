//! Builds and adopts manifests. A manifest describes a log up to the start of its tail, so that recovery scans no
//! segment.
//!
//! It holds only committed, durable state. It is therefore true whichever staged frames a crash loses, and no
//! truncation reaches into it.

use crate::format::checkpoint::Manifest;
use crate::log::transactions::Transactions;
use crate::log::{Log, OffsetRange};

impl Log {
    /// A `whole` manifest, or one with the changes since the last.
    pub fn manifest(&self, whole: bool) -> Manifest {
        let end = self.tail_start();
        let from = self.segments.first().map_or(end, |it| it.base);
        let to = if whole {
            from
        } else {
            self.persisted.unchanged_below
        };
        let epochs_to = end.max(self.log_start);
        let epochs_to = planted!(self, ManifestOmitsEpochAtEnd => epochs_to - 1, else epochs_to);
        let begun = |(_, start): &(i32, i64)| *start <= epochs_to;
        let (forgotten, producers) = self
            .producers
            .table()
            .changes(whole && !planted!(self, CheckpointCompactionDropsProducers));
        let mut manifest = Manifest {
            whole,
            since: self.persisted.first_seq,
            end,
            end_generation: self.end_generation,
            generation: self.generation,
            log_start: self.log_start,
            committed: self.stable_end(),
            roll_at: self.writer.roll_at(),
            seen: self.topic_seen_at,
            dir: self.dir.clone(),
            unchanged: OffsetRange { from, to },
            segments: self.synced_segments_from(to).cloned().collect(),
            dropped_bases: Default::default(),
            dropped: self.dropped.all(),
            cleanings: self.cleaner.last_number(),
            cleaned_to: self.cleaned_to(),
            epochs: self.epochs.iter().copied().filter(begun).collect(),
            faulty: self.faulty().to_vec(),
            forgotten,
            producers,
            has_transactions: self.has_transactions(),
            transactions: self.transactions.open_at(end),
        };
        planted!(self, ManifestWrongGeneration => manifest.end_generation = self.generation);
        planted!(self, ManifestOmitsLogStart => manifest.log_start = from.min(self.log_start));
        manifest
    }

    /// The log's next manifest for the checkpoint file of this number, and the oldest block that is needed until it is
    /// synced. The first manifest in each file is whole.
    pub fn checkpoint(&mut self, file: u32) -> (Manifest, Option<u64>) {
        let manifest = self.manifest(self.persisted.checkpoint_file != file);
        self.checkpointed_in(file);
        (manifest, self.persisted.uncheckpointed_seq.take())
    }

    fn checkpointed_in(&mut self, file: u32) {
        // The last segment may still grow.
        let last = self.synced_segments_from(0).next_back();
        let unchanged_below = last.map_or(0, |it| it.base);
        let unchanged_below = planted!(self, ManifestOmitsSegmentGrowth => last.map_or(0, |it| it.end), else unchanged_below);
        (
            self.persisted.checkpoint_file,
            self.persisted.unchanged_below,
        ) = (file, unchanged_below);
        self.producers.table_mut().checkpointed();
    }

    /// Applies a manifest from the checkpoint file of this number. A whole one needs an empty log.
    /// [`Log::find_inconsistency`] checks the result.
    pub fn adopt_manifest(&mut self, manifest: Manifest, file: u32) {
        let OffsetRange { from, to } = manifest.unchanged;
        self.segments
            .truncate(self.segments.partition_point(|it| it.base < to));
        self.segments
            .drain(..self.segments.partition_point(|it| it.base < from));
        self.segments.extend(manifest.segments);
        (self.log_start, self.log_end) = (manifest.log_start, manifest.end);
        (self.generation, self.end_generation) = (manifest.generation, manifest.end_generation);
        self.committed = manifest.committed;
        self.writer.set_roll_at(manifest.roll_at);
        (self.persisted.first_seq, self.topic_seen_at, self.dir) =
            (manifest.since, manifest.seen, manifest.dir);
        self.dropped.adopt(manifest.dropped);
        self.damage.adopt(manifest.faulty);
        self.cleaner.adopt(manifest.cleanings, manifest.cleaned_to);
        self.epochs = manifest.epochs.into_iter().collect();
        self.producers
            .table_mut()
            .adopt(&manifest.forgotten, manifest.producers);
        if manifest.has_transactions {
            self.transactions = Transactions::with_open(manifest.transactions);
        }
        self.checkpointed_in(file);
    }

    /// The approximate size of a whole manifest.
    pub fn manifest_bytes(&self) -> u64 {
        let segments = self
            .segments
            .iter()
            .map(|it| 72 + size_of_val(&it.index[..]) + size_of_val(&it.abort_pages[..]));
        let producers = self.producers().stored() * 100 + self.transactions.count() * 26;
        (160 + self.dir.len() + segments.sum::<usize>() + producers) as u64
    }

    /// Whether this whole manifest lists exactly the records of this log.
    pub fn matches_manifest(&self, manifest: &Manifest) -> bool {
        let own = (self.log_start, self.log_end, &self.segments, &self.dir);
        self.tail.is_empty()
            && own
                == (
                    manifest.log_start,
                    manifest.end,
                    &manifest.segments,
                    &manifest.dir,
                )
    }
}
