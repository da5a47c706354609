//! Verifies the certificate of a client or a server.
//!
//! webpki decides, except for two kinds that it refuses and that Kafka takes:
//!
//! - A certificate that is itself in the trusted file needs no authority, and may be marked as one.
//! - A client's certificate of X.509 version 1 has no extensions. It needs the signature of an authority in that file.
//!
//! Their dates, purpose and host name are still checked, and the peer must still prove that it has the key.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_name, WantsClientCert, WebPkiServerVerifier};
use rustls::crypto::{verify_tls13_signature_with_raw_key, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error,
    RootCertStore, SignatureScheme,
};

use super::errors::Refusal;
use crate::config::store::{provider, Store, StoreError};
use crate::security::certificate::Certificate;
use crate::security::der::{elements, first_element};
use crate::security::subject::has_common_name;

const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];

/// Trusts the certificates of one file.
#[derive(Debug)]
pub struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
    servers: Arc<WebPkiServerVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Fails outside the certificate's validity.
pub fn check_dates(certificate: &Certificate, now: UnixTime) -> Result<(), CertificateError> {
    let now = UNIX_EPOCH + Duration::from_secs(now.as_secs());
    match humantime::format_rfc3339_seconds(now).to_string() {
        now if now < certificate.not_before => Err(CertificateError::NotValidYet),
        now if now > certificate.not_after => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

fn version_1(der: &[u8]) -> Option<Certificate<'_>> {
    Certificate::parse(der).filter(|it| it.is_version_1)
}

/// `public_key` is the content of a SubjectPublicKeyInfo.
fn has_signed(
    algorithm: &dyn SignatureVerificationAlgorithm,
    public_key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(&[key_type, bits]) = elements(public_key).as_deref() else {
        return false;
    };
    let [0, key @ ..] = bits.value else {
        return false;
    };
    *algorithm.public_key_alg_id() == *key_type.value
        && algorithm.verify_signature(key, message, signature).is_ok()
}

/// Checks a certificate that is itself in the trusted file.
fn check_trusted(der: &CertificateDer, purpose: &[u8], now: UnixTime) -> Result<(), Error> {
    let certificate = Certificate::parse(der).ok_or(CertificateError::BadEncoding)?;
    if !certificate.is_version_1 {
        // This refuses unknown critical extensions.
        ParsedCertificate::try_from(der)?;
    }
    check_dates(&certificate, now)?;
    if let Some(usage) = certificate.extension(EXTENDED_KEY_USAGE) {
        let purposes = first_element(usage).and_then(|it| elements(it.value));
        if !purposes.iter().flatten().any(|it| it.value == purpose) {
            return Err(CertificateError::InvalidPurpose.into());
        }
    }
    Ok(())
}

impl Verifier {
    /// Skips the file's malformed certificates.
    pub fn new(file: &Store) -> Result<Verifier, StoreError> {
        let roots = Arc::new(file.roots()?);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider());
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider());
        Ok(Verifier {
            trusted: file.trusted()?,
            roots,
            clients: clients.build().expect("there is a root"),
            servers: servers.build().expect("there is a root"),
            algorithms: provider().signature_verification_algorithms,
        })
    }

    pub fn has_skipped_any(&self) -> bool {
        self.roots.len() < self.trusted.len()
    }

    /// Begins the config of a client that verifies its servers in this way.
    pub fn into_client(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }

    /// Only webpki can check name constraints, so an authority that has some does not count.
    fn is_signed_by_root(&self, certificate: &Certificate) -> bool {
        let roots = self.roots.roots.iter();
        let mut issuers =
            roots.filter(|it| *it.subject == *certificate.issuer && it.name_constraints.is_none());
        issuers.any(|issuer| {
            self.algorithms.all.iter().any(|it| {
                *it.signature_alg_id() == *certificate.signature_algorithm
                    && has_signed(
                        *it,
                        &issuer.subject_public_key_info,
                        certificate.signed,
                        certificate.signature,
                    )
            })
        })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let lacks_names =
            Certificate::parse(own).is_some_and(|it| it.extension(SUBJECT_ALT_NAME).is_none());
        if !self.trusted.contains(own) {
            // An authority also signs users, and one of them may be named like a host.
            if lacks_names {
                return Err(Refusal::NoHostName.into());
            }
            return self
                .servers
                .verify_server_cert(own, intermediates, host, ocsp, now);
        }
        check_trusted(own, SERVER_AUTH, now)?;
        if !lacks_names {
            verify_server_name(&own.try_into()?, host)?;
        } else if !has_common_name(own, &host.to_str()) {
            return Err(Refusal::NoHostName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(own) = version_1(own) else {
            return self.servers.verify_tls12_signature(message, own, signed);
        };
        let mut of_scheme = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms);
        if !of_scheme.any(|it| has_signed(*it, own.public_key.value, message, signed.signature())) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(own) = version_1(own) else {
            return self.servers.verify_tls13_signature(message, own, signed);
        };
        verify_tls13_signature_with_raw_key(
            message,
            &own.public_key.encoded.into(),
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match version_1(own) {
            _ if self.trusted.contains(own) => check_trusted(own, CLIENT_AUTH, now)?,
            Some(own) if self.is_signed_by_root(&own) => check_dates(&own, now)?,
            Some(_) => return Err(Refusal::Version1.into()),
            None => return self.clients.verify_client_cert(own, intermediates, now),
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
