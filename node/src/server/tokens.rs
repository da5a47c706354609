//! Checks the tokens of OAUTHBEARER against the current keys of their issuer.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use seedlog_core::contract::TokenClaims;
use tracing::Level;

use crate::config::jwk::Jwk;
use crate::config::jwks::{read_jwks, JwksError};
use crate::logging::line::Line;
use crate::server::jwt::{self, TokenRules};

/// A check reads the keys again if they are older than this.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The rules, and the issuer's keys.
#[derive(Clone, Debug)]
pub struct Tokens {
    rules: TokenRules,
    jwks_file: PathBuf,
    keys: Vec<Jwk>,
    read_at: Instant,
}

impl Tokens {
    /// Reads the keys.
    pub fn load(jwks_file: PathBuf, rules: TokenRules) -> Result<Tokens, JwksError> {
        Ok(Tokens {
            keys: read_jwks(&jwks_file)?,
            jwks_file,
            rules,
            read_at: Instant::now(),
        })
    }

    fn reload_if_due(&mut self) {
        if self.read_at.elapsed() < RELOAD_INTERVAL {
            return;
        }
        self.read_at = Instant::now();
        match read_jwks(&self.jwks_file) {
            Ok(keys) => self.keys = keys,
            Err(error) => {
                let text = format!("{error}; the broker keeps the previous keys");
                Line::event(Level::WARN, "jwks_reload_failed", text).log();
            }
        }
    }

    /// Returns what a genuine token says, or the reason that its client is told.
    pub fn check(&mut self, token: &[u8]) -> Result<TokenClaims, &'static str> {
        self.reload_if_due();
        jwt::accepted(&jwt::verified(&self.keys, token)?, &self.rules)
    }
}
