//! The errors of config files and environment variables. They all end the process as usage errors.

use std::io;

use seedlog_base::config::encoding::FileDecodeError;

/// A config file, a variable or a path cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ArgumentError {
    #[error("{path}: {source}")]
    Read { path: String, source: io::Error },
    #[error("{path}: the config file is larger than 1 MiB")]
    TooLarge { path: String },
    #[error("{path}, {source}")]
    Decode {
        path: String,
        source: FileDecodeError,
    },
    #[error("{path}, line {line}: the text is not UTF-8; save the file as UTF-8")]
    NotUtf8 { path: String, line: usize },
    #[error("{path}, {source}")]
    Properties { path: String, source: BadEscape },
    #[error("{path}: {source}")]
    Toml {
        path: String,
        source: Box<toml::de::Error>,
    },
    #[error(
        "{}\nThe file contains Kafka keys. To read it as a Kafka config, name it *.properties.",
        .0.to_string().trim_end()
    )]
    LooksLikeKafka(#[source] Box<ArgumentError>),
    #[error(
        "{path}: this is a client config (it has bootstrap.servers); --config takes a broker's server.properties, \
         or the TOML file that `seedlog config default` prints"
    )]
    ClientConfig { path: String },
    #[error(
        "Seedlog does not support these keys and cannot safely ignore them; remove them to start:{}",
        indented(.0)
    )]
    UnsafeKeys(Vec<ArgumentError>),
    #[error(
        "--config takes one file and any number of name=value, but {0} and {1} both have no '='"
    )]
    TwoFiles(String, String),
    #[error("{origin}: {reason}")]
    Invalid { origin: String, reason: String },
    #[error(transparent)]
    Path(#[from] PathError),
    #[error("{origin}: {source}")]
    PathOf { origin: String, source: PathError },
}

impl ArgumentError {
    /// An invalid key or value. `origin` is the variable, or the position in a file.
    pub fn invalid(origin: impl Into<String>, reason: impl ToString) -> ArgumentError {
        ArgumentError::Invalid {
            origin: origin.into(),
            reason: reason.to_string(),
        }
    }
}

fn indented(errors: &[ArgumentError]) -> String {
    String::from_iter(errors.iter().map(|it| format!("\n  {it}")))
}

/// A properties file has a malformed Unicode escape.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: \\u must be followed by four hex digits")]
pub struct BadEscape {
    pub line: usize,
}

/// A path cannot be expanded.
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    #[error("the path {path} needs the variable {name}, which is not set")]
    UnsetVariable { path: String, name: String },
    #[error("the path {path} has a malformed variable; write it as ${{NAME}}")]
    MalformedVariable { path: String },
    #[error("cannot expand {0}; write the full path")]
    OtherHome(String),
}
