//! Checks the signature, issuer and audience of a JSON Web Token. The core judges its times.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use seedlog_core::contract::TokenClaims;
use serde_json::Value;

use crate::security::jwk::Jwk;

/// The reason that suggests that the issuer has a new key.
pub const UNKNOWN_KEY: &str = "the broker has no key for the token's kid and alg";
const MALFORMED: &str = "the token is not a signed JSON Web Token";

/// Which tokens the broker accepts, and how it names their users.
#[derive(Clone, Debug)]
pub struct TokenRules {
    pub issuer: String,
    /// With `None`, a token must have no audience.
    pub audience: Option<String>,
    /// The claim that holds it.
    pub audience_claim: String,
    /// The claim that names the user.
    pub user_claim: String,
    /// Goes before that name, so that the issuer cannot name a user who has a password.
    pub user_prefix: String,
}

fn decoded(part: &str) -> Result<Vec<u8>, &'static str> {
    BASE64_URL_SAFE_NO_PAD.decode(part).or(Err(MALFORMED))
}

fn json(part: &str) -> Result<Value, &'static str> {
    serde_json::from_slice(&decoded(part)?).or(Err(MALFORMED))
}

fn time_ms(claim: &Value) -> Result<i64, &'static str> {
    let seconds = claim
        .as_f64()
        .ok_or("the token's exp is missing, or its exp or nbf is not a number")?;
    Ok((seconds * 1_000.0) as i64)
}

/// Returns the claims of a token that one of the keys has signed.
pub fn verified(keys: &[Jwk], token: &[u8]) -> Result<Value, &'static str> {
    let token = std::str::from_utf8(token).or(Err(MALFORMED))?;
    let (message, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
    let (header, claims) = message.split_once('.').ok_or(MALFORMED)?;
    let header = json(header)?;
    if header.get("crit").is_some() {
        return Err("the token needs an extension that the broker lacks");
    }
    let algorithm = header["alg"].as_str().unwrap_or_default();
    let fitting = Vec::from_iter(
        keys.iter()
            .filter(|it| it.algorithms().contains(&algorithm)),
    );
    let key = match fitting[..] {
        [only] if header["kid"].is_null() => only,
        _ => fitting
            .iter()
            .find(|it| it.id.as_deref() == header["kid"].as_str())
            .ok_or(UNKNOWN_KEY)?,
    };
    if key.verifies(algorithm, message.as_bytes(), &decoded(signature)?) {
        json(claims)
    } else {
        Err("the token's signature is wrong")
    }
}

/// Returns what the claims of a verified token say, if the rules accept them.
pub fn accepted(claims: &Value, rules: &TokenRules) -> Result<TokenClaims, &'static str> {
    if claims["iss"] != *rules.issuer {
        return Err("the token is from another issuer");
    }
    match (&rules.audience, &claims[&rules.audience_claim]) {
        (None, Value::Null) => {}
        (Some(ours), Value::String(only)) if only == ours => {}
        (Some(ours), Value::Array(all)) if all.iter().any(|it| it == ours) => {}
        (Some(_), Value::Null) => {
            return Err(
                "the token has no audience; see --oauth-audience-claim and --oauth-no-audience",
            );
        }
        _ => return Err("the token is for another audience"),
    }
    let subject = claims[&rules.user_claim]
        .as_str()
        .filter(|it| !it.is_empty());
    let subject = subject.ok_or("the token lacks the claim that names the user")?;
    Ok(TokenClaims {
        subject: subject.into(),
        user: format!("{}{subject}", rules.user_prefix),
        not_before_ms: claims.get("nbf").map(time_ms).transpose()?,
        expires_ms: time_ms(&claims["exp"])?,
    })
}
