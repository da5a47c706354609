//! How far a look through a partition's folder is: see `strays.rs`.

use std::collections::BTreeSet;

use super::segment::SegmentName;

/// How far a look through a folder is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Look {
    /// The tail is to be written behind once it is over.
    pub(super) to_write: bool,
    pub(super) step: Step,
    /// The names in the folder.
    pub(super) names: BTreeSet<String>,
    /// Segments whose files were being unlinked when it began: the listing may have them still.
    pub(super) leaving: BTreeSet<SegmentName>,
    /// Segments that nobody lists, the next one last.
    pub(super) left: Vec<Stray>,
    /// Names that were set aside now.
    pub(super) set_aside: Vec<String>,
    /// Files that stand aside, and their bytes.
    pub(super) aside: (u64, u64),
    /// Segments that are of no use.
    pub(super) useless: BTreeSet<SegmentName>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Step {
    #[default]
    Listing,
    Comparing,
    Renaming,
    Syncing,
}

/// The files of a segment that nobody lists.
#[derive(Clone, Debug, PartialEq)]
pub struct Stray {
    pub(super) name: SegmentName,
    /// Names and sizes.
    pub(super) files: Vec<(String, u64)>,
    /// The file under comparison, how far that is, and where in the tail.
    pub(super) file: usize,
    pub(super) at: u64,
    pub(super) place: Place,
    /// The tail's batch that it begins with.
    pub(super) first: usize,
    pub(super) verdict: Verdict,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Verdict {
    /// Its files are being compared.
    #[default]
    Open,
    /// It is of no use.
    Useless,
    /// It may hold what stands nowhere else: its files get other names, the next one by `file`.
    Unknown,
}

/// A place in the tail.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Place {
    /// The batch.
    pub index: usize,
    /// Where it would stand in the segment.
    pub position: u64,
    /// Bytes of it that were taken already.
    pub taken: usize,
}
