//! Checks the signature, issuer and audience of the JSON Web Tokens of OAUTHBEARER. The core judges their times.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use seedlog_core::contract::TokenClaims;
use serde_json::Value;
use tracing::Level;

use crate::config::jwks::{read_jwks, Jwk, JwksError};
use crate::logging::line::Line;

/// A check reads the keys again if they are older than this.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
const MALFORMED: &str = "the token is not a signed JSON Web Token";

/// Which tokens the broker accepts, and how it names their users.
#[derive(Clone, Debug)]
pub struct TokenRules {
    pub jwks_file: PathBuf,
    pub issuer: String,
    pub audience: String,
    /// The claim that names the user.
    pub user_claim: String,
    /// Goes before that name, so that the issuer cannot name a user who has a password.
    pub user_prefix: String,
}

/// The rules, and the issuer's keys.
#[derive(Clone, Debug)]
pub struct Tokens {
    rules: TokenRules,
    keys: Vec<Jwk>,
    read_at: Instant,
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

impl Tokens {
    /// Reads the keys.
    pub fn load(rules: TokenRules) -> Result<Tokens, JwksError> {
        Ok(Tokens {
            keys: read_jwks(&rules.jwks_file)?,
            rules,
            read_at: Instant::now(),
        })
    }

    fn reload_if_due(&mut self) {
        if self.read_at.elapsed() < RELOAD_INTERVAL {
            return;
        }
        self.read_at = Instant::now();
        match read_jwks(&self.rules.jwks_file) {
            Ok(keys) => self.keys = keys,
            Err(error) => {
                let text = format!("{error}; the broker keeps the previous keys");
                Line::event(Level::WARN, "jwks_reload_failed", text).log();
            }
        }
    }

    /// Returns the claims of a token that one of the keys has signed.
    fn verified(&self, token: &[u8]) -> Result<Value, &'static str> {
        let token = std::str::from_utf8(token).or(Err(MALFORMED))?;
        let (message, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = message.split_once('.').ok_or(MALFORMED)?;
        let header = json(header)?;
        if header.get("crit").is_some() {
            return Err("the token needs an extension that the broker lacks");
        }
        let is_named = |key: &&Jwk| {
            self.keys.len() == 1 && header["kid"].is_null()
                || key.id.as_deref() == header["kid"].as_str()
        };
        let key = self
            .keys
            .iter()
            .filter(is_named)
            .find(|it| header["alg"] == it.algorithm());
        let key = key.ok_or("the broker has no key for the token's kid and alg")?;
        match key.verifies(message.as_bytes(), &decoded(signature)?) {
            true => json(claims),
            false => Err("the token's signature is wrong"),
        }
    }

    /// Returns what a genuine token says, or the reason that its client is told.
    pub fn check(&mut self, token: &[u8]) -> Result<TokenClaims, &'static str> {
        self.reload_if_due();
        let (claims, rules) = (self.verified(token)?, &self.rules);
        if claims["iss"] != *rules.issuer {
            return Err("the token is from another issuer");
        }
        let audiences = claims["aud"]
            .as_array()
            .map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        if !audiences.iter().any(|it| *it == *rules.audience) {
            return Err("the token is for another audience");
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
}
