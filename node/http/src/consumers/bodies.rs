//! The bodies of the consumer routes.

use serde::Deserialize;

use crate::call::Format;
use crate::error::ApiError;
use crate::json::{List, Object};

/// The most topics or partitions in one body.
const ITEMS_MAX: usize = 1_000;
/// The most bytes of a name.
const NAME_BYTES_MAX: usize = 249;

pub type Items<T> = List<Object<T>, ITEMS_MAX>;

/// The name of an instance or a topic.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub struct Name(pub String);

impl TryFrom<String> for Name {
    type Error = String;

    fn try_from(text: String) -> Result<Name, String> {
        match (1..=NAME_BYTES_MAX).contains(&text.len()) {
            true => Ok(Name(text)),
            false => Err(format!("a name must have 1 to {NAME_BYTES_MAX} bytes")),
        }
    }
}

/// `auto.offset.reset`.
#[derive(Clone, Copy, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Reset {
    #[serde(alias = "smallest")]
    Earliest,
    #[default]
    #[serde(alias = "largest")]
    Latest,
    None,
}

/// Clients send a flag as a boolean or as a string.
#[derive(Deserialize)]
#[serde(try_from = "Box<serde_json::value::RawValue>")]
pub struct Flag(pub bool);

impl TryFrom<Box<serde_json::value::RawValue>> for Flag {
    type Error = &'static str;

    fn try_from(raw: Box<serde_json::value::RawValue>) -> Result<Flag, Self::Error> {
        raw.get()
            .trim_matches('"')
            .parse()
            .map(Flag)
            .or(Err("expected true or false"))
    }
}

/// Other settings are ignored, because tools send those of their own proxy.
#[derive(Deserialize)]
pub struct Creation {
    #[serde(alias = "id")]
    pub name: Option<Name>,
    pub format: Option<Format>,
    #[serde(rename = "auto.offset.reset")]
    pub reset: Option<Reset>,
    #[serde(rename = "auto.commit.enable", alias = "enable.auto.commit")]
    pub auto_commit: Option<Flag>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topics {
    pub topics: Option<List<Name, ITEMS_MAX>>,
    pub topic_pattern: Option<Name>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Partition {
    pub topic: Name,
    pub partition: i32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Partitions {
    pub partitions: Items<Partition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offset {
    pub topic: Name,
    pub partition: i32,
    pub offset: i64,
    pub metadata: Option<String>,
}

impl Offset {
    /// The offset after this one exists too.
    pub fn checked(&self) -> Result<i64, ApiError> {
        match (0..i64::MAX).contains(&self.offset) {
            true => Ok(self.offset),
            false => Err(ApiError::invalid(format!(
                "{} is not an offset",
                self.offset
            ))),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offsets {
    pub offsets: Option<Items<Offset>>,
}
