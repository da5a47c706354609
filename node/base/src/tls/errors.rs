//! Says why a TLS handshake has failed, and what mends it.

use std::io;
use std::sync::Arc;

use rustls::{AlertDescription, CertificateError, Error, OtherError};

pub(super) const KEY_TYPES: &str = "RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519";
pub(super) const NEW_KEY: &str = "request a new certificate with `openssl req -newkey rsa:2048 -nodes -keyout KEY.pem -out REQUEST.pem`";
const SIGN_AGAIN: &str =
    "sign it again with `openssl x509 -req -in REQUEST.pem -CA CA.pem -CAkey CA.key -sha256";

const CRITICAL_EXTENSION: &str = "it or an intermediate authority has a critical extension that is malformed or not \
    supported, such as certificatePolicies; issue it again without `critical`";
const OUTSIDE_CONSTRAINTS: &str =
    "the nameConstraints of an authority do not allow its names, or are of an unsupported type";

/// The refusals that the verifier adds to those of webpki.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "it has X.509 version 1, so an authority (CA:TRUE) in the trusted file must have signed it directly, with a supported \
         algorithm and no name constraints; add its issuer to that file, or {SIGN_AGAIN} -extfile <(echo \
         basicConstraints=CA:FALSE)`"
    )]
    Version1,
    #[error(
        "it has no subjectAltName; add the certificate itself to the trusted file and connect by the host name in its \
         CN, or {SIGN_AGAIN} -extfile <(echo subjectAltName=DNS:HOST)`"
    )]
    NoHostName,
    #[error(
        "its issuer is not an authority: an issuer needs basicConstraints=CA:TRUE, and keyCertSign if it has a keyUsage; \
         have an authority sign it, or add the certificate itself to the trusted file"
    )]
    NoAuthority,
    #[error(
        "its authorityKeyIdentifier, or that of an intermediate authority, names another certificate than the trusted \
         one; add that certificate of the authority to the trusted file"
    )]
    OtherAuthority,
    #[error("its keyUsage must have digitalSignature")]
    KeyUsage,
    #[error("its nsCertType must have client for a client, and server for a server")]
    NetscapeType,
    #[error("{CRITICAL_EXTENSION}")]
    CriticalExtension,
    #[error("{OUTSIDE_CONSTRAINTS}")]
    OutsideConstraints,
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Converts an error of webpki. The variant decides which alert the peer gets.
pub(super) fn of_webpki(error: webpki::Error) -> Error {
    use webpki::Error::*;
    Error::InvalidCertificate(match error {
        BadDer | BadDerTime | TrailingData(_) => CertificateError::BadEncoding,
        CertNotValidYet { .. } => CertificateError::NotValidYet,
        CertExpired { .. } | InvalidCertValidity => CertificateError::Expired,
        UnknownIssuer => CertificateError::UnknownIssuer,
        InvalidSignatureForPublicKey => CertificateError::BadSignature,
        RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

fn unsupported_signature() -> String {
    format!(
        "its signature uses SHA-1, ECDSA with SHA-512, or another key than {KEY_TYPES}; {SIGN_AGAIN}`"
    )
}

/// Turns the name of a library's variant into words, and drops its fields.
fn in_words(variant: &dyn std::fmt::Debug) -> String {
    let mut words = String::new();
    let mut follows_lower_case = false;
    for letter in format!("{variant:?}")
        .chars()
        .take_while(char::is_ascii_alphanumeric)
    {
        words.extend((follows_lower_case && letter.is_ascii_uppercase()).then_some(' '));
        words.push(letter.to_ascii_lowercase());
        follows_lower_case = !letter.is_ascii_uppercase();
    }
    words
}

fn of_certificate(error: &CertificateError) -> String {
    use CertificateError::*;
    use webpki::Error::{
        CaUsedAsEndEntity, EndEntityUsedAsCa, NameConstraintViolation, UnsupportedCertVersion,
        UnsupportedCriticalExtension,
    };
    match error {
        Expired | ExpiredContext { .. } => "it or one of its issuers has expired".into(),
        NotValidYet | NotValidYetContext { .. } => "it is not valid yet; check the clocks".into(),
        UnknownIssuer => {
            "no trusted authority has signed it; add its issuer to the trusted file".into()
        }
        BadSignature => format!("its signature is wrong, or its key is not {KEY_TYPES}"),
        UnsupportedSignatureAlgorithmContext { .. }
        | UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => unsupported_signature(),
        NotValidForNameContext { expected, .. } => format!(
            "it is not valid for name {}; `openssl x509 -in CERT.pem -noout -ext subjectAltName` lists its names",
            expected.to_str()
        ),
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "its extendedKeyUsage must have clientAuth for a client, and serverAuth for a server"
                .into()
        }
        Other(OtherError(cause)) if cause.is::<Refusal>() => cause.to_string(),
        Other(OtherError(cause)) => match cause.downcast_ref() {
            Some(CaUsedAsEndEntity) => {
                "it is marked as an authority (CA:TRUE), so it must itself be in the trusted file"
                    .into()
            }
            Some(EndEntityUsedAsCa) => Refusal::NoAuthority.to_string(),
            Some(UnsupportedCertVersion) => format!(
                "an intermediate authority has X.509 version 1; {SIGN_AGAIN} -extfile <(echo basicConstraints=CA:TRUE)`"
            ),
            Some(UnsupportedCriticalExtension) => CRITICAL_EXTENSION.into(),
            Some(NameConstraintViolation) => OUTSIDE_CONSTRAINTS.into(),
            Some(
                webpki::Error::UnsupportedSignatureAlgorithmContext(_)
                | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) => unsupported_signature(),
            _ => in_words(cause),
        },
        other => in_words(other),
    }
}

/// The message for an error of rustls.
pub fn describe(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(it) => {
            format!("invalid peer certificate: {}", of_certificate(it))
        }
        Error::NoCertificatesPresented => format!(
            "the client has shown no certificate; if it has one, its issuer must be in the trusted file, and its key \
             must be {KEY_TYPES}; for another key, {NEW_KEY}"
        ),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the server requires a client certificate".into()
        }
        Error::AlertReceived(it) => format!(
            "the peer has refused with the alert \"{}\"; its log has the cause",
            in_words(it)
        ),
        Error::PeerIncompatible(it) => format!("the peer is incompatible: {}", in_words(it)),
        Error::PeerMisbehaved(it) => format!("the peer has broken the protocol: {}", in_words(it)),
        Error::InvalidMessage(it) => format!("the peer's bytes are not TLS: {}", in_words(it)),
        Error::General(text) => text.clone(),
        other => in_words(other),
    }
}

/// The message for an error of a stream, which may wrap one of rustls.
pub fn describe_io(error: &io::Error) -> String {
    let wrapped = error.get_ref().and_then(|it| it.downcast_ref());
    wrapped.map_or_else(|| error.to_string(), describe)
}
