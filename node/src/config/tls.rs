//! Reads the broker's certificate, its key and the authorities of its clients, and reads them again when they change.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
use seedlog_core::secret::Secret;
use tracing::Level;

use crate::logging::line::Line;

const FILE_BYTES_MAX: u64 = 4 << 20;

/// The files cannot be used. No message quotes their contents, which may be a key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{0}: expected certificates in PEM format")]
    NoCertificate(PathBuf),
    #[error("{0}: expected a private key in PEM format, without a passphrase")]
    NoKey(PathBuf),
    #[error("{0}: a certificate cannot serve as an authority")]
    NoAuthority(PathBuf),
    #[error("{key} is not the key of the first certificate in {cert}")]
    Mismatch { cert: PathBuf, key: PathBuf },
    #[error("cannot use {cert} with {key}: {source}")]
    Unusable {
        cert: PathBuf,
        key: PathBuf,
        source: rustls::Error,
    },
}

/// The paths of the PEM files.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// The broker's certificate, followed by those of intermediate authorities.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// The authorities that sign the certificates of clients.
    pub client_ca: Option<PathBuf>,
}

/// What the files hold. Comparing contents also notices a swapped symlink, as Kubernetes uses.
#[derive(Clone, Debug, PartialEq)]
struct Contents {
    cert: Vec<u8>,
    key: Secret,
    client_ca: Option<Vec<u8>>,
}

/// The configurations of the listeners without and with client certificates.
#[derive(Clone, Debug)]
struct Configs {
    tls: Arc<ServerConfig>,
    mtls: Option<Arc<ServerConfig>>,
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let source = match read {
        Ok(size) if size as u64 <= FILE_BYTES_MAX => return Ok(bytes),
        Ok(_) => io::ErrorKind::FileTooLarge.into(),
        Err(error) => error,
    };
    Err(TlsError::Read {
        path: path.into(),
        source,
    })
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    all.ok()
        .filter(|it| !it.is_empty())
        .ok_or_else(|| TlsError::NoCertificate(path.into()))
}

#[allow(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but builds without cmake"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

fn client_verifier(path: &Path, pem: &[u8]) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let mut roots = RootCertStore::empty();
    let (_, unusable) = roots.add_parsable_certificates(certificates(path, pem)?);
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider()).build();
    verifier
        .ok()
        .filter(|_| unusable == 0)
        .ok_or_else(|| TlsError::NoAuthority(path.into()))
}

impl TlsFiles {
    fn read(&self) -> Result<Contents, TlsError> {
        Ok(Contents {
            cert: read(&self.cert)?,
            key: Secret::new(&read(&self.key)?),
            client_ca: self.client_ca.as_deref().map(read).transpose()?,
        })
    }

    fn configs(&self, contents: &Contents) -> Result<Configs, TlsError> {
        let tls = self
            .config(contents, WebPkiClientVerifier::no_client_auth())?
            .into();
        let Some((path, pem)) = self.client_ca.as_ref().zip(contents.client_ca.as_ref()) else {
            return Ok(Configs { tls, mtls: None });
        };
        let mut mtls = self.config(contents, client_verifier(path, pem)?)?;
        // A resumed session would skip the check of a certificate that has expired since.
        mtls.session_storage = Arc::new(NoServerSessionStorage {});
        mtls.send_tls13_tickets = 0;
        Ok(Configs {
            tls,
            mtls: Some(mtls.into()),
        })
    }

    fn config(
        &self,
        contents: &Contents,
        clients: Arc<dyn ClientCertVerifier>,
    ) -> Result<ServerConfig, TlsError> {
        let chain = certificates(&self.cert, &contents.cert)?;
        let key = PrivateKeyDer::from_pem_slice(contents.key.expose());
        let key = key.map_err(|_| TlsError::NoKey(self.key.clone()))?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .with_client_cert_verifier(clients)
            .with_single_cert(chain, key);
        config.map_err(|source| {
            let (cert, key) = (self.cert.clone(), self.key.clone());
            match source {
                rustls::Error::InconsistentKeys(_) => TlsError::Mismatch { cert, key },
                source => TlsError::Unusable { cert, key, source },
            }
        })
    }
}

/// The TLS configuration in force.
#[derive(Clone, Debug)]
pub struct Tls {
    files: TlsFiles,
    contents: Contents,
    configs: Configs,
    /// Why the last reload failed. The same failure is logged once.
    failure: Option<String>,
}

impl Tls {
    /// Reads and checks the files.
    pub fn load(files: TlsFiles) -> Result<Tls, TlsError> {
        let contents = files.read()?;
        Ok(Tls {
            configs: files.configs(&contents)?,
            files,
            contents,
            failure: None,
        })
    }

    /// The configuration for a new connection. There is none with client certificates unless the files name authorities.
    pub fn config(&self, has_mtls: bool) -> Option<Arc<ServerConfig>> {
        match has_mtls {
            true => self.configs.mtls.clone(),
            false => Some(self.configs.tls.clone()),
        }
    }

    /// Adopts files that have changed. If they cannot be used, the old ones stay in force.
    pub fn reload(&mut self) {
        let failure = self.adopt_changes().err().map(|it| it.to_string());
        if let Some(why) = failure.as_ref().filter(|_| failure != self.failure) {
            let text = format!("{why}; the broker keeps its previous TLS files");
            Line::event(Level::WARN, "tls_reload_failed", text).log();
        }
        self.failure = failure;
    }

    fn adopt_changes(&mut self) -> Result<(), TlsError> {
        let contents = self.files.read()?;
        if contents != self.contents {
            self.configs = self.files.configs(&contents)?;
            self.contents = contents;
            Line::event(
                Level::INFO,
                "tls_reloaded",
                "new connections use the changed TLS files",
            )
            .log();
        }
        Ok(())
    }
}
