//! Compares what a record holds with the value of a comparison: as numbers, as times, or as texts.

use std::cmp::Ordering;

use jiff::SignedDuration;

use super::verdict::{Untestable, Verdict};
use crate::time::{Time, Zone, starts_with_date};

/// An error shows at most so many characters of a field.
const SHOWN_CHARS: usize = 40;

/// The results of a comparison that satisfy an operator. `None` stands for two values of different kinds.
pub type Accepted = &'static [Option<Ordering>];

/// Integers stay exact, because ids often exceed 2^53.
#[derive(Clone, Copy, Debug)]
pub struct Number {
    integer: Option<i128>,
    float: f64,
}

impl Number {
    pub fn parse(text: &str) -> Option<Number> {
        let float = text.parse().ok().filter(|it: &f64| it.is_finite())?;
        let integer = text.parse().ok();
        Some(Number { integer, float })
    }

    fn compare(self, other: Number) -> Option<Ordering> {
        match self.integer.zip(other.integer) {
            Some((own, other)) => Some(own.cmp(&other)),
            None => self.float.partial_cmp(&other.float),
        }
    }

    fn as_time(self) -> Option<Time> {
        match self.integer {
            // Many programs write 0 for "never", which is 1970 in every unit.
            Some(0) => Time::after_1970(SignedDuration::ZERO),
            Some(integer) => Time::of_number(integer.try_into().ok()?),
            // The next smaller unit keeps the fraction.
            None => Time::of_number((self.float * 1e3).round() as i64),
        }
    }
}

/// What a record has in the place that a comparison names.
#[derive(Clone, Copy)]
pub struct Found<'a> {
    /// A string's content, or the spelling of any other value.
    pub text: &'a str,
    /// Whether it is JSON, and no string.
    pub is_bare: bool,
}

/// The sign and the value of a comparison.
#[derive(Clone, Debug)]
pub struct Operand {
    pub text: String,
    pub is_quoted: bool,
    /// `None` for a quoted value.
    pub number: Option<Number>,
    pub time: Option<Time>,
    pub accepted: Accepted,
    /// Whether the sign is `<`, `<=`, `>` or `>=`.
    pub is_ordering: bool,
}

/// The result of a comparison, or the reason why it has none.
type Order = Result<Option<Ordering>, String>;

/// Parses a time that is written with its dashes. Plain digits are a number.
pub fn written_time(text: &str) -> Option<Time> {
    starts_with_date(text).then(|| Time::parse(text))?
}

impl Operand {
    pub fn test(&self, found: Found, zone: &Zone) -> Verdict {
        let order = self.order(found, zone).map_err(|why| {
            let shown = String::from_iter(found.text.chars().take(SHOWN_CHARS));
            Untestable::Incomparable(format!(
                "`{shown}` cannot be compared with `{}`: {why}",
                self.text
            ))
        })?;
        Ok(self.accepted.contains(&order))
    }

    fn order(&self, found: Found, zone: &Zone) -> Order {
        // `1,000` equals that text as well as the number.
        if found.text == self.text {
            return Ok(Some(Ordering::Equal));
        }
        match (self.number, self.time) {
            _ if found.is_bare && found.text == "null" => Ok(None),
            (Some(wanted), _) => match Number::parse(found.text) {
                Some(number) => Ok(number.compare(wanted)),
                None => self.of_other_kind(found, "the field is not a plain number"),
            },
            (_, Some(wanted)) if self.is_ordering || !self.is_quoted || found.is_bare => {
                self.order_of_times(found, wanted, zone)
            }
            _ => self.order_of_texts(found),
        }
    }

    /// A word such as `n/a` is neither less nor greater. A text with digits may be a number or a time in another form.
    fn of_other_kind(&self, found: Found, why: &str) -> Order {
        if self.is_ordering && found.text.contains(|it: char| it.is_ascii_digit()) {
            return Err(format!("{why}; quotes around the value compare texts"));
        }
        Ok(None)
    }

    fn order_of_times(&self, found: Found, wanted: Time, zone: &Zone) -> Order {
        let number = Number::parse(found.text);
        let time = number.map_or_else(|| written_time(found.text), Number::as_time);
        match time {
            Some(time) if time.has_time_of_day && !wanted.has_time_of_day && !self.is_ordering => {
                Err("the field has a time of day, so give the day's bounds with >= and <".into())
            }
            Some(time) => time.compare(wanted, zone).map(Some),
            None if number.is_some() && (found.is_bare || self.is_ordering) => {
                let passed = wanted.since_1970();
                Err(format!(
                    "the field's unit is not clear, so give a number, such as {} for days or {} for ms since 1970 in UTC",
                    passed.as_hours().div_euclid(24),
                    passed.as_millis()
                ))
            }
            None if self.is_quoted => self.order_of_texts(found),
            None => self.of_other_kind(found, "the field is not a time in ISO 8601"),
        }
    }

    fn order_of_texts(&self, found: Found) -> Order {
        if self.is_ordering && found.is_bare {
            return Err(
                "the field is not a text; give a number without quotes, or a time such as 2026-12-19T18:00:00Z".into(),
            );
        }
        // A year or a month sorts before all of its days.
        let is_date_with = |rest: &str| written_time(&(self.text.clone() + rest)).is_some();
        if self.is_ordering
            && written_time(found.text).is_some()
            && !(is_date_with("-01") || is_date_with("-01-01"))
        {
            return Err("the field is a time, so give one such as 2026-12-19T18:00:00Z".into());
        }
        Ok(Some(found.text.cmp(&self.text)))
    }
}
