//! Fuzzes JSON Web Tokens, their claims and the issuer's key set.

use serde_json::{Value, json};

use crate::security::jwk::{ALGORITHMS, usable_keys};
use crate::security::jwt::{TokenRules, accepted, verified};

/// Keys for RS256, PS256 and ES256. Their private halves signed the corpus's tokens, and were not kept.
const KEYS: &[u8] = include_bytes!("keys.json");

pub fn run(input: &[u8]) {
    let Some((entry, rest)) = input.split_first() else {
        return;
    };
    match entry % 3 {
        0 => token(rest),
        1 => claims(rest),
        _ => key_set(rest),
    }
}

/// No change to a token may yield other claims than those that were signed.
fn token(token: &[u8]) {
    if let Ok(claims) = verified(&usable_keys(KEYS), token) {
        assert_eq!(claims, json!({"sub": "signed"}));
    }
}

/// The fuzzer cannot sign, so this entry point starts behind the signature.
fn claims(text: &[u8]) {
    let Ok(claims) = serde_json::from_slice::<Value>(text) else {
        return;
    };
    let rules = TokenRules {
        issuer: "i".into(),
        audience: Some("a".into()),
        audience_claim: "aud".into(),
        user_claim: "sub".into(),
        user_prefix: "p-".into(),
    };
    let Ok(token) = accepted(&claims, &rules) else {
        return;
    };
    let audience = &claims["aud"];
    let is_listed = (audience.as_array()).is_some_and(|all| all.contains(&json!("a")));
    assert!(claims["iss"] == "i" && (audience == "a" || is_listed));
    assert!(claims["exp"].is_number() && !token.subject.is_empty());
    assert_eq!(token.not_before_ms.is_some(), claims.get("nbf").is_some());
    assert_eq!(token.user.strip_prefix("p-"), claims["sub"].as_str());
}

/// A key set, a line end and a token.
fn key_set(input: &[u8]) {
    let mut lines = input.splitn(2, |it| *it == b'\n');
    let keys = usable_keys(lines.next().unwrap_or_default());
    let token = lines.next().unwrap_or_default();
    assert!(verified(&keys, token).is_err() || !keys.is_empty());
    for key in &keys {
        assert!(
            key.algorithms()
                .iter()
                .all(|it| ALGORITHMS.contains(it) && !key.verifies(it, token, &[]))
        );
    }
}
