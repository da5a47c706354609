//! Pairs the certificate chain of a broker or a client with its private key.

use std::sync::Arc;

use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::errors::{KEY_TYPES, NEW_KEY};
use crate::config::store::{Store, StoreError, provider};
use crate::security::certificate;
use crate::security::der::{SEQUENCE, elements, encoded, first_element};

/// The tag of the optional public point in an EC private key (RFC 5915).
const PUBLIC_POINT: u8 = 0xa1;

/// Java stores an EC key without its public point, which ring needs. The certificate has it, and ring checks that it fits.
fn with_public_point(key: &PrivateKeyDer, public_key: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let fields = |der| elements(first_element(der)?.value);
    let ec_key = match key {
        PrivateKeyDer::Pkcs8(it) => fields(it.secret_pkcs8_der())?.get(2)?.value,
        other => other.secret_der(),
    };
    let [version, scalar, ..] = fields(ec_key)?[..] else {
        return None;
    };
    let point = encoded(PUBLIC_POINT, fields(public_key)?.get(1)?.encoded);
    let completed = [version.encoded, scalar.encoded, &point].concat();
    Some(PrivateKeyDer::Sec1(encoded(SEQUENCE, &completed).into()))
}

/// Checks that the key is that of the first certificate. The same check of rustls refuses X.509 version 1.
pub fn load(chain_file: &Store, key_file: &Store) -> Result<Arc<SingleCertAndKey>, StoreError> {
    let chain = chain_file.certificates()?;
    let public_key = certificate::parse(&chain[0])
        .map(|it| it.tbs_certificate.subject_pki.raw)
        .ok_or_else(|| chain_file.error("the first certificate is malformed"))?;
    let key = key_file.key()?;
    let load = |key| provider().key_provider.load_private_key(key).ok();
    let signer = load(key.clone_key()).or_else(|| load(with_public_point(&key, public_key)?));
    let signer = signer.ok_or_else(|| {
        key_file.error(&format!(
            "the key must be that of the certificate, and {KEY_TYPES}; {NEW_KEY}"
        ))
    })?;
    if signer.public_key().as_deref() != Some(public_key) {
        return Err(key_file.error(&format!(
            "the key is not the key of the first certificate in {}",
            chain_file.path().display()
        )));
    }
    Ok(Arc::new(CertifiedKey::new(chain, signer).into()))
}
