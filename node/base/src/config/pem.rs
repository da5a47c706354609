//! Reads certificates and private keys from PEM files, for the broker and the command line.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::RootCertStore;
use seedlog_core::secret::Secret;

use crate::config::{encoding, file};

const BYTES_MAX: usize = 4 << 20;

/// Where Debian, Red Hat, SUSE and Alpine keep the system's root certificates.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const TO_PEM: &str = "`openssl pkcs12 -in STORE.p12 -nodes -out STORE.pem`";

/// The cryptography of every TLS connection.
#[allow(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but builds without cmake"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A file cannot be used. No message quotes its contents, which may be a key.
#[derive(Debug, thiserror::Error)]
#[error("{subject}: {why}")]
pub struct PemError {
    subject: String,
    why: String,
}

/// A client's property file reports its errors as text.
impl From<PemError> for String {
    fn from(error: PemError) -> String {
        error.to_string()
    }
}

/// Undoes what editors and `cat` do to PEM: UTF-16, byte order marks, and a missing line end between two files.
fn as_pem(bytes: &[u8]) -> String {
    let decoded = encoding::decode(bytes);
    String::from_utf8_lossy(decoded.as_deref().unwrap_or(bytes))
        .replace('\u{feff}', "")
        .replace("----------BEGIN ", "-----\n-----BEGIN ")
}

/// The contents of a PEM file.
#[derive(Clone, Debug, PartialEq)]
pub struct PemFile {
    /// The flag or property that names the file, and its path.
    subject: String,
    path: PathBuf,
    bytes: Secret,
}

impl PemFile {
    /// Reads the file that this flag or property names.
    pub fn read(name: &str, path: &Path) -> Result<PemFile, PemError> {
        let subject = format!("{name}: {}", path.display());
        let why = match file::read(path, BYTES_MAX).as_deref() {
            Err(error) => error.to_string(),
            Ok(bytes) if bytes.starts_with(&JKS_MAGIC) => format!(
                "the file is JKS, not PEM; convert it with `keytool -importkeystore -srckeystore STORE.jks \
                 -destkeystore STORE.p12 -deststoretype PKCS12`, and then {TO_PEM}"
            ),
            // An ASN.1 sequence with a long or an indefinite length.
            Ok([0x30, 0x80..=0x84, ..]) => {
                format!("the file is PKCS12 or DER, not PEM; convert PKCS12 with {TO_PEM}")
            }
            Ok(bytes) => {
                let bytes = Secret::new(as_pem(bytes).as_bytes()); return Ok(PemFile { subject, path: path.into(), bytes });
            }
        };
        Err(PemError { subject, why })
    }

    /// Reads the file of `SSL_CERT_FILE`, or else the system's root certificates. If there are none, the error advises
    /// to set `alternative`.
    pub fn system_roots(alternative: &str) -> Result<PemFile, PemError> {
        const NAME: &str = "the system's root certificates";
        if let Some(path) = std::env::var_os("SSL_CERT_FILE") {
            return PemFile::read("SSL_CERT_FILE", path.as_ref());
        }
        match SYSTEM_ROOTS.map(Path::new).iter().find(|it| it.exists()) {
            Some(path) => PemFile::read(NAME, path),
            None => Err(PemError {
                subject: NAME.into(),
                why: format!("there are none; set {alternative}"),
            }),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// An error that names this file.
    pub fn error(&self, why: &str) -> PemError {
        let (subject, why) = (self.subject.clone(), why.into());
        PemError { subject, why }
    }

    /// The file's certificates: at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, PemError> {
        match CertificateDer::pem_slice_iter(self.bytes.expose()).collect::<Result<Vec<_>, _>>() {
            Ok(all) if all.is_empty() => Err(self.error("the file has no PEM certificate")),
            // The parser's error may quote a line of a key.
            all => all.map_err(|_| self.error("the PEM text is malformed")),
        }
    }

    /// The file's valid certificates as trusted roots: at least one.
    pub fn roots(&self) -> Result<RootCertStore, PemError> {
        let mut roots = RootCertStore::empty();
        match roots.add_parsable_certificates(self.certificates()?) {
            (0, _) => Err(self.error("the file has no valid certificate")),
            _ => Ok(roots),
        }
    }

    /// The file's first private key.
    pub fn key(&self) -> Result<PrivateKeyDer<'static>, PemError> {
        PrivateKeyDer::from_pem_slice(self.bytes.expose()).map_err(|_| {
            self.error("the file has no unencrypted PEM private key; decrypt one with `openssl pkey -in KEY.pem -out PLAIN.pem`")
        })
    }
}
