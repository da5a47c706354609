//! The released names of `seedlog_core::log`.

pub use crate::log::format::{batch_index as rows, checkpoint, frame, pieces, ring as journal};

#[doc(hidden)]
pub mod recovery {
    pub use crate::log::format::ring_scan::{Payload, Recovered, Recovery};

    use crate::log::format::{pieces::Pieces, ring::Owner, ring_scan::scan_journal};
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
            recovered.ring.end_future(0);
        }
        scanned.into()
    }
}
