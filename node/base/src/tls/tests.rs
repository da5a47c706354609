use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::UnixTime;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ALL_VERSIONS, CertificateError, ClientConnection, Connection, ServerConfig, ServerConnection,
    SupportedProtocolVersion,
};
use seedlog_core::secret::Secret;

use super::chain::check_dates;
use super::errors::describe;
use super::identity;
use super::verifier::Verifier;
use crate::config::store::{Passwords, Store, provider};
use crate::security::certificate;

fn sample(name: &str) -> Store {
    sample_with(name, &["other", "secret"])
}

fn sample_with(name: &str, passwords: &[&str]) -> Store {
    let passwords = Passwords {
        values: passwords
            .iter()
            .map(|it| Secret::new(it.as_bytes()))
            .collect(),
        given_by: "the flag",
    };
    let extension = if name.ends_with(".p12") { "p12" } else { "pem" };
    let path = Path::new("src/tls/samples")
        .join(name)
        .with_extension(extension);
    Store::read_with(name, &path, &passwords).expect(name)
}

/// `CERTIFICATE+KEY` is a thief, who has a certificate but not its key.
fn identity(name: &str) -> Arc<SingleCertAndKey> {
    let Some((chain, key)) = name.split_once('+') else {
        return identity::load(&sample(name), &sample(name)).expect(name);
    };
    let key = provider()
        .key_provider
        .load_private_key(sample(key).key().expect(name));
    Arc::new(CertifiedKey::new(sample(chain).certificates().expect(name), key.expect(name)).into())
}

/// A sample, and the file that its peer trusts.
struct Side {
    shows: &'static str,
    trusted: &'static str,
}

const GOOD: Side = Side {
    shows: "v3",
    trusted: "ca",
};

/// Returns "accepted", or the first error.
fn handshake(
    version: &'static SupportedProtocolVersion,
    client: Side,
    server: Side,
    host: &'static str,
) -> String {
    let verifier = |side: &Side| Verifier::new(&sample(side.trusted)).expect("trusted");
    let of_client = verifier(&server)
        .into_client()
        .with_client_cert_resolver(identity(client.shows));
    let of_server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[version])
        .expect("a version")
        .with_client_cert_verifier(Arc::new(verifier(&client)))
        .with_cert_resolver(identity(server.shows));
    let mut sender = Connection::from(
        ClientConnection::new(of_client.into(), host.try_into().expect(host)).expect("a client"),
    );
    let mut receiver = Connection::from(ServerConnection::new(of_server.into()).expect("a server"));
    while sender.is_handshaking() || receiver.is_handshaking() {
        let mut bytes = Vec::new();
        sender.write_tls(&mut bytes).expect("written");
        assert_eq!(
            receiver.read_tls(&mut &bytes[..]).ok(),
            Some(bytes.len().max(1))
        );
        if let Err(error) = receiver.process_new_packets() {
            return describe(&error);
        }
        std::mem::swap(&mut sender, &mut receiver);
    }
    "accepted".into()
}

#[test]
fn a_client_needs_a_trusted_current_certificate_and_its_key() {
    for (shows, trusted, wanted) in [
        ("v3", "ca", "accepted"),
        ("v1", "ca", "accepted"),
        ("no-point", "ca", "accepted"),
        ("openssl.p12", "trust.p12", "accepted"),
        ("legacy.p12", "ca.p12", "accepted"),
        ("keytool.p12", "keytool.p12", "accepted"),
        ("aes", "ca", "accepted"),
        ("des3", "ca", "accepted"),
        ("pbes1", "ca", "accepted"),
        // The authority in a key's chain is not trusted.
        ("v1", "openssl.p12", "version 1"),
        ("self-signed", "self-signed", "accepted"),
        ("sha512", "sha512", "accepted"),
        ("v1+v3", "ca", "signature is wrong"),
        ("self-signed+v3", "self-signed", "signature is wrong"),
        ("v1", "impostor", "version 1"),
        ("v1-constrained", "constrained", "name constraints"),
        ("v1-expired", "ca", "expired"),
        ("v1-expired", "v1-expired", "expired"),
        ("v3", "impostor", "signature is wrong"),
        ("v3", "only-cn", "no trusted authority"),
        ("impostor", "ca", "CA:TRUE"),
        ("only-server", "only-server", "clientAuth"),
        ("sha512", "ca", "ECDSA with SHA-512"),
    ] {
        for version in ALL_VERSIONS {
            let outcome = handshake(version, Side { shows, trusted }, GOOD, "localhost");
            assert!(
                outcome.contains(wanted),
                "{shows} under {trusted}, {version:?}: {outcome}"
            );
        }
    }
}

#[test]
fn a_server_also_needs_the_name_of_its_host() {
    for (shows, trusted, host, wanted) in [
        ("self-signed", "self-signed", "127.0.0.1", "accepted"),
        ("only-cn", "only-cn", "LocalHost", "accepted"),
        ("only-server", "only-server", "localhost", "accepted"),
        ("v1", "v1", "localhost", "accepted"),
        ("v1+v3", "v1", "localhost", "signature is wrong"),
        ("v1-expired", "v1-expired", "localhost", "expired"),
        ("v1", "ca", "localhost", "no subjectAltName"),
        ("only-cn", "only-cn", "local", "no subjectAltName"),
        (
            "self-signed",
            "self-signed",
            "other",
            "not valid for name other",
        ),
        ("self-signed", "ca", "localhost", "CA:TRUE"),
        ("v3", "ca", "other", "not valid for name other"),
    ] {
        for version in ALL_VERSIONS {
            let outcome = handshake(version, GOOD, Side { shows, trusted }, host);
            assert!(
                outcome.contains(wanted),
                "{shows} as {host}, {version:?}: {outcome}"
            );
        }
    }
}

#[test]
fn a_certificate_is_not_valid_before_its_start() {
    let chain = sample("v1").certificates().expect("read");
    let certificate = certificate::parse(&chain[0]).expect("parsed");
    assert_eq!(
        check_dates(&certificate, UnixTime::since_unix_epoch(Default::default())),
        Err(CertificateError::NotValidYet)
    );
}

#[test]
fn a_key_must_fit_its_certificate() {
    for (chain, key, cause) in [
        ("v1", "v3", "is not the key"),
        ("v1", "no-point", "must be that of"),
        ("p521", "p521", "`openssl req -newkey"),
        ("trust.p12", "v3", "no private key with"),
        ("v3", "two-keys.p12", "`keytool -delete"),
        ("v3", "md5", "not supported"),
        ("v3", "traditional", "`openssl pkcs8 -topk8"),
    ] {
        let error = identity::load(&sample(chain), &sample(key))
            .expect_err(key)
            .to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn an_encrypted_file_needs_its_password() {
    for name in ["openssl.p12", "aes", "pbes1"] {
        for (passwords, cause) in [
            (&[][..], "needs a password; set the flag"),
            (&["other"], "password is wrong"),
        ] {
            let error = sample_with(name, passwords)
                .key()
                .expect_err(name)
                .to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
