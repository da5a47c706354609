//! The bodies of the consumer routes.

use seedlog_client::position::Position;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::client::Client;
use crate::error::ApiError;
use crate::format::Format;
use crate::json::{List, Object};
use crate::offset_check::check_position;
use crate::scalars::{Integer, timestamp_ms, unquoted};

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
        if (1..=NAME_BYTES_MAX).contains(&text.len()) {
            Ok(Name(text))
        } else {
            Err(format!("a name must have 1 to {NAME_BYTES_MAX} bytes"))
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
#[serde(try_from = "Box<RawValue>")]
pub struct Flag(pub bool);

impl TryFrom<Box<RawValue>> for Flag {
    type Error = &'static str;

    fn try_from(raw: Box<RawValue>) -> Result<Flag, Self::Error> {
        unquoted(&raw)
            .to_ascii_lowercase()
            .parse()
            .map(Flag)
            .or(Err("expected true or false"))
    }
}

/// Other settings are ignored, because tools send those of their own proxy.
#[derive(Default, Deserialize)]
pub struct Creation {
    /// An older field, which wins over `name`.
    pub id: Option<Name>,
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
    pub partition: Integer<i32>,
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
    pub partition: Integer<i32>,
    pub offset: Integer<i64>,
    pub metadata: Option<String>,
}

impl Offset {
    /// The offset, which must not be below `least`, and must not be a time. The one after it exists too.
    pub async fn checked(&self, client: &Client, least: i64) -> Result<i64, ApiError> {
        let (Integer(offset), Integer(index)) = (self.offset, self.partition);
        if !(least..i64::MAX).contains(&offset) {
            return Err(ApiError::invalid(format!("{offset} is not an offset")));
        }
        let (position, advice) = (Position::Offset(offset), " in the `timestamps` of a seek");
        check_position(client, &self.topic.0, &[index], position, advice).await?;
        Ok(offset)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Offsets {
    pub offsets: Option<Items<Offset>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Timestamp {
    pub topic: Name,
    pub partition: Integer<i32>,
    timestamp: Box<RawValue>,
    #[serde(rename = "metadata")]
    _metadata: Option<String>,
}

impl Timestamp {
    pub fn ms(&self) -> Result<i64, ApiError> {
        timestamp_ms(&self.timestamp).map_err(ApiError::invalid)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seek {
    pub offsets: Option<Items<Offset>>,
    pub timestamps: Option<Items<Timestamp>>,
}
