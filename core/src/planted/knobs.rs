//! Selects the bugs that are planted in one shard.

use super::list::Bug;

/// Selects planted bugs. [`Knobs::with`] selects any one of them; the flags select the oldest ones as well.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Knobs {
    /// Plants [`Bug::AckBeforeSync`].
    pub ack_before_sync: bool,
    /// Plants [`Bug::DurableEndGoesBack`].
    pub durable_mark_goes_back: bool,
    /// Plants [`Bug::TrustRetriedSync`].
    pub trust_retried_sync: bool,
    /// Plants [`Bug::IgnoreJournalWriteError`].
    pub ignore_write_errors: bool,
    /// Plants [`Bug::IgnoreSegmentWriteError`].
    pub ignore_file_errors: bool,
    /// Plants [`Bug::ManifestBeforeSegmentSync`].
    pub manifest_before_sync: bool,
    /// Plants [`Bug::NoDirectorySync`].
    pub no_folder_sync: bool,
    /// Plants [`Bug::TrustStaleClosingBlock`].
    pub stale_closing_block: bool,
    /// Plants [`Bug::DamageTakenForTornTail`].
    pub bad_block_is_torn_tail: bool,
    /// Plants [`Bug::UnreadableJournalIsNew`].
    pub unreadable_is_absent: bool,
    /// Plants [`Bug::LostJournalIsNew`].
    pub lost_is_new: bool,
    /// Plants [`Bug::IgnoreIdentityChecksum`].
    pub ignore_seal: bool,
    /// Plants [`Bug::NextOffsetFromSegments`].
    pub next_offset_from_segments: bool,
    /// Plants [`Bug::StartForgetsProducers`].
    pub forget_producers: bool,
    /// Plants [`Bug::ProducerStateBeforeAppend`].
    pub producers_before_append: bool,
    /// Plants [`Bug::TrustProducerTimestamps`].
    pub trust_producer_timestamps: bool,
    /// Plants [`Bug::IgnoreFormatVersion`].
    pub ignore_format_version: bool,
    /// The [`Bug::number`] of a planted bug; 0 for none.
    pub number: u16,
}

impl Knobs {
    /// Plants this bug and no other.
    pub fn with(bug: Bug) -> Knobs {
        Knobs {
            number: bug.number(),
            ..Knobs::default()
        }
    }

    /// Whether `bug` is planted. Always false without the cargo feature `planted`.
    #[inline(always)]
    pub fn plants(&self, bug: Bug) -> bool {
        cfg!(feature = "planted") && (self.number == bug as u16 || self.flag(bug)) && site_reached()
    }

    /// Lets `planted!` take the knobs themselves.
    pub(crate) fn knobs(&self) -> &Knobs {
        self
    }

    #[inline(always)]
    fn flag(&self, bug: Bug) -> bool {
        match bug {
            Bug::AckBeforeSync => self.ack_before_sync,
            Bug::DurableEndGoesBack => self.durable_mark_goes_back,
            Bug::TrustRetriedSync => self.trust_retried_sync,
            Bug::IgnoreJournalWriteError => self.ignore_write_errors,
            Bug::IgnoreSegmentWriteError => self.ignore_file_errors,
            Bug::ManifestBeforeSegmentSync => self.manifest_before_sync,
            Bug::NoDirectorySync => self.no_folder_sync,
            Bug::TrustStaleClosingBlock => self.stale_closing_block,
            Bug::DamageTakenForTornTail => self.bad_block_is_torn_tail,
            Bug::UnreadableJournalIsNew => self.unreadable_is_absent,
            Bug::LostJournalIsNew => self.lost_is_new,
            Bug::IgnoreIdentityChecksum => self.ignore_seal,
            Bug::NextOffsetFromSegments => self.next_offset_from_segments,
            Bug::StartForgetsProducers => self.forget_producers,
            Bug::ProducerStateBeforeAppend => self.producers_before_append,
            Bug::TrustProducerTimestamps => self.trust_producer_timestamps,
            Bug::IgnoreFormatVersion => self.ignore_format_version,
            _ => false,
        }
    }
}

/// Every compiled site calls this function, so CI proves by its symbol that a binary has no site.
#[cold]
#[inline(never)]
fn site_reached() -> bool {
    std::hint::black_box(true)
}
