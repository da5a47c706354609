//! The reasons why `seedlog produce` refuses a line of its input.

use seedlog_base::config::encoding::DecodeError;
use seedlog_core::error_code::ErrorCode;

use crate::advice;
use crate::record_json::JsonError;

/// A line is malformed, or the topic would refuse its record.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    #[error("the line is longer than {} MiB", .max_bytes >> 20)]
    TooLong { max_bytes: usize },
    #[error("{0}; --raw sends bytes as they are")]
    Decode(#[from] DecodeError),
    #[error(
        "the lines end in CR alone; `tr '\\r' '\\n'` converts them; --raw sends bytes as they are"
    )]
    CarriageReturns,
    #[error(
        "the input is compressed, so unpack it first, as with `zcat FILE |`; --raw sends bytes as they are"
    )]
    Compressed,
    #[error(
        "the key is not UTF-8, so it may go to another partition than from other clients; `iconv -f WINDOWS-1252 -t UTF-8` \
         converts text from Windows; --raw sends bytes as they are"
    )]
    KeyNotUtf8,
    #[error(
        "the line names partition {given}, but `produce` and Java's producer send its key to {chosen}, so the key's records \
         could end up in both; --by-key places all records by their keys, and --keep-partitions as the lines say"
    )]
    SplitKey { given: i32, chosen: i32 },
    #[error("{why}; --allow {flag} sends it all the same")]
    Doubtful { why: String, flag: String },
    #[error("the key separator '{0}' is missing; --allow-keyless sends such a line without a key")]
    NoSeparator(String),
    #[error(transparent)]
    Json(#[from] JsonError),
    #[error(
        "{topic} has no partition {index} (it has {count}, numbered from 0); add partitions with `seedlog topic \
         alter {topic} --partitions N`, or let the keys choose with --by-key"
    )]
    NoSuchPartition {
        topic: String,
        index: i32,
        count: u32,
    },
    /// A key or value does not fit its schema.
    #[error("{0}")]
    Misfit(String),
    #[error("{reason} [{}]{}", code.name(), advice::for_code(*code, true))]
    Refused { code: ErrorCode, reason: String },
}
