//! Manifests: a log as of the beginning of its tail, for the checkpoint log. A start reads them and the journal, and
//! scans no segment.
//!
//! A manifest holds only what is committed and durable, so it is true whichever staged frames a crash takes, and no
//! truncation reaches into it.

use crate::log::format::checkpoint::Manifest;
use crate::log::{Log, OffsetRange};

impl Log {
    /// All of it, or what has changed since the last one.
    pub fn manifest(&self, whole: bool) -> Manifest {
        let end = self.tail_start();
        let from = self.segments.first().map_or(end, |it| it.base);
        let to = if whole { from } else { self.unchanged_below };
        let begun = |(_, start): &(i32, i64)| {
            *start <= end.max(self.log_start) - i64::from(planted!(self, ManifestOmitsEpochAtEnd))
        };
        let (forgotten, producers) = self
            .producers
            .changes(whole && !planted!(self, CheckpointCompactionDropsProducers));
        Manifest {
            whole,
            since: self.since,
            end,
            end_generation: if planted!(self, ManifestWrongGeneration) {
                self.generation
            } else {
                self.end_generation
            },
            generation: self.generation,
            log_start: if planted!(self, ManifestOmitsLogStart) {
                from.min(self.log_start)
            } else {
                self.log_start
            },
            committed: self.stable_end(),
            roll_at: self.roll_at,
            seen: self.seen,
            dir: self.dir.clone(),
            unchanged: OffsetRange { from, to },
            segments: self.stored_from(to).cloned().collect(),
            dropped_bases: Default::default(),
            dropped: &(&self.gone | &self.to_drop) | &self.replaced,
            cleanings: self.cleanings,
            cleaned_to: self.cleaned_to,
            epochs: self.epochs.iter().copied().filter(begun).collect(),
            faulty: self.faulty.clone(),
            forgotten,
            producers,
        }
    }

    /// Its next manifest, for the checkpoint file of this number, and the oldest block that is needed until that is
    /// durable. The first one in a file is whole.
    pub fn checkpoint(&mut self, file: u32) -> (Manifest, Option<u64>) {
        let manifest = self.manifest(self.checkpoint_file != file);
        self.listed_in(file);
        (manifest, self.unlisted_seq.take())
    }

    fn listed_in(&mut self, file: u32) {
        // The last segment may still grow.
        let last = self.stored_from(0).next_back().map(|it| {
            if planted!(self, ManifestOmitsSegmentGrowth) {
                it.end
            } else {
                it.base
            }
        });
        (self.checkpoint_file, self.unchanged_below) = (file, last.unwrap_or(0));
        self.producers.listed();
    }

    /// Take over a manifest from the checkpoint file of this number; a whole one into an empty log. Whether all fits
    /// together is for [`Log::find_inconsistency`] to say.
    pub fn adopt_manifest(&mut self, manifest: Manifest, file: u32) {
        let OffsetRange { from, to } = manifest.unchanged;
        self.segments
            .truncate(self.segments.partition_point(|it| it.base < to));
        self.segments
            .drain(..self.segments.partition_point(|it| it.base < from));
        self.segments.extend(manifest.segments);
        (self.log_start, self.log_end) = (manifest.log_start, manifest.end);
        (self.generation, self.end_generation) = (manifest.generation, manifest.end_generation);
        (self.committed, self.roll_at) = (manifest.committed, manifest.roll_at);
        (self.since, self.seen, self.dir) = (manifest.since, manifest.seen, manifest.dir);
        (self.gone, self.faulty) = (manifest.dropped, manifest.faulty);
        (self.cleanings, self.cleaned_to) = (manifest.cleanings, manifest.cleaned_to);
        self.epochs = manifest.epochs.into_iter().collect();
        self.producers
            .adopt(&manifest.forgotten, manifest.producers);
        self.listed_in(file);
    }

    /// Bytes of a whole manifest, near enough.
    pub fn manifest_bytes(&self) -> u64 {
        let segments = self
            .segments
            .iter()
            .map(|it| 72 + size_of_val(&it.index[..]));
        (160 + self.dir.len() + segments.sum::<usize>() + self.producers.stored() * 100) as u64
    }

    /// This whole manifest lists the records that this log has, all of them.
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

    /// Forget the oldest refusals, as all logs together have too many.
    pub(crate) fn forget_refusals(&mut self) {
        self.refused.forget_oldest();
    }

    /// Forget the oldest producers, as all logs together have too many.
    pub(crate) fn forget_producers(&mut self) {
        self.producers
            .forget_beyond(self.producers.stored().saturating_sub(1));
    }
}
