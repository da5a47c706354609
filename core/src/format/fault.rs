//! The reasons for which recovery refuses a journal file.

use thiserror::Error;

use crate::ids::Uuid;

/// Why a journal file cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum JournalFault {
    /// The checksum of the file header fails.
    #[error("both header pages are damaged")]
    HeaderDamaged,
    /// The file header has another magic number.
    #[error("it is not a journal")]
    NotAJournal,
    /// An older or a newer build wrote the file.
    #[error("format version {found} is unknown (this build reads {supported})")]
    UnknownVersion {
        /// The version in the file header.
        found: u32,
        /// The version that this build reads.
        supported: u32,
    },
    /// The journal belongs to the cluster with this id.
    #[error("it belongs to cluster {0:?}")]
    OtherCluster(Uuid),
    /// The journal belongs to the data directory with this id.
    #[error("it belongs to data directory {0:?}")]
    OtherDirectory(Uuid),
    /// The journal belongs to this shard.
    #[error("it belongs to shard {0}")]
    OtherShard(u16),
    /// The file is shorter than its header says.
    #[error("it has {bytes} bytes, and had {pages} pages of {page_bytes}: its end is missing")]
    Shortened {
        /// The size of the file.
        bytes: u64,
        /// The page count in its header.
        pages: u64,
        /// The size of a page.
        page_bytes: u64,
    },
    /// A block is damaged or missing although a later block attests that it was durable.
    #[error("block {seq} is damaged or missing, though it was durable (attested up to {attested})")]
    BlockDamaged {
        /// The sequence number of the block.
        seq: u64,
        /// The highest attested sequence number.
        attested: u64,
    },
    /// A block header names this sequence number, which no journal can reach.
    #[error("a block refers to block {0}, which no journal can have")]
    ImpossibleSequence(u64),
    /// Live blocks overlap.
    #[error("its blocks overlap")]
    OverlappingBlocks,
}
