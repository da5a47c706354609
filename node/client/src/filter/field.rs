//! Compares one field of a record with a value, as in `user.id = 12`.
//!
//! The JSON is walked without building a tree, so a large record takes no further memory.

use std::borrow::Cow;
use std::fmt;

use seedlog_net::records::Borrowed;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::operand::{Found, Operand};
use super::text::{Text, lossy};
use super::verdict::{Untestable, Verdict, any, either};
use crate::time::Zone;

/// Each level of objects and arrays is parsed once more.
const DEPTH_MAX: usize = 32;

#[derive(Clone, Debug)]
pub enum Source {
    Key,
    Value,
    /// The value, in a comparison such as `timestamp > 5` that may be meant for the record itself.
    Ambiguous,
    Header(String),
}

#[derive(Clone, Debug)]
pub enum Test {
    Contains(Text),
    Compares(Operand),
}

#[derive(Clone, Debug)]
pub struct Comparison {
    pub source: Source,
    /// The names of fields, and the indexes of items.
    pub path: Vec<String>,
    pub test: Test,
}

impl Test {
    fn passes(&self, found: Found, zone: &Zone) -> Verdict {
        match self {
            Test::Contains(text) => Ok(text.is_in(found.text.as_bytes())),
            Test::Compares(operand) => operand.test(found, zone),
        }
    }

    /// Whether the test says something about a whole binary key or value.
    fn takes_bytes(&self) -> bool {
        match self {
            Test::Contains(_) => true,
            Test::Compares(operand) => operand.text == "null",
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
    zone: &'a Zone,
    depth: usize,
}

impl Walk<'_> {
    fn passes(self, json: &str) -> Verdict {
        let json = json.trim_ascii();
        let test = |text: &str, is_bare| self.test.passes(Found { text, is_bare }, self.zone);
        match (json.as_bytes().first(), self.path) {
            (Some(b'['), _) | (Some(b'{'), [_, ..]) if self.depth >= DEPTH_MAX => Ok(false),
            (Some(b'['), _) | (Some(b'{'), [_, ..]) => {
                let mut parser = serde_json::Deserializer::from_str(json);
                parser.deserialize_any(self).unwrap_or(Ok(false))
            }
            (_, [_, ..]) => Ok(false),
            _ => match json.starts_with('"').then(|| serde_json::from_str(json)) {
                Some(Ok(JsonString(text))) => test(&text, false),
                other => test(json, other.is_none()),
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
    type Value = Verdict;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut fields: A) -> Result<Verdict, A::Error> {
        let mut passes = Ok(false);
        while let Some(JsonString(name)) = fields.next_key()? {
            if let Some(steps) = self.steps_in(&name) {
                let field = fields.next_value::<&RawValue>()?;
                passes = either(passes, || self.below(steps).passes(field.get()));
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(passes)
    }

    /// Without an index in the path, any item may pass.
    fn visit_seq<A: SeqAccess<'a>>(self, mut items: A) -> Result<Verdict, A::Error> {
        let index = self.path.first().and_then(|it| it.parse::<usize>().ok());
        let below = self.below(usize::from(index.is_some()));
        let mut passes = Ok(false);
        let mut nth = 0;
        while let Some(item) = items.next_element::<&RawValue>()? {
            if index.is_none_or(|it| it == nth) {
                passes = either(passes, || below.passes(item.get()));
            }
            nth += 1;
        }
        Ok(passes)
    }
}

impl Comparison {
    fn passes(&self, bytes: Option<&[u8]>, zone: &Zone) -> Verdict {
        let text = lossy(bytes.unwrap_or(b"null"));
        // A whole key, value or header need not be JSON, even if it begins with a bracket.
        if self.path.is_empty() && !text.starts_with('"') {
            let found = Found {
                text: &text,
                is_bare: bytes.is_none(),
            };
            return self.test.passes(found, zone);
        }
        let walk = Walk {
            path: &self.path,
            test: &self.test,
            zone,
            depth: 0,
        };
        walk.passes(text.trim_start_matches('\u{feff}'))
    }

    /// Fails if the value lacks the field.
    fn check_field(&self, record: &Borrowed, zone: &Zone) -> Result<(), Untestable> {
        let exists = Comparison {
            source: Source::Value,
            path: self.path.clone(),
            test: Test::Contains(Text::new("")),
        };
        if exists.matches(record, zone)? {
            return Ok(());
        }
        let name = &self.path[0];
        Err(Untestable::Incomparable(format!(
            "its value has no field {name}, and a filter does not see the record's own {name}; choose that with the \
             position and the partition of the read, or write value.{name}"
        )))
    }

    pub fn matches(&self, record: &Borrowed, zone: &Zone) -> Verdict {
        let (bytes, part) = match &self.source {
            Source::Key => (record.key, KEY),
            Source::Value => (record.value, VALUE),
            Source::Ambiguous => {
                self.check_field(record, zone)?;
                (record.value, VALUE)
            }
            Source::Header(wanted) => {
                return any(&record.headers, |(name, value)| {
                    Ok(*name == wanted.as_bytes() && self.passes(*value, zone)?)
                });
            }
        };
        match bytes.map(|it| part.readable(it, record)) {
            Some(None) if self.path.is_empty() && self.test.takes_bytes() => {
                self.passes(bytes, zone)
            }
            Some(None) => Err(Untestable::Undecoded(part.name)),
            readable => self.passes(readable.flatten(), zone),
        }
    }
}

/// The key or the value of a record.
struct Part {
    name: &'static str,
    /// The header that may name its schema.
    header: &'static [u8],
}

const KEY: Part = Part {
    name: "key",
    header: b"__key_schema_id",
};
const VALUE: Part = Part {
    name: "value",
    header: b"__value_schema_id",
};

impl Part {
    /// Drops the prefix that names a schema, by its id or its GUID. Returns `None` if only the schema can read the rest.
    fn readable<'a>(&self, bytes: &'a [u8], record: &Borrowed) -> Option<&'a [u8]> {
        let rest = match bytes {
            _ if record.headers.iter().any(|it| it.0 == self.header) => bytes,
            [0, _, _, _, _, rest @ ..] => rest,
            [1, rest @ ..] if rest.len() >= 16 => &rest[16..],
            _ => return Some(bytes),
        };
        serde_json::from_slice(rest).ok().map(|IgnoredAny| rest)
    }
}

/// Whether the value names a schema, and is not JSON.
pub fn is_value_undecoded(record: &Borrowed) -> bool {
    (record.value).is_some_and(|it| VALUE.readable(it, record).is_none())
}
