//! Makes and renews the certificate authority and the broker's certificate of `dev --secure`.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use seedlog_base::config::store::{Store, StoreError};
use seedlog_base::tls::verifier::Verifier;

use super::dev_files::DevFiles;
use crate::error::CommandError;

/// The authority's certificate, which clients trust.
pub const AUTHORITY: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";
/// The broker's certificate and key. In one file, a crash cannot part them.
pub const BROKER: &str = "broker.pem";

const HOSTS: [&str; 3] = ["127.0.0.1", "::1", "localhost"];
const DAY: Duration = Duration::from_secs(86_400);
const AUTHORITY_DAYS: u32 = 3_650;
const BROKER_DAYS: u32 = 365;
/// A start renews a certificate that has fewer days left.
const RENEWAL_DAYS: u32 = 30;

fn pem(label: &str, der: &[u8]) -> String {
    let lines = String::from_iter(der.chunks(48).map(|it| BASE64_STANDARD.encode(it) + "\n"));
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

fn cannot_make(error: rcgen::Error) -> CommandError {
    CommandError::failed(format!("cannot make a certificate: {error}"))
}

fn unusable(error: StoreError) -> CommandError {
    CommandError::failed(format!("{error}; remove the file to get a new one"))
}

/// Whether a client would accept the broker's certificate from now until the next renewal.
fn is_current(files: &DevFiles, now: Duration) -> Result<bool, StoreError> {
    let verifier = Verifier::new(&Store::read("the authority", &files.path(AUTHORITY))?)?;
    let chain = Store::read("the certificate", &files.path(BROKER))?.certificates()?;
    let host = ServerName::try_from(HOSTS[0]).expect("an address");
    let times = [now, now + DAY * RENEWAL_DAYS].map(UnixTime::since_unix_epoch);
    let is_valid = |at| {
        verifier
            .verify_server_cert(&chain[0], &[], &host, &[], at)
            .is_ok()
    };
    Ok(times.into_iter().all(is_valid))
}

fn authority_key(files: &DevFiles) -> Result<KeyPair, CommandError> {
    if !files.has(AUTHORITY_KEY)? {
        let key = KeyPair::generate().map_err(cannot_make)?;
        files.write(AUTHORITY_KEY, &pem("PRIVATE KEY", key.serialized_der()))?;
    }
    let file = Store::read("the authority's key", &files.path(AUTHORITY_KEY)).map_err(unusable)?;
    KeyPair::try_from(&file.key().map_err(unusable)?)
        .map_err(|_| unusable(file.error("the key cannot sign certificates")))
}

/// The start lies a day back, for clients in a container or a virtual machine whose clock is behind.
fn params(name: &str, hosts: &[&str], now: Duration, days: u32) -> CertificateParams {
    let hosts = Vec::from_iter(hosts.iter().map(|it| it.to_string()));
    let mut params = CertificateParams::new(hosts).expect("valid hosts");
    params.distinguished_name.push(DnType::CommonName, name);
    let now = rcgen::date_time_ymd(1970, 1, 1) + now;
    (params.not_before, params.not_after) = (now - DAY, now + DAY * days);
    params
}

/// Makes the certificates, unless current ones exist. `now` is the time since 1970.
///
/// The authority keeps its name and key, so a client's old copy of its certificate also verifies a renewed one.
pub fn provide(files: &DevFiles, now: Duration) -> Result<(), CommandError> {
    if files.has(AUTHORITY)? && files.has(BROKER)? && is_current(files, now).map_err(unusable)? {
        return Ok(());
    }
    let signer = authority_key(files)?;
    let mut authority = params("Seedlog development authority", &[], now, AUTHORITY_DAYS);
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let certificate = authority.self_signed(&signer).map_err(cannot_make)?;
    files.write(AUTHORITY, &pem("CERTIFICATE", certificate.der()))?;

    let key = KeyPair::generate().map_err(cannot_make)?;
    let mut broker = params("localhost", &HOSTS, now, BROKER_DAYS);
    broker.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // Python 3.13 and later refuse a certificate without it.
    broker.use_authority_key_identifier_extension = true;
    let certificate = broker
        .signed_by(&key, &Issuer::new(authority, signer))
        .map_err(cannot_make)?;
    let text = pem("CERTIFICATE", certificate.der()) + &pem("PRIVATE KEY", key.serialized_der());
    files.write(BROKER, &text)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_certificate_is_kept_until_it_nears_its_end_and_the_old_authority_verifies_the_next() {
        let data = std::env::temp_dir().join(format!("seedlog-renewal-{}", std::process::id()));
        let files = DevFiles::open(&data).expect("made");
        let read = |name| fs::read_to_string(files.path(name)).expect("a file");
        let on_day = |day: u32| {
            provide(&files, DAY * (20_000 + day)).expect("provided");
            read(BROKER)
        };
        let (first, authority) = (on_day(0), read(AUTHORITY));
        assert!(on_day(334) == first);
        let near_the_end = on_day(336);
        let expired = on_day(1_000);
        assert!(near_the_end != first && expired != near_the_end);
        files.write(AUTHORITY, &authority).expect("written");
        assert!(is_current(&files, DAY * 21_000).expect("readable"));
        assert!(on_day(990) != expired, "the clock was set back");

        files.write(BROKER, "damaged").expect("written");
        let error = provide(&files, DAY * 21_000).expect_err("unreadable");
        assert!(
            error
                .to_string()
                .contains("broker.pem: the file has no PEM certificate"),
            "{error}"
        );
        assert_eq!(read(BROKER), "damaged");
        fs::remove_dir_all(data).expect("removed");
    }
}
