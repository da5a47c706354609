//! Warns of input that `produce` can send, but that was probably not meant so.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use seedlog_base::config::encoding::GZIP_MAGIC;
use seedlog_base::logging::writer::report_error;
use seedlog_client::partitioner::hash_of;

use super::rules::Rules;
use crate::record_json::Parsed;

/// The first bytes of gzip, zstd, xz and zip.
const COMPRESSED: [&[u8]; 4] = [GZIP_MAGIC, b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"PK\x03\x04"];
/// As seconds these are the years 1973 to 2286. As ms they end in April 1970.
const LIKE_SECONDS: Range<i64> = 100_000_000..10_000_000_000;
/// The offsets of further partitions are not compared, so that memory is bounded.
const PARTITIONS_MAX: usize = 100_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    NotText,
    Seconds,
    SeveralTopics,
    FallingOffsets,
    OtherPartition,
    Timestamp,
}

/// Gives each kind of warning once, although a file is read several times.
pub struct Doubts {
    is_off: bool,
    reported: BTreeSet<Doubt>,
    /// The last topic that a line has named, and the last offset of each of its partitions.
    topic: Option<String>,
    offsets: BTreeMap<Option<i32>, i64>,
}

impl Doubts {
    pub fn new(is_off: bool) -> Doubts {
        Doubts {
            is_off,
            reported: BTreeSet::new(),
            topic: None,
            offsets: BTreeMap::new(),
        }
    }

    fn warn(&mut self, doubt: Doubt, number: u64, text: &str) {
        if !self.is_off && self.reported.insert(doubt) {
            report_error(&format!(
                "warning: line {number} of the input: {text}; --raw turns this warning off"
            ));
        }
    }

    /// Checks the bytes of a line. A value alone may have any encoding, and JSON gets an error instead.
    pub fn check_line(&mut self, number: u64, line: &[u8], has_key: bool) {
        if number == 1 {
            // Another pass over the input begins.
            self.topic = None;
            self.offsets.clear();
        }
        if number == 1 && COMPRESSED.iter().any(|it| line.starts_with(it)) {
            self.warn(
                Doubt::NotText,
                number,
                "the input is compressed, so unpack it first, as with `zcat FILE |`",
            );
        } else if has_key && str::from_utf8(line).is_err() {
            let text = "the line is not UTF-8, so a key may go to another partition than from other clients; `iconv -f \
                        WINDOWS-1252 -t UTF-8` converts text from Windows";
            self.warn(Doubt::NotText, number, text);
        }
    }

    pub fn check_record(&mut self, number: u64, parsed: &Parsed) {
        if parsed
            .timestamp
            .is_some_and(|it| LIKE_SECONDS.contains(&it))
        {
            self.warn(
                Doubt::Seconds,
                number,
                "the timestamp looks like seconds, but counts as ms and so lies in 1970",
            );
        }
        if parsed.topic.is_some() && parsed.topic != self.topic {
            if self.topic.is_some() {
                let text = "the lines come from several topics, and all go to this one";
                self.warn(Doubt::SeveralTopics, number, text);
            }
            self.topic.clone_from(&parsed.topic);
            self.offsets.clear();
        }
        if let Some(offset) = parsed
            .offset
            .filter(|_| self.offsets.len() < PARTITIONS_MAX)
        {
            let before = self.offsets.insert(parsed.partition, offset);
            if let Some(before) = before.filter(|it| *it > offset) {
                let text = format!(
                    "offset {offset} follows {before}, so a key's older value replaces its newer one; `tac FILE |` \
                     reverses a file that is newest first"
                );
                self.warn(Doubt::FallingOffsets, number, &text);
            }
        }
    }

    /// Checks that a line's own partition is the one that a producer would choose for its key.
    pub fn check_partition(&mut self, number: u64, parsed: &Parsed, count: u32) {
        let Some((given, key)) = parsed.partition.zip(parsed.record.key.as_ref()) else {
            return;
        };
        let chosen = (hash_of(key) % count) as i32;
        if given != chosen && !self.reported.contains(&Doubt::OtherPartition) {
            let text = format!(
                "the line names partition {given}, but `produce` and Java's producer send its key to {chosen}; \
                 --by-key places all records by their keys"
            );
            self.warn(Doubt::OtherPartition, number, &text);
        }
    }

    /// Checks that the topic keeps a line's own timestamp, and the record that has it.
    pub fn check_timestamp(&mut self, number: u64, parsed: &Parsed, rules: &Rules, now: i64) {
        // -1 stands for no timestamp.
        let Some(timestamp) = parsed.timestamp.filter(|it| *it >= 0) else {
            return;
        };
        if rules.has_append_time {
            let text = "the topic replaces the timestamp, because it has message.timestamp.type=LogAppendTime";
            self.warn(Doubt::Timestamp, number, text);
        } else if rules.retention_ms.is_some_and(|it| now - timestamp > it) {
            let text =
                "the record is older than the topic's retention.ms, so it may be deleted at once";
            self.warn(Doubt::Timestamp, number, text);
        }
    }
}
