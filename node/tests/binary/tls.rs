//! Tests of TLS listeners, with certificates that each test makes.

use std::fs;
use std::io::Read;
use std::net::TcpStream;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::Mechanism;

use crate::process::*;
use crate::security::{BOOTSTRAP, Client, OK, PASSWORD, Site, connect};

pub const FILES: &str = "--tls-cert cert --tls-key key";

pub struct Authority(pub CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new(name: &str) -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        Authority(CertifiedIssuer::self_signed(params, key).expect("signed"))
    }

    pub fn issue(&self, name: &str) -> (rcgen::Certificate, KeyPair) {
        let mut params =
            CertificateParams::new(["localhost".into(), "127.0.0.1".into()]).expect("a host name");
        params.distinguished_name = rcgen::DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, "Acme, Inc");
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        (params.signed_by(&key, &self.0).expect("signed"), key)
    }

    /// Writes the broker's certificate and key.
    pub fn install(&self, site: &Site) {
        let (cert, key) = self.issue("broker");
        site.write("cert", &cert.pem());
        site.write("key", &key.serialize_pem());
    }

    /// A client that trusts this authority, and may show a certificate.
    fn client(
        &self,
        broker: &Broker,
        own: Option<(rcgen::Certificate, KeyPair)>,
    ) -> Client<StreamOwned<ClientConnection, TcpStream>> {
        Client::new(self.secure(connect(broker), own))
    }

    pub fn secure(
        &self,
        socket: TcpStream,
        own: Option<(rcgen::Certificate, KeyPair)>,
    ) -> StreamOwned<ClientConnection, TcpStream> {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).expect("a root");
        #[allow(deprecated, reason = "the broker has the same provider")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.expect("versions").with_root_certificates(roots);
        let config = match own {
            Some((cert, key)) => {
                let key = key.serialize_der().try_into().expect("a key");
                config
                    .with_client_auth_cert(vec![cert.der().clone()], key)
                    .expect("a pair")
            }
            None => config.with_no_client_auth(),
        };
        let tls = ClientConnection::new(Arc::new(config), "localhost".try_into().expect("a name"));
        StreamOwned::new(tls.expect("a client"), socket)
    }
}

#[test]
fn a_user_logs_in_over_tls_and_large_records_pass_both_ways() {
    let (site, authority) = (Site::new("tls"), Authority::new("a"));
    authority.install(&site);
    let broker = site.start("tls&sasl=PLAIN", &format!("{FILES} {BOOTSTRAP}"));
    let mut client = authority.client(&broker, None);
    assert_eq!(client.login(Mechanism::Plain, PASSWORD), OK);
    assert_eq!(client.create("t"), OK);
    let value = Vec::from_iter((0..900_000).map(|it| (it % 251) as u8));
    client.produce("t", &value);
    let Some(Response::Fetch(fetched)) = client.call(crate::fetch("t", 60_000)) else {
        panic!("no response");
    };
    assert!(fetched.topics[0].partitions[0].bytes() > value.len());
    assert_eq!(Client::new(connect(&broker)).create("u"), None);
    site.logged(&["event=connection_closed", "the client does not speak TLS"]);
}

#[test]
fn changed_files_take_effect_and_a_bad_pair_does_not() {
    let (site, old, new) = (
        Site::new("tls-reload"),
        Authority::new("old"),
        Authority::new("new"),
    );
    old.install(&site);
    let broker = site.start("tls", FILES);
    site.write("cert", &new.issue("broker").0.pem());
    site.logged(&[
        "event=tls_reload_failed",
        "key is not the key of the first certificate in cert",
    ]);
    let mut open = old.client(&broker, None);
    assert_eq!(open.create("a"), OK);
    new.install(&site);
    site.logged(&["event=tls_reloaded"]);
    assert_eq!(new.client(&broker, None).create("b"), OK);
    assert_eq!(old.client(&broker, None).create("c"), None);
    assert_eq!(open.create("d"), OK);
}

#[test]
fn a_listener_may_have_its_own_certificate_and_client_ca() {
    let (site, shared, own) = (
        Site::new("tls-own"),
        Authority::new("a"),
        Authority::new("b"),
    );
    shared.install(&site);
    let (cert, key) = own.issue("broker");
    site.write("own", &(cert.pem() + &key.serialize_pem()));
    site.write("ca", &shared.0.pem());
    site.write("own-ca", &own.0.pem());
    let second = crate::cluster::address(23_598);
    let mut broker = site.start(
        "mtls&cert=own&key=own&client-ca=own-ca",
        &format!("{FILES} --tls-client-ca ca --listener b://{second}?mtls --metrics-port 0"),
    );
    for (topic, right, wrong) in [("a", &own, &shared), ("b", &shared, &own)] {
        let create = |trusted: &Authority, signer: &Authority| {
            trusted
                .client(&broker, Some(signer.issue("ann")))
                .create(topic)
        };
        assert_eq!(
            [
                create(wrong, right),
                create(right, wrong),
                create(right, right)
            ],
            [None, None, OK]
        );
        // rcgen's certificates last until the year 4096.
        site.scraped(&format!(
            "seedlog_tls_certificate_expiry_time_seconds{{listener=\"{topic}\"}} 67090118400"
        ));
        broker.address.clone_from(&second);
    }
}

#[test]
fn a_silent_client_is_closed() {
    let site = Site::new("tls-silent");
    Authority::new("a").install(&site);
    let broker = site.start(
        "tls",
        &format!("{FILES} --config connection.authentication.timeout.ms=50"),
    );
    assert_eq!(connect(&broker).read(&mut [0]).expect("closed"), 0);
    site.logged(&["longer than connection.authentication.timeout.ms"]);
}

#[test]
fn unusable_files_stop_the_start() {
    let site = Site::new("tls-refused");
    Authority::new("a").install(&site);
    for (options, more, cause) in [
        ("tls", "", "has tls, so --tls-cert is required"),
        ("mtls", FILES, "has mtls, so --tls-client-ca is required"),
        ("", FILES, "no listener uses --tls-cert"),
        (
            "tls",
            "--tls-cert key --tls-key key",
            "key: the file has no PEM certificate",
        ),
        (
            "tls",
            "--tls-cert cert --tls-key cert",
            "cert: the file has no PEM private key",
        ),
    ] {
        let output = refused(&output_of(&mut site.command(options, more)));
        assert!(output.contains(cause), "{output}");
    }
    assert!(!fs::exists(site.0.join("seedlog-data")).expect("readable"));
}

#[test]
fn a_client_certificate_names_the_user_by_the_mapping_rules() {
    let (site, ours, foreign) = (Site::new("mtls"), Authority::new("a"), Authority::new("b"));
    ours.install(&site);
    site.write("ca", &ours.0.pem());
    let rules = "--config ssl.principal.mapping.rules=RULE:CN=(ADMIN),.*/$1/L,RULE:(CN=ann,.*)/$1/";
    let broker = site.start(
        "mtls",
        &format!("{FILES} --tls-client-ca ca {BOOTSTRAP} {rules}"),
    );
    let create = |own| ours.client(&broker, own).create("t");
    assert_eq!(create(Some(ours.issue("unmapped"))), None);
    site.logged(&["no valid name for CN=unmapped"]);
    assert_eq!(create(None), None);
    assert_eq!(create(Some(foreign.issue("ADMIN"))), None);
    assert_eq!(
        create(Some(ours.issue("ann"))),
        Some(ErrorCode::TopicAuthorizationFailed)
    );
    assert_eq!(create(Some(ours.issue("ADMIN"))), OK);
    site.logged(&[
        "mechanism=certificate",
        r#"principal="User:CN=ann,O=Acme\\, Inc""#,
    ]);
}

#[test]
fn pem_files_may_have_marks_and_lack_a_line_end() {
    let site = Site::new("tls-marks");
    let authority = Authority::new("a");
    let (cert, key) = authority.issue("broker");
    let parts = [cert.pem(), authority.0.pem(), key.serialize_pem()];
    let joined = parts
        .map(|it| format!("\u{feff}{}", it.trim_end()))
        .concat();
    site.write("cert", &joined);
    fs::write(
        site.0.join("key"),
        Vec::from_iter(joined.encode_utf16().flat_map(u16::to_le_bytes)),
    )
    .expect("written");
    let broker = site.start("mtls", &format!("{FILES} --tls-client-ca cert"));
    assert_eq!(
        authority
            .client(&broker, Some(authority.issue("ann")))
            .create("t"),
        OK
    );
}

#[test]
fn the_usual_openssl_certificates_serve_brokers_and_commands_until_they_expire() {
    let site = Site::new("tls-openssl");
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/base/src/tls/samples");
    let install = |sample, name| {
        fs::copy(format!("{samples}/{sample}.pem"), site.0.join(name)).expect(sample)
    };
    install("self-signed", "own");
    install("ca", "ca");
    let flags = "--tls-cert own --tls-key own --tls-client-ca ca";
    let broker = site.start("mtls", flags);
    site.write("client", &format!("security.protocol=SSL\nssl.ca.location={samples}/self-signed.pem\nssl.keystore.location={samples}/v1.pem"));
    client(
        &broker,
        &words(&format!(
            "topic create t --command-config {}/client",
            site.0.display()
        )),
    );
    assert!(
        !site
            .logged(&["User:CN=localhost"])
            .contains("tls_certificate_invalid")
    );
    drop(broker);
    install("v1-expired", "own");
    let _broker = site.start("mtls", flags);
    site.logged(&["WARN", "event=tls_certificate_invalid"]);
}

#[test]
fn a_broker_and_a_command_read_pkcs12_stores_and_encrypted_keys() {
    const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/base/src/tls/samples");
    let site = Site::new("tls-stores");
    for name in ["openssl.p12", "trust.p12"] {
        fs::copy(format!("{SAMPLES}/{name}"), site.0.join(name)).expect("copied");
    }
    let trust =
        format!("ssl.truststore.location={SAMPLES}/trust.p12\nssl.truststore.password=secret");
    site.write(
        "client",
        &format!("security.protocol=SSL\n{trust}\nssl.keystore.location={SAMPLES}/aes.pem"),
    );
    site.write("secret", "secret\n");
    site.write(
        "server.properties",
        &format!(
            "listeners=SSL://127.0.0.1:0\nssl.client.auth=required\n{trust}\n\
             ssl.keystore.type=PKCS12\nssl.keystore.location=openssl.p12"
        ),
    );
    let files = "--tls-cert openssl.p12 --tls-key openssl.p12 --tls-client-ca trust.p12";
    let output = refused(&output_of(&mut site.command("mtls", files)));
    assert!(output.contains("set --tls-password-file"), "{output}");
    for more in [
        &format!("{files} --tls-password-file secret"),
        "--config server.properties",
    ] {
        let broker = site.start("mtls", more);
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_seedlog"));
        command
            .args(["topic", "ls", "-b", &broker.address, "--command-config"])
            .arg(site.0.join("client"));
        let output = output_of(&mut command);
        assert!(output.status.success(), "{output:?}");
    }
}
