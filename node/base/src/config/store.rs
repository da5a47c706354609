//! Reads certificates and private keys from PEM and PKCS12 files, for the broker and the command line.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use seedlog_core::secret::Secret;

use super::bootstrap_user::PasswordError;
pub use super::pkcs12::Passwords;
use super::pkcs12::{self, TO_PEM, TO_PKCS8};
use crate::config::{encoding, file};

const BYTES_MAX: usize = 4 << 20;

/// Where Debian, Red Hat, SUSE, Alpine and macOS keep the system's root certificates.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const TO_PKCS12: &str = "`keytool -importkeystore -srckeystore STORE.jks -destkeystore STORE.p12 -deststoretype PKCS12`";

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
pub struct StoreError {
    subject: String,
    why: String,
}

impl From<PasswordError> for StoreError {
    fn from(error: PasswordError) -> StoreError {
        StoreError {
            subject: "--tls-password-file".into(),
            why: error.to_string(),
        }
    }
}

/// A client's property file reports its errors as text.
impl From<StoreError> for String {
    fn from(error: StoreError) -> String {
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

/// The first encrypted PKCS8 key in this text.
fn encrypted_key(pem: &str) -> Option<Vec<u8>> {
    let (_, rest) = pem.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----")?;
    BASE64_STANDARD
        .decode(String::from_iter(
            rest.split('-').next()?.split_whitespace(),
        ))
        .ok()
}

/// The contents of a key store or a trust store. Each use decrypts them anew.
#[derive(Clone, Debug, PartialEq)]
pub struct Store {
    /// The flag or property that names the file, and its path.
    subject: String,
    path: PathBuf,
    bytes: Secret,
    passwords: Passwords,
}

impl Store {
    /// Reads the file that this flag or property names.
    pub fn read(name: &str, path: &Path) -> Result<Store, StoreError> {
        Store::read_with(name, path, &Passwords::default())
    }

    /// The same for a file that may be encrypted.
    pub fn read_with(name: &str, path: &Path, passwords: &Passwords) -> Result<Store, StoreError> {
        let subject = format!("{name}: {}", path.display());
        let bytes = match file::read(path, BYTES_MAX).as_deref() {
            Err(error) => Err(error.to_string()),
            Ok(bytes) if bytes.starts_with(&JKS_MAGIC) => {
                Err(format!("the file is JKS; convert it with {TO_PKCS12}"))
            }
            Ok(bytes) if pkcs12::is_store(bytes) => Ok(Secret::new(bytes)),
            // An ASN.1 sequence with a long or an indefinite length.
            Ok([0x30, 0x80..=0x84, ..]) => Err(format!(
                "the file is neither PEM nor a whole PKCS12 store in DER; convert a certificate \
                 with `openssl x509 -in CERT.der -out CERT.pem`, and a store with {TO_PEM}"
            )),
            Ok(bytes) => Ok(Secret::new(as_pem(bytes).as_bytes())),
        };
        match bytes {
            Ok(bytes) => Ok(Store {
                subject,
                path: path.into(),
                bytes,
                passwords: passwords.clone(),
            }),
            Err(why) => Err(StoreError { subject, why }),
        }
    }

    /// Reads the file of `SSL_CERT_FILE`, or else the system's root certificates. If there are none, the error advises
    /// to set `alternative`.
    pub fn system_roots(alternative: &str) -> Result<Store, StoreError> {
        const NAME: &str = "the system's root certificates";
        if let Some(path) = std::env::var_os("SSL_CERT_FILE") {
            return Store::read("SSL_CERT_FILE", path.as_ref());
        }
        match SYSTEM_ROOTS.map(Path::new).iter().find(|it| it.exists()) {
            Some(path) => Store::read(NAME, path),
            None => Err(StoreError {
                subject: NAME.into(),
                why: format!("there are none; set {alternative}"),
            }),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// An error that names this file.
    pub fn error(&self, why: &str) -> StoreError {
        let (subject, why) = (self.subject.clone(), why.into());
        StoreError { subject, why }
    }

    fn as_pkcs12(&self) -> Option<&[u8]> {
        Some(self.bytes.expose()).filter(|it| pkcs12::is_store(it))
    }

    /// The certificates to trust.
    pub fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, StoreError> {
        match self.as_pkcs12() {
            Some(store) => pkcs12::trusted(store, &self.passwords).map_err(|why| self.error(&why)),
            None => self.certificates(),
        }
    }

    /// The certificates to show: at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, StoreError> {
        if let Some(store) = self.as_pkcs12() {
            return pkcs12::chain(store, &self.passwords).map_err(|why| self.error(&why));
        }
        match CertificateDer::pem_slice_iter(self.bytes.expose()).collect::<Result<Vec<_>, _>>() {
            Ok(all) if all.is_empty() => Err(self.error("the file has no PEM certificate")),
            // The parser's error may quote a line of a key.
            all => all.map_err(|_| self.error("the PEM text is malformed")),
        }
    }

    /// The file's first private key.
    pub fn key(&self) -> Result<PrivateKeyDer<'static>, StoreError> {
        let text = String::from_utf8_lossy(self.bytes.expose());
        let wrapped = encrypted_key(&text).map(|it| pkcs12::store_of(&it));
        let key = match self.as_pkcs12().or(wrapped.as_deref()) {
            Some(store) => pkcs12::key(store, &self.passwords),
            None if text.contains("Proc-Type: 4,ENCRYPTED") => Err(format!(
                "the key is encrypted in OpenSSL's old format; convert it with {TO_PKCS8}"
            )),
            None => Err("the file has no PEM private key".into()),
        };
        key.or_else(|why| {
            PrivateKeyDer::from_pem_slice(self.bytes.expose()).map_err(|_| self.error(&why))
        })
    }
}
