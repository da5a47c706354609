//! The checks of a certificate chain that webpki leaves out, and that OpenSSL and Java make.
//!
//! No check is stricter than Java's, so a certificate that logs in to Kafka passes them all. The stage `security` compares
//! the three.

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error};
use x509_parser::prelude::{KeyUsage, ParsedExtension, X509Certificate};

use super::errors::Refusal;
use super::name_constraints;
use crate::security::certificate::is_version_1;

/// The side of a connection that shows the certificate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Client,
    Server,
}

impl Purpose {
    pub fn extended_key_usage(self) -> webpki::KeyUsage {
        match self {
            Purpose::Client => webpki::KeyUsage::client_auth(),
            Purpose::Server => webpki::KeyUsage::server_auth(),
        }
    }

    /// For a certificate that webpki does not verify.
    pub fn check_extended_key_usage(self, own: &X509Certificate) -> Result<(), CertificateError> {
        match (self, own.extended_key_usage()) {
            (_, Ok(None)) => Ok(()),
            (Purpose::Client, Ok(Some(it))) if it.value.client_auth => Ok(()),
            (Purpose::Server, Ok(Some(it))) if it.value.server_auth => Ok(()),
            _ => Err(CertificateError::InvalidPurpose),
        }
    }

    fn fits_netscape_type(self, own: &X509Certificate) -> bool {
        extensions(own).all(|extension| match (extension, self) {
            (ParsedExtension::NSCertType(it), Purpose::Client) => it.ssl_client(),
            (ParsedExtension::NSCertType(it), Purpose::Server) => it.ssl_server(),
            _ => true,
        })
    }
}

fn extensions<'a>(of: &'a X509Certificate) -> impl Iterator<Item = &'a ParsedExtension<'a>> {
    of.iter_extensions().map(|it| it.parsed_extension())
}

/// Fails outside the certificate's validity.
pub fn check_dates(certificate: &X509Certificate, now: UnixTime) -> Result<(), CertificateError> {
    let validity = certificate.validity();
    match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
        now if now < validity.not_before.timestamp() => Err(CertificateError::NotValidYet),
        now if now > validity.not_after.timestamp() => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

/// A certificate without a key usage allows every use. Java ignores a malformed one, unless that is critical.
fn key_allows(certificate: &X509Certificate, is_set: fn(&KeyUsage) -> bool) -> bool {
    match certificate.key_usage() {
        Ok(usage) => usage.is_none_or(|it| is_set(it.value)),
        Err(_) => (certificate.iter_extensions())
            .all(|it| !it.critical || it.parsed_extension().error().is_none()),
    }
}

/// Whether the certificate may sign others. Version 1 cannot say so, and webpki takes it only from the trusted file.
pub(super) fn is_authority(issuer: &X509Certificate) -> bool {
    is_version_1(issuer) || (issuer.is_ca() && key_allows(issuer, KeyUsage::key_cert_sign))
}

/// Whether the authorityKeyIdentifier of `issued`, if it has one, fits this certificate of its authority.
fn identifies(issued: &X509Certificate, root: &X509Certificate) -> bool {
    let key = extensions(root).find_map(|extension| match extension {
        ParsedExtension::SubjectKeyIdentifier(it) => Some(it),
        _ => None,
    });
    let is_serial = |serial| is_version_1(root) || serial == root.raw_serial();
    extensions(issued).all(|extension| match extension {
        ParsedExtension::AuthorityKeyIdentifier(it) => {
            let mut keys = it.key_identifier.iter().zip(key);
            keys.all(|(named, own)| named == own) && it.authority_cert_serial.is_none_or(is_serial)
        }
        _ => true,
    })
}

/// webpki takes critical timestamps of Certificate Transparency, critical extensions that it does not parse, and some
/// duplicates.
fn check_extensions(certificate: &X509Certificate) -> Result<(), Error> {
    use ParsedExtension::*;
    (certificate.extensions_map()).map_err(|_| CertificateError::BadEncoding)?;
    let mut critical = certificate.iter_extensions().filter(|it| it.critical);
    let are_known = critical.all(|it| {
        matches!(
            it.parsed_extension(),
            BasicConstraints(_)
                | KeyUsage(_)
                | ExtendedKeyUsage(_)
                | SubjectAlternativeName(_)
                | NameConstraints(_)
                | CRLDistributionPoints(_)
        )
    });
    require(are_known, Refusal::CriticalExtension)
}

fn require(holds: bool, otherwise: Refusal) -> Result<(), Error> {
    holds.then_some(()).ok_or_else(|| otherwise.into())
}

/// Checks a path that webpki has verified. The first of `intermediates` has signed `own`.
pub(super) fn check(
    own: &X509Certificate,
    intermediates: &[X509Certificate],
    root: &X509Certificate,
    purpose: Purpose,
) -> Result<(), Error> {
    let mut issuers = intermediates.iter().chain([root]);
    require(issuers.all(is_authority), Refusal::NoAuthority)?;
    // A peer may send another certificate of the root along, which webpki takes for an intermediate.
    let is_root =
        |it: &&X509Certificate| it.subject == root.subject && it.subject_pki == root.subject_pki;
    let signed_by_root = intermediates.iter().rfind(|it| !is_root(it)).unwrap_or(own);
    require(identifies(signed_by_root, root), Refusal::OtherAuthority)?;
    intermediates
        .iter()
        .chain([own])
        .try_for_each(check_extensions)?;
    require(
        key_allows(own, KeyUsage::digital_signature),
        Refusal::KeyUsage,
    )?;
    require(purpose.fits_netscape_type(own), Refusal::NetscapeType)?;
    require(
        name_constraints::allow_subjects(own, intermediates),
        Refusal::OutsideConstraints,
    )
}
