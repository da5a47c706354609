//! Planted bugs.

/// Planted bugs (`failures.md` section 4). Each is one branch at the place it names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Knobs {
    /// M1: acknowledge once appended, before the sync.
    pub ack_before_sync: bool,
    /// M10: journal completions may move the durable mark back.
    pub durable_mark_goes_back: bool,
    /// M39: a failed sync is retried and its success believed.
    pub trust_retried_sync: bool,
    /// M40: go on after a write error or a short write of a journal's block.
    pub ignore_write_errors: bool,
    /// M40b: go on after a write error or a short write of a partition's files.
    pub ignore_file_errors: bool,
    /// M41: a manifest is staged before its segment files are synced.
    pub manifest_before_sync: bool,
    /// M42: a new segment's folder is not synced.
    pub no_folder_sync: bool,
    /// M43: a closing block is taken for a clean shutdown's mark although blocks follow it.
    pub stale_closing_block: bool,
    /// M44: a bad block below the durable point is taken for a torn tail.
    pub bad_block_is_torn_tail: bool,
    /// M46: a journal that cannot be read is taken for a new one.
    pub unreadable_is_absent: bool,
    /// M46b: a start takes a shard's lost journal for a new one.
    pub lost_is_new: bool,
    /// M47: seals of stored batches are not checked: one of another place passes.
    pub ignore_seal: bool,
    /// M48: the next offset after retention comes from the segment list.
    pub next_offset_from_segments: bool,
    /// M61: the producer table comes up empty.
    pub forget_producers: bool,
    /// M63: the producer table changes before the append has succeeded.
    pub producers_before_append: bool,
    /// M78: retention trusts a producer's timestamps without bound.
    pub trust_producer_timestamps: bool,
    /// M79: an unknown format version is read as the current one.
    pub ignore_format_version: bool,
    /// The number of one of the bugs from M81 on, which stand in `sim/src/planted`; 0 for none.
    pub number: u16,
}

impl Knobs {
    /// The bug of this number is planted.
    pub fn has(&self, number: u16) -> bool {
        self.number == number
    }
}
