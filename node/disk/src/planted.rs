//! Planted bugs: deliberate faults in the disk code, which the simulator does not run. They prove that the unit tests
//! can find real ones.
//!
//! A site is one line beside the right code: `if planted!(SlicesOverlap) { … }`. Outside unit tests it is the constant
//! `false`. `.ci/planted/run` names one bug at a time in `SEEDLOG_BUG`, and the test listed here must then fail.

/// Whether the bug `$bug` is planted.
#[cfg(test)]
macro_rules! planted {
    ($bug:ident) => {
        $crate::planted::Bug::$bug.is_planted()
    };
}

#[cfg(not(test))]
macro_rules! planted {
    ($bug:ident) => {
        false
    };
}

pub(crate) use planted;

/// Defines `Bug` from one line per bug: its name, the test that finds it, and what goes wrong.
macro_rules! bugs {
    ($($name:ident, $test:ident, $text:literal;)*) => {
        /// A fault that can be planted in the disk code.
        #[cfg(test)]
        #[derive(Clone, Copy, Debug)]
        pub enum Bug {
            $(#[doc = $text] $name,)*
        }
    };
}

// `.ci/planted/run` reads this list.
bugs! {
    WriteThroughSharesThread, write_through_waits_for_no_other_thread_and_keeps_no_file_open,
        "Write-through queues behind the jobs of a background thread.";
    WriteThroughKeepsFileOpen, write_through_waits_for_no_other_thread_and_keeps_no_file_open,
        "A write-through thread keeps a file open that another thread may unlink.";
    IgnoreDirectWriteError, a_direct_write_reports_its_error,
        "A failed direct write counts as done.";
    SlicesOverlap, appends_of_any_size_leave_exactly_their_bytes,
        "All slices of a paced append go to the same position.";
    SlicesStayDirty, a_paced_append_leaves_no_page_to_its_sync,
        "A paced append leaves its pages to the sync.";
    WriteStaleBuffer, blocks_leave_exactly_their_bytes,
        "A direct write includes the stale rest of its buffer.";
    ReadFromBlockStart, a_read_from_the_device_begins_anywhere_and_drops_its_pages,
        "A direct read returns bytes from the start of its first block.";
    ReplayKeepsPages, a_replay_keeps_only_its_newest_pages,
        "A replay of old data fills the page cache.";
    TruncateLinkedFile, a_file_with_another_name_keeps_its_bytes,
        "The deletion of a segment empties its hard link in a backup.";
    ZeroOldRing, zeroes_overwrite_no_block_of_this_or_an_earlier_incarnation,
        "After a restart, zeroes overwrite the blocks of an existing journal.";
    ZeroUnsyncedBlock, zeroes_overwrite_no_block_of_this_or_an_earlier_incarnation,
        "Zeroes overwrite a journal block that was written without a sync.";
}

#[cfg(test)]
impl Bug {
    /// Whether `SEEDLOG_BUG` names this bug.
    pub fn is_planted(self) -> bool {
        std::env::var("SEEDLOG_BUG").is_ok_and(|name| name == format!("{self:?}"))
    }
}
