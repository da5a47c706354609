//! Dates and times as users type them in positions and filters, and as the fields of records hold them.

use std::cmp::Ordering;
use std::fmt::{self, Display};
use std::ops::Range;

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// The years 2001 to 2099, in seconds since 1970. No number lies in them in two units.
const PLAUSIBLE_SECONDS: Range<i64> = 1_000_000_000..4_102_444_800;
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const DAY_SECONDS: i32 = 86_400;

/// The time zone of the user's clock.
#[derive(Clone, Debug)]
pub struct Zone(TimeZone);

impl Zone {
    pub const UTC: Zone = Zone(TimeZone::UTC);

    pub fn of_machine() -> Zone {
        Zone(TimeZone::system())
    }

    pub fn ahead_of_utc(minutes: i16) -> Option<Zone> {
        let offset = Offset::from_seconds(60 * i32::from(minutes)).ok()?;
        Some(Zone(offset.to_time_zone()))
    }
}

/// A date, which may have a time of day and a zone.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    wall: DateTime,
    offset: Option<Offset>,
    pub has_time_of_day: bool,
}

/// Whether the text begins like `2026-12-19`, which need not be a real day.
pub fn starts_with_date(text: &str) -> bool {
    let fits = |(form, byte): (u8, u8)| form == byte || (form == b'0' && byte.is_ascii_digit());
    text.len() >= 10 && "0000-00-00".bytes().zip(text.bytes()).all(fits)
}

impl Time {
    /// Parses ISO 8601, such as `2026-12-19`, `2026-12-19 18:00` or `2026-12-19T18:00:00.5+02:00`.
    pub fn parse(text: &str) -> Option<Time> {
        let pieces = Pieces::parse(text).ok()?;
        let offset = pieces.to_numeric_offset();
        let is_zone_clear = match offset {
            Some(it) => it.seconds().abs() < DAY_SECONDS,
            None => pieces.time_zone_annotation().is_none(),
        };
        is_zone_clear.then(|| Time {
            wall: pieces.date().to_datetime(pieces.time().unwrap_or_default()),
            offset,
            has_time_of_day: pieces.time().is_some(),
        })
    }

    /// Reads a number as seconds, ms, µs or ns since 1970, or as digits such as 20261219 or 20261219180000. The result
    /// must lie in this century.
    pub fn of_number(number: i64) -> Option<Time> {
        let units = [
            SignedDuration::from_secs,
            SignedDuration::from_millis,
            SignedDuration::from_micros,
            SignedDuration::from_nanos,
        ];
        let is_plausible = |it: &SignedDuration| PLAUSIBLE_SECONDS.contains(&it.as_secs());
        if let Some(passed) = units.map(|it| it(number)).into_iter().find(is_plausible) {
            return Time::after_1970(passed);
        }
        let mut digits = number.to_string();
        if [12, 14].contains(&digits.len()) {
            digits.insert(8, 'T');
        }
        Time::parse(&digits).filter(|it| is_plausible(&it.since_1970()))
    }

    pub fn after_1970(passed: SignedDuration) -> Option<Time> {
        Some(Time {
            wall: EPOCH.checked_add(passed).ok()?,
            offset: Some(Offset::UTC),
            has_time_of_day: true,
        })
    }

    pub fn has_zone(self) -> bool {
        self.offset.is_some()
    }

    /// A time without a zone counts as UTC here.
    pub fn since_1970(self) -> SignedDuration {
        let ahead = self.offset.map_or(0, Offset::seconds);
        self.wall.duration_since(EPOCH) - SignedDuration::from_secs(ahead.into())
    }

    /// Refuses a time without a zone, unless the user's clock shows UTC at that time.
    pub fn check_zone(self, Zone(zone): &Zone) -> Result<(), String> {
        if self.has_zone() {
            return Ok(());
        }
        let local = zone.to_offset(zone.to_timestamp(self.wall).unwrap_or(Timestamp::MAX));
        if local.is_zero() {
            return Ok(());
        }
        Err(format!(
            "{self} has no zone; write {}Z for UTC, or {} for local time",
            self.wall,
            Pieces::from(self.wall).with_offset(local)
        ))
    }

    /// Compares a record's time with the one that a user has typed. Two times without a zone are in the same one.
    pub fn compare(self, typed: Time, zone: &Zone) -> Result<Ordering, String> {
        if self.has_zone() {
            typed.check_zone(zone)?;
        } else if typed.has_zone() {
            return Err("the field has no zone, so leave it out in the filter too".into());
        }
        Ok(self.since_1970().cmp(&typed.since_1970()))
    }
}

impl Display for Time {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.offset {
            Some(offset) => Pieces::from(self.wall).with_offset(offset).fmt(out),
            None if self.has_time_of_day => self.wall.fmt(out),
            None => self.wall.date().fmt(out),
        }
    }
}
