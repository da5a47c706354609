//! A position in a topic, as the command line and the HTTP API accept it, and its resolution to offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use seedlog_core::api::TopicMetadata;

use crate::error::{ClientError, ClientErrorKind, TimeAsOffset};
use crate::routing::Client;
use crate::topics::{EARLIEST, Isolation, LATEST, offsets};

const EXPECTED: &str = "expected start, end, an offset, -N for the last N, an age (10m, 2h, 3days) or a time in UTC \
                        (2026-12-19T18:00:00Z)";
/// The years 2001 to 2099, in seconds since 1970.
const PLAUSIBLE_SECONDS: Range<u64> = 1_000_000_000..4_102_444_800;

/// Reads digits such as 20261219, 202612191800 or 20261219180000.
fn compact_date(digits: &str) -> Option<SystemTime> {
    let all = [8, 12, 14]
        .contains(&digits.len())
        .then(|| format!("{digits:0<14}"))?;
    let [month, day, hour, minute, second] = [4, 6, 8, 10, 12].map(|at| &all[at..at + 2]);
    humantime::parse_rfc3339(&format!(
        "{}-{month}-{day}T{hour}:{minute}:{second}Z",
        &all[..4]
    ))
    .ok()
}

/// The time that a number is as seconds, ms, µs or ns since 1970, or as a compact date, if that time is plausible.
pub fn as_time(number: i64) -> Option<SystemTime> {
    let number = u64::try_from(number).ok()?;
    let units = [
        Duration::from_secs,
        Duration::from_millis,
        Duration::from_micros,
        Duration::from_nanos,
    ];
    let date = compact_date(&number.to_string()).and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    let mut readings = units.into_iter().map(|it| it(number)).chain(date);
    let since_1970 = readings.find(|it| PLAUSIBLE_SECONDS.contains(&it.as_secs()))?;
    Some(UNIX_EPOCH + since_1970)
}

/// Parses a time with `Z`, or with an offset such as `+02:00`, `+0200` or `+02`.
pub fn rfc3339_as_ms(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at(text.rfind(['Z', '+', '-'])?);
    let hours_and_minutes = match zone.replace(':', "") {
        zone if zone == "Z" => 0,
        zone if [3, 5].contains(&zone.len()) => format!("{zone:0<5}").parse::<i64>().ok()?,
        _ => return None,
    };
    let (hours, minutes) = (hours_and_minutes / 100, hours_and_minutes % 100);
    let local = humantime::parse_rfc3339(&format!("{local}Z")).ok()?;
    let local_ms = local.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64;
    (hours.abs() < 24 && minutes.abs() < 60).then_some(local_ms - (60 * hours + minutes) * 60_000)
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
        // humantime ignores a zone that follows a fraction of a second.
        if text
            .get("2026-12-19".len()..)
            .is_some_and(|it| it.contains(['+', '-']))
        {
            let time = rfc3339_as_ms(&text.replacen(' ', "T", 1));
            return time.map(|it| Position::Time(it.max(0))).ok_or(EXPECTED);
        }
        let ago = humantime::parse_duration(text);
        let ago = ago.ok().and_then(|ago| SystemTime::now().checked_sub(ago));
        let written = |text: &str| humantime::parse_rfc3339_weak(text).ok();
        let time = ago
            .or(written(text))
            .or(written(&format!("{text} 00:00:00")));
        time.map(since_1970).ok_or(EXPECTED)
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
        let (hour, now) = ("1h".parse(), "0s".parse());
        let (Ok(Position::Time(hour)), Ok(Position::Time(now))) = (hour, now) else {
            panic!("{hour:?} {now:?}");
        };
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
        ] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
