//! How the connections of one command are secured: TLS, a SASL login, both or neither.

use std::sync::{Arc, OnceLock};

use rustls::ClientConfig;
use seedlog_base::config::listeners::HostPort;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::{ClientLogin, Mechanism};

use crate::error::{ClientError, IN_CLEAR_TEXT, LoginError};

/// The default is PLAINTEXT.
#[derive(Clone, Debug, Default)]
pub struct Security {
    pub tls: Option<Arc<ClientConfig>>,
    pub login: Option<ClientLogin>,
    /// Whether passwords may go beyond loopback without TLS.
    pub is_insecure: bool,
    /// The first failed login. All clones share it, so that no retry loop sends a wrong password again.
    failure: Arc<OnceLock<LoginError>>,
}

impl Security {
    pub fn new(tls: Option<Arc<ClientConfig>>, login: Option<ClientLogin>) -> Security {
        Security {
            tls,
            login,
            is_insecure: false,
            failure: Arc::default(),
        }
    }

    /// Whether a password may be sent to this HOST:PORT.
    pub fn may_send_password(&self, address: &str) -> bool {
        self.tls.is_some()
            || self.is_insecure
            || HostPort::parse(address).is_ok_and(|it| it.is_loopback())
    }

    /// Fails the login if it would send its password in clear text to this HOST:PORT. SCRAM sends none.
    pub fn check_login_at(&self, address: &str) -> Result<(), ClientError> {
        match &self.login {
            Some(it)
                if !matches!(it.mechanism, Mechanism::Scram(_))
                    && !self.may_send_password(address) =>
            {
                Err(self.fail(LoginError {
                    address: address.into(),
                    user: it.user.clone(),
                    code: ErrorCode::SaslAuthenticationFailed,
                    reason: format!("with {}, the password {IN_CLEAR_TEXT}", it.mechanism.name()),
                }))
            }
            _ => Ok(()),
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
