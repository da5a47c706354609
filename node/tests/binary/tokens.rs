//! Tests of OAUTHBEARER, with an issuer that the test makes.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use seedlog_base::security::jwk::usable_keys;
use seedlog_base::security::jwt::verified;
use seedlog_core::sasl::Mechanism;
use serde_json::{Value, json};

use crate::process::*;
use crate::security::{Client, OK, Site, connect};
use crate::tls::Authority;

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub struct Issuer(EcdsaKeyPair);

impl Issuer {
    pub fn new() -> Issuer {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("a key");
        Issuer(EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &random).expect("a key"))
    }

    fn key_set(&self, id: &str) -> String {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "kid": id, "x": encoded(x), "y": encoded(y)});
        json!({"keys": [{"kty": "oct"}, key]}).to_string()
    }

    pub fn publish(&self, site: &Site) {
        site.write("jwks", &self.key_set("k"));
    }

    /// A valid token, but for this field of its header and its claims.
    pub fn token(&self, name: &str, value: Value) -> String {
        let now = UNIX_EPOCH.elapsed().expect("a time").as_secs();
        let mut parts = [
            json!({"alg": "ES256", "kid": "k"}),
            json!({"iss": "us", "aud": ["web", "log"], "sub": "ann", "exp": now + 3_600}),
        ];
        parts.iter_mut().for_each(|it| it[name] = value.clone());
        let message = parts.map(|it| encoded(it.to_string())).join(".");
        let signature = self.0.sign(&SystemRandom::new(), message.as_bytes());
        format!("{message}.{}", encoded(signature.expect("signed")))
    }
}

#[test]
fn only_a_current_token_of_the_issuer_logs_in_and_keys_rotate() {
    let (site, issuer, next) = (Site::new("tokens"), Issuer::new(), Issuer::new());
    issuer.publish(&site);
    let flags =
        "--oauth-jwks-file jwks --oauth-issuer us --oauth-audience log --oauth-user-prefix sso/";
    let broker = site.start("sasl=OAUTHBEARER", flags);
    let accepts =
        |token: &str| Client::new(connect(&broker)).login(Mechanism::OAuthBearer, token) == OK;
    let [valid, of_next] = [&issuer, &next].map(|it| it.token("aud", json!("log")));
    assert!(accepts(&valid) && accepts(&issuer.token("kid", Value::Null)));
    site.logged(&["event=login ", "principal=User:sso/ann"]);
    for (name, value) in [
        ("alg", json!("none")),
        ("kid", json!("other")),
        ("crit", json!(["b64"])),
        ("iss", json!("them")),
        ("aud", json!(["web"])),
        ("sub", json!("")),
        ("exp", json!(1)),
        ("exp", Value::Null),
        ("nbf", json!(1e300)),
    ] {
        assert!(!accepts(&issuer.token(name, value)), "{name}");
    }
    assert!(!accepts(&of_next) && !accepts("a.b"));
    site.logged(&["event=login_failed", "signature is wrong"]);
    next.publish(&site);
    until(|| accepts(&of_next).to_string(), |it| it == "true");
    assert!(!accepts(&valid));
}

#[test]
fn a_token_without_aud_needs_the_operators_choice() {
    let site = Site::new("tokens-audience");
    let issuer = Issuer::new();
    issuer.publish(&site);
    let flags = "--oauth-jwks-file jwks --oauth-issuer us";
    let tokens = [
        issuer.token("aud", Value::Null),
        issuer.token("client_id", json!("app")),
    ];
    for (choice, wanted) in [
        ("--oauth-audience log", [false, true]),
        ("--oauth-no-audience", [true, false]),
        (
            "--oauth-audience app --oauth-audience-claim client_id",
            [false, true],
        ),
        (
            "--oauth-audience log --oauth-audience-claim client_id",
            [false, false],
        ),
    ] {
        let broker = site.start("sasl=OAUTHBEARER", &format!("{flags} {choice}"));
        let accepts =
            |it: &String| Client::new(connect(&broker)).login(Mechanism::OAuthBearer, it) == OK;
        assert_eq!(tokens.each_ref().map(accepts), wanted, "{choice}");
    }
    let unchosen = output_of(&mut site.command("sasl=OAUTHBEARER", flags));
    assert!(String::from_utf8_lossy(&unchosen.stderr).contains("--oauth-no-audience"));
}

/// PyJWT signed these tokens, which have no `kid`. The keys have a `kid` and no `alg`.
#[test]
fn each_algorithm_needs_one_key_that_allows_it() {
    let sample: Value = serde_json::from_str(include_str!("tokens.json")).expect("JSON");
    let with_keys = |change: fn(&mut Vec<Value>)| {
        let mut set = sample.clone();
        change(set["keys"].as_array_mut().expect("keys"));
        let keys = usable_keys(set.to_string().as_bytes());
        let tokens = sample["tokens"].as_object().expect("tokens").iter();
        let good = tokens.filter(|(_, token)| {
            let token = token.as_str().expect("a token");
            assert!(verified(&keys, token.replace(".e30.", ".W10.").as_bytes()).is_err());
            verified(&keys, token.as_bytes()).is_ok()
        });
        Vec::from_iter(good.map(|(algorithm, _)| &algorithm[..])).join(" ")
    };
    assert_eq!(
        with_keys(|_| {}),
        "ES256 ES384 EdDSA PS256 PS384 PS512 RS256 RS384 RS512"
    );
    assert_eq!(
        with_keys(|keys| keys[0]["alg"] = json!("PS384")),
        "ES256 ES384 EdDSA PS384"
    );
    assert_eq!(
        with_keys(|keys| keys.push(keys[0].clone())),
        "ES256 ES384 EdDSA"
    );
}

/// The issuer's web server. It responds only when the test says so.
struct WebServer {
    port: TcpListener,
    config: Arc<ServerConfig>,
}

impl WebServer {
    fn new(authority: &Authority) -> WebServer {
        let (cert, key) = authority.issue("issuer");
        #[allow(deprecated, reason = "the broker has the same provider")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config =
            ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.expect("versions").with_no_client_auth();
        let key = key.serialize_der().try_into().expect("a key");
        let config = config.with_single_cert(vec![cert.der().clone()], key);
        let port = TcpListener::bind("127.0.0.1:0").expect("a port");
        port.set_nonblocking(true).expect("set");
        WebServer {
            port,
            config: config.expect("a pair").into(),
        }
    }

    fn flags(&self) -> String {
        let address = self.port.local_addr().expect("bound");
        format!("--oauth-jwks-url https://{address}/keys --oauth-issuer us --oauth-audience log")
    }

    fn accept(&self) -> TcpStream {
        let accepted = std::cell::Cell::new(None);
        let accept = || {
            self.port
                .accept()
                .map(|it| accepted.set(Some(it.0)))
                .is_ok()
        };
        until(|| accept().to_string(), |it| it == "true");
        accepted.take().expect("a connection")
    }

    /// Responds to the next request. Returns its first line, which is empty if the broker refuses the certificate.
    fn respond(&self, status: &str, body: &str) -> String {
        let tls = ServerConnection::new(self.config.clone()).expect("a session");
        let mut stream = StreamOwned::new(tls, self.accept());
        let head = BufReader::new(&mut stream).lines().map_while(Result::ok);
        let head = Vec::from_iter(head.take_while(|it| !it.is_empty()));
        let response = format!(
            "HTTP/1.1 {status}\r\nLocation: /other\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        // The broker hangs up on a response that it refuses.
        let _ = stream
            .write_all(response.as_bytes())
            .and_then(|()| stream.flush());
        head.into_iter().next().unwrap_or_default()
    }
}

#[test]
fn downloaded_keys_rotate_and_outlive_a_failing_issuer() {
    let (site, authority) = (Site::new("jwks-url"), Authority::new("a"));
    let (server, issuer, next) = (WebServer::new(&authority), Issuer::new(), Issuer::new());
    site.write("ca", &authority.0.pem());
    let broker = site.start(
        "sasl=OAUTHBEARER",
        &format!("{} --oauth-jwks-ca ca", server.flags()),
    );
    let accepts =
        |token: &str| Client::new(connect(&broker)).login(Mechanism::OAuthBearer, token) == OK;
    let (old, new) = (
        issuer.token("kid", json!("old")),
        next.token("kid", json!("new")),
    );
    let _silent = server.accept();
    assert!(!accepts(&old));
    site.logged(&["event=login_failed", "not yet downloaded"]);
    site.logged(&[
        "event=jwks_reload_failed",
        "longer than 10 s",
        "refuses all tokens",
    ]);
    assert_eq!(
        server.respond("200 OK", &issuer.key_set("old")),
        "GET /keys HTTP/1.1"
    );
    site.logged(&["event=jwks_loaded"]);
    let demanded_at = Instant::now();
    assert!(accepts(&old) && !accepts(&new));
    let too_large = next.key_set("new") + &" ".repeat(1 << 20);
    for (status, body, cause) in [
        ("302 Found", next.key_set("new"), "follows no redirect"),
        ("200 OK", too_large, "larger than 1 MiB"),
        (
            "200 OK",
            r#"{"keys":[]}"#.into(),
            "expected a JSON Web Key Set",
        ),
    ] {
        assert_eq!(server.respond(status, &body), "GET /keys HTTP/1.1");
        site.logged(&["event=jwks_reload_failed", cause, "keeps the previous keys"]);
        assert!(accepts(&old), "{cause}");
    }
    server.respond("200 OK", &next.key_set("new"));
    until(|| accepts(&new).to_string(), |it| it == "true");
    assert!((0..5).all(|_| !accepts(&old)));
    // On a machine so slow that a minute has passed, another download is due.
    assert!(server.port.accept().is_err() || demanded_at.elapsed().as_secs() >= 60);
}

#[test]
fn the_issuer_needs_a_certificate_of_the_ca_file_or_else_of_the_systems_roots() {
    let (site, authority) = (Site::new("jwks-roots"), Authority::new("a"));
    let (server, keys) = (WebServer::new(&authority), Issuer::new().key_set("k"));
    site.write("roots", &authority.0.pem());
    site.write("foreign", &Authority::new("b").0.pem());
    for (more, outcome) in [
        ("", "event=jwks_loaded"),
        ("--oauth-jwks-ca foreign", "no trusted authority"),
    ] {
        let flags = server.flags().replace("/keys", "/keys?key=hunter2");
        let mut command = site.command("sasl=OAUTHBEARER", &format!("{flags} {more}"));
        let log = std::fs::File::create(site.0.join("log")).expect("created");
        let _broker = spawned(command.env("SSL_CERT_FILE", "roots").stderr(log));
        let request = server.respond("200 OK", &keys);
        assert_eq!(request.contains("/keys?key=hunter2"), more.is_empty());
        site.logged(&[outcome, "/keys"]);
        let log = std::fs::read_to_string(site.0.join("log")).expect("read");
        assert!(!log.contains("hunter2"), "{log}");
    }
    for (flags, cause) in [
        (server.flags().replace("https", "http"), "expected https://"),
        (
            server.flags() + " --oauth-jwks-ca password",
            "password: the file has no PEM certificate",
        ),
        (
            String::new(),
            "--oauth-jwks-url or --oauth-jwks-file is required",
        ),
    ] {
        let output = refused(&output_of(&mut site.command("sasl=OAUTHBEARER", &flags)));
        assert!(output.contains(cause), "{output}");
    }
}
