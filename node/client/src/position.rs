//! A position in a topic, as the command line and the HTTP API accept it, and its resolution to offsets.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use seedlog_core::api::TopicMetadata;

use crate::error::ClientError;
use crate::routing::Client;
use crate::topics::{offsets, Isolation, EARLIEST, LATEST};

/// A position in each partition of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The first record.
    Start,
    /// After the last one.
    End,
    /// This offset.
    Offset(i64),
    /// This many offsets before the end.
    BeforeEnd(i64),
    /// The first record from this time on, in ms since 1970.
    Time(i64),
}

impl Position {
    /// [`Position::offsets`] for a reader of this isolation level, whose partitions end at `ends`.
    pub fn isolated_offsets(
        self,
        client: &mut Client,
        topic: &TopicMetadata,
        ends: &BTreeMap<i32, i64>,
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, i64>, ClientError> {
        match (self, isolation) {
            // The position may lie beyond the last stable offset. The reader must not get the records before it.
            (Position::Offset(_) | Position::Time(_), Isolation::ReadCommitted) => {
                let watermarks = offsets(client, topic, LATEST)?;
                self.offsets(client, topic, &watermarks)
            }
            _ => self.offsets(client, topic, ends),
        }
    }

    /// Resolves the position to an offset in each partition, clamped to its log.
    pub fn offsets(
        self,
        client: &mut Client,
        topic: &TopicMetadata,
        ends: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, i64>, ClientError> {
        if self == Position::End {
            return Ok(ends.clone());
        }
        let mut found = offsets(client, topic, self.timestamp())?;
        for (index, offset) in &mut found {
            *offset = self.resolve(*offset, ends.get(index).copied().unwrap_or(0));
        }
        Ok(found)
    }

    /// The timestamp of the ListOffsets request whose result [`Position::resolve`] needs.
    pub fn timestamp(self) -> i64 {
        match self {
            Position::Time(time) => time,
            _ => EARLIEST,
        }
    }

    /// The offset in a partition that ends at `end`, and has the offset `found` at [`Position::timestamp`].
    pub fn resolve(self, found: i64, end: i64) -> i64 {
        match self {
            Position::End => end,
            // No record has such a late timestamp.
            Position::Time(_) if found < 0 => end,
            Position::Start | Position::Time(_) => found,
            Position::Offset(offset) => offset.min(end).max(found),
            Position::BeforeEnd(count) => end.saturating_sub(count).max(found),
        }
    }
}

impl FromStr for Position {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Position, &'static str> {
        let since_1970 = |time: SystemTime| {
            let passed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
            Position::Time(passed.as_millis() as i64)
        };
        if let Ok(offset) = text.parse::<i64>() {
            return Ok(if text.starts_with('-') {
                Position::BeforeEnd(offset.saturating_neg())
            } else {
                Position::Offset(offset)
            });
        }
        match text {
            "start" | "earliest" | "beginning" => return Ok(Position::Start),
            "end" | "latest" => return Ok(Position::End),
            _ => {}
        }
        let ago = humantime::parse_duration(text);
        let ago = ago.ok().and_then(|ago| SystemTime::now().checked_sub(ago));
        let written = |text: &str| humantime::parse_rfc3339_weak(text).ok();
        let time = ago
            .or(written(text))
            .or(written(&format!("{text} 00:00:00")));
        time.map(since_1970).ok_or(
            "expected start, end, an offset, -N for the last N, an age (10m, 2h, 3days) or a time in UTC \
             (2026-12-19T18:00:00Z)",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_a_word_an_offset_or_a_time() {
        for (text, position) in [
            ("start", Position::Start),
            ("end", Position::End),
            ("0", Position::Offset(0)),
            ("-10", Position::BeforeEnd(10)),
            ("-0", Position::BeforeEnd(0)),
            ("9223372036854775807", Position::Offset(i64::MAX)),
            ("1970-01-02T00:00:00Z", Position::Time(86_400_000)),
            ("1970-01-02", Position::Time(86_400_000)),
            ("1970-01-02 00:00:01", Position::Time(86_401_000)),
        ] {
            assert_eq!(text.parse(), Ok(position), "{text}");
        }
        let (hour, now) = ("1h".parse(), "0s".parse());
        let (Ok(Position::Time(hour)), Ok(Position::Time(now))) = (hour, now) else {
            panic!("{hour:?} {now:?}");
        };
        assert!(
            (3_600_000..3_660_000).contains(&(now - hour)),
            "{hour} {now}"
        );
        for text in ["", "-", "begin", "12 bananas", "2026-13-01T00:00:00Z"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
