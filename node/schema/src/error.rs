//! The registry's errors, with Confluent's codes. Programs match messages too, so each opens with Confluent's words.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

/// The most characters of a message. It may quote a client's text.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// Cuts the middle out of a long message, whose end names the cause.
pub(crate) fn shortened(message: &str, chars: usize) -> String {
    let starts = || message.char_indices().map(|it| it.0);
    match (starts().nth(chars / 2), starts().nth_back(chars / 2)) {
        (Some(head), Some(tail)) if head < tail => {
            format!("{} ... {}", &message[..head], &message[tail..])
        }
        _ => message.into(),
    }
}

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Error {
    /// An HTTP status, or one followed by two digits.
    #[serde(rename = "error_code")]
    pub code: u16,
    #[serde(default)]
    pub message: String,
}

impl Error {
    pub const NO_SUBJECT: u16 = 40401;
    pub const NO_VERSION: u16 = 40402;
    pub const NO_SCHEMA: u16 = 40403;
    pub const SUBJECT_SOFT_DELETED: u16 = 40404;
    pub const SUBJECT_NOT_SOFT_DELETED: u16 = 40405;
    pub const VERSION_SOFT_DELETED: u16 = 40406;
    pub const VERSION_NOT_SOFT_DELETED: u16 = 40407;
    pub const NO_CONFIG: u16 = 40408;
    pub const NO_MODE: u16 = 40409;
    pub const INCOMPATIBLE: u16 = 409;
    pub const INVALID_SCHEMA: u16 = 42201;
    pub const INVALID_VERSION: u16 = 42202;
    pub const INVALID_LEVEL: u16 = 42203;
    pub const INVALID_MODE: u16 = 42204;
    pub const NOT_PERMITTED: u16 = 42205;
    pub const REFERENCED: u16 = 42206;
    pub const ID_MISMATCH: u16 = 42207;
    pub const INVALID_SUBJECT: u16 = 42208;
    pub const TOO_LARGE: u16 = 42209;
    pub const INVALID_RULE_SET: u16 = 42210;
    pub const STORE: u16 = 50001;
    pub const TIMEOUT: u16 = 50002;

    pub fn new(code: u16, message: impl AsRef<str>) -> Error {
        let message = shortened(message.as_ref(), MESSAGE_CHARS_MAX);
        Error { code, message }
    }

    pub fn no_subject(subject: &str) -> Error {
        Error::new(Error::NO_SUBJECT, format!("Subject '{subject}' not found."))
    }

    pub fn no_schema(id: impl Display) -> Error {
        Error::new(Error::NO_SCHEMA, format!("Schema {id} not found"))
    }

    pub fn invalid_schema(why: impl Display) -> Error {
        Error::new(Error::INVALID_SCHEMA, format!("Invalid schema: {why}"))
    }

    pub fn too_large(why: impl Display) -> Error {
        Error::new(Error::TOO_LARGE, format!("Schema is too large: {why}"))
    }

    pub fn not_permitted(message: impl AsRef<str>) -> Error {
        Error::new(Error::NOT_PERMITTED, message)
    }

    pub fn store(why: impl Display) -> Error {
        let message = format!("Error in the backend data store: {why}");
        Error::new(Error::STORE, message)
    }

    /// The same request may succeed later.
    pub fn timeout(why: impl Display) -> Error {
        Error::new(Error::TIMEOUT, format!("Operation timed out: {why}"))
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
