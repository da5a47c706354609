//! The error that ends a command, and the exit code for it.

use std::io;

use seedlog_base::config::bootstrap_user::PasswordError;
use seedlog_base::config::cluster_key::KeyError;
use seedlog_base::config::jwks::JwksError;
use seedlog_base::config::listeners::ListenerError;
use seedlog_base::config::store::StoreError;
use seedlog_base::config::units::NotNameValue;
use seedlog_base::random::RandomError;
use seedlog_client::error::ClientError;
use seedlog_disk::data_dir::DataDirError;
use seedlog_offline::check::CheckError;
use seedlog_offline::recovery::RecoveryError;
use seedlog_server::error::ServerError;

use crate::advice::with_advice;
use crate::produce::line_error::LineError;

/// A command has failed. The `Display` text is the message for the user.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("{}", with_advice(.0))]
    Client(#[from] ClientError),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Listener(#[from] ListenerError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Jwks(#[from] JwksError),
    #[error(transparent)]
    Password(#[from] PasswordError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Check(#[from] CheckError),
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    #[error(transparent)]
    Random(#[from] RandomError),
    #[error(transparent)]
    Usage(#[from] NotNameValue),
    /// The flags do not fit together, for this reason.
    #[error("{0}")]
    Flags(&'static str),
    /// The command itself refuses to continue, for this reason.
    #[error("{0}")]
    Failed(String),
    #[error("{subject}: {source}")]
    Io { subject: String, source: io::Error },
    #[error("line {number} of the input: {source}{consequence}")]
    Line {
        number: u64,
        source: LineError,
        consequence: &'static str,
    },
    #[error("{first}; and then {then}")]
    Both {
        first: Box<CommandError>,
        then: Box<CommandError>,
    },
    /// A failure, and what has become of the command's work.
    #[error("{cause}; {outcome}")]
    WithOutcome {
        cause: Box<CommandError>,
        outcome: String,
    },
    /// `cluster health` has found the problems that it has printed. This text sums them up.
    #[error("unhealthy: {0}")]
    Unhealthy(String),
    /// A connection has failed, and this advice suits the command better than the usual one.
    #[error("{source}; {advice}")]
    Unreachable {
        source: ClientError,
        advice: &'static str,
    },
    /// The schema registry has refused a request.
    #[error("{} [{}]", .0.message, .0.code)]
    Registry(#[from] seedlog_schema::error::Error),
    /// No schema registry has answered, for this reason.
    #[error("{0}")]
    NoRegistry(String),
    #[error("stopped before the end of the input")]
    Interrupted,
    /// The reader of the output has seen enough, as in `seedlog consume clicks | head`. This counts as success.
    #[error("the output was closed")]
    OutputClosed,
}

impl CommandError {
    /// See [`CommandError::Failed`].
    pub fn failed(reason: impl Into<String>) -> CommandError {
        CommandError::Failed(reason.into())
    }

    /// See [`CommandError::WithOutcome`].
    pub fn with_outcome(self, outcome: impl Into<String>) -> CommandError {
        CommandError::WithOutcome {
            cause: Box::new(self),
            outcome: outcome.into(),
        }
    }

    /// An I/O error. `subject` names the file, or what was attempted.
    pub fn io(subject: impl ToString, source: io::Error) -> CommandError {
        CommandError::Io {
            subject: subject.to_string(),
            source,
        }
    }

    /// A write to standard output or standard error has failed.
    pub fn output(error: io::Error) -> CommandError {
        match error.kind() {
            io::ErrorKind::BrokenPipe => CommandError::OutputClosed,
            _ => CommandError::io("cannot write the output", error),
        }
    }

    /// Whether no broker could be reached, or the connection was lost.
    pub fn is_unreachable(&self) -> bool {
        matches!(self, CommandError::Client(source) | CommandError::Unreachable { source, .. } if source.is_unreachable())
    }

    /// The exit code of the process. `seedlog --help` lists the codes.
    pub fn exit_code(&self) -> u8 {
        match self {
            CommandError::OutputClosed => 0,
            CommandError::Usage(_) | CommandError::Flags(_) => 2,
            _ if self.is_unreachable() => 3,
            CommandError::NoRegistry(_) => 3,
            CommandError::Interrupted => 130,
            CommandError::Both { first, .. } => first.exit_code(),
            CommandError::WithOutcome { cause, .. } => cause.exit_code(),
            _ => 1,
        }
    }
}
