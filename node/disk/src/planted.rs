//! Planted bugs: deliberate faults in the disk code, which the simulator does not run. They prove that the unit tests
//! can find real ones.
//!
//! A site is one line beside the right code: `if planted!(LoseLastBlock) { … }`. Outside unit tests it is the constant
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

// `.ci/planted/run` reads this list. No bug reuses a buffer that is still referenced, as that would take unsafe code.
bugs! {
    WriteThroughSharesThread, write_through_waits_for_no_other_thread_and_keeps_no_file_open,
        "Write-through queues behind the jobs of a background thread.";
    WriteThroughKeepsFileOpen, write_through_waits_for_no_other_thread_and_keeps_no_file_open,
        "A write-through thread keeps a file open that another thread may unlink.";
    IgnoreDirectWriteError, an_append_fails_whose_direct_write_does,
        "A failed direct write counts as done.";
    LoseFirstBlock, appends_of_any_size_leave_exactly_their_bytes,
        "An append skips its partial first block.";
    LoseLastBlock, appends_of_any_size_leave_exactly_their_bytes,
        "An append skips its partial last block.";
    SlicesOverlap, appends_of_any_size_leave_exactly_their_bytes,
        "All slices of a paced append go to the same position.";
    WriteStaleBuffer, appends_of_any_size_leave_exactly_their_bytes,
        "A direct write includes the stale rest of its buffer.";
    KeepPartialBlock, a_last_block_that_was_partial_is_read_again,
        "Read-ahead keeps a partial last block although the file has grown.";
    ReturnStaleBuffer, a_file_that_has_become_shorter_gives_nothing_of_the_buffers_last_user,
        "A short direct read returns bytes of the buffer's last user.";
    ReadFromBlockStart, a_read_gives_exactly_its_bytes_with_a_last_block_that_is_not_on_the_device_yet,
        "A direct read returns bytes from the start of its first block.";
    FallbackStaysDirect, responses_keep_their_bytes_while_buffers_are_reused_or_exhausted,
        "The fallback to the page cache leaves O_DIRECT set.";
    WindowOfAnotherFile, a_window_gives_nothing_from_before_a_change_or_of_another_file,
        "A read takes another file's read-ahead window.";
    WindowOutlivesWrite, a_window_gives_nothing_from_before_a_change_or_of_another_file,
        "A read-ahead window survives a write to its range.";
    WindowOutlivesRename, a_window_gives_nothing_from_before_a_change_or_of_another_file,
        "A read-ahead window survives the replacement of its file.";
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
