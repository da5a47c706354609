//! Compares one field of a record with a value, as in `user.id = 12`.
//!
//! The JSON is walked without building a tree, so a large record takes no further memory.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

use seedlog_net::records::Borrowed;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::text::{Text, lossy};

/// Each level of objects and arrays is parsed once more.
const DEPTH_MAX: usize = 32;
/// A schema registry's serializers write a zero byte and the schema id before the JSON.
const SCHEMA_HEADER_BYTES: usize = 5;

/// The results of a comparison that satisfy an operator. `None` stands for a text that is compared with a number.
pub type Accepted = &'static [Option<Ordering>];

#[derive(Clone, Debug)]
pub enum Source {
    Key,
    Value,
    Header(String),
}

#[derive(Clone, Debug)]
pub enum Test {
    Contains(Text),
    Compares {
        text: String,
        /// `None` for a quoted value.
        number: Option<Number>,
        accepted: Accepted,
    },
}

#[derive(Clone, Debug)]
pub struct Comparison {
    pub source: Source,
    /// The names of fields, and the indexes of items.
    pub path: Vec<String>,
    pub test: Test,
}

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
}

impl Test {
    /// Tests a string's content, or the spelling of any other value.
    fn passes(&self, found: &str) -> bool {
        match self {
            Test::Contains(text) => text.is_in(found.as_bytes()),
            Test::Compares {
                text,
                number,
                accepted,
            } => accepted.contains(&match number {
                // `1,000` equals that text as well as the number.
                Some(_) if found == text => Some(Ordering::Equal),
                Some(wanted) => Number::parse(found).and_then(|it| it.compare(*wanted)),
                None => Some(found.cmp(text)),
            }),
        }
    }
}

/// A JSON string that is copied only if it has escapes.
#[derive(Deserialize)]
struct JsonString<'a>(#[serde(borrow)] Cow<'a, str>);

/// Follows the rest of a path from one JSON value.
#[derive(Clone, Copy)]
struct Walk<'a> {
    path: &'a [String],
    test: &'a Test,
    depth: usize,
}

impl Walk<'_> {
    fn passes(self, json: &str) -> bool {
        let json = json.trim_ascii();
        match (json.as_bytes().first(), self.path) {
            (Some(b'['), _) | (Some(b'{'), [_, ..]) => {
                let mut parser = serde_json::Deserializer::from_str(json);
                self.depth < DEPTH_MAX && parser.deserialize_any(self).unwrap_or(false)
            }
            (_, [_, ..]) => false,
            _ => match json.starts_with('"').then(|| serde_json::from_str(json)) {
                Some(Ok(JsonString(text))) => self.test.passes(&text),
                _ => self.test.passes(json),
            },
        }
    }

    /// The number of the path's next steps that a field's name spells. A name may have dots, as in `http.status`.
    fn steps_in(self, mut name: &str) -> Option<usize> {
        for (nth, step) in self.path.iter().enumerate() {
            name = match name.strip_prefix(step.as_str())? {
                "" => return Some(nth + 1),
                rest => rest.strip_prefix('.')?,
            };
        }
        None
    }

    fn below(self, steps: usize) -> Self {
        Walk {
            path: &self.path[steps..],
            depth: self.depth + 1,
            ..self
        }
    }
}

impl<'a> Visitor<'a> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut fields: A) -> Result<bool, A::Error> {
        let mut passes = false;
        while let Some(JsonString(name)) = fields.next_key()? {
            if let Some(steps) = self.steps_in(&name).filter(|_| !passes) {
                passes = self
                    .below(steps)
                    .passes(fields.next_value::<&RawValue>()?.get());
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(passes)
    }

    /// Without an index in the path, any item may pass.
    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<bool, A::Error> {
        let index = self.path.first().and_then(|it| it.parse::<usize>().ok());
        let below = self.below(usize::from(index.is_some()));
        let mut passes = false;
        let mut nth = 0;
        while let Some(item) = items.next_element::<&RawValue>()? {
            passes = passes || (index.is_none_or(|it| it == nth) && below.passes(item.get()));
            nth += 1;
        }
        Ok(passes)
    }
}

impl Comparison {
    fn passes(&self, bytes: Option<&[u8]>) -> bool {
        let bytes = bytes.unwrap_or(b"null");
        let bytes = match bytes.split_at_checked(SCHEMA_HEADER_BYTES) {
            Some(([0, ..], rest)) => rest,
            _ => bytes,
        };
        let text = lossy(bytes);
        // A whole key, value or header need not be JSON, even if it begins with a bracket.
        if self.path.is_empty() && !text.starts_with('"') {
            return self.test.passes(&text);
        }
        let walk = Walk {
            path: &self.path,
            test: &self.test,
            depth: 0,
        };
        walk.passes(text.trim_start_matches('\u{feff}'))
    }

    pub fn matches(&self, record: &Borrowed) -> bool {
        match &self.source {
            Source::Key => self.passes(record.key),
            Source::Value => self.passes(record.value),
            Source::Header(wanted) => (record.headers.iter())
                .any(|(name, value)| *name == wanted.as_bytes() && self.passes(*value)),
        }
    }
}
