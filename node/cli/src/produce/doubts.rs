//! Refuses input that `produce` could send, but that would lose or confuse records. A flag allows each kind.

use std::collections::BTreeMap;
use std::ops::Range;

use clap::ValueEnum;
use seedlog_client::partitioner::hash_of;

use super::line_error::LineError;
use super::rules::Rules;
use crate::record_json::Parsed;

/// As seconds these are the years 1973 to 2286. As ms they end in April 1970.
const LIKE_SECONDS: Range<i64> = 100_000_000..10_000_000_000;
/// The offsets of further partitions are not compared, so that memory is bounded.
const PARTITIONS_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Doubt {
    /// A line's offset is below that of the line before it in the same partition.
    FallingOffsets,
    /// The lines name more than one topic.
    SeveralTopics,
    /// A timestamp looks like seconds. It counts as ms, and so lies in 1970.
    EarlyTimestamps,
    /// A record is older than the topic's retention.ms, and the broker is not Seedlog.
    OldRecords,
    /// The topic replaces the timestamps of the lines.
    NewTimestamps,
}

/// Checks the records of one pass over the input.
pub struct Doubts<'a> {
    allowed: &'a [Doubt],
    /// The last topic that a line has named, and the last offset of each of its partitions.
    topic: Option<String>,
    offsets: BTreeMap<Option<i32>, i64>,
}

impl Doubts<'_> {
    pub fn new(allowed: &[Doubt]) -> Doubts<'_> {
        Doubts {
            allowed,
            topic: None,
            offsets: BTreeMap::new(),
        }
    }

    fn refuse(&self, doubt: Doubt, why: impl Into<String>) -> Result<(), LineError> {
        if self.allowed.contains(&doubt) {
            return Ok(());
        }
        let flag = doubt.to_possible_value().expect("no kind is skipped");
        Err(LineError::Doubtful {
            why: why.into(),
            flag: flag.get_name().into(),
        })
    }

    pub fn check_record(&mut self, parsed: &Parsed) -> Result<(), LineError> {
        if (parsed.timestamp).is_some_and(|it| LIKE_SECONDS.contains(&it)) {
            let why = "the timestamp looks like seconds, but counts as ms and so lies in 1970";
            self.refuse(Doubt::EarlyTimestamps, why)?;
        }
        if parsed.topic.is_some() && parsed.topic != self.topic {
            if self.topic.is_some() {
                let why = "the lines come from several topics, and all would go to this one";
                self.refuse(Doubt::SeveralTopics, why)?;
            }
            self.topic.clone_from(&parsed.topic);
            self.offsets.clear();
        }
        let Some(offset) = parsed
            .offset
            .filter(|_| self.offsets.len() < PARTITIONS_MAX)
        else {
            return Ok(());
        };
        match self.offsets.insert(parsed.partition, offset) {
            Some(before) if before > offset => self.refuse(
                Doubt::FallingOffsets,
                format!(
                    "offset {offset} follows {before}, so a key's older value would replace its newer one; `tac FILE |` \
                     reverses a file that is newest first"
                ),
            ),
            _ => Ok(()),
        }
    }

    /// Checks that the topic keeps a line's own timestamp, and the record that has it.
    pub fn check_timestamp(
        &self,
        parsed: &Parsed,
        rules: &Rules,
        now: i64,
    ) -> Result<(), LineError> {
        // -1 stands for no timestamp.
        match parsed.timestamp.filter(|it| *it >= 0) {
            Some(_) if rules.has_append_time => self.refuse(
                Doubt::NewTimestamps,
                "the topic would replace the timestamp, because it has message.timestamp.type=LogAppendTime",
            ),
            Some(timestamp) if rules.retention_ms.is_some_and(|it| now - timestamp > it) => self.refuse(
                Doubt::OldRecords,
                "the record is older than the topic's retention.ms, so it may be deleted at once; `seedlog topic alter \
                 TOPIC --config retention.ms=-1` keeps it",
            ),
            _ => Ok(()),
        }
    }
}

/// Checks that a line's own partition is the one that a producer would choose for its key.
pub fn check_partition(parsed: &Parsed, count: u32) -> Result<(), LineError> {
    let Some((given, key)) = parsed.partition.zip(parsed.record.key.as_ref()) else {
        return Ok(());
    };
    match (hash_of(key) % count) as i32 {
        chosen if chosen == given => Ok(()),
        chosen => Err(LineError::SplitKey { given, chosen }),
    }
}
