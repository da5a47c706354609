//! Decrypts PKCS12 stores and PKCS8 keys.

use p12_keystore::error::Error;
use p12_keystore::{Certificate, KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use seedlog_core::secret::Secret;

use crate::security::der::{SEQUENCE, elements, encoded, first_element};

const VERSION_3: &[u8] = &[2, 1, 3];

/// The passwords to try on a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Passwords {
    pub values: Vec<Secret>,
    /// The flag or properties that give them. Empty if nothing can.
    pub given_by: &'static str,
}

impl Passwords {
    fn open<T>(&self, decrypt: impl Fn(&str) -> Result<T, Error>) -> Result<T, String> {
        let given = self
            .values
            .iter()
            .map(|it| String::from_utf8_lossy(it.expose()));
        for password in given.chain(["".into()]) {
            match decrypt(&password) {
                Ok(opened) => return Ok(opened),
                Err(
                    Error::UnsupportedEncryptionScheme
                    | Error::UnsupportedMacAlgorithm
                    | Error::UnsupportedContentType
                    | Error::InvalidParameters,
                ) => {
                    return Err(format!(
                        "the file's encryption is not supported; convert a store with \
                         {TO_PEM}, and a key with {TO_PKCS8}"
                    ));
                }
                // A wrong password can decrypt to any garbage.
                Err(_) => {}
            }
        }
        Err(match self.given_by {
            "" => format!("the file needs a password; convert it with {TO_PEM}"),
            name if self.values.is_empty() => format!("the file needs a password; set {name}"),
            name => format!("the password is wrong, or the file is damaged; check {name}"),
        })
    }
}

pub const TO_PEM: &str = "`openssl pkcs12 -legacy -in STORE.p12 -out STORE.pem`";
pub const TO_PKCS8: &str = "`openssl pkcs8 -topk8 -in KEY.pem -out NEW.pem`";

/// Whether these bytes are a whole store in DER, and not a certificate or a key.
pub fn is_store(bytes: &[u8]) -> bool {
    let fields = first_element(bytes).and_then(|it| elements(it.value));
    fields.is_some_and(|it| it.first().is_some_and(|it| it.encoded == VERSION_3))
}

fn der(certificate: &Certificate) -> CertificateDer<'static> {
    certificate.as_der().to_vec().into()
}

/// The certificates that Java trusts in this store: its trusted entries, and each key's own. OpenSSL marks none as
/// trusted, so in a store without keys all count.
pub fn trusted(
    store: &[u8],
    passwords: &Passwords,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let archive = passwords.open(|it| Pkcs12Archive::from_pkcs12(store, it))?;
    let trusted = archive
        .certs
        .iter()
        .filter(|it| it.trusted || it.local_key_id.is_some() || archive.keys.is_empty());
    Ok(trusted.map(|it| der(&it.cert)).collect())
}

/// The certificate of the store's key, followed by those of its authorities.
pub fn chain(store: &[u8], passwords: &Passwords) -> Result<Vec<CertificateDer<'static>>, String> {
    let store =
        passwords.open(|it| KeyStore::from_pkcs12(store, it, Pkcs12ImportPolicy::Strict))?;
    let (_, entry) = store
        .private_key_chain()
        .ok_or("the store has no private key with a certificate")?;
    Ok(entry.certs().iter().map(der).collect())
}

/// The store's only key.
pub fn key(store: &[u8], passwords: &Passwords) -> Result<PrivateKeyDer<'static>, String> {
    match &passwords
        .open(|it| Pkcs12Archive::from_pkcs12(store, it))?
        .keys[..]
    {
        [] => Err("the store has no private key".into()),
        [only] => Ok(PrivateKeyDer::Pkcs8(only.key.as_der().to_vec().into())),
        _ => Err(
            "the store has several private keys; remove the others with \
             `keytool -delete -keystore STORE.p12 -alias NAME`"
                .into(),
        ),
    }
}

/// Wraps an encrypted PKCS8 key in a store (RFC 7292). Only the reader of stores has the older ciphers, which Kafka
/// demands for such keys.
pub fn store_of(encrypted_key: &[u8]) -> Vec<u8> {
    const DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
    const SHROUDED_KEY_BAG: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";
    const OCTET_STRING: u8 = 4;
    const CONTENT: u8 = 0xa0;
    let typed =
        |oid: &[u8], content: &[u8]| encoded(SEQUENCE, &[oid, &encoded(CONTENT, content)].concat());
    let list_of = |item: &[u8]| typed(DATA, &encoded(OCTET_STRING, &encoded(SEQUENCE, item)));
    let bags = list_of(&typed(SHROUDED_KEY_BAG, encrypted_key));
    encoded(SEQUENCE, &[VERSION_3, &list_of(&bags)].concat())
}
