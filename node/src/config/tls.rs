//! Reads the broker's certificate, its key and the authorities of its clients, and reads them again when they change.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::ServerConfig;
use tracing::Level;

use crate::config::pem::{provider, PemError, PemFile};
use crate::logging::line::Line;

/// The files cannot be used. No message quotes their contents, which may be a key.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    Pem(#[from] PemError),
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
    cert: PemFile,
    key: PemFile,
    client_ca: Option<PemFile>,
}

/// The configurations of the listeners without and with client certificates.
#[derive(Clone, Debug)]
struct Configs {
    tls: Arc<ServerConfig>,
    mtls: Option<Arc<ServerConfig>>,
}

fn client_verifier(file: &PemFile) -> Result<Arc<dyn ClientCertVerifier>, PemError> {
    let roots = file.roots()?;
    let are_all_valid = roots.len() == file.certificates()?.len();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider()).build();
    verifier
        .ok()
        .filter(|_| are_all_valid)
        .ok_or_else(|| file.error("a certificate cannot serve as an authority"))
}

impl TlsFiles {
    fn read(&self) -> Result<Contents, PemError> {
        let client_ca = self.client_ca.as_ref();
        Ok(Contents {
            cert: PemFile::read("the certificate", &self.cert)?,
            key: PemFile::read("the key", &self.key)?,
            client_ca: client_ca
                .map(|it| PemFile::read("the client CA", it))
                .transpose()?,
        })
    }

    fn configs(&self, contents: &Contents) -> Result<Configs, TlsError> {
        let tls = self
            .config(contents, WebPkiClientVerifier::no_client_auth())?
            .into();
        let Some(client_ca) = &contents.client_ca else {
            return Ok(Configs { tls, mtls: None });
        };
        let mut mtls = self.config(contents, client_verifier(client_ca)?)?;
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
        let (chain, key) = (contents.cert.certificates()?, contents.key.key()?);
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
