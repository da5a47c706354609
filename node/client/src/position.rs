//! A position in a topic, as the command line and the HTTP API accept it, and its resolution to offsets.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use seedlog_core::api::TopicMetadata;

use crate::error::{ClientError, ClientErrorKind, TimeAsOffset};
use crate::routing::Client;
use crate::time::{Time, Zone, starts_with_date};
use crate::topics::{EARLIEST, Isolation, LATEST, offsets};

const EXPECTED: &str = "expected start, end, an offset, -N for the last N, an age (10m, 2h, 3days) or a time \
                        (2026-12-19T18:00:00Z)";

/// The time that a number seems to be. See [`Time::of_number`].
pub fn as_time(number: i64) -> Option<SystemTime> {
    Some(UNIX_EPOCH + Time::of_number(number)?.since_1970().unsigned_abs())
}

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
    /// Parses an argument of the command line.
    pub fn typed(text: &str) -> Result<Position, String> {
        Position::parse(text, &Zone::of_machine())
    }

    fn parse(text: &str, zone: &Zone) -> Result<Position, String> {
        if let Ok(offset) = text.parse::<i64>() {
            return Ok(if text.starts_with('-') {
                Position::BeforeEnd(offset.saturating_neg())
            } else {
                Position::Offset(offset)
            });
        }
        if let Some(time) = Time::parse(text) {
            time.check_zone(zone)?;
            return Ok(Position::Time(time.since_1970().as_millis().max(0) as i64));
        }
        match text {
            "start" | "earliest" | "beginning" => Ok(Position::Start),
            "end" | "latest" => Ok(Position::End),
            _ if starts_with_date(text) => Err(format!("{EXPECTED}, but there is no such time")),
            _ => {
                let age = humantime::parse_duration(text).or(Err(EXPECTED))?;
                let time = SystemTime::now().checked_sub(age).ok_or(EXPECTED)?;
                let passed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                Ok(Position::Time(passed.as_millis() as i64))
            }
        }
    }

    /// Refuses an offset that is beyond all these ends and looks like a time. It would be clamped to the end, so a trim
    /// would delete every record, and a group would skip them.
    pub fn check(self, ends: impl IntoIterator<Item = i64>) -> Result<(), TimeAsOffset> {
        let (Position::Offset(offset), Some(end)) = (self, ends.into_iter().max()) else {
            return Ok(());
        };
        let time = as_time(offset).filter(|_| offset > end);
        time.map_or(Ok(()), |time| Err(TimeAsOffset { offset, end, time }))
    }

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
        self.check(ends.values().copied()).map_err(|source| {
            let topic = topic.name().into();
            ClientErrorKind::TimeAsOffset { topic, source }
        })?;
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
    type Err = String;

    fn from_str(text: &str) -> Result<Position, String> {
        Position::parse(text, &Zone::UTC)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_beyond_every_end_must_not_look_like_a_time() {
        let check = |offset, end| {
            Position::Offset(offset)
                .check([0, end])
                .map_err(|it| it.to_string())
        };
        for (offset, time) in [
            (20_261_219, "2026-12-19T00:00:00Z"),
            (202_612_191_830, "2026-12-19T18:30:00Z"),
            (20_261_219_183_005, "2026-12-19T18:30:05Z"),
            (1_799_035_610, "2027-01-04T04:06:50Z"),
            (1_799_035_610_613, "2027-01-04T04:06:50.613Z"),
            (1_799_035_610_613_000, "2027-01-04T04:06:50.613Z"),
            (1_799_035_610_613_000_000, "2027-01-04T04:06:50.613Z"),
        ] {
            let error = check(offset, 3).expect_err(time);
            assert!(error.ends_with(time), "{error}");
            assert!(matches!(time.parse(), Ok(Position::Time(_))));
            assert_eq!(check(offset, offset), Ok(()));
        }
        for offset in [
            4,
            20_300_000,
            999_999_999,
            9_999_999_999,
            9_999_999_999_999,
            i64::MAX,
        ] {
            assert_eq!(check(offset, 3), Ok(()));
        }
    }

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
            ("1970-01-02T02:00:00.5+02:00", Position::Time(86_400_500)),
            ("1970-01-01 19:00:00-05:00", Position::Time(86_400_000)),
            ("1970-01-02T00:00:00+00:00", Position::Time(86_400_000)),
            ("1970-01-02", Position::Time(86_400_000)),
            ("1970-01-02 00:00:01", Position::Time(86_401_000)),
        ] {
            assert_eq!(text.parse(), Ok(position), "{text}");
        }
        let [hour, now] = ["1h", "0s"].map(|it| it.parse::<Position>().expect(it).timestamp());
        assert!(
            (3_600_000..3_660_000).contains(&(now - hour)),
            "{hour} {now}"
        );
        for text in [
            "",
            "-",
            "begin",
            "12 bananas",
            "2026-12-19T18:00:00.5 02:00",
            "2026-13-01T00:00:00Z",
            "2027-02-30",
            "2027-02-29T00:00:00+01:00",
            "2026-12-19T18:00:00[Asia/Tokyo]",
        ] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
