//! The records of the registry's topic. `docs/formats.md` describes them, and every later build must read them.

use serde::{Deserialize, Serialize};

use super::settings::{Config, Mode};
use crate::error::{Error, Result};
use crate::schema::{Guid, Reference, SchemaType};

const FORMAT: u32 = 1;
/// A record must fit into a batch of the default `max.message.bytes`.
const RECORD_BYTES_MAX: usize = 1_000_000;

/// The random name of a record. The first record comes after token 0.
pub type Token = Guid;

/// One whole change. It counts only if `after` names the last record that has counted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    format: u32,
    pub token: Token,
    pub(super) after: Token,
    pub(super) change: Change,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Change {
    /// Adds a version to a subject.
    Register {
        subject: String,
        version: i32,
        id: i32,
        /// Absent if another version has this id.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        schema: Option<NewSchema>,
    },
    Delete {
        subject: String,
        versions: Vec<i32>,
        permanent: bool,
    },
    /// Replaces the config of a subject, or the global one.
    Config {
        subject: Option<String>,
        config: Config,
    },
    Mode {
        subject: Option<String>,
        mode: Option<Mode>,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewSchema {
    pub(super) schema_type: SchemaType,
    pub(super) text: String,
    pub(super) references: Vec<Reference>,
    pub(super) guid: Guid,
    pub(super) at: Moment,
}

/// When a broker has decided a change.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Moment {
    /// In ms since 1970.
    pub time: i64,
    /// The leader epoch of the topic's partition.
    pub leader_epoch: i32,
}

impl Record {
    pub(super) fn new(token: Token, after: Token, change: Change) -> Record {
        Record {
            format: FORMAT,
            token,
            after,
            change,
        }
    }

    pub fn encode(&self) -> Result<Vec<u8>> {
        let bytes = serde_json::to_vec(self).map_err(Error::store)?;
        if bytes.len() > RECORD_BYTES_MAX {
            let why = format!("as JSON it may have {RECORD_BYTES_MAX} bytes");
            return Err(Error::too_large(why));
        }
        Ok(bytes)
    }

    /// The error says why this build cannot read the record.
    pub fn decode(bytes: &[u8]) -> std::result::Result<Record, String> {
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let record = serde_json::from_slice::<Record>(bytes);
        let format = match &record {
            Ok(it) => it.format,
            Err(_) => serde_json::from_slice(bytes).map_or(FORMAT, |it: Head| it.format),
        };
        if format != FORMAT {
            return Err(format!("it has format {format}, which needs a newer build"));
        }
        record.map_err(|it| it.to_string())
    }
}
