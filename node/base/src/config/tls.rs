//! Reads a listener's certificate, its key and the authorities of its clients, and reads them again when they change.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use seedlog_core::secret::Secret;
use tracing::Level;
use x509_parser::time::ASN1Time;

use crate::config::bootstrap_user::read_password;
use crate::config::store::{Passwords, Store, StoreError, provider};
use crate::logging::line::Line;
use crate::security::certificate;
use crate::tls::chain::check_dates;
use crate::tls::identity;
use crate::tls::verifier::Verifier;

/// humantime prints no later time.
const LAST_SECOND_OF_9999: i64 = 253_402_300_799;

/// The paths of a listener's files.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// The broker's certificate, followed by those of intermediate authorities.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// The authorities that sign the certificates of clients, if clients must show one.
    pub client_ca: Option<PathBuf>,
    pub password_files: Vec<PathBuf>,
    /// The passwords that a `server.properties` holds.
    pub passwords: Vec<Secret>,
}

/// What the files hold. Comparing contents also notices a swapped symlink, as Kubernetes uses.
#[derive(Clone, Debug, PartialEq)]
struct Contents {
    cert: Store,
    key: Store,
    client_ca: Option<Store>,
}

fn client_verifier(file: &Store) -> Result<Arc<dyn ClientCertVerifier>, StoreError> {
    let verifier = Verifier::new(file)?;
    if verifier.has_skipped_any() {
        return Err(file.error("a certificate is malformed"));
    }
    Ok(Arc::new(verifier))
}

/// A date before 1970 appears as that year's start.
fn rfc3339(date: ASN1Time) -> String {
    let seconds = date
        .timestamp()
        .clamp(0, LAST_SECOND_OF_9999)
        .unsigned_abs();
    humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

impl TlsFiles {
    fn read(&self) -> Result<Contents, StoreError> {
        let mut passwords = Passwords {
            values: self.passwords.clone(),
            given_by: "--tls-password-file, or ssl.*.password in a server.properties",
        };
        for path in &self.password_files {
            passwords.values.push(read_password(path)?);
        }
        let read = |name, path| Store::read_with(name, path, &passwords);
        let client_ca = self.client_ca.as_ref();
        Ok(Contents {
            cert: read("the certificate", &self.cert)?,
            key: read("the key", &self.key)?,
            client_ca: client_ca.map(|it| read("the client CA", it)).transpose()?,
        })
    }
}

impl Contents {
    fn config(&self) -> Result<Arc<ServerConfig>, StoreError> {
        let clients = match &self.client_ca {
            Some(file) => client_verifier(file)?,
            None => WebPkiClientVerifier::no_client_auth(),
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_client_cert_verifier(clients)
            .with_cert_resolver(identity::load(&self.cert, &self.key)?);
        if self.client_ca.is_some() {
            // A resumed session would skip the check of a certificate that has expired since.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(config.into())
    }
}

/// One listener's TLS configuration in force.
#[derive(Clone, Debug)]
pub struct Tls {
    files: TlsFiles,
    contents: Contents,
    config: Arc<ServerConfig>,
    chain: Vec<CertificateDer<'static>>,
    /// Why the last reload failed. The same failure is logged once.
    failure: Option<String>,
    /// The last warning about the dates of the chain, which is also logged once.
    warning: Option<String>,
}

impl Tls {
    /// Reads and checks the files.
    pub fn load(files: TlsFiles) -> Result<Tls, StoreError> {
        let contents = files.read()?;
        Ok(Tls {
            config: contents.config()?,
            chain: contents.cert.certificates()?,
            files,
            contents,
            failure: None,
            warning: None,
        })
    }

    /// The configuration for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    /// The certificate and those of its intermediate authorities.
    pub fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.chain.clone()
    }

    /// Adopts files that have changed. If they cannot be used, the old ones stay in force.
    pub fn reload(&mut self, listener: &str) {
        let failure = self.adopt_changes(listener).err().map(|it| it.to_string());
        if let Some(why) = failure.as_ref().filter(|_| failure != self.failure) {
            let text = format!("{why}; the broker keeps its previous TLS files");
            Line::event(Level::WARN, "tls_reload_failed", text)
                .with("listener", listener)
                .log();
        }
        self.failure = failure;
        self.warn_of_dates(listener);
    }

    fn warn_of_dates(&mut self, listener: &str) {
        let mut certificates = self.chain.iter().filter_map(|it| certificate::parse(it));
        let invalid = certificates.find(|it| check_dates(it, UnixTime::now()).is_err());
        let warning = invalid.map(|it| {
            format!(
                "{}: a certificate is valid only from {} to {}, so clients will refuse it",
                self.files.cert.display(),
                rfc3339(it.validity.not_before),
                rfc3339(it.validity.not_after)
            )
        });
        if let Some(text) = warning.clone().filter(|_| warning != self.warning) {
            Line::event(Level::WARN, "tls_certificate_invalid", text)
                .with("listener", listener)
                .log();
        }
        self.warning = warning;
    }

    fn adopt_changes(&mut self, listener: &str) -> Result<(), StoreError> {
        let contents = self.files.read()?;
        if contents != self.contents {
            self.config = contents.config()?;
            self.chain = contents.cert.certificates()?;
            self.contents = contents;
            Line::event(
                Level::INFO,
                "tls_reloaded",
                "new connections use the changed TLS files",
            )
            .with("listener", listener)
            .log();
        }
        Ok(())
    }
}
