//! Tests of OAUTHBEARER, with an issuer that the test makes.

use std::time::UNIX_EPOCH;

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{EcdsaKeyPair, KeyPair, ECDSA_P256_SHA256_FIXED_SIGNING as ES256};
use seedlog_core::sasl::Mechanism;
use serde_json::{json, Value};

use crate::process::*;
use crate::security::{connect, Client, Site, OK};

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

struct Issuer(EcdsaKeyPair);

impl Issuer {
    fn new() -> Issuer {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("a key");
        Issuer(EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &random).expect("a key"))
    }

    fn publish(&self, site: &Site) {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let key =
            json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": encoded(x), "y": encoded(y)});
        site.write("jwks", &json!({"keys": [{"kty": "oct"}, key]}).to_string());
    }

    /// A valid token, but for this field of its header and its claims.
    fn token(&self, name: &str, value: Value) -> String {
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
