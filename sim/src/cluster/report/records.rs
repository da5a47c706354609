//! Counts the acknowledged records of a run by outcome.

/// The counts of the records that were acknowledged to clients, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// The number of all acknowledged records.
    pub acknowledged: u64,
    /// The records that the final read returned.
    pub read_back: u64,
    /// The records that retention, compaction or a client has removed.
    pub deleted: u64,
    /// The records that are missing or unreadable.
    pub lost: u64,
    /// The lost records that a single broker cannot keep, because of a damaged segment.
    pub excused: u64,
}

impl std::ops::AddAssign for Records {
    fn add_assign(&mut self, other: Records) {
        self.acknowledged += other.acknowledged;
        self.read_back += other.read_back;
        self.deleted += other.deleted;
        self.lost += other.lost;
        self.excused += other.excused;
    }
}

impl std::fmt::Display for Records {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Records {
            acknowledged,
            read_back,
            deleted,
            lost,
            excused,
        } = *self;
        write!(
            out,
            "records: {acknowledged} acknowledged, {read_back} read back, {deleted} deleted, {lost} lost"
        )?;
        if excused > 0 {
            write!(out, " ({excused} excused by damaged segments)")?;
        }
        match acknowledged.saturating_sub(read_back + deleted + lost) {
            0 => Ok(()),
            open => write!(out, ", {open} not read before the run ended"),
        }
    }
}
