//! Counts what has become of the acknowledged records of a run.

/// What has become of the records that were acknowledged to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// All of them.
    pub acknowledged: u64,
    /// The last reader got them.
    pub read_back: u64,
    /// Retention, compaction or a client has removed them.
    pub deleted: u64,
    /// They are gone, or cannot be read.
    pub lost: u64,
    /// Of the lost ones, those that a lone broker cannot keep: their segment was damaged, or their topic opted out of syncing.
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
            write!(
                out,
                " ({excused} excused by damaged segments or flush.messages)"
            )?;
        }
        match acknowledged.saturating_sub(read_back + deleted + lost) {
            0 => Ok(()),
            open => write!(out, ", {open} not read before the run ended"),
        }
    }
}
