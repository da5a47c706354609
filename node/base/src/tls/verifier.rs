//! Verifies the certificate of a client or a server.
//!
//! webpki builds and verifies the path to a trusted certificate, and `chain.rs` adds the checks that webpki leaves out.
//! webpki cannot decide on two kinds that Kafka takes:
//!
//! - A certificate that is itself in the trusted file needs no authority, and may be marked as one.
//! - A client's certificate of X.509 version 1 has no extensions. It needs the signature of an authority in that file.
//!
//! Their dates, purpose and host name are still checked, and the peer must still prove that it has the key.

use std::cell::Cell;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error,
    SignatureScheme,
};
use webpki::{EndEntityCert, RawPublicKeyEntity, VerifiedPath, anchor_from_trusted_cert};
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;
use x509_parser::prelude::X509Certificate;

use super::chain::{self, Purpose, check_dates};
use super::errors::{Refusal, of_webpki};
use crate::config::store::{Store, StoreError, provider};
use crate::security::certificate::{self, is_version_1};
use crate::security::der::{elements, first_element};
use crate::security::subject::has_common_name;

/// Trusts the certificates of one file.
#[derive(Debug)]
pub struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    /// The same certificates in the same order. Those that are no authorities are here too, so that the refusal of what
    /// they have signed can name the cause.
    anchors: Vec<TrustAnchor<'static>>,
    /// The subjects by which a client chooses its certificate.
    hints: Vec<DistinguishedName>,
    has_skipped_any: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    certificate::parse(der).ok_or(CertificateError::BadEncoding)
}

fn version_1(der: &[u8]) -> Option<X509Certificate<'_>> {
    certificate::parse(der).filter(is_version_1)
}

fn has_signed(
    signer: &X509Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    RawPublicKeyEntity::try_from(&signer.subject_pki.raw.into())
        .is_ok_and(|key| key.verify_signature(algorithm, message, signature).is_ok())
}

/// Checks a certificate that is itself in the trusted file.
fn check_trusted(der: &CertificateDer, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
    let certificate = parse(der)?;
    if !is_version_1(&certificate) {
        // This refuses unknown critical extensions.
        ParsedCertificate::try_from(der)?;
    }
    check_dates(&certificate, now)?;
    Ok(purpose.check_extended_key_usage(&certificate)?)
}

impl Verifier {
    /// Skips the file's malformed certificates.
    pub fn new(file: &Store) -> Result<Verifier, StoreError> {
        Verifier::trusting(file.trusted()?)
            .ok_or_else(|| file.error("the file has no valid certificate"))
    }

    pub(super) fn trusting(all: Vec<CertificateDer<'static>>) -> Option<Verifier> {
        let count = all.len();
        let valid = all.into_iter().filter_map(|der| {
            certificate::parse(&der)?;
            let anchor = anchor_from_trusted_cert(&der).ok()?.to_owned();
            Some((der, anchor))
        });
        let (trusted, anchors): (Vec<_>, Vec<_>) = valid.unzip();
        let subjects = anchors.iter().map(|it| &it.subject);
        (!trusted.is_empty()).then_some(Verifier {
            hints: Vec::from_iter(subjects.map(|it| DistinguishedName::in_sequence(it))),
            has_skipped_any: trusted.len() < count,
            trusted,
            anchors,
            algorithms: provider().signature_verification_algorithms,
        })
    }

    pub fn has_skipped_any(&self) -> bool {
        self.has_skipped_any
    }

    /// Begins the config of a client that verifies its servers in this way.
    pub fn into_client(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("ring supports TLS 1.2 and 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }

    /// Checks a path that webpki has verified.
    fn check_path(&self, path: &VerifiedPath, purpose: Purpose) -> Result<(), Error> {
        // Two trusted certificates may have the same subject and key, and differ in their extensions.
        let at = (self.anchors.iter()).position(|it| std::ptr::eq(it, path.anchor()));
        let root = parse(&self.trusted[at.expect("webpki returns one of the anchors")])?;
        let own = path.end_entity().der();
        let intermediates = Vec::from_iter(path.intermediate_certificates().map(|it| it.der()));
        let intermediates: Result<Vec<_>, _> = intermediates.iter().map(|it| parse(it)).collect();
        chain::check(&parse(&own)?, &intermediates?, &root, purpose)
    }

    /// Verifies a certificate of version 3 that is not itself trusted.
    fn verify_chain(
        &self,
        own: &CertificateDer,
        intermediates: &[CertificateDer],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        // After a refusal webpki tries other paths. Its own errors cannot carry the cause.
        let refusal = Cell::new(None);
        let check_path = |path: &VerifiedPath| {
            self.check_path(path, purpose).map_err(|error| {
                refusal.set(Some(error));
                webpki::Error::UnknownIssuer
            })
        };
        let own = EndEntityCert::try_from(own).map_err(of_webpki)?;
        own.verify_for_usage(
            self.algorithms.all,
            &self.anchors,
            intermediates,
            now,
            purpose.extended_key_usage(),
            None,
            Some(&check_path),
        )
        .map(drop)
        .map_err(|error| refusal.take().unwrap_or_else(|| of_webpki(error)))
    }

    fn has_issued(&self, issuer: &X509Certificate, own: &X509Certificate) -> bool {
        // The parser does not keep the bytes of the algorithm, by which rustls names it.
        let fields = first_element(own.as_raw()).and_then(|it| elements(it.value));
        let Some(&[signed, algorithm, signature]) = fields.as_deref() else {
            return false;
        };
        let [0, signature @ ..] = signature.value else {
            return false;
        };
        let mut algorithms = self.algorithms.all.iter();
        issuer.subject.as_raw() == own.issuer.as_raw()
            && algorithms.any(|it| {
                *it.signature_alg_id() == *algorithm.value
                    && has_signed(issuer, *it, signed.encoded, signature)
            })
    }

    /// Only webpki can check name constraints, so an authority that has some does not count.
    fn verify_version_1(&self, own: &X509Certificate, now: UnixTime) -> Result<(), Error> {
        let each = self.trusted.iter().zip(&self.anchors);
        let unconstrained = each.filter(|(_, anchor)| anchor.name_constraints.is_none());
        let mut issuers = unconstrained.filter_map(|(der, _)| certificate::parse(der));
        if !issuers.any(|it| chain::is_authority(&it) && self.has_issued(&it, own)) {
            return Err(Refusal::Version1.into());
        }
        Ok(check_dates(own, now)?)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let has_names =
            (parse(own)?.iter_extensions()).any(|it| it.oid == OID_X509_EXT_SUBJECT_ALT_NAME);
        if self.trusted.contains(own) {
            check_trusted(own, Purpose::Server, now)?;
        } else if has_names {
            self.verify_chain(own, intermediates, Purpose::Server, now)?;
        } else {
            // An authority also signs users, and one of them may be named like a host.
            return Err(Refusal::NoHostName.into());
        }
        match host {
            _ if has_names => verify_server_name(&own.try_into()?, host)?,
            ServerName::DnsName(name) if has_common_name(own, name.as_ref()) => {}
            _ => return Err(Refusal::NoHostName.into()),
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
            return verify_tls12_signature(message, own, signed, &self.algorithms);
        };
        let mut of_scheme = self
            .algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms);
        if !of_scheme.any(|it| has_signed(&own, *it, message, signed.signature())) {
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
            return verify_tls13_signature(message, own, signed, &self.algorithms);
        };
        verify_tls13_signature_with_raw_key(
            message,
            &own.subject_pki.raw.into(),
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
        &self.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match version_1(own) {
            _ if self.trusted.contains(own) => check_trusted(own, Purpose::Client, now)?,
            Some(own) => self.verify_version_1(&own, now)?,
            None => self.verify_chain(own, intermediates, Purpose::Client, now)?,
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
