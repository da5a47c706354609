//! The flags for TLS, tokens, the first superuser and the audit log.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::Args;
use seedlog_core::sasl::Mechanism;

use crate::cli::error::CommandError;
use crate::config::bootstrap_user::{read_password, user_name, BootstrapUser};
use crate::config::listeners::Listener;
use crate::config::tls::{Tls, TlsFiles};
use crate::logging::audit_file;
use crate::server::jwt::TokenRules;
use crate::server::tokens::Tokens;

#[derive(Args, Debug)]
pub struct SecurityFlags {
    /// PEM file with the certificate chain for listeners with the option tls. It is read again every 10 seconds.
    #[arg(long, requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert.
    #[arg(long, requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// PEM file with the authorities that sign the certificates of clients, for listeners with the option mtls.
    #[arg(long, requires = "tls_cert")]
    tls_client_ca: Option<PathBuf>,
    /// JSON Web Key Set with the keys that sign the tokens of OAUTHBEARER. Changes take effect within 10 seconds.
    #[arg(long, requires_all = ["oauth_issuer", "oauth_audience"])]
    oauth_jwks_file: Option<PathBuf>,
    /// The value that a token's iss must have.
    #[arg(long, requires = "oauth_jwks_file", value_parser = NonEmptyStringValueParser::new())]
    oauth_issuer: Option<String>,
    /// The value that a token's aud must have or contain.
    #[arg(long, requires = "oauth_jwks_file", value_parser = NonEmptyStringValueParser::new())]
    oauth_audience: Option<String>,
    /// The claim of a token that names the user.
    #[arg(long, default_value = "sub")]
    oauth_user_claim: String,
    /// Text to put before the name in a token. Without it, the issuer can name any user, including a superuser.
    #[arg(long, requires = "oauth_jwks_file")]
    oauth_user_prefix: Option<String>,
    /// Append logins, denials and admin requests to this file as JSON lines, whatever --log-level is.
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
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
            is_generated: false,
        }))
    }

    /// Opens the file of --audit-log.
    pub fn open_audit_log(&self) -> Result<(), CommandError> {
        self.audit_log.as_ref().map_or(Ok(()), |path| {
            audit_file::open(path).map_err(|it| CommandError::io(path.display().to_string(), it))
        })
    }

    /// Reads the keys for tokens.
    pub fn tokens(&self, listeners: &[Listener]) -> Result<Option<Tokens>, CommandError> {
        let user = listeners
            .iter()
            .find(|it| it.mechanisms.contains(&Mechanism::OAuthBearer));
        let Some(jwks_file) = needed(
            &self.oauth_jwks_file,
            "--oauth-jwks-file",
            user,
            "sasl=OAUTHBEARER",
        )?
        else {
            return Ok(None);
        };
        Ok(Some(Tokens::load(
            jwks_file,
            TokenRules {
                issuer: self.oauth_issuer.clone().unwrap_or_default(),
                audience: self.oauth_audience.clone().unwrap_or_default(),
                user_claim: self.oauth_user_claim.clone(),
                user_prefix: self.oauth_user_prefix.clone().unwrap_or_default(),
            },
        )?))
    }

    /// Reads the certificates.
    pub fn tls(&self, listeners: &[Listener]) -> Result<Option<Tls>, CommandError> {
        let [tls, mtls] = [
            listeners.iter().find(|it| it.has_tls),
            listeners.iter().find(|it| it.has_mtls),
        ];
        let cert = needed(&self.tls_cert, "--tls-cert", tls, "tls")?;
        let client_ca = needed(&self.tls_client_ca, "--tls-client-ca", mtls, "mtls")?;
        let files = cert.zip(self.tls_key.clone()).map(|(cert, key)| TlsFiles {
            cert,
            key,
            client_ca,
        });
        Ok(files.map(Tls::load).transpose()?)
    }
}

/// Checks that a file is given exactly if a listener has the option that uses it. With an unused file, the operator
/// would expect a protection that is not in force.
fn needed(
    file: &Option<PathBuf>,
    flag: &str,
    user: Option<&Listener>,
    option: &str,
) -> Result<Option<PathBuf>, CommandError> {
    match (file, user) {
        (None, Some(it)) => Err(CommandError::failed(format!(
            "the listener {} has {option}, so {flag} is required",
            it.name
        ))),
        (Some(_), None) => Err(CommandError::failed(format!(
            "no listener uses {flag}; add one such as --listener 'secure://HOST:PORT?{option}'"
        ))),
        _ => Ok(file.clone()),
    }
}
