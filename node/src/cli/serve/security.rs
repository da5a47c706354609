//! The flags for TLS and for the first superuser.

use std::path::PathBuf;

use clap::Args;

use crate::cli::error::CommandError;
use crate::config::bootstrap_user::{read_password, user_name, BootstrapUser};
use crate::config::listeners::Listener;
use crate::config::tls::{Tls, TlsFiles};

#[derive(Args, Debug)]
pub struct SecurityFlags {
    /// PEM file with the certificate chain for listeners with the option tls. It is read again every 10 seconds.
    #[arg(long, requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert.
    #[arg(long, requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Create this superuser and enforce ACLs, unless the cluster already has superusers or an authorizer mode.
    #[arg(long, value_name = "NAME", requires = "bootstrap_password_file", value_parser = user_name)]
    bootstrap_user: Option<String>,
    /// File with the password of --bootstrap-user.
    #[arg(long, requires = "bootstrap_user")]
    bootstrap_password_file: Option<PathBuf>,
    /// Set the password of --bootstrap-user and make it a superuser in any case. This replaces a lost password.
    #[arg(long, requires = "bootstrap_user")]
    bootstrap_reset: bool,
}

impl SecurityFlags {
    /// Reads the password of the first superuser.
    pub fn bootstrap_user(&self) -> Result<Option<BootstrapUser>, CommandError> {
        let (Some(name), Some(file)) = (&self.bootstrap_user, &self.bootstrap_password_file) else {
            return Ok(None);
        };
        Ok(Some(BootstrapUser {
            name: name.clone(),
            password: read_password(file)?,
            resets: self.bootstrap_reset,
        }))
    }

    /// Reads the certificates. Files that no listener uses are refused, because the operator expects encryption.
    pub fn tls(&self, listeners: &[Listener]) -> Result<Option<Tls>, CommandError> {
        let files = self.tls_cert.clone().zip(self.tls_key.clone());
        match (files, listeners.iter().find(|it| it.has_tls)) {
            (None, None) => Ok(None),
            (None, Some(it)) => Err(CommandError::failed(format!(
                "the listener {} has TLS, so --tls-cert and --tls-key are required",
                it.name
            ))),
            (Some(_), None) => Err(CommandError::failed(
                "no listener uses --tls-cert; add one such as --listener 'secure://HOST:PORT?tls'",
            )),
            (Some((cert, key)), Some(_)) => Ok(Some(Tls::load(TlsFiles { cert, key })?)),
        }
    }
}
