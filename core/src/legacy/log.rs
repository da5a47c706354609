//! The released names of `seedlog_core::log`.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::batch::BatchHeader;
use crate::disk::{DiskRequest, DiskResult, Path};
use crate::format::{batch_index::BatchEntry, checkpoint::Manifest, ring::Ring};
use crate::log::planted::batches_ignoring_identity;
use crate::log::{
    AppendError, ColdRead, CompactionDue, Log, OffsetRange, OrphanScanStep, Page, Prefix,
    Producers, Refused, SegmentName, SequenceCheck, TimeLookup, ValidatedBatch,
};
use crate::time::Instant;

pub use crate::batch::{is_compressed, is_transactional, is_zstd};
pub use crate::format::{checkpoint, pieces, ring as journal};
pub use crate::log::{
    CompactionDue as Cleaning, OrphanScanStep as Looked, PageStart as IndexEntry,
    SegmentVerifier as Walk, SequenceCheck as Verdict, TimeLookup as Place,
    ValidatedBatch as Admitted, Verified as Found, precheck_batch as unfit_at_sight,
    validate_checked as admit_checked,
};

#[doc(hidden)]
pub mod frame {
    pub use crate::format::frame::{
        Frame, JournalRecord as Fact, METADATA_DIR, OFFSET_MAX, TOPICS, batch_pieces, checksum,
        identity_checksum as seal, is_log_dir as is_folder, may_be_extent,
    };
}

#[doc(hidden)]
pub mod rows {
    pub use crate::format::batch_index::{BatchEntry as Row, ENTRY_LEN as ROW_LEN, Owner};

    use crate::format::{batch_index::decode_entries, planted::decode_unchecked};

    pub fn decode_rows(owner: Owner, bytes: &[u8], trust: bool) -> Vec<Option<Row>> {
        if trust {
            decode_unchecked(bytes)
        } else {
            decode_entries(owner, bytes)
        }
    }
}

#[doc(hidden)]
pub mod recovery {
    pub use crate::format::ring_scan::{Payload, Recovered, Recovery};

    use crate::format::{pieces::Pieces, ring::Owner, ring_scan::scan_journal};
    use crate::planted::{Bug, Knobs};

    #[derive(Clone, Copy, Debug, Default)]
    pub struct RecoveryKnobs {
        pub bad_block_is_torn_tail: bool,
        pub stale_closing_block: bool,
        pub ignore_format_version: bool,
        pub short_file_is_whole: bool,
        pub blocks_without_time: bool,
    }

    pub fn recover(file: &Pieces, owner: Owner, old: RecoveryKnobs) -> Recovery {
        let short_file = old
            .short_file_is_whole
            .then_some(Bug::AcceptShortJournalFile);
        let knobs = Knobs {
            bad_block_is_torn_tail: old.bad_block_is_torn_tail,
            stale_closing_block: old.stale_closing_block,
            ignore_format_version: old.ignore_format_version,
            ..short_file.map(Knobs::with).unwrap_or_default()
        };
        let mut scanned = scan_journal(file, owner, &knobs);
        // `Knobs` has one number, so the second numbered bug is applied to the result.
        if let (Ok(recovered), true) = (&mut scanned, old.blocks_without_time) {
            recovered.ring.clamp_future_times(0);
        }
        scanned.into()
    }
}

#[doc(hidden)]
impl ValidatedBatch {
    pub fn head(&self) -> &BatchHeader {
        self.header()
    }
}

#[doc(hidden)]
impl Log {
    pub fn admit(&self, records: &[u8], now_ms: i64) -> Result<ValidatedBatch, AppendError> {
        self.validate(records, now_ms)
    }

    pub fn has(&self, admitted: &ValidatedBatch) -> bool {
        self.is_duplicate(admitted)
    }

    pub fn inspect(&self, records: &[u8]) -> Result<BatchHeader, AppendError> {
        self.validate_header(records)
    }

    pub fn cleaning(&self, now_ms: i64) -> CompactionDue {
        self.compaction_due(now_ms)
    }

    pub fn note_committed(&mut self, end: i64) {
        self.advance_committed(end)
    }

    pub fn is_listed_by(&self, manifest: &Manifest) -> bool {
        self.matches_manifest(manifest)
    }

    pub fn passed(&self) -> usize {
        self.batches_below_start()
    }

    pub fn rows_path(&self, name: SegmentName) -> Path {
        self.index_path(name)
    }

    pub fn fault(&self) -> Option<String> {
        self.find_inconsistency()
    }

    pub fn end_a_page(&self, rows: &[BatchEntry]) -> bool {
        self.ends_index_page(rows)
    }

    pub fn rows_loaded(
        &mut self,
        page: &Page,
        wanted: OffsetRange,
        bytes: &[u8],
        now: Instant,
    ) -> bool {
        self.cache_index_page(page, wanted, bytes, now)
    }

    pub fn listed_batches(&self) -> usize {
        self.cached_batch_count()
    }

    pub fn inside_whole(batch: &Bytes) -> TimeLookup {
        Self::lookup_in_batch(batch)
    }

    pub fn lists(&self, file: &Path) -> bool {
        self.is_live_file(file)
    }

    pub fn end_future(&mut self, now_ms: i64) -> bool {
        self.clamp_future_times(now_ms)
    }

    pub fn loaded_rows(&self) -> impl Iterator<Item = &[BatchEntry]> {
        self.cached_index_pages()
    }

    pub fn rows_read_at(&self) -> Instant {
        self.index_read_at()
    }

    pub fn listed(&self) -> bool {
        self.orphans_scanned()
    }

    pub fn gone(&self) -> &BTreeSet<SegmentName> {
        self.to_unlink()
    }

    pub fn seen(&self) -> i64 {
        self.topic_seen_at()
    }

    pub fn since(&self) -> u64 {
        self.first_seq()
    }

    pub fn unlisted_seq(&self) -> Option<u64> {
        self.uncheckpointed_seq()
    }

    pub fn begin_look(&mut self, to_write: bool) -> DiskRequest {
        self.begin_orphan_scan(to_write)
    }

    pub fn look_on(&mut self, result: DiskResult) -> OrphanScanStep {
        self.orphan_scan_step(result)
    }

    pub fn verified_batches(
        &self,
        rows: &[BatchEntry],
        bytes: &Bytes,
        check_seal: bool,
    ) -> Vec<Bytes> {
        if check_seal {
            self.verify_batches(rows, bytes)
        } else {
            batches_ignoring_identity(rows, bytes)
        }
    }
}

#[doc(hidden)]
impl Ring {
    pub fn runs(&self) -> (u64, u64) {
        self.free_runs()
    }

    pub fn leaves(&self, pages: u64, reserve: u64) -> bool {
        self.leaves_free(pages, reserve)
    }

    pub fn at_most(&self, reserve: u64) -> u64 {
        self.largest_block(reserve)
    }

    pub fn room_for(&self, pages: u64) -> Option<u64> {
        self.find_space(pages)
    }

    pub fn end_future(&mut self, now_ms: i64) {
        self.clamp_future_times(now_ms)
    }
}

#[doc(hidden)]
impl Producers {
    pub fn judge(&self, head: &BatchHeader) -> SequenceCheck {
        self.check_sequence(head)
    }
}

#[doc(hidden)]
impl ColdRead {
    pub fn first_alone(&self) -> Option<ColdRead> {
        self.first_batch_only()
    }

    pub fn row_bytes(&self) -> u64 {
        self.index_bytes()
    }
}

#[doc(hidden)]
impl Prefix<'_> {
    pub fn follows_rows(&self, rows: &[BatchEntry]) -> bool {
        self.continues_after_entries(rows)
    }

    pub fn follows(&self, offset: i64, batches: &[Bytes]) -> bool {
        self.continues_after_batches(offset, batches)
    }

    pub fn locate_youngest(&self, from: &mut i64) -> (TimeLookup, i64) {
        self.locate_max_timestamp(from)
    }
}

#[doc(hidden)]
impl Refused {
    pub fn note(&mut self, head: &BatchHeader) {
        self.record(head)
    }

    pub fn grow_old(&mut self) {
        self.tick()
    }
}
