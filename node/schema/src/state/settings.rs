//! The compatibility level and the mode, of a subject or of the whole registry.

use std::str::FromStr;

use serde::de::IntoDeserializer;
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// Against which versions a new one is checked. Backward: the new schema reads old records. Forward: the reverse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    pub(super) fn is_backward(self) -> bool {
        !matches!(
            self,
            Level::None | Level::Forward | Level::ForwardTransitive
        )
    }

    pub(super) fn is_forward(self) -> bool {
        !matches!(
            self,
            Level::None | Level::Backward | Level::BackwardTransitive
        )
    }

    pub(super) fn is_transitive(self) -> bool {
        use Level::*;
        matches!(
            self,
            BackwardTransitive | ForwardTransitive | FullTransitive
        )
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// A registration names its id, and its schema is stored unchecked.
    Import,
}

/// The parts that are not set follow the global config.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compatibility: Option<Level>,
    /// It is only kept, because every lookup normalizes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
}

impl Config {
    /// Fills the parts that are not set from `other`.
    pub fn or(self, other: Config) -> Config {
        Config {
            compatibility: self.compatibility.or(other.compatibility),
            normalize: self.normalize.or(other.normalize),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Settings {
    pub config: Config,
    pub mode: Option<Mode>,
}

fn by_name<'a, T: Deserialize<'a>>(text: &str) -> Result<T, serde::de::value::Error> {
    T::deserialize(text.to_ascii_uppercase().into_deserializer())
}

impl FromStr for Level {
    type Err = Error;

    fn from_str(text: &str) -> Result<Level, Error> {
        let message = "Invalid compatibility level. Valid values are none, backward, forward, full, \
                       backward_transitive, forward_transitive, and full_transitive";
        by_name(text).map_err(|_| Error::new(Error::INVALID_LEVEL, message))
    }
}

impl FromStr for Mode {
    type Err = Error;

    fn from_str(text: &str) -> Result<Mode, Error> {
        let message = "Invalid mode. Valid values are READWRITE, READONLY and IMPORT";
        by_name(text).map_err(|_| Error::new(Error::INVALID_MODE, message))
    }
}
