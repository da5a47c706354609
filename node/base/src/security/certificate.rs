//! Reads the fields of an X.509 certificate that the TLS library does not expose.

use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

/// Returns `None` for a malformed certificate. It checks no signature.
pub fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, certificate) = X509Certificate::from_der(der).ok()?;
    let has_one_algorithm = certificate.signature == certificate.signature_algorithm;
    (rest.is_empty() && has_one_algorithm).then_some(certificate)
}

/// Whether the certificate has version 1, and nothing that only a later version allows.
pub fn is_version_1(certificate: &X509Certificate) -> bool {
    certificate.version == X509Version::V1
        && certificate.extensions().is_empty()
        && certificate.issuer_uid.is_none()
        && certificate.subject_uid.is_none()
}
