//! Reads the headers of a record: an object with values as text, or Confluent's array with values in base64.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::error::ApiError;
use crate::json::{List, Object};

const HEADERS_MAX: usize = 64;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    name: String,
    value: Option<String>,
}

/// Keeps the order of the headers and repeated names, as Kafka does.
#[derive(Default)]
pub struct Headers {
    all: Vec<Header>,
    is_base64: bool,
}

impl Headers {
    pub fn decode(self) -> Result<Vec<(String, Option<Bytes>)>, ApiError> {
        let decode = |value: String| {
            if !self.is_base64 {
                return Ok(value.into());
            }
            // Without its padding, most words would pass for base64.
            BASE64_STANDARD.decode(value).map(Bytes::from).map_err(|_| {
                ApiError::invalid(
                    r#"a header's value is not base64; send text as "headers": {"NAME": "VALUE"}"#,
                )
            })
        };
        let each = self.all.into_iter();
        each.map(|it| Ok((it.name, it.value.map(decode).transpose()?)))
            .collect()
    }
}

impl<'a> Visitor<'a> for Headers {
    type Value = Headers;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<Headers, A::Error> {
        while let Some((name, value)) = members.next_entry()? {
            if self.all.len() == HEADERS_MAX {
                return Err(A::Error::custom(format!(
                    "a record has more than {HEADERS_MAX} headers"
                )));
            }
            self.all.push(Header { name, value });
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'a>>(self, items: A) -> Result<Headers, A::Error> {
        let List(all) = List::<_, HEADERS_MAX>::default().visit_seq(items)?;
        Ok(Headers {
            all: all.into_iter().map(|Object(it)| it).collect(),
            is_base64: true,
        })
    }
}

impl<'a> Deserialize<'a> for Headers {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Headers, D::Error> {
        from.deserialize_any(Headers::default())
    }
}
