//! The reasons why a data directory of format 2 cannot be read. Each names the file that is missing or damaged.

use std::io;

use seedlog_core::batch::BatchError;
use seedlog_core::ids::PartitionId;
use seedlog_disk::data_dir::SHARDS_MAX;

/// A file of a format 2 data directory is missing, damaged or unreadable. Paths are relative to that directory.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{path}: {source}")]
    Io { path: String, source: io::Error },
    #[error("{path}: cannot be read: {source}")]
    Read { path: String, source: io::Error },
    #[error("{dir}: cannot be listed: {reason}")]
    List { dir: String, reason: String },
    #[error("journal/shard-{shard}.ring: {source}")]
    Journal { shard: u16, source: JournalError },
    #[error("journal: the directory has journals of more than {SHARDS_MAX} shards")]
    TooManyShards,
    #[error("{dir}: the directory has segments, but no journal lists its partition")]
    UnlistedPartition { dir: String },
    #[error("{path}: the file has only {size} of its {needed} bytes")]
    Truncated {
        path: String,
        size: u64,
        needed: u64,
    },
    #[error("{path}: the index entry for offset {offset} is damaged")]
    IndexDamaged { path: String, offset: i64 },
}

/// What is wrong with one journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("cannot be read: {0}")]
    Read(#[from] io::Error),
    #[error("the journal is missing; is its disk mounted?")]
    Missing,
    #[error("the journal is missing or blank")]
    Blank,
    #[error("both header pages are damaged")]
    HeaderDamaged,
    #[error("the file is not a journal")]
    NotAJournal,
    #[error("the journal has version {0}, but format 2 has only versions 4 and 8")]
    UnknownVersion(u32),
    #[error("the journal belongs to another data directory")]
    OtherDirectory,
    #[error("the journal belongs to shard {0}")]
    OtherShard(u16),
    #[error("the file has only {bytes} bytes: its end is missing")]
    Truncated { bytes: usize },
    #[error("the file stops inside block {seq}: its end is missing")]
    BlockTruncated { seq: u64 },
    #[error("block {seq} is damaged or missing, though it was durable")]
    BlockDamaged { seq: u64 },
    #[error("block {seq}: {source}")]
    Block { seq: u64, source: ReplayError },
    #[error("{id:?}: {source}")]
    Partition {
        id: PartitionId,
        source: ReplayError,
    },
    #[error("another journal has a different {dir}")]
    ConflictingCopies { dir: String },
    #[error("the first records of the metadata are missing")]
    MetadataIncomplete,
}

/// The frames of intact blocks do not form a valid log or valid metadata.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error("a frame is malformed")]
    MalformedFrame,
    #[error("a batch is invalid: {0:?}")]
    InvalidBatch(BatchError),
    #[error("a batch fails its identity checksum")]
    IdentityChecksum,
    #[error("offset {base} follows {end}")]
    OffsetOrder { base: i64, end: i64 },
    #[error("no manifest covers the offsets before the records in the journal")]
    NoManifest,
    #[error("offsets between {start} and {end} are missing")]
    MissingOffsets { start: i64, end: i64 },
    #[error("metadata offset {offset} follows {next}")]
    MetadataOrder { offset: i64, next: i64 },
    #[error("a metadata record is malformed")]
    MalformedRecord,
}
