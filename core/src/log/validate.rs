//! Validates a produced batch against Kafka's rules and the topic's config, before its producer's sequence is checked.

use std::borrow::Cow;

use super::Log;
use crate::batch::{
    ATTRIBUTE_COMPRESSION, ATTRIBUTE_LOG_APPEND_TIME, BatchError, BatchHeader, CODEC_ZSTD, Checked,
    Compression, HEADER_LEN, RecordRules, Stamp, attributes_of, check_records, crc_holds,
    parse_header,
};
use crate::error_code::ErrorCode;

/// Why a batch was refused. The log is unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendError {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The error message.
    pub text: Cow<'static, str>,
    /// The index and the message of each offending record, where they are known (KIP-467).
    pub records: Vec<(i32, String)>,
    /// The log refused the batch, so the response names the log start, as Kafka's does. Otherwise the request itself
    /// was invalid.
    pub by_log: bool,
}

/// A batch whose bytes are valid. Its producer's sequence has not been checked yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidatedBatch {
    header: BatchHeader,
    /// The largest timestamp of its records, in ms.
    max_timestamp: i64,
}

impl ValidatedBatch {
    /// The header as the producer sent it.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Accepts a batch that this broker has built.
    pub fn own(batch: &[u8]) -> Result<ValidatedBatch, AppendError> {
        let header = parse_header(batch).map_err(|error| invalid(error, batch))?;
        Ok(ValidatedBatch {
            header,
            max_timestamp: header.max_timestamp,
        })
    }
}

impl AppendError {
    /// An error for a request that is invalid in itself.
    pub fn of_request(code: ErrorCode, text: &'static str) -> AppendError {
        AppendError {
            code,
            text: Cow::Borrowed(text),
            records: Vec::new(),
            by_log: false,
        }
    }

    /// An error for a batch that the log refuses.
    pub fn of_log(code: ErrorCode, text: &'static str) -> AppendError {
        AppendError {
            by_log: true,
            ..AppendError::of_request(code, text)
        }
    }
}

pub(super) fn bad_request<T>(code: ErrorCode, text: &'static str) -> Result<T, AppendError> {
    Err(AppendError::of_request(code, text))
}

pub(super) fn refused_by_log<T>(code: ErrorCode, text: &'static str) -> Result<T, AppendError> {
    Err(AppendError::of_log(code, text))
}

impl Log {
    /// Validates an uncompressed batch, including its records.
    pub fn validate(&self, records: &[u8], now_ms: i64) -> Result<ValidatedBatch, AppendError> {
        let header = self.validate_header(records)?;
        let bounds = self.record_rules(&header, now_ms);
        match check_records(&header, &records[HEADER_LEN..], bounds) {
            Ok(checked) => validate_checked(header, &checked, bounds),
            Err(malformed) => refused_by_log(ErrorCode::InvalidRecord, malformed.0),
        }
    }

    /// The rules for the records of a batch at the broker's time `now_ms`.
    ///
    /// In a LogAppendTime topic, a producer must not set the LogAppendTime flag (`LogValidator.validateTimestamp`). In
    /// a CreateTime topic, Kafka takes the max timestamp of a flagged batch as that of every record. Seedlog clears the
    /// flag and checks each record's own timestamp, which is the one that consumers see.
    pub fn record_rules(&self, header: &BatchHeader, now_ms: i64) -> RecordRules {
        let config = &self.config;
        let claims = header.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
        match config.log_append_time {
            true if claims => RecordRules::NEVER,
            true => RecordRules {
                keyed: config.compacts,
                ..RecordRules::NONE
            },
            false => RecordRules {
                oldest: now_ms.saturating_sub(config.before_max_ms),
                youngest: now_ms.saturating_add(config.after_max_ms),
                keyed: config.compacts && !planted!(self, AcceptNullKeyWhenCompacted),
            },
        }
    }

    /// Checks the header fields and the CRC of a batch. Returns the header as the producer sent it.
    pub fn validate_header(&self, records: &[u8]) -> Result<BatchHeader, AppendError> {
        let header = parse_header(records).map_err(|error| invalid(error, records))?;
        if header.size != records.len() {
            return bad_request(
                ErrorCode::InvalidRecord,
                "one partition takes one batch per request",
            );
        }
        if header.base_offset != 0 {
            return refused_by_log(
                ErrorCode::InvalidRecord,
                "a produced batch begins at offset 0",
            );
        }
        if header.size as i64 > self.config.max_message_bytes {
            return bad_request(
                ErrorCode::MessageTooLarge,
                "the batch is larger than max.message.bytes",
            );
        }
        if !crc_holds(records, header.size) {
            return Err(invalid(BatchError::BadCrc, records));
        }
        if header.record_count < 1 || header.last_offset_delta != header.record_count - 1 {
            return refused_by_log(
                ErrorCode::InvalidRecord,
                "the record count does not match the last offset delta",
            );
        }
        let codec = header.attributes & ATTRIBUTE_COMPRESSION;
        if codec > CODEC_ZSTD || (codec == 1 && planted!(self, RefuseGzip)) {
            return refused_by_log(ErrorCode::InvalidRecord, "the compression type is unknown");
        }
        if header.is_control() {
            return refused_by_log(
                ErrorCode::InvalidRecord,
                "a client may not write a control batch",
            );
        }
        if header.is_transactional() && !header.has_producer() {
            return refused_by_log(
                ErrorCode::InvalidRecord,
                "a transactional batch needs a producer id",
            );
        }
        if header.has_producer() && (header.base_sequence < 0 || header.producer_epoch < 0) {
            return refused_by_log(
                ErrorCode::InvalidRecord,
                "a producer needs an epoch and a sequence",
            );
        }
        Ok(header)
    }

    /// Whether a batch of this size exceeds `segment.bytes`. Unlike in Kafka, the test setting `internal.segment.bytes`
    /// does not limit batches.
    pub fn overflows_segment(&self, size: usize) -> bool {
        let config = &self.config;
        size as u64 > config.segment_bytes.unsigned_abs() && !config.internal_segment
    }

    /// The compression to rewrite this batch with, if the topic demands another codec than it has.
    pub fn recompression(&self, records: &[u8]) -> Option<Compression> {
        let wanted = self.config.compression;
        wanted
            .codec
            .is_some_and(|it| it != attributes_of(records) & ATTRIBUTE_COMPRESSION)
            .then_some(wanted)
    }

    /// The timestamp type and max timestamp to patch into a batch, if they differ from what its producer wrote.
    pub(super) fn stamp(&self, validated: &ValidatedBatch, now_ms: i64) -> Option<Stamp> {
        let log_append_time = self.config.log_append_time;
        let max_timestamp = if log_append_time {
            now_ms
        } else {
            validated.max_timestamp
        };
        let header = &validated.header;
        let claims = header.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
        let same = claims == log_append_time && header.max_timestamp == max_timestamp;
        (!same).then_some(Stamp {
            log_append_time,
            max_timestamp,
        })
    }
}

/// Completes the validation of a batch with well-formed records. It is refused if a timestamp is out of bounds or a
/// required key is missing.
pub fn validate_checked(
    header: BatchHeader,
    checked: &Checked,
    bounds: RecordRules,
) -> Result<ValidatedBatch, AppendError> {
    if checked.outside.is_empty() && !checked.keyless.is_empty() {
        let text = "a record of a compacted topic needs a key";
        let records = checked
            .keyless
            .iter()
            .map(|index| (*index, text.to_string()))
            .collect();
        return Err(AppendError {
            records,
            ..AppendError::of_log(ErrorCode::InvalidRecord, text)
        });
    }
    if checked.outside.is_empty() {
        let max_timestamp = checked.youngest;
        return Ok(ValidatedBatch {
            header,
            max_timestamp,
        });
    }
    let oldest = bounds.oldest;
    let youngest = bounds.youngest;
    let never = bounds == RecordRules::NEVER;
    let named = checked.outside.iter().map(|(index, time)| {
        let text = if never {
            "a producer may not mark records as LogAppendTime".to_string()
        } else {
            format!("timestamp {time} is not within {oldest} to {youngest}")
        };
        (*index, text)
    });
    Err(AppendError {
        code: ErrorCode::InvalidTimestamp,
        text: if never {
            "a producer may not mark a batch as LogAppendTime".into()
        } else {
            "timestamps of records are outside the topic's bounds".into()
        },
        records: named.collect(),
        by_log: true,
    })
}

/// The error for bytes that are refused before their partition is looked up (`ProduceRequest.validateRecords`). This
/// checks the magic and the length, and neither the CRC nor the counts.
pub fn precheck_batch(records: &[u8]) -> Option<ErrorCode> {
    match parse_header(records) {
        Ok(header) if header.size != records.len() => Some(ErrorCode::InvalidRecord),
        Ok(_) | Err(BatchError::BadCounts | BatchError::BadCrc) => None,
        Err(error) => Some(invalid(error, records).code),
    }
}

/// Kafka's error for bytes that are not a batch (`ProduceRequest.java`, `ByteBufferLogInputStream.java`).
pub(super) fn invalid(error: BatchError, records: &[u8]) -> AppendError {
    use ErrorCode::{CorruptMessage, InvalidRecord};
    let (code, text) = match error {
        BatchError::Truncated => (InvalidRecord, "the batch is truncated"),
        BatchError::OldMagic => (
            InvalidRecord,
            "only record batches of magic 2 are supported",
        ),
        BatchError::UnknownMagic => (
            CorruptMessage,
            "only record batches of magic 2 are supported",
        ),
        BatchError::Malformed => (CorruptMessage, "the batch's length is invalid"),
        BatchError::BadCounts if crc_holds(records, records.len()) => {
            return AppendError::of_log(InvalidRecord, "the batch's counts or offsets are invalid");
        }
        BatchError::BadCounts | BatchError::BadCrc => (CorruptMessage, "the CRC does not match"),
    };
    AppendError::of_request(code, text)
}
