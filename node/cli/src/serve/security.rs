//! The flags for TLS, tokens, the first superuser and the audit log.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use seedlog_base::config::bootstrap_user::{BootstrapUser, read_password, user_name};
use seedlog_base::config::listeners::Listener;
use seedlog_base::config::tls::{Tls, TlsFiles};
use seedlog_base::logging::audit_file;
use seedlog_base::security::jwt::TokenRules;
use seedlog_core::sasl::Mechanism;
use seedlog_core::secret::Secret;
use seedlog_server::jwks_download::{DownloadedKeys, Endpoint};
use seedlog_server::tokens::{KeyFile, Keys, Tokens};

use crate::error::CommandError;

#[derive(Args, Debug)]
pub struct SecurityFlags {
    /// PEM or PKCS12 file with the certificate chain for listeners with the option tls. It is read again every 10 seconds.
    #[arg(long, requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// PEM or PKCS12 file with the private key of --tls-cert.
    #[arg(long, requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// PEM or PKCS12 file with the authorities that sign the certificates of clients, for listeners with the option mtls.
    #[arg(long)]
    tls_client_ca: Option<PathBuf>,
    /// File with the password of a PKCS12 store or an encrypted key; may be repeated. Each is tried on every listener's files.
    #[arg(long, value_name = "FILE")]
    tls_password_file: Vec<PathBuf>,
    /// JSON Web Key Set with the keys that sign the tokens of OAUTHBEARER. Changes take effect within 10 seconds.
    #[arg(long, group = "oauth_jwks", requires_all = ["oauth_issuer", "oauth_audiences"])]
    oauth_jwks_file: Option<PathBuf>,
    /// HTTPS address of that key set, in place of a file. It is downloaded hourly, and when a token names an unknown key.
    #[arg(long, value_name = "URL", group = "oauth_jwks", requires_all = ["oauth_issuer", "oauth_audiences"])]
    oauth_jwks_url: Option<String>,
    /// PEM file with the authorities to trust for --oauth-jwks-url. The default is the system's root certificates.
    #[arg(long, requires = "oauth_jwks_url", conflicts_with = "oauth_jwks_file")]
    oauth_jwks_ca: Option<PathBuf>,
    /// The value that a token's iss must have.
    #[arg(long, requires = "oauth_jwks", value_parser = NonEmptyStringValueParser::new())]
    oauth_issuer: Option<String>,
    /// The value that a token's aud must have or contain.
    #[arg(long, group = "oauth_audiences", requires = "oauth_jwks", value_parser = NonEmptyStringValueParser::new())]
    oauth_audience: Option<String>,
    /// The claim to compare with --oauth-audience in place of aud, such as client_id for Amazon Cognito.
    #[arg(
        long,
        requires = "oauth_audience",
        conflicts_with = "oauth_no_audience"
    )]
    oauth_audience_claim: Option<String>,
    /// Accept the issuer's tokens that have no aud, for whatever service they were issued, and no others.
    #[arg(long, group = "oauth_audiences", requires = "oauth_jwks")]
    oauth_no_audience: bool,
    /// The claim of a token that names the user.
    #[arg(long, default_value = "sub")]
    oauth_user_claim: String,
    /// Text to put before the name in a token. Without it, the issuer can name any user, including a superuser.
    #[arg(long, requires = "oauth_jwks")]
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
        let (flag, is_given) = match (&self.oauth_jwks_file, &self.oauth_jwks_url) {
            (Some(_), _) => ("--oauth-jwks-file", true),
            (None, Some(_)) => ("--oauth-jwks-url", true),
            (None, None) => ("--oauth-jwks-url or --oauth-jwks-file", false),
        };
        check_use(is_given, flag, user, "sasl=OAUTHBEARER")?;
        let keys = match (&self.oauth_jwks_file, &self.oauth_jwks_url) {
            (Some(path), _) => Keys::File(KeyFile::load(path.clone())?),
            (None, Some(url)) => {
                let endpoint = Endpoint::new(url, self.oauth_jwks_ca.clone());
                let keys = DownloadedKeys::start(
                    endpoint.map_err(|it| CommandError::failed(it.to_string()))?,
                );
                Keys::Downloaded(keys.map_err(|it| CommandError::io("cannot start a thread", it))?)
            }
            (None, None) => return Ok(None),
        };
        let rules = TokenRules {
            issuer: self.oauth_issuer.clone().unwrap_or_default(),
            audience: self.oauth_audience.clone(),
            audience_claim: self.oauth_audience_claim.clone().unwrap_or("aud".into()),
            user_claim: self.oauth_user_claim.clone(),
            user_prefix: self.oauth_user_prefix.clone().unwrap_or_default(),
        };
        Ok(Some(Tokens { rules, keys }))
    }

    /// Reads the certificates of each TLS listener: its own, or else those of the flags.
    pub fn tls(
        &self,
        listeners: &[Listener],
        passwords: &[Secret],
    ) -> Result<BTreeMap<String, Tls>, CommandError> {
        let user = listeners.iter().find(|it| it.has_tls && it.cert.is_none());
        check_use(self.tls_cert.is_some(), "--tls-cert", user, "tls")?;
        let user = listeners
            .iter()
            .find(|it| it.has_mtls && it.client_ca.is_none());
        check_use(
            self.tls_client_ca.is_some(),
            "--tls-client-ca",
            user,
            "mtls",
        )?;
        let files = |it: &Listener| {
            let client_ca = it.client_ca.clone().or(self.tls_client_ca.clone());
            Some(TlsFiles {
                cert: it.cert.clone().or(self.tls_cert.clone())?,
                key: it.key.clone().or(self.tls_key.clone())?,
                client_ca: client_ca.filter(|_| it.has_mtls),
                password_files: self.tls_password_file.clone(),
                passwords: passwords.into(),
            })
        };
        let with_tls = listeners.iter().filter(|it| it.has_tls);
        let each = with_tls.filter_map(|it| Some((it.name.clone(), files(it)?)));
        each.map(|(name, files)| Ok((name, Tls::load(files)?)))
            .collect()
    }
}

/// Checks that a flag is given exactly if a listener has the option that uses it. With an unused flag, the operator
/// would expect a protection that is not in force.
fn check_use(
    is_given: bool,
    flag: &str,
    user: Option<&Listener>,
    option: &str,
) -> Result<(), CommandError> {
    match (is_given, user) {
        (false, Some(it)) => Err(CommandError::failed(format!(
            "the listener {} has {option}, so {flag} is required",
            it.name
        ))),
        (true, None) => Err(CommandError::failed(format!(
            "no listener uses {flag}; add one such as --listener 'secure://HOST:PORT?{option}'"
        ))),
        _ => Ok(()),
    }
}
