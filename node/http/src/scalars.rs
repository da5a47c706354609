//! Reads the integers and times of a body in the spellings that Confluent's REST Proxy takes.

use std::fmt::Display;
use std::str::FromStr;

use seedlog_client::time::Time;
use serde::Deserialize;
use serde::de::{Deserializer, Error};
use serde_json::value::RawValue;

/// The last millisecond of the year 9999. A later number is more likely in ms than in seconds.
const TIME_MS_MAX: i64 = 253_402_300_799_999;

/// A JSON value's text, without the quotes of a string.
pub fn unquoted(raw: &RawValue) -> &str {
    raw.get().trim_matches('"')
}

/// An integer, which may also be written as `"7"` or `7.0`.
#[derive(Clone, Copy)]
pub struct Integer<T>(pub T);

impl<'a, T: TryFrom<i64>> Deserialize<'a> for Integer<T> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        let text = unquoted(<&RawValue>::deserialize(from)?);
        let number = text.strip_suffix(".0").unwrap_or(text).parse::<i64>().ok();
        let fitting = number.and_then(|it| T::try_from(it).ok());
        let bits = 8 * size_of::<T>();
        fitting
            .map(Integer)
            .ok_or_else(|| D::Error::custom(format!("expected an integer of {bits} bits")))
    }
}

/// A string in the syntax of `T`, such as a filter.
#[derive(Clone, Copy)]
pub struct Parsed<T>(pub T);

impl<'a, T: FromStr<Err: Display>> Deserialize<'a> for Parsed<T> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?
            .parse()
            .map(Parsed)
            .map_err(D::Error::custom)
    }
}

/// Parses seconds with an optional fraction. Floating point would round some milliseconds down.
fn seconds_as_ms(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
    (is_digits(whole) && is_digits(fraction))
        .then(|| format!("{whole}{fraction:0<3.3}").parse().ok())?
}

/// The ms since 1970 of a time in RFC 3339, or of a number of seconds.
pub fn timestamp_ms(raw: &RawValue) -> Result<i64, &'static str> {
    // .NET escapes the plus sign.
    let text = serde_json::from_str::<String>(raw.get()).unwrap_or_else(|_| raw.get().into());
    let written = || Time::parse(&text).filter(|it| it.has_zone());
    let time = seconds_as_ms(&text).or_else(|| Some(written()?.since_1970().as_millis() as i64));
    time.filter(|it| (0..=TIME_MS_MAX).contains(it)).ok_or(
        "timestamp must be a time such as 2024-05-01T12:00:00Z, or seconds (not ms) since 1970",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_several_spellings() {
        let parse = |text| timestamp_ms(serde_json::from_str(text).expect("JSON")).ok();
        for text in [
            r#""2023-11-14T22:13:21.1Z""#,
            r#""2023-11-15T03:43:21.100+05:30""#,
            r#""2023-11-14T18:43:21.1-0330""#,
            r#""2023-11-14t23:13:21.1\u002B01""#,
            "1700000001.1",
            r#""1700000001.100999""#,
        ] {
            assert_eq!(parse(text), Some(1_700_000_001_100), "{text}");
        }
        for text in [
            "1700000001100",
            "-1",
            r#""2023-11-14""#,
            r#""2023-11-14T22:13:21""#,
            r#""2023-11-14T22:13:21+24:00""#,
            r#""1970-01-01T00:00:00+01:00""#,
            r#""é+é""#,
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_integer_is_never_rounded_or_cut() {
        let parse = |text| {
            serde_json::from_str::<Integer<i32>>(text)
                .ok()
                .map(|it| it.0)
        };
        assert_eq!(["7", "7.0", "\"7\""].map(parse), [Some(7); 3]);
        assert_eq!(["7.5", "4294967303", "\"\"", "[7]"].map(parse), [None; 4]);
    }
}
