//! Builds the client's TLS config from the `ssl.*` keys. All files are PEM.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

const BYTES_MAX: usize = 4 << 20;

/// Where Debian, Red Hat, SUSE and Alpine keep the system's root certificates.
const SYSTEM_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Keys that hold PEM text. To ignore one would silently trust other roots, or send no certificate.
const INLINE: [&str; 6] = [
    "ssl.truststore.certificates",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.ca.pem",
    "ssl.certificate.pem",
    "ssl.key.pem",
];

const JKS_MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const TO_PEM: &str = "`openssl pkcs12 -in STORE.p12 -nodes -out STORE.pem`";

/// A file, with the key that names it.
struct PemFile {
    subject: String,
    bytes: Vec<u8>,
}

impl PemFile {
    fn read(key: &str, path: &str) -> Result<PemFile, String> {
        let (subject, mut bytes) = (format!("{key}: {path}"), Vec::new());
        File::open(path)
            .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| format!("{subject}: {error}"))?;
        let file = PemFile { subject, bytes };
        let why = match file.bytes[..] {
            _ if file.bytes.len() > BYTES_MAX => "the file is larger than 4 MiB".into(),
            _ if file.bytes.starts_with(&JKS_MAGIC) => format!(
                "the file is JKS, not PEM; convert it with `keytool -importkeystore -srckeystore STORE.jks \
                 -destkeystore STORE.p12 -deststoretype PKCS12`, and then {TO_PEM}"
            ),
            // An ASN.1 sequence with a long or an indefinite length.
            [0x30, 0x80..=0x84, ..] => format!("the file is PKCS12 or DER, not PEM; convert PKCS12 with {TO_PEM}"),
            _ => return Ok(file),
        };
        Err(file.error(&why))
    }

    fn error(&self, why: &str) -> String {
        format!("{}: {why}", self.subject)
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        match CertificateDer::pem_slice_iter(&self.bytes).collect::<Result<Vec<_>, _>>() {
            Ok(all) if all.is_empty() => Err(self.error("the file has no PEM certificate")),
            // The parser's error may quote a line of a key.
            all => all.map_err(|_| self.error("the PEM text is malformed")),
        }
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, String> {
        PrivateKeyDer::from_pem_slice(&self.bytes).map_err(|_| {
            self.error("the file has no unencrypted PEM private key; decrypt one with `openssl pkey -in KEY.pem -out PLAIN.pem`")
        })
    }
}

fn system_roots() -> Result<PemFile, String> {
    if let Ok(path) = std::env::var("SSL_CERT_FILE") {
        return PemFile::read("SSL_CERT_FILE", &path);
    }
    let path = SYSTEM_ROOTS.into_iter().find(|it| Path::new(it).exists());
    let path = path.ok_or("this system has no root certificates; set ssl.truststore.location")?;
    PemFile::read("the system's root certificates", path)
}

/// The client always verifies the broker's certificate and host name.
pub fn config(all: &BTreeMap<String, String>) -> Result<Arc<ClientConfig>, String> {
    if let Some(key) = INLINE.iter().find(|it| all.contains_key(**it)) {
        return Err(format!(
            "{key} is not supported; save the PEM text as a file, and name it in ssl.truststore.location or ssl.keystore.location"
        ));
    }
    let file = |keys: [&str; 2]| {
        let found = keys.iter().find_map(|it| all.get_key_value(*it));
        found
            .map(|(key, path)| PemFile::read(key, path))
            .transpose()
    };
    let trusted =
        file(["ssl.truststore.location", "ssl.ca.location"])?.map_or_else(system_roots, Ok)?;
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(trusted.certificates()?).0 == 0 {
        return Err(trusted.error("the file has no valid certificate"));
    }
    #[allow(
        deprecated,
        reason = "ring lacks post-quantum key exchange, but builds without cmake"
    )]
    let provider = rustls::crypto::ring::default_provider();
    let builder = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .map_err(|it| it.to_string())?
        .with_root_certificates(roots);
    let chain = file(["ssl.certificate.location", "ssl.keystore.location"])?;
    let config = match (chain, file(["ssl.key.location", "ssl.keystore.location"])?) {
        (None, None) => builder.with_no_client_auth(),
        (Some(chain), Some(key)) => builder
            .with_client_auth_cert(chain.certificates()?, key.key()?)
            .map_err(|it| key.error(&format!("cannot use the key with the certificate: {it}")))?,
        _ => return Err("ssl.certificate.location and ssl.key.location need each other".into()),
    };
    Ok(Arc::new(config))
}
