//! The errors that keep a run from reaching a verdict.

use std::io;

use seedlog_base::random::RandomError;
use seedlog_client::error::ClientError;

/// The `Display` text is the message for the user.
#[derive(Debug, thiserror::Error)]
pub enum ChaosError {
    /// A story or a flag is wrong.
    #[error("{0}")]
    Usage(String),
    /// A broker has ended without a fault that asked for it.
    #[error("{0}")]
    BrokerDied(String),
    #[error("{0}")]
    Failed(String),
    #[error("{subject}: {source}")]
    Io { subject: String, source: io::Error },
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Random(#[from] RandomError),
    #[error("interrupted")]
    Interrupted,
}

impl ChaosError {
    /// Returns a conversion for `map_err`. `subject` names the file, or what was attempted.
    pub(crate) fn io(subject: impl ToString) -> impl FnOnce(io::Error) -> ChaosError {
        move |source| ChaosError::Io {
            subject: subject.to_string(),
            source,
        }
    }

    pub fn exit_code(&self) -> u8 {
        match self {
            ChaosError::BrokerDied(_) => 3,
            ChaosError::Interrupted => 130,
            // 1 is a verdict on the application.
            _ => 2,
        }
    }
}
