//! The kinds of faults of the disk and of a single broker. Each has one name in plans, counters and scenarios.

/// Defines an enum whose variants have names in plans and reports.
macro_rules! kinds {
    ($(#[$doc:meta])* $kind:ident { $($(#[$what:meta])* $name:ident = $text:literal;)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $kind { $($(#[$what])* $name),* }

        impl $kind {
            /// Every kind.
            pub const ALL: &'static [$kind] = &[$($kind::$name),*];
            /// Returns the kind's name in plans and reports.
            pub fn name(self) -> &'static str { match self { $($kind::$name => $text),* } }
            /// Returns the kind with this name.
            pub fn from_name(name: &str) -> Option<$kind> {
                $kind::ALL.iter().copied().find(|kind| kind.name() == name)
            }
        }
    };
}

kinds! {
    /// The kind of a fault.
    FaultKind {
    /// The process dies, and the page cache survives.
    Crash = "crash";
    /// Power is lost: unsynced bytes survive in part, torn at sectors, in any order.
    PowerLoss = "power-loss";
    /// The process freezes for a while.
    Pause = "pause";
    /// A client's connection breaks.
    Disconnect = "disconnect";
    /// A write fails with EIO.
    WriteError = "write-error";
    /// A sync fails once; afterwards the pages count as clean.
    SyncError = "sync-error";
    /// A write stores only some of its bytes.
    ShortWrite = "short-write";
    /// The disk is full for a while.
    DiskFull = "disk-full";
    /// The disk completes operations late.
    Stall = "stall";
    /// A bit of a segment flips.
    BitRot = "bit-rot";
    /// A read of a segment fails.
    ReadError = "read-error";
    /// A read of a segment returns too few bytes.
    ShortRead = "short-read";
    /// A read of a segment returns another segment's bytes.
    MisdirectedRead = "misdirected-read";
    /// A sector of a segment cannot be read until it is written again.
    LatentSector = "latent-sector-error";
    /// A write to a segment lands in another segment.
    MisdirectedWrite = "misdirected-write";
    /// The listing of a directory fails once.
    ListError = "list-error";
    /// The rename of a file fails once.
    RenameError = "rename-error";
    /// The sync of a directory fails once.
    SyncDirError = "sync-dir-error";
    /// The removal of a file fails once.
    UnlinkError = "unlink-error";
    /// The removal of a directory fails up to four times in a row.
    RemoveDirError = "remove-dir-error";
    /// The growth of a file fails once.
    GrowthError = "growth-error";
    /// Every operation takes many times as long for a while.
    SlowDisk = "slow-disk";
    /// A bit of a segment's index file (`.seal`) flips.
    SealRot = "seal-rot";
    /// A segment's index file (`.seal`) is lost.
    SealLost = "seal-lost";
    /// At the next start, one read of a journal, a checkpoint log or the local store fails.
    BootReadError = "boot-read-error";
    /// The files of one partition cannot be written for a while.
    BrokenFolder = "broken-folder";
    /// The broker is stopped. At its restart, a partition's directory has a segment that no journal lists, as if
    /// the journal were older than the segment.
    ForeignSegment = "foreign-segment";
    /// The broker is stopped, and started with another number of shards from now on.
    Reshard = "reshard";
    /// The operator stops the broker, and starts it again.
    CleanStop = "clean-stop";
    /// The broker's wall clock jumps by minutes to days, and is corrected seconds later.
    ClockJump = "clock-jump";
    /// The disk completes nothing for longer than the timeout of requests.
    LongStall = "long-stall";
    /// A write, sync or read of a segment that compaction creates fails once.
    CompactedError = "compacted-error";
    /// For a while, later operations overtake some reads of the compacted topic. Even a removal may do so.
    LateReads = "late-reads";
    }
}

kinds! {
    /// Damage that a single replica cannot repair, applied after the last reader has finished. The broker must either
    /// refuse with an error, or still have every record.
    Ending {
    /// A bit of a journal flips.
    JournalRot = "journal-rot";
    /// A bit of a journal flips while the broker runs. The broker is stopped a while later.
    JournalRotInUse = "journal-rot-in-use";
    /// A journal is lost.
    JournalLost = "journal-lost";
    /// The directory of all journals is empty, as if its disk were not mounted.
    JournalsLost = "journals-lost";
    /// A journal is truncated.
    JournalCut = "journal-cut";
    /// A journal was written by a newer build.
    NewerFormat = "newer-format";
    }
}

pub(crate) use kinds;
