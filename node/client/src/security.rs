//! How the connections of one command are secured: TLS, a SASL login, both or neither.

use std::sync::{Arc, OnceLock};

use rustls::ClientConfig;
use seedlog_core::sasl::ClientLogin;

use crate::error::{ClientError, LoginError};

/// The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub tls: Option<Arc<ClientConfig>>,
    pub login: Option<ClientLogin>,
    /// The first failed login. All clones share it, so that no retry loop sends a wrong password again.
    failure: Arc<OnceLock<LoginError>>,
}

impl Security {
    pub fn new(tls: Option<Arc<ClientConfig>>, login: Option<ClientLogin>) -> Security {
        Security {
            tls,
            login,
            failure: Arc::default(),
        }
    }

    /// Fails if a login has failed on any connection.
    pub fn check(&self) -> Result<(), ClientError> {
        self.failure.get().map_or(Ok(()), |it| Err(it.into()))
    }

    /// Records a failed login, and returns the first one.
    pub fn fail(&self, error: LoginError) -> ClientError {
        self.failure.get_or_init(|| error).into()
    }
}
